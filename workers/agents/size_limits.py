"""Describes edits that are over a limit of proposals, for their author and for people."""

from collections import Counter
from collections.abc import Mapping, Sequence

from codeconvoy.schemas.proposals import MAX_EDITS, MAX_PROPOSAL_BYTES, Proposed

NAMED = 10
"""The most files or directories that a description names."""


def excess_of(proposed: Proposed) -> str:
    """Describe how a proposal is over a limit; empty if it is not."""
    sizes = {edit.path: len(edit.content or b"") for edit in proposed.edits}
    if sum(sizes.values()) > MAX_PROPOSAL_BYTES:
        return too_many_bytes(sizes)
    return too_many_files(list(sizes))


def too_many_files(paths: Sequence[str]) -> str:
    """Return a text such as "N files, the limit is M: FOLDERS" if a proposal has too many; else empty."""
    if len(paths) <= MAX_EDITS:
        return ""
    counts = Counter("".join(path.partition("/")[:2]) for path in paths).most_common()
    names = [f"{name} ({count:,})" if count > 1 else name for name, count in counts]
    return f"{len(paths):,} files, the limit is {MAX_EDITS:,}: {_first(names)}"


def too_many_bytes(sizes: Mapping[str, int], unread: Sequence[str] = ()) -> str:
    """Return a text that says that edits are over the size limit, and names their largest files.

    The `unread` files, which were too large to be read, come first.
    """
    largest = sorted(sizes, key=lambda path: -sizes[path])
    names = [*unread, *(f"{path} ({sizes[path]:,} bytes)" for path in largest)]
    return f"over the limit of {MAX_PROPOSAL_BYTES // 10**6} MB: {_first(names)}"


def patch_hint(task_id: str) -> str:
    return f"Get its edits as a patch: convoy task show {task_id} --diff"


def _first(names: Sequence[str]) -> str:
    return ", ".join(names[:NAMED]) + (f" and {len(names) - NAMED:,} more" if len(names) > NAMED else "")
