"""Caches the output of `git ls-remote` during one step of a task, such as an import, to save requests.

A commit that is pushed during a step might as well have come just after it, and the next step lists the refs
again. A stale listing can't cause a wrong push, since the server compares the branch's tip when it moves it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from codeconvoy.workers.git.transport.command import RefListing

_SHARED = ContextVar[dict[str, RefListing] | None]("listings", default=None)


@contextmanager
def sharing_listings() -> Iterator[None]:
    """Cache each remote's list of refs for the duration of the block.

    The block must be short: it must not wait for an agent, a check or a person.
    """
    token = _SHARED.set({})
    try:
        yield
    finally:
        _SHARED.reset(token)


def shared_listing(url: str) -> RefListing | None:
    """Return a remote's refs as cached in this `sharing_listings` block; None if they are not cached."""
    return (_SHARED.get() or {}).get(url)


def share_listing(url: str, listing: RefListing) -> None:
    if (shared := _SHARED.get()) is not None:
        shared[url] = listing


def forget_listings() -> None:
    """Clear the refs that this `sharing_listings` block has cached, since a remote may have changed."""
    if shared := _SHARED.get():
        shared.clear()
