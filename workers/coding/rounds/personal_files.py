"""Lends the user's untracked instructions to a checkout. They never become part of its change."""

from collections.abc import Iterator, Mapping

from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.coding.programs.personal.copies import Copy
from codeconvoy.workers.sandbox.directory import Directory


def lend_files(checkout: Checkout, files: Mapping[str, Copy]) -> dict[str, Copy]:
    """Write the user's untracked instruction files into a checkout, and return those that were written.

    A file is skipped if the snapshot or the draft has its path. The written files are hidden from git, and
    never become edits.
    """
    with Directory(checkout.path) as directory:
        lent = {
            path: copy
            for path, copy in files.items()
            if path not in checkout.tree.files and directory.blocking_path(path) is None
        }
        for path, copy in lent.items():
            directory.write(path, copy.content, mode=copy.mode)
    checkout.exclude(lent)
    checkout.secrets.paths |= frozenset(lent)
    return lent


def dropped_edits(checkout: Checkout, lent: Mapping[str, Copy]) -> Iterator[str]:
    """Yield a warning for each lent file that the agent has edited."""
    with Directory(checkout.path) as directory:
        for path, copy in lent.items():
            content = directory.read(path, len(copy.content) + 1)
            if content not in (None, copy.content) and path not in checkout.tree.files:
                yield f"the edit of your untracked {path!r} is not kept. Commit it if agents may edit it"
