"""The index in Redis by which a job finds a workspace. Workspaces form series: NAME, NAME-2, NAME-3.

Each entry ends with a workspace's name. DIGEST is a hash of what is searched for, such as a series and an
owner.

    ~s:DIGEST RANK NAME     the workspace has the properties that the digest stands for
    ~s:DIGEST FIRST NAME    it works for this repository and ref, but its series is named after others
    ~s:DIGEST AGE NAME      it has a whole listing of this repository, which others may extend

The entries are in the partition of their workspace. The highest number has the lowest rank. The first
workspace of a series needs no entry, and neither does a branch that is named after its workspace.
"""

import re

from codeconvoy.schemas import ids
from codeconvoy.schemas.job_spec import workspace_of_owner
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.runtime.store.partition_state import INDEX

_NUMBERED = re.compile(r"(.*[0-9a-f]{6})-([1-9][0-9]{0,6})")
"""The first name of a series ends with a digest."""
_LAST_NUMBER = 16**6 - 1
_LAST_TIME = 16**12 - 1
_DIGEST_CHARS = 12
_END = "\x1f"


def by_series(first: str) -> str:
    return _prefix(first)


def by_owner(first: str, owner: str | None, branch: str = "") -> str:
    return _prefix(first, owner, branch)


def by_adoption(first: str) -> str:
    return _prefix(first, "adopted")


def by_moved(repository: str, ref: str) -> str:
    return _prefix("moved", repository, ref, "")


def by_listing(base: Base) -> str:
    repository = base.identity.main_worktree if base.identity else base.repository
    return _prefix("listing", repository, "", "")


def workspace_in(entry: str) -> str:
    return entry.rpartition(_END)[2]


def series_in(moved_entry: str) -> str:
    return moved_entry.rpartition(_END)[0].rpartition(":")[2]


def number_in(entry: str) -> int:
    return place_of(workspace_in(entry))[1]


def place_of(name: str) -> tuple[str, int]:
    """Split a workspace's name into its series and its number there.

    For example, `shop-1a2b3c-3` gives `("shop-1a2b3c", 3)`. A name without such a suffix has the number 1.
    """
    if match := _NUMBERED.fullmatch(name):
        return match[1], int(match[2])
    return name, 1


def entries_of(name: str, base: Base | None) -> set[str]:
    if base is None:
        return set()
    entries = _numbered_entries(name, base)
    if (identity := base.identity) is not None and identity.series:
        entries.add(f"{by_moved(identity.main_worktree, base.ref)}{identity.series}{_END}{name}")
    if (listing := base.whole_listing) is not None:
        entries.add(f"{by_listing(base)}{_LAST_TIME - listing.timestamp:012x}{_END}{name}")
    return entries


def _numbered_entries(name: str, base: Base) -> set[str]:
    first, number = place_of(name)
    # The digest of an owner may look like a number.
    if number == 1 or name == workspace_of_owner(first, base.owner or ""):
        return set()
    prefixes = [by_series(first), by_owner(first, base.owner)]
    if base.branch != f"convoy/{name}":
        prefixes.append(by_owner(first, base.owner, base.branch))
    if base.adopted_by:
        prefixes.append(by_adoption(first))
    return {f"{prefix}{_LAST_NUMBER - number:06x}{_END}{name}" for prefix in prefixes}


def _prefix(*properties: str | None) -> str:
    return f"{INDEX}s:{ids.sha256(ascii(properties).encode())[:_DIGEST_CHARS]}:"
