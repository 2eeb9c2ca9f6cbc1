"""Lists the changes that a job has to carry into its workspace, each with its author."""

import asyncio
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.parts.carried import NO_CHANGE, CarriedChange
from codeconvoy.schemas.parts.gate_records import CacheMisled
from codeconvoy.schemas.parts.reports import fit_reports
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.workers.checks.runs.causes import find_cause
from codeconvoy.workers.consumers.git_worker.read_ledger import predecessors, read_kept_changes
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.new_commits import (
    DROPPED,
    POSTPONED,
    PUT_BEFORE,
    describe_changes,
    describe_new_commits,
    describe_pushed_commits,
    name_new_commits,
)
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.job_projection.job_search import with_families
from codeconvoy.workers.result.carrying import (
    KeptChange,
    files_in_flight,
    net_changes,
    resolution_of,
    split_by_job,
    waiting_goals,
    without,
)
from codeconvoy.workers.result.goals import GoalRecord, authors_of_changes, goal_records
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.merges import is_displacement
from codeconvoy.workers.result.passes import awaits_verdict
from codeconvoy.workers.result.resets import is_rewind, last_reset, underlying_changes
from codeconvoy.workers.runtime.projection.job_index import SUMMARY, by_workspace
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.tasks.proposal_writer import wait_for

MAX_PLAN_BYTES = 500_000
"""The room for the list in a record of the job's log."""
_PROJECTION_SECONDS = 10.0
_FAILS_FROM_SCRATCH = (
    "Make your change install and pass the check in a fresh clone. So far it has passed only with an "
    "earlier install and its caches, which your copy may have too."
)
_LINE_NUMBER = re.compile(r'\.\w+(?::\[?|\(|", line )\d')


async def read_own_job(access: WorkspaceAccess, task: Task) -> JobState | None:
    """Return a task's job once the projection shows that task; None if that takes too long."""

    async def look() -> JobState | None:
        job = await access.jobs.job(task.job_id) if access.jobs else None
        if job is not None and task.task_id in job.tasks:
            return job
        return None

    return await wait_for(look, _PROJECTION_SECONDS)


async def read_jobs(access: WorkspaceAccess, task: Task, workspace: str) -> Sequence[JobState]:
    """Return all open jobs, the jobs of a workspace, and those of the workspaces that it has replaced.

    Wait until the projection shows what the task's own job has done so far.
    """
    jobs = access.jobs
    if jobs is None:
        return ()
    if task.job_id:
        await read_own_job(access, task)
    prefixes = set()
    view = await access.view(workspace)
    for one in (view, *await predecessors(access, view)):
        changes = await access.workspaces.changes(one.name)
        prefixes.add(by_workspace(one.name))
        # The job of a change may have moved on.
        prefixes.update(SUMMARY + change.job_id for change in changes if change.job_id)
    return await with_families(jobs, await jobs.recent(ended=0), prefixes)


async def add_carry_plan(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    view: WorkspaceView,
    result: Imported,
) -> Imported:
    """Add to an import's result the pending changes that its job must carry into the workspace `view`.

    The result also gets the goals that are left out because their agents wait for the user, and whether the
    job must run the check on the earlier work.

    Raises:
        BadInput: the job could not publish, since its branch waits for the user's answer.
    """
    changes = await access.workspaces.changes(view.name, 0, view.changes)
    is_mended = bool(work.check_failure) and view.name == task.workspace
    has_check = bool(work.check or result.other_checks)
    needs_check = not is_mended and awaits_verdict(view, changes, work, has_check=has_check)
    may_lack_own = last_reset(changes) or any(is_displacement(view.name, one) for one in changes)
    if not (view.base.carried_by or is_mended or may_lack_own):
        return msgspec.structs.replace(result, needs_check=needs_check)
    await _wait_for_opener(access, task, view)
    await _inherit_distrust(access, task, view)
    jobs = await read_jobs(access, task, view.name)
    kept = await read_kept_changes(access, view, source, jobs, is_continued=True)
    left = without(kept.lacking, files_in_flight(jobs, view.name))
    planner = _Planner(source, view.base.ref, goal_records(jobs), authors_of_changes(jobs), left)
    joined = net_changes(left, planner.authors)
    lacking = [part for net in joined for part in split_by_job(net, planner.authors)]
    carried = await asyncio.to_thread(lambda: [planner.carry(change) for change in lacking])
    carried.sort(key=lambda change: not change.is_first)
    if is_mended and not carried:  # there is no gate, or the gate has passed what then failed
        carried = await asyncio.to_thread(planner.mend, kept.pending, work.check_failure)
    waiting = _find_waiting(task, jobs, changes, carried)
    if result.has_open_reset and not work.is_again:
        _check_publishable(task, jobs, view, waiting.values())
    carried = [change for change in carried if change.goal_key not in waiting]
    # The summary of a local result names its meetings. A pull request may be merged without another look.
    reads_meetings = work.is_update and view.has_pull_request
    reports = fit_reports([change.report for change in carried])
    carried = [
        msgspec.structs.replace(change, report=report, reads_meetings=reads_meetings)
        for change, report in zip(carried, reports, strict=True)
    ]
    sizes = accumulate(len(msgspec.msgpack.encode(change)) for change in carried)
    listed = max(1, len([size for size in sizes if size <= MAX_PLAN_BYTES]))
    return msgspec.structs.replace(
        result,
        carried=tuple(carried[:listed]),
        unlisted=len(carried[listed:]),
        needs_check=needs_check,
        left_out=(*result.left_out, *map(_describe_waiting, waiting.values())),
        has_waiting_goals=bool(waiting),
    )


async def _inherit_distrust(access: WorkspaceAccess, task: Task, view: WorkspaceView) -> None:
    """Keep a result from landing warm in its new workspace, if caches have misled it in the last one."""
    former = await access.workspaces.view(view.base.follows) if view.base.carried_by else None
    if former is not None and former.gate.distrusts_caches and not view.gate.distrusts_caches:
        misled = CacheMisled(job_id=task.job_id, is_for_result=True)
        await access.record(access.writer.ownerless(view.name, "", misled))


def _find_waiting(
    task: Task, jobs: Sequence[JobState], changes: Sequence[Change], carried: Sequence[CarriedChange]
) -> dict[str, CarriedChange]:
    """Return a change of each goal that waits for the user, by its id. A later push may be the answer."""
    pushed_at = max((change.number for change in changes if is_rewind(change)), default=0)
    asking = waiting_goals(jobs, task.job_id)
    return {
        change.goal_key: change
        for change in carried
        if change.goal_key in asking and asking[change.goal_key].job.change >= pushed_at
    }


def _describe_waiting(change: CarriedChange) -> str:
    title = subject_from(change.author.goal)
    return f"Not included, since its agent waits for you: “{title}”. {_advise(change)}"


def _advise(waiting: CarriedChange) -> str:
    short = waiting.goal_key[:8]
    return f'Answer it: convoy tell {short} "…". Or drop it: convoy undo {short}'


def _check_publishable(
    task: Task, jobs: Sequence[JobState], view: WorkspaceView, waiting: Iterable[CarriedChange]
) -> None:
    """Refuse a job before it pays an agent, if its branch would lose a goal that waits for the user."""
    first = next((change for change in waiting if change.workspace == view.name), None)
    spec = next((job.spec for job in jobs if job.job_id == task.job_id), None)
    if first is None or spec is None or spec.changes_nothing:
        return
    if any(retried.is_carrying for retried in spec.retry.tasks):
        return  # several goals may wait, and the user answers one at a time
    title = subject_from(first.author.goal)
    reason = f"{view.base.branch} takes no work while the agent that updates “{title}” waits for you"
    raise BadInput("branch", reason, _advise(first))


async def _wait_for_opener(access: WorkspaceAccess, task: Task, view: WorkspaceView) -> None:
    """Wait until the job that has opened a workspace shows what it carries, so none is carried twice."""
    jobs = access.jobs
    opener = view.base.carried_by
    if jobs is None or opener in ("", task.job_id):
        return

    async def look() -> bool | None:
        job = await jobs.job(opener)
        is_there = job is not None and job.spec is not None and job.spec.workspace == view.name
        if job is None or job.ended or (is_there and job.imported is not None):
            return True
        return None

    await wait_for(look, _PROJECTION_SECONDS)


@dataclass(frozen=True)
class _Planner:
    """Builds the `CarriedChange` for each pending change: its files, its author, and why it is carried."""

    source: Source
    ref: str
    goals: Mapping[str, GoalRecord]
    authors: Mapping[str, TaskState]
    lacking: Sequence[KeptChange]

    def carry(self, kept: KeptChange) -> CarriedChange:
        change = kept.change
        before = kept.ledger.changes[: change.number]
        if change.commit and change.number > kept.ledger.published:  # its author has seen no open reset
            before = [
                one
                for one in before
                if one.number <= kept.ledger.published or one.taken_from == change.taken_from
            ]
        known = [earlier.commit for earlier in before if earlier.commit]
        cause = describe_new_commits(
            self.source.repo, self.ref, self.source.commit, [kept.ledger.view.base.commit, *known], kept.paths
        )
        is_first = change.number in kept.ledger.view.choices.first
        choice, title = _describe_choice(kept.ledger, is_first=is_first)
        commits = name_new_commits(
            self.source.repo, self.source.commit, [kept.ledger.view.base.commit, *known], kept.paths
        )
        has_moved = self.source.commit not in (kept.ledger.view.base.commit, *known)
        follows_false_pass = kept.ledger.view.gate.distrusts_caches and not (has_moved or choice)
        if choice:
            cause = f"{choice}\n\n{cause}" if has_moved else choice
        elif follows_false_pass:
            cause = _FAILS_FROM_SCRATCH
        if resolution := resolution_of(kept, self.lacking):
            cause += "\n\nYour change includes a person's resolution of an earlier conflict. Keep it."
        goal = change.message or change.summary
        if change.commit:
            goal = f"Keep {change.agent_id}'s commit: {change.summary}"
            held = [self.source.commit, kept.ledger.view.base.commit, *known[:-1]]
            if change.number in underlying_changes(kept.ledger.view.base, kept.ledger.changes):
                held = [self.source.commit]
            cause += f"\n\n{describe_pushed_commits(self.source.repo, change.commit, held)}"
        carried = CarriedChange(
            workspace=kept.workspace,
            change=change.number,
            paths=tuple(sorted(kept.paths)),
            job_id=change.job_id,
            author=TaskSpec(role=self._last_role(kept), goal=goal),
            cause=cause,
            resolution=resolution,
            is_first=is_first,
            follows_choice=bool(choice),
            follows_false_pass=follows_false_pass,
            may_stack=resolution is None,
            earlier=tuple(revised.number for revised in kept.earlier),
            revisions=tuple(revision.number for revision in kept.revisions),
            commits="; ".join(filter(None, (title, commits))),
        )
        if (made := self.authors.get(kept.first.task_id)) is None:
            return msgspec.structs.replace(carried, continues=self._first_try(kept))
        finished = self.goals[made.task.task_id].finished
        latest = finished.state.task if finished else made.task
        author = latest.carried.author if latest.carried else _spec_of(latest)
        if kind_of(latest.work).takes_messages:  # another role may have taken it over
            author = msgspec.structs.replace(author, role=latest.role)
        carried_messages = latest.carried.messages if latest.carried else ()
        return msgspec.structs.replace(
            carried,
            job_id=made.task.origin_job_id,
            author=author,
            continues=(latest.task_id, *latest.continues),
            messages=latest.messages or carried_messages,
            report=latest.report,
        )

    def mend(self, pending: Sequence[KeptChange], output: str) -> list[CarriedChange]:
        """Return a request to one goal's agent to repair a check that fails after the user's commits.

        The goal is the last one whose files the check's `output` names, or else the last of all.
        """
        authored = [kept for kept in pending if kept.change.task_id in self.authors]
        if not authored:
            return []
        carried = self.carry(_find_suspect(authored, output))
        cause = f"{carried.cause}\n\nOn top of these commits, the project's check fails:\n\n{output}"
        return [msgspec.structs.replace(carried, change=NO_CHANGE, paths=(), cause=cause)]

    def _first_try(self, kept: KeptChange) -> tuple[str, ...]:
        """Return the task that has first tried to carry a person's change. The user knows it by that id."""
        for goal in self.goals.values():
            carried = goal.tasks[0].state.task.carried
            if carried and (carried.workspace, carried.change) == (kept.workspace, kept.change.number):
                return (goal.goal_id,)
        return ()

    def _last_role(self, kept: KeptChange) -> str:
        """Return the role that adapts a person's change: that of the last goal; empty if there is none."""
        states = filter(None, (self.authors.get(change.task_id) for change in reversed(kept.ledger.changes)))
        specs = (
            state.task.carried.author if state.task.carried else _spec_of(state.task) for state in states
        )
        return next((spec.role for spec in specs if not spec.path), "")


def _describe_choice(ledger: ResultLedger, *, is_first: bool) -> tuple[str, str]:
    """Return the request and the title for the user's choice of goals; empty if that changes no file."""
    if ledger.open_drops:
        return describe_changes(DROPPED, ledger.open_drops)
    if ledger.unsettled:
        return describe_changes(PUT_BEFORE, ledger.unsettled)
    if not ledger.postponed:
        return "", ""
    if is_first:
        return describe_changes(POSTPONED, ledger.postponed)
    return describe_changes(
        PUT_BEFORE, [one for one in ledger.pending if one.number in ledger.view.choices.first]
    )


def _find_suspect(changes: Sequence[KeptChange], output: str) -> KeptChange:
    """Return the last change with a file that a failure names. Test runners also list the files that pass."""
    places = "\n".join(line for line in output.splitlines() if _LINE_NUMBER.search(line))
    for text in (find_cause(output), places, output):
        for kept in reversed(changes):
            if any(_is_named(path, text) for path in kept.paths):
                return kept
    return changes[-1]


def _is_named(path: str, output: str) -> bool:
    """Return whether the output has a path, or its end: a tool may print it from any folder above it."""
    ends = (path[slash.end() :] for slash in re.finditer("/", path))
    relative = (rf"(?<!/)(?:\./)?{re.escape(end)}" for end in ends if "." in end)
    spellings = "|".join((re.escape(path), *relative))
    return re.search(rf"(?<![\w.-])(?:{spellings})(?![\w-])", output) is not None


def _spec_of(task: Task) -> TaskSpec:
    return TaskSpec(
        role=task.role,
        path=task.path,
        goal=task.goal,
        also=task.also,
        writes=task.writes,
        reads=task.reads,
        attachments=task.all_attachments,
        model=task.choice.model,
        effort=task.choice.effort,
        fixed=tuple(name for name in PARTS if name not in task.from_file),
    )
