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
        return "partly undone" if self.left else "undone"


def undone_files(job_id: str, changes: Sequence[Change]) -> UndoneFiles | None:
    """Return what was taken back of a job after its end, given the changes since its start."""
    reverts = [change for change in changes if change.reverts == job_id and not change.job_id]
    if not reverts:
        return None
    before: dict[str, Entry | None] = {}
    after: dict[str, Entry | None] = {}
    for file in (file for change in changes if change.job_id == job_id for file in change.files):
        before.setdefault(file.path, file.before)
        after[file.path] = file.after
    paths = {file.path for change in reverts for file in change.files}
    left = [path for path in sorted(before) if before[path] != after[path] and path not in paths]
    return UndoneFiles(reverts[-1], sorted(paths), left)
