"""Finds out whether a user has taken back the changes of a job."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.runtime.projection.protocol import Change


@dataclass(frozen=True, slots=True)
class UndoneFiles:
    """What `convoy undo` has done to a job."""

    change: Change
    """The latest change that has taken files back."""
    paths: Sequence[str]
    left: Sequence[str]
    """The files that still hold changes of the job."""

    @property
    def status(self) -> str:
        """`undone` or `partly undone`."""
        return "partly undone" if self.left else "undone"


def undone_files(job_id: str, changes: Sequence[Change]) -> UndoneFiles | None:
    """Return what was taken back of a job after its end, given the changes since its start."""
    reverts = [one for one in changes if one.reverts == job_id and not one.job_id]
    if not reverts:
        return None
    before: dict[str, Entry | None] = {}
    after: dict[str, Entry | None] = {}
    for file in (file for one in changes if one.job_id == job_id for file in one.files):
        before.setdefault(file.path, file.before)
        after[file.path] = file.after
    paths = {file.path for one in reverts for file in one.files}
    left = [path for path in sorted(before) if before[path] != after[path] and path not in paths]
    return UndoneFiles(reverts[-1], sorted(paths), left)
