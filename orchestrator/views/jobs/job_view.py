"""A job, as every front end shows it: its progress, what is on its branch, and why the rest is not."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.views.jobs.campaign import CampaignView, campaign_of, finder_warnings
from codeconvoy.orchestrator.views.jobs.gate import read_workspace, with_usual_time
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision, open_decisions
from codeconvoy.orchestrator.views.pull_requests.pull_status import (
    PullStatus,
    asks_for_ci,
    read_job_pulls,
    status_of,
    status_with_ci,
)
from codeconvoy.orchestrator.views.results.undone import DROP_LABELS, UNDONE, UndoneFiles, undone_files
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.tasks.timeline import TaskHistory, Timeline
from codeconvoy.orchestrator.views.tasks.waiting import (
    NOTHING_OBSERVED,
    Observations,
    RoleTrouble,
    awaited_roles,
    group_troubles,
    list_needed_in_pool,
    standstill,
)
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.branch.reverts import files_taken_back
from codeconvoy.schemas.job.cost import shown_cost
from codeconvoy.schemas.job.life_cycle.outcome import UnitOutcome, outcome_of, requested_units
from codeconvoy.schemas.job.reviews.written_tests import KeptTests, kept_tests
from codeconvoy.schemas.job.state import JobState, Stage, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.parts.messages import AgentQuestion
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.queues import split_queue
from codeconvoy.schemas.results import Overlap, Published, PullRequestLink, Worked
from codeconvoy.workers.result.resets import is_reset
from codeconvoy.workers.runtime.projection.archive_reader import read_each
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.undoes import is_undo


@dataclass(frozen=True, slots=True)
class JobView:
    """A job's state, with properties that answer what front ends ask, such as its status and cost.

    It does no IO. `read_job_view` reads what the job's state lacks, such as the gate and the agents'
    activity.
    """

    job: JobState
    observed: Observations = NOTHING_OBSERVED
    timeline: Timeline | None = None
    """The history of its tasks, which takes a read of the job's whole log."""
    undone: UndoneFiles | None = None
    """What `convoy undo` has taken back."""
    pull: PullRecord | None = None
    """The record of its workspace's pull request, once it has ended."""
    meetings: Sequence[Meeting] = ()
    """The functions in which its work has met other work, and which no agent has read since."""

    @property
    def status(self) -> str:
        """The job's status for people, such as `queued`, `succeeded` or `waiting for CI`.

        An ended job is `dropped` or `partly dropped` if `convoy undo` has taken back its changes.
        """
        if self.undone and self.job.ended:
            return DROP_LABELS[self.undone.status]
        return "queued" if self.job.is_queued else status_with_ci(self.job, self.pull)

    def task(self, state: TaskState, began: int = 0) -> TaskView:
        history = self.timeline.tasks.get(state.task.task_id) if self.timeline else None
        return TaskView(self.job, state, self.observed, history or TaskHistory(), began, self.undone)

    @property
    def tasks(self) -> Iterator[TaskView]:
        return map(self.task, self.job.tasks.values())

    @property
    def has_whole_history(self) -> bool:
        """Whether `timeline` has read all records of the job from the `jobs` topic."""
        return self.timeline is not None and self.timeline.job.facts >= self.job.facts

    def elapsed_seconds(self, now: int) -> float:
        """Return the time from the submission to the job's end, or else to `now` (milliseconds)."""
        job = self.job
        return max(0, (job.updated_at if job.ended else now) - job.submitted_at) / 1000

    @property
    def usd(self) -> float:
        return shown_cost(self.job)

    @property
    def branch(self) -> str:
        """The branch that gets the job's work; empty until its workspace is chosen."""
        job = self.job
        if job.spec is not None and job.spec.setup:
            return ""
        if job.published is not None and job.published.branch:
            return job.published.branch
        return self.observed.branch

    @property
    def published(self) -> Published | None:
        """The record of the job's latest write to its result branch; None if that had no commit."""
        published = self.job.published
        if published is not None and published.commits:
            return published
        return None

    @property
    def unit_counts(self) -> dict[str, int]:
        """The number of the job's goals or files in each stage, by the stage's name.

        The job's state stores a goal that was given up as failed. Here such goals are counted apart.
        """
        job = self.job
        requested = {unit.unit_id for unit in requested_units(job)}
        withdrawn = {unit.unit_id for unit in own_units(job)} - requested
        counts = Counter[str]()
        for unit in job.units.values():
            is_given_up = unit.unit_id in withdrawn or outcome_of(job, unit) is UnitOutcome.GIVEN_UP
            counts[UnitOutcome.GIVEN_UP if is_given_up and unit.stage is Stage.FAILED else unit.stage] += 1
        return {name.value: counts[name] for name in (*Stage, UnitOutcome.GIVEN_UP) if counts[name]}

    @property
    def task_counts(self) -> dict[str, dict[str, int]]:
        roles: dict[str, Counter[str]] = {}
        for state in self.job.tasks.values():
            roles.setdefault(state.task.role, Counter())[state.status.value] += 1
        return {
            role: {s.value: counts[s] for s in TaskStatus if counts[s]}
            for role, counts in sorted(roles.items())
        }

    @property
    def campaign(self) -> CampaignView | None:
        return campaign_of(self.job)

    # What the job waits for

    @property
    def standstill(self) -> str:
        """A sentence on the most likely reason why the job makes no progress."""
        return standstill(self.job, self.observed)

    @property
    def troubles(self) -> list[RoleTrouble]:
        """The errors that delay the job's tasks or made them fail, grouped by role and cause."""
        return group_troubles(self.job.tasks.values())

    @property
    def conflicts(self) -> dict[str, Strategy]:
        """The strategy that is resolving each open conflict, by its task's file or goal."""
        strategies = {}
        for state in self.job.tasks.values():
            if state.status is TaskStatus.MERGING and state.merge is not None:
                strategies[subject_of(state.task)] = state.merge.merge.strategy
            elif state.status.is_open and state.strategy is not None:
                strategies[subject_of(state.task)] = state.strategy
        return strategies

    @property
    def questions(self) -> dict[str, AgentQuestion]:
        """The questions that have no answer, by task id."""
        return {
            task_id: state.open_question for task_id, state in self.job.tasks.items() if state.open_question
        }

    @property
    def decisions(self) -> list[OpenDecision]:
        return open_decisions(self.job)

    # What the job has done

    @property
    def files_changed(self) -> dict[str, set[str]]:
        """The paths that the job has changed, by the authors' role, without reverted files."""
        taken_back = self._taken_back()
        by_role: dict[str, set[str]] = {}
        for task_id, state in self.job.tasks.items():
            kept = set(state.changed) - taken_back.get(task_id, set())
            if kept and kind_of(state.task.work).takes_messages:
                by_role.setdefault(state.task.role, set()).update(kept)
        return dict(sorted(by_role.items()))

    @property
    def worked(self) -> dict[str, Worked]:
        """The `Worked` record of each task in which a coding agent has ended a round, by task id."""
        states = self.job.tasks.items()
        return {task_id: state.result for task_id, state in states if isinstance(state.result, Worked)}

    @property
    def new_files(self) -> list[str]:
        created = {path for result in self.worked.values() for path in result.new_files}
        return sorted(created & set().union(*self.files_changed.values()))

    @property
    def dropped_output(self) -> list[str]:
        """The git-ignored paths that agents wrote, and that were discarded as build output."""
        return list(dict.fromkeys(path for result in self.worked.values() for path in result.dropped_output))

    @property
    def files_approved(self) -> tuple[int, int]:
        changed = set().union(*self.files_changed.values())
        units = [unit for unit in self.job.units.values() if not unit.is_test and unit.path in changed]
        return sum(1 for unit in units if unit.reviewed >= 0), len(units)

    @property
    def tests(self) -> KeptTests:
        return kept_tests(self.job.units.values())

    @property
    def overlaps(self) -> list[tuple[TaskState, Overlap]]:
        """Each concurrent change that an agent of the job has knowingly undone, with its task.

        In old logs, the list also has changes that were overwritten and then restored.
        """
        return [(state, overlap) for state in self.job.tasks.values() for overlap in state.overlaps]

    @property
    def weakened(self) -> list[tuple[TaskState, tuple[CheckFinding, ...]]]:
        """Each task whose kept edits weaken the check, with its findings, such as a weakened test.

        For a campaign, only weakened tests count. `CampaignView.silenced` lists the problems that it hides.
        """
        is_campaign = self.job.spec and self.job.spec.until
        found = ((one, one.weakened_tests if is_campaign else one.weakened) for one in self._not_taken_back())
        return [(state, findings) for state, findings in found if findings]

    @property
    def changed_tests(self) -> list[str]:
        """The names of the tests that agents adapted to their code, without weakening them."""
        return list(dict.fromkeys(name for state in self._not_taken_back() for name in state.changed_tests))

    def _taken_back(self) -> dict[str, set[str]]:
        taken_back = files_taken_back(self.job)
        if self.undone is None:
            return taken_back
        for task_id, status in self.undone.tasks.items():
            if state := self.job.tasks.get(task_id):
                kept = () if status == UNDONE else self.undone.left
                taken_back.setdefault(task_id, set()).update(set(state.changed).difference(kept))
        return taken_back

    def _not_taken_back(self) -> list[TaskState]:
        taken_back = self._taken_back()
        return [
            state
            for task_id, state in sorted(self.job.tasks.items(), key=lambda item: item[1].number)
            if not (task_id in taken_back and taken_back[task_id] >= set(state.changed))
        ]

    @property
    def warnings(self) -> list[str]:
        """A campaign's warnings, and the requests that finished agents' sandboxes have refused."""
        refused = dict.fromkeys(warning for result in self.worked.values() for warning in result.warnings)
        return [*finder_warnings(self.job), *refused]

    @property
    def pull_request(self) -> PullRequestLink | None:
        """The pull request of a job that has ended; None if it has none."""
        job = self.job
        if job.spec is None or job.spec.pull_request is None or job.published is None or not job.ended:
            return None
        return job.published.pull_request

    @property
    def pull_status(self) -> PullStatus | None:
        return status_of(self.pull) if self.pull else None

    @property
    def ci_note(self) -> str:
        """A sentence on whether a local check ran before CI; empty unless CI is the last check."""
        if self.job.spec is None or self.published is None or not asks_for_ci(self.job):
            return ""
        if self.job.spec.check:
            return "a local check ran first, and CI is the last check"
        return "no local check ran, so CI is the only check"

    # What the job has left

    @property
    def edits_sent_back(self) -> int:
        """How often the check has sent edits back, at the gate or after an agent's turn."""
        return self.job.tally.failed_checks + self.job.tally.failed_turns

    @property
    def left_in_queue(self) -> list[TaskState]:
        return [
            state
            for state in self.job.tasks.values()
            if state.status is TaskStatus.CANCELLED and state.queued
        ]


async def read_job_view(fleet: Fleet, job: JobState, timeline: Timeline | None = None) -> JobView:
    of_agents = [
        task_id
        for task_id, state in job.tasks.items()
        if state.status.is_open and not kind_of(state.task.work).role
    ]
    workspace = await read_workspace(fleet.workspaces(), job)
    gate = with_usual_time(workspace.gate, job) if workspace is not None and job.has_gate else None
    branch = workspace.base.branch if workspace is not None else ""
    observed = Observations(
        absent_roles=await _absent_in_pool(fleet, job),
        activities=await fleet.activities().read(of_agents),
        gate=gate,
        branch=branch,
        claims=workspace.claims if workspace is not None else (),
        now=fleet.now(),
        coding_roles={name for name, role in fleet.roles.items() if not role.needs_path},
    )
    # A live view is read several times a second, and an undo is one of the changes that the job lacks.
    may_be_undone = workspace is not None and workspace.changes - job.since > job.tally.changes
    if may_be_undone or job.ended:
        return replace((await read_job_views(fleet, [job]))[0], observed=observed, timeline=timeline)
    pulls = await read_job_pulls(fleet.jobs(), [job])
    return JobView(job, observed, timeline, pull=pulls.get(job.job_id))


def view_with_changes(job: JobState, changes: Sequence[Change], restored: Collection[int] = ()) -> JobView:
    """Return a view of a job with the undos and the meetings in its workspace's `changes`.

    A meeting is a function that two sides have changed without seeing each other's version. `restored` has
    the numbers of the changes that were dropped and then restored.
    """
    kept = changes
    if job.spec and job.spec.pull_request:
        # An update takes back a merge with meetings at once, and shows those functions to their agents.
        redone = {(reset.snapshot, reset.commit) for reset in filter(is_reset, changes)}
        kept = [change for change in changes if (change.number, change.commit) not in redone]
    meetings = [one for change in kept for one in change.meetings if one.task_id in job.tasks]
    return JobView(job, undone=undone_files(job, changes, restored), meetings=meetings)


async def read_job_views(fleet: Fleet, jobs: Sequence[JobState]) -> list[JobView]:
    """Return a view of each job, with its undos and its pull request, for a list of jobs.

    Unlike `read_job_view`, this does not read the gate or what the agents are doing.
    """
    by_workspace: dict[str, list[JobState]] = {}
    for job in jobs:
        may_be_rescued = job.status is not JobStatus.SUCCEEDED
        if job.spec is not None and (job.tally.changes or may_be_rescued):
            by_workspace.setdefault(job.spec.workspace, []).append(job)
    views = {job.job_id: JobView(job) for job in jobs}
    reader, ordered = await fleet.workspaces().locate(list(by_workspace))

    async def read(workspace: str) -> None:
        members = by_workspace[workspace]
        with suppress(Unavailable):  # jobs can be listed while the projection of workspaces is rebuilt
            changes = await reader.changes(workspace, min(job.since for job in members))
            if any(is_undo(change) or change.meetings for change in changes):
                restored = view.choices.restored if (view := await reader.view(workspace)) else ()
                views.update({job.job_id: view_with_changes(job, changes, restored) for job in members})

    await read_each(read, ordered)
    pulls = await read_job_pulls(fleet.jobs(), jobs)
    return [replace(views[job.job_id], pull=pulls.get(job.job_id)) for job in jobs]


async def with_absent_roles(fleet: Fleet, view: JobView) -> JobView:
    absent = await _absent_roles(fleet, view.job)
    return replace(view, observed=replace(view.observed, absent_roles=absent))


async def _absent_roles(fleet: Fleet, job: JobState) -> set[str]:
    awaited = awaited_roles(job)
    absent = awaited.difference(await running_workers(fleet, awaited))
    if any(pool for _, pool in map(split_queue, absent)):  # or the operator learns of them one by one
        needed = list_needed_in_pool(job)
        absent |= needed.difference(await running_workers(fleet, needed))
    return absent


async def _absent_in_pool(fleet: Fleet, job: JobState) -> tuple[str, ...]:
    """Return the absent roles of a job that has a pool. No command starts those, so every view names them."""
    if job.pool:
        with suppress(RedisError):  # a watch outlasts an outage
            return tuple(sorted(await _absent_roles(fleet, job)))
    return ()
