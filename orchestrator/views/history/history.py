"""Reads the versions and events of a file, and the causes of a line."""

import re
from collections.abc import Container, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from io import BytesIO
from itertools import pairwise, takewhile

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.decisions import arbitrations_of, votes_on
from codeconvoy.orchestrator.views.results.undone import UndoneFiles, undone_files
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Event, EventType
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_spec import workspace_for
from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Overlap, Worked
from codeconvoy.schemas.text.paths import check_workspace, normalise
from codeconvoy.schemas.topics import file_key
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.merge.lines.line_diff import hunks
from codeconvoy.workers.result.identity import repository_name
from codeconvoy.workers.runtime.projection.archive_reader import read_each
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, Workspaces
from codeconvoy.workers.source_code.charset import as_utf_8

MAX_BEFORE = 5
"""The number of earlier changes of a file that are named as causes."""
_NUMBER = re.compile(r"\d{1,9}\Z")
_SEE_LOG = "`convoy log FILE` shows what has happened to it"


async def locate(workspaces: Workspaces, workspace: str | None, file: str) -> tuple[str, str]:
    """Return the workspace and the normalised path that a command such as `convoy log FILE` is about.

    If `workspace` is None and there are several, the one that changed the file last is chosen. If users have
    named workspaces themselves, that needs exactly one workspace to have changed the file.

    Raises:
        BadInput: the path is invalid, the workspace is unknown, or the user has to choose one.
    """
    path = normalise(file, "FILE")
    known = await workspaces.names()
    if workspace is not None and check_workspace(workspace) in known:
        return workspace, path
    names = ", ".join(known) or "none"
    if workspace is not None:
        raise BadInput("--workspace", f"unknown workspace {workspace!r}", f"There are: {names}")
    if len(known) > 1 and (latest := await _latest_chosen(workspaces, known, path)):
        return latest, path
    if len(known) != 1:
        reason = f"there are several: {names}" if known else "no job has been submitted yet"
        remedy = "Name one with --workspace" if known else "See `convoy run`"
        raise BadInput("--workspace", reason, remedy)
    return known[0], path


async def _latest_chosen(workspaces: Workspaces, names: Sequence[str], path: str) -> str:
    """Return the workspace that changed a file last, or else any file; empty if the user has to choose.

    If jobs have named their workspaces, none is the latest, so only one of them may have changed the file.
    """
    views = [view for view in await read_each(workspaces.view, names) if view is not None]
    times = await read_each(
        lambda name: workspaces.changed_at(name, (path, "")), [view.name for view in views]
    )
    ranked = []
    has_named = False
    for view, (of_file, of_any) in zip(views, times, strict=True):
        paths = {views[0].base.repository, repository_name(views[0].base.repository, views[0].base.identity)}
        stems = tuple(workspace_for(one, ref) for one in paths for ref in ("HEAD", view.base.ref))
        has_moved = view.base.identity is not None and bool(view.base.identity.series)
        if not (has_moved or view.name.startswith(stems)):
            has_named = True
        ranked.append(((of_file is not None, of_file or of_any or 0), view.name))
    changers = sum(1 for (has_changed, _), _ in ranked if has_changed)
    if ranked and (changers == 1 or not has_named):
        return max(ranked)[1]
    return ""


# Versions -------------------------------------------------------------------------------------------


async def change_at(workspaces: Workspaces, workspace: str, at: str | None) -> int | None:
    """Return the number of the change that the option `--at` means; None if `at` is None.

    `at` is the number of a change, or an ISO time, which means the last change up to then.

    Raises:
        BadInput: `at` is neither a number nor a time, or there is no such change.
    """
    if at is None:
        return None
    changes = await workspaces.changes(workspace)
    if _NUMBER.match(at):
        if int(at) > len(changes):
            reason = f"there is no change {at}; the last one is {len(changes)}"
            raise BadInput("--at", reason, "Leave --at out for the present")
        return int(at)
    try:
        moment = datetime.fromisoformat(at.removesuffix(" UTC"))
        # As `convoy log` and `convoy why` print it: in UTC, and a second includes the changes made in it.
        aware_moment = moment if moment.tzinfo else moment.replace(tzinfo=UTC)
        until = int(aware_moment.timestamp() * 1000)
        until += 0 if moment.microsecond else 999
    except ValueError, OverflowError, OSError:
        remedy = "Give the number of a change, or a time such as 2026-03-01T14:30"
        raise BadInput("--at", f"{at!a} is neither a change nor a time", remedy) from None
    return max((change.number for change in changes if change.timestamp <= until), default=0)


async def versions_of(fleet: Fleet, workspace: str, path: str, at: int | None) -> Sequence[SeenFile]:
    """Return the versions of a file up to a change, oldest first and without contents.

    Raises:
        BadInput: the file has not existed at or before the change `at`.
    """
    versions = await fleet.workspaces().versions(workspace, path)
    if not any(file.entry for file in versions):
        remedy = "Write its path from the root of the repository, as `git ls-files --full-name` does"
        raise BadInput("FILE", f"workspace {workspace} has no {path}", remedy)
    selected = [file for file in versions if at is None or file.change <= at]
    if not any(file.entry for file in selected):
        raise BadInput("FILE", f"workspace {workspace} has no {path} at change {at}", _SEE_LOG)
    return selected


async def with_contents(fleet: Fleet, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
    """Return the same files with their contents, from the log or from git."""
    return await FileReader(fleet.workspaces(), fleet.cache).fill(
        workspace, await fleet.workspaces().contents(workspace, files)
    )


# Events ---------------------------------------------------------------------------------------------


async def events_of(log: LogReader, workspace: str, path: str) -> Sequence[Event]:
    """Read the events of a file from Kafka, and return them in order, without duplicates."""
    by_id: dict[str, Event] = {}
    async for _, event in log.of_key(log.topics.events, file_key(workspace, path), Event):
        by_id.setdefault(event.event_id, event)
    return sorted(by_id.values(), key=lambda event: event.proposal)


# Causes ---------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Causes:
    """The origin of one line: its change, task, job and reviews."""

    workspace: str
    path: str
    line: int
    text: str
    change: Change
    """The change that wrote the line."""
    proposed: Proposed | None
    """The record of the change; None if it was erased."""
    job: JobState | None
    task: TaskState | None
    before: Sequence[Change]
    """The changes of the file that it builds on, the latest first."""
    reviews: Sequence[Event]
    tests: Sequence[Event]
    """The test runs of versions that include the change."""
    undone: UndoneFiles | None = None
    """What `convoy undo` has taken back of the job."""

    @property
    def job_status(self) -> str:
        if self.job:
            return JobView(self.job, undone=self.undone).status
        return ""

    @property
    def round(self) -> int:
        """The round in which the agent wrote the change. A reviewed change lands in a later round."""
        if self.proposed and self.proposed.approval:
            return self.proposed.approval.round
        return self.change.round

    @property
    def overlaps(self) -> Sequence[Overlap]:
        """The concurrent changes of others that the author of this change had overwritten."""
        result = self.proposed.result if self.proposed else None
        if isinstance(result, Worked):
            return result.overlaps
        return ()

    @property
    def votes(self) -> Sequence[Ballot]:
        """The votes that accepted the change, and people's votes on the file since that change."""
        accepted = self.proposed.approval.ballots if self.proposed and self.proposed.approval else ()
        return (*accepted, *(arbitrations_of(self.job, self.path, self.change.number) if self.job else ()))

    @property
    def earlier_votes(self) -> Sequence[Ballot]:
        """The votes on earlier versions of the change."""
        votes = votes_on(self.job, self.task) if self.job and self.task else ()
        return tuple(takewhile(lambda ballot: ballot not in self.votes, votes))


async def causes_of(
    fleet: Fleet,
    log: LogReader,
    workspace: str,
    path: str,
    line: int,
    at: int | None,
    *,
    with_applied: bool = False,
) -> Causes:
    """Find the change, task, job, reviews and tests behind a line of a file, for `convoy why`.

    `line` counts from 1, in the file as it was after the change `at`, or as it is now if `at` is None. If no
    change of this workspace has written the line and `with_applied` is set, the applied changes of the
    repository's other workspaces are searched.

    Raises:
        BadInput: there is no such file or line, or no change has written it.
    """
    versions = await with_contents(fleet, workspace, await versions_of(fleet, workspace, path, at))
    contents = [as_utf_8(file.content or b"") for file in versions]
    lines = contents[-1].splitlines()
    if not 1 <= line <= len(lines):
        raise BadInput("LINE", f"{path} has {len(lines)} lines", "Lines count from 1")
    number = versions[writer_of(contents, line)].change
    if (
        not number
        and with_applied
        and (found := await _find_applied(fleet, workspace, path, contents[-1], line))
    ):
        workspace, versions, number = found
    if not number:
        reason = f"line {line} of {path} is as the workspace's base commit has it"
        raise BadInput("LINE", reason, "See `git blame`")
    changes = {change.number: change for change in await fleet.workspaces().changes(workspace)}
    change = changes[number]
    record = await fleet.records().proposal(workspace, change.offset)
    job = await fleet.jobs().job(change.job_id) if change.job_id else None
    events = [event for event in await events_of(log, workspace, path) if event.snapshot >= number]
    tests = [
        event
        for test_path in tests_for(job, path)
        for event in await events_of(log, workspace, test_path)
        if event.event_type is EventType.TEST_EXECUTED and event.snapshot >= number
    ]
    proposed = record.payload if record is not None and isinstance(record.payload, Proposed) else None
    task_state = job.tasks.get(change.task_id) if job is not None else None
    undone = undone_files(job, list(changes.values())) if job is not None else None
    return Causes(
        workspace=workspace,
        path=path,
        line=line,
        text=lines[line - 1].decode("utf-8", "replace"),
        change=change,
        proposed=proposed,
        job=job,
        task=task_state,
        before=[changes[file.change] for file in reversed(versions) if 0 < file.change < number][:MAX_BEFORE],
        reviews=[event for event in events if event.event_type is EventType.REVIEW_SUBMITTED],
        tests=tests,
        undone=undone,
    )


async def _find_applied(
    fleet: Fleet, later: str, path: str, content: bytes, line: int
) -> tuple[str, Sequence[SeenFile], int] | None:
    """Return the workspace, the versions of the file and the applied change that have written a line."""
    workspaces = fleet.workspaces()
    views = {view.name: view for view in await read_each(workspaces.view, await workspaces.names()) if view}
    names = [name for name, view in views.items() if view.base.repository == views[later].base.repository]
    times = await read_each(lambda name: workspaces.changed_at(name, (path,)), names)
    for _, name in sorted(
        ((time, name) for (time,), name in zip(times, names, strict=True) if time), reverse=True
    ):
        versions = await with_contents(fleet, name, await workspaces.versions(name, path))
        index = writer_of([*(as_utf_8(file.content or b"") for file in versions), content], line)
        number = versions[index].change if index < len(versions) else 0
        if number and number in views[name].applied:
            return name, versions, number
    return None


def writer_of(contents: Sequence[bytes], line: int) -> int:
    """Return the index of the version of a file that added `line` of its last version, as `git blame`.

    `contents` are the versions, oldest first. Lines count from 1.
    """
    return writers_of(contents)[:line][-1]  # to git, a carriage return alone does not end a line


def writers_of(contents: Sequence[bytes], reverts: Container[int] = ()) -> list[int]:
    """Return, for each line of a file's last version, the index of the version that added it.

    `contents` are the versions, oldest first. `reverts` has the indexes of the versions that undo earlier
    changes. A line that such a version brings back counts as added by its earlier writer.
    """
    lines = [BytesIO(content).readlines() for content in contents]
    writers = [0] * len(lines[0])
    former_writers: dict[bytes, int] = {}
    for index, (old, new) in enumerate(pairwise(contents), 1):
        for removed, added in reversed(hunks(old, new)):
            former_writers |= {lines[index - 1][place]: writers[place] for place in removed}
            known = former_writers if index in reverts else {}
            writers[removed.start : removed.stop] = [known.get(lines[index][place], index) for place in added]
    return writers


def remover_of(contents: Sequence[bytes], original: bytes, line: int, reverts: Container[int] = ()) -> int:
    """Return the index of the last version in `contents` that removed `line` of `original`.

    `line` counts from 1. The versions whose indexes are in `reverts` don't count. Return 0 if no version has
    removed the line.
    """

    @cache
    def lacks_line(index: int) -> bool:
        return any(line - 1 in removed for removed, _ in hunks(original, contents[index]))

    candidates = (index for index in reversed(range(1, len(contents))) if index not in reverts)
    return next((index for index in candidates if lacks_line(index) and not lacks_line(index - 1)), 0)


def find_reverts(versions: Sequence[SeenFile], changes: Sequence[Change]) -> set[int]:
    """Return the indexes of the versions of a file by which earlier changes were taken back."""
    numbers = {change.number for change in changes if change.reverts}
    return {index for index, version in enumerate(versions) if version.change in numbers}


def tests_for(job: JobState | None, path: str) -> Sequence[str]:
    units = job.units.values() if job is not None else ()
    return sorted({unit.test_path for unit in units if unit.path == path and unit.test_path})
