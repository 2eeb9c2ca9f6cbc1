"""Computes what a file would be without certain changes, to revert them or to show them as a diff.

Reverts are for work that the user has already applied, or that a job's reviewers reject.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.git.rebase.operation import MergeTerms
from codeconvoy.workers.git.rebase.versions import Version, replay_without
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.runtime.projection.protocol import SeenFile

_SHOWN_ONLY = MergeTerms(is_checked=True, read_attributes=lambda _: None)
"""The old side of a diff is never committed, so it may come from the rules that need a check."""


@dataclass(frozen=True, slots=True)
class OwnChange:
    """A job's consecutive changes of one file, taken as one step."""

    before: Version
    after: Version


def reverted(now: Version, steps: Sequence[OwnChange]) -> Version | None:
    """Return the file version `now` with a job's edits, `steps`, reverted, the last one first.

    Return None if that conflicts with other changes of the file.
    """
    for step in reversed(steps):
        merged = _merge_versions(step.after, now, step.before)
        if merged is None:
            return None
        now = merged
    return now


class FileSides(NamedTuple):
    """The old and the new version of a file, as a diff of one job's work shows them."""

    before: Version
    after: Version
    is_mixed: bool = False
    """`after` also holds work of others that can't be separated."""


def sides_of(versions: Sequence[SeenFile], own: set[int], undone: set[int]) -> FileSides:
    """Return the two sides of a diff that shows only a job's edits of a file, and not those of others.

    `own` are the numbers of the job's changes, and `undone` those of undone changes, which are not shown.
    """
    kept = own - undone
    versions = versions[: 1 + max((i for i, file in enumerate(versions) if file.change in kept), default=0)]
    first, last = (Version(file.entry, file.content) for file in (versions[0], versions[-1]))
    without = reverted(last, own_steps(versions, own, undone))
    if without is None:  # a revert also fails on adjacent lines, as in a changelog
        without = replay_without(versions, kept, _SHOWN_ONLY)
    if without is None:
        return FileSides(first, last, is_mixed=True)
    return FileSides(without, last)


def _merge_versions(base: Version, ours: Version, theirs: Version) -> Version | None:
    if ours.entry == base.entry:
        return theirs
    if theirs.entry in (base.entry, ours.entry):
        return ours
    if base.entry is None or ours.entry is None or theirs.entry is None:
        return None
    if {base.entry.mode, ours.entry.mode, theirs.entry.mode} & {Mode.SYMLINK, Mode.SUBMODULE}:
        return None
    content = merge_text(Sides(base.content, ours.content, theirs.content))
    if content is None:
        return None
    mode = theirs.entry.mode if ours.entry.mode is base.entry.mode else ours.entry.mode
    return Version(Entry(blob=blob_id(content), mode=mode), content)


def own_steps(versions: Sequence[SeenFile], own: set[int], undone: Collection[int] = ()) -> list[OwnChange]:
    """Return the edits that the `own` changes have made to a file, as pairs of versions before and after.

    Consecutive changes form one pair. A pair is dropped if another change has restored the version before it.
    If somebody makes the same edit again later, that is their own work. The `undone` changes count neither as
    own edits nor as such restorations.
    """
    steps: list[OwnChange] = []
    before = Version(None)
    was_own = False
    for version in versions:
        after = Version(version.entry, version.content)
        is_own = version.change in own and version.change not in undone
        if is_own and was_own:
            steps[-1] = OwnChange(steps[-1].before, after)
        elif is_own:
            steps.append(OwnChange(before, after))
        elif version.change not in undone:
            restored = (i for i, step in enumerate(steps) if step.before.entry == after.entry)
            del steps[next(restored, len(steps)) :]
        before = after
        was_own = is_own
    return steps
