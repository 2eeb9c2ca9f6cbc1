"""One call of the job's fold: the job while it changes, and the commands that result."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.campaign_finder import quota_of
from codeconvoy.schemas.job.change_times import times_after
from codeconvoy.schemas.job.plan_briefing import PlanBriefing
from codeconvoy.schemas.job.state import (
    MERGE_ROLE,
    NO_ORDINAL,
    RUNNER_ROLE,
    TRANSITIONS,
    JobState,
    TaskEvent,
    TaskState,
    TaskStatus,
    Unit,
    is_current,
    merge_role,
    preflight_id,
)
from codeconvoy.schemas.job.state_parts.delay_causes import noted
from codeconvoy.schemas.job.state_parts.features import NEVER, Discussion, SetMember
from codeconvoy.schemas.job.user_rules import with_instructions
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import FactPayload, JobStatus, Submission
from codeconvoy.schemas.job_spec import JobSpec, RetriedTask, StrategyOverride
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.attachments import Attachment, joined
from codeconvoy.schemas.parts.campaign_records import ACCEPTED_FILE
from codeconvoy.schemas.parts.reasons import MAX_FEEDBACK_CHARS, Conflicts, Reason, StaleReads, as_feedback
from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.persistent_map import MapBuilder
from codeconvoy.schemas.proposals import Close, FilesClaimed, FilesReleased, MergeTry, Terms, Unmerged, Void
from codeconvoy.schemas.tasks import (
    AddTestsWork,
    CheckWork,
    EditWork,
    MergeWork,
    ReleaseWork,
    Task,
    TrialWork,
    Work,
)
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from codeconvoy.schemas.text.globs import from_top, literal_glob, matches
from codeconvoy.schemas.topics import partition_of

MAX_FEEDBACK = 5
"""The number of reasons that a task carries. The task must fit into a record."""
MAX_END_CHARS = 10_000
"""The most characters of the reason that a job ends with, which goes into its last fact."""
MAX_OVERTAKEN = 8
"""The most free rounds that a review or a test run gets because its file changed meanwhile."""
_UNFINISHED = (TaskStatus.FAILED, TaskStatus.CANCELLED)
_WAITS_FOR_TASKS = (TaskStatus.WAITING, TaskStatus.HELD)
"""These statuses have no deadline: those of other tasks limit the wait."""


class Dispatch(NamedTuple):
    """Put a task on its role's queue."""

    task: Task


class Propose(NamedTuple):
    """Append a record to `proposals`: about a round of a task or, with neither, about the job."""

    task_id: str
    round: int
    payload: Void | Unmerged | Close | FilesClaimed | FilesReleased


class Say(NamedTuple):
    """Append a fact to the job's own log."""

    payload: FactPayload


class AnswerSubmission(NamedTuple):
    """Answer a submission: with the job's id, or why there is no such job."""

    submission: Submission
    refusal: Refusal | None


class StartFollowUp(NamedTuple):
    """Submit a job for a submission that has come after the end. That job answers the submission."""

    submission: Submission
    spec: JobSpec
    job_id: str = ""
    """Empty for a message, whose job is named by the spec."""


Command = Dispatch | Propose | Say | AnswerSubmission | StartFollowUp


class Step:
    """A mutable job, which exists only while one fact is folded."""

    def __init__(self, job: JobState, timestamp: int = 0) -> None:
        self.timestamp = timestamp
        """The time of the fact, in milliseconds since the epoch."""
        self.before = job
        self.job = job
        """The job so far. Its tasks, units, deadlines and counts are out of date until `finish`."""
        self.commands: list[Command] = []
        self.tasks = MapBuilder(job.tasks)
        self.units = MapBuilder(job.units)
        self.deadlines = job.deadlines
        self.tally = job.tally
        self.open_tasks = job.open_tasks
        self.open_units = job.open_units
        self.affected: list[str] = []
        """The dependants of the tasks and units that have ended in this step."""

    def finish(self, **fields: Any) -> tuple[JobState, tuple[Command, ...]]:
        while (first := self.deadlines.first) is not None and not is_current(self.tasks[first[1]], first[0]):
            self.deadlines = self.deadlines.without_first()
        job = msgspec.structs.replace(
            self.job,
            tasks=self.tasks.frozen(),
            units=self.units.frozen(),
            deadlines=self.deadlines,
            open_tasks=self.open_tasks,
            open_units=self.open_units,
            tally=self.tally,
            **fields,
        )
        if job.spec is None or not job.spec.outline:
            return job, tuple(self.commands)
        briefing = PlanBriefing(job, job.spec)
        return job, tuple(
            Dispatch(briefing.add_to(command.task)) if isinstance(command, Dispatch) else command
            for command in self.commands
        )

    @property
    def spec(self) -> JobSpec:
        assert self.job.spec is not None, "a job without a spec is not folded"
        return self.job.spec

    def change(self, **fields: Any) -> None:
        self.job = msgspec.structs.replace(self.job, **fields)

    def count(self, **more: int) -> None:
        new = {name: getattr(self.tally, name) + number for name, number in more.items()}
        self.tally = msgspec.structs.replace(self.tally, **new)

    @property
    def no_deadline_yet(self) -> int:
        """A negative number that marks a deadline as not yet set. The orchestrator then sets it.

        The number differs for each fact, so that the orchestrator notices each new wait.
        """
        return self.job.facts - NEVER

    @property
    def is_beside_preflight(self) -> bool:
        """Whether the job's preflight is still running, and its agents may work in the meantime."""
        state = self.tasks.get(preflight_id(self.job.job_id))
        return self.job.switches.overlaps_preflight and state is not None and state.status.is_open

    @property
    def quiet_seconds(self) -> int:
        """The seconds without progress after which a check is stopped; 0 if only its time limit counts."""
        return self.spec.quiet_seconds if self.job.switches.waits_for_checks else 0

    def restart_deadline(self) -> None:
        """Start a running job's time limit again, since a wait for a person must not count against it."""
        if self.job.status is JobStatus.RUNNING:
            self.change(deadline=self.no_deadline_yet)

    def extend_deadline(self, checking_since: int = 0) -> None:
        """Start the job's default time limit again, after a landing or during a long check.

        A time limit that the user has set is not extended.
        """
        job = self.job
        if job.switches.takes_turns and self.spec.has_default_deadline and job.deadline > 0:
            self.change(deadline=max(job.deadline, job.pauses.seen_at + 1000 * self.spec.deadline_seconds))
            self.change(gate=job.gate.updated(checking_since=checking_since))

    def ends(self, status: JobStatus, reason: str) -> None:
        """Record the status and the reason with which the job will end, unless that is decided already."""
        if self.job.ends_as is None:
            self.change(ends_as=status, reason=reason[:MAX_END_CHARS])

    # Units --------------------------------------------------------------------------------------

    def put_unit(self, unit: Unit, **fields: Any) -> None:
        """Store a unit with `fields` replaced, and update the number of the job's open units."""
        before = self.units.get(unit.unit_id)
        number = before.number if before else len(self.units)
        unit = msgspec.structs.replace(unit, number=number, **fields)
        self.units.put(unit.unit_id, unit)
        if before is not None and not before.stage.ended:
            self.open_units -= 1
        if not unit.stage.ended:
            self.open_units += 1
        if unit.stage.ended:
            for task_id in filter(None, (*unit.authors, unit.tester)):
                self.affected += self.tasks[task_id].dependencies.dependants

    # Tasks --------------------------------------------------------------------------------------

    def put_task(self, state: TaskState) -> None:
        task_id = state.task.task_id
        before = self.tasks.get(task_id)
        number = before.number if before else len(self.tasks)  # also if it is dispatched twice
        ordinal = before.turn if before else self._take_ordinal(state.task)
        self.tasks.put(task_id, msgspec.structs.replace(state, number=number, turn=ordinal))
        was_open = before is not None and before.status.is_open
        if was_open:
            self.open_tasks -= 1
        if state.status.is_open:
            self.open_tasks += 1
        if not state.status.is_open:
            self.affected += state.dependencies.dependants
        if state.status.is_open and (before is None or before.deadline != state.deadline):
            self.deadlines = self.deadlines.pushed((state.deadline, task_id))

    def _take_ordinal(self, task: Task) -> int:
        ordinals = self.job.turns
        if task.path or ordinals is None:
            return NO_ORDINAL
        ordinal = ordinals.get(task.role, partition_of(task.job_id, 2**31))
        self.change(turns={**ordinals, task.role: ordinal + 1})
        return ordinal

    def move(
        self, state: TaskState, event: TaskEvent, reason: Reason | None = None, **fields: Any
    ) -> TaskState | None:
        """Give a task the status that follows `event` in `TRANSITIONS`, replace `fields`, and store it.

        Return the new state, or None if the event does not apply to the task's status. If the task is open
        afterwards, it gets a new deadline.
        """
        status = TRANSITIONS.get((state.status, event))
        if status is None:
            return None
        if reason is not None:
            coded_reason = None if isinstance(reason, str) else reason
            fields.update(reason=str(reason), coded_reason=coded_reason)
        if status in _WAITS_FOR_TASKS:
            deadline = NEVER
        elif status.is_open:
            deadline = self.no_deadline_yet
        else:
            deadline = 0
        times = times_after(state, status, self.timestamp)
        moved = msgspec.structs.replace(state, status=status, deadline=deadline, times=times, **fields)
        self.put_task(moved)
        return moved

    def send(
        self,
        task_id: str,
        role: str,
        path: str,
        work: Work,
        *,
        unit: str = "",
        goal: str = "",
        reads: tuple[str, ...] = (),
        earlier: RetriedTask | None = None,
        author: str = "",
        claims: tuple[int, ...] = (),
        is_groundwork: bool = False,
        attachments: tuple[Attachment, ...] = (),
        choice: AgentChoice | None = None,
    ) -> None:
        """Dispatch the first round of a task, unless an earlier job has finished it."""
        spec = self.spec
        goal = goal or self.spec.goal
        linked = self.job.imported.protected if self.job.imported else ()
        accepted = (f"/{ACCEPTED_FILE}",) if self.job.switches.guides_campaign else ()
        quota = quota_of(spec, claims, is_groundwork=is_groundwork, earlier_lists=self.job.campaign.lists)
        task_quota = quota if kind_of(work).takes_messages else None
        group_name = spec.group.name if spec.group else ""
        terms = Terms(
            consistency=spec.consistency,
            strategies=spec.strategies,
            merger=spec.pipeline.merge,
            goal=goal,
            deadline_seconds=spec.round_seconds,
            budget=spec.budget,
            owner=spec.owner,
            earlier_usd=spec.retry.spent_usd,
            account=spec.retry.account,
            account_usd=spec.retry.account_usd,
            group=group_name,
            group_usd=self.job.membership.usd,
            is_gated=self.job.is_gated and not path,
            hold=spec.accept.holds and kind_of(work).is_authored,
            protect=(*spec.protect, *linked, *accepted),
            quota=task_quota,
            takes_turns=self.job.switches.takes_turns,
            may_rework=self.job.switches.takes_turns and spec.max_rounds > 1,
        )
        confined_work = (
            _confined(work, spec.directory, spec.lock_files)
            if spec.group and spec.directory and not path
            else work
        )
        pull = spec.pull_request if self.job.switches.titles_commits else None
        shared = spec.attachments if kind_of(work).agent_kind else ()
        task = Task(
            task_id=task_id,
            job_id=self.job.job_id,
            workspace=spec.workspace,
            role=role,
            path=path,
            round=1,
            goal=goal,
            reads=reads,
            after=self.job.change,
            terms=terms,
            overrides=spec.overrides,
            on_move=spec.on_move,
            deadline_seconds=spec.round_seconds,
            priority=spec.priority,
            directory=spec.directory,
            work=confined_work,
            services=spec.services,
            hooks=spec.hooks,
            prepare_inputs=spec.prepare_inputs,
            models=spec.models,
            efforts=spec.efforts,
            from_file=spec.given.from_file if spec.given else (),
            internet=spec.internet,
            owner=spec.owner,
            fresh_check=self.job.switches.has_fresh_check,
            watches_ref=self.job.watches_ref and isinstance(work, EditWork) and work.carried is None,
            attachments=joined(shared, attachments),
            commit_title=pull.title if pull and not pull.feedback else "",
            awaits_preflight=kind_of(work).agent_kind is not None and self.is_beside_preflight,
            quiet_seconds=self.quiet_seconds if isinstance(work, CheckWork | TrialWork) else 0,
        )
        if choice is not None:
            task = task.with_choice(choice)
        state = self._with_last_round(
            TaskState(task=task, unit=unit, author=author, deadline=self.no_deadline_yet)
        )
        if earlier is not None:
            veto = Ballot(
                voter=earlier.rejected_by, approved=False, comments=earlier.rejection, is_arbiter=True
            )
            discussion = Discussion(votes=(veto,) if veto.voter else ())
            state = msgspec.structs.replace(state, changed=earlier.changed, discussion=discussion)
            state = state.with_delivered(task.last_message if earlier.is_done else earlier.delivered)
            if earlier.is_done:
                self.move(state, TaskEvent.LANDED, change=self.job.change)
                return
        self.put_task(state := with_instructions(self.job, state))
        self.commands.append(Dispatch(state.task))

    def send_to_service(self, task_id: str, work: Work, path: str = "", unit: str = "") -> None:
        self.send(task_id, kind_of(work).role, path, work, unit=unit)

    def send_again(self, state: TaskState, why: Reason | None, strategy: Strategy | None = None) -> None:
        """Dispatch a task's next round. `why` is the agent's feedback; None if the round is for a message."""
        self._dispatch_round(_in_next_round(state), why, strategy)

    def suspend(self, state: TaskState, reason: TaskEvent, /, **fields: Any) -> TaskState:
        """Have a task wait in an open round that no worker gets, and replace these fields.

            reason         the task waits for          the wait ends with
            BLOCKED        needs, a claim or an agent  `resume`
            ASKED          an answer to its question   `resume`
            HELD           the review of its proposal  `resume` after a rejection, or the proposal's release
            NEEDS_PERSON   a conflict's resolution     the outcome of that person's proposal

        A blocked task keeps its round, whose dispatch was removed. For the other reasons a round has just
        ended, so the next one is opened: deadlines and voids need an open round to refer to.
        """
        if reason is not TaskEvent.BLOCKED:
            state = _in_next_round(state)
        suspended = self.move(state, reason, suspended_by=reason, **fields)
        assert suspended is not None, f"a task that is {state.status} can't be suspended"
        return suspended

    def resume(self, state: TaskState, feedback: Reason | None = None) -> None:
        """Dispatch the round that `suspend` has held back. Its agent sees what has landed in the meantime."""
        if state.suspended_by is not TaskEvent.BLOCKED:
            self._dispatch_round(state, feedback)
            return
        task = msgspec.structs.replace(with_instructions(self.job, state).task, after=self.job.change)
        self.move(state, TaskEvent.STARTED, task=task, suspended_by=None)
        self.commands.append(Dispatch(task))

    def ask_person(self, state: TaskState, why: Reason) -> None:
        """Let a person resolve a task's conflict, in a round of its own."""
        conflict = state.conflict.updated(strategy=Strategy.HUMAN)
        state = self.suspend(state, TaskEvent.NEEDS_PERSON, conflict=conflict, result=None, reason=why)
        self.put_task(self._briefed(state, why))

    def _dispatch_round(self, state: TaskState, why: Reason | None, strategy: Strategy | None = None) -> None:
        if why is not None:
            self.count(reworks=1)
        elif state.status not in _UNFINISHED and kind_of(state.task.work).is_authored:
            # The agent has dealt with all earlier feedback.
            work = msgspec.structs.replace(state.task.work, feedback=())
            terms = msgspec.structs.replace(state.task.terms, has_failed_check=False, was_questioned=False)
            task = msgspec.structs.replace(state.task, work=work, terms=terms)
            state = msgspec.structs.replace(state, task=task)
        troubles = () if why is None else state.troubles
        again = self.move(
            self._with_rest_of_limit(with_instructions(self.job, self._briefed(state, why))),
            TaskEvent.NEXT_ROUND,
            suspended_by=None,
            conflict=state.conflict.updated(merge=None, strategy=strategy),
            result=None,
            reason=why or "",
            troubles=troubles,
        )
        if again is not None and strategy is Strategy.LAST_WRITER_WINS:
            again = self.move(again, TaskEvent.MERGE_BEGUN, wait=again.wait.updated(reminders=0))
        assert again is not None, "no round is begun before the last one was answered"
        self.commands.append(Dispatch(task_for_worker(again)))

    def _briefed(self, state: TaskState, why: Reason | None) -> TaskState:
        """Return a task whose new round has the feedback, the earlier proposal and the newest snapshot."""
        task = state.task
        work = state.task.work
        if why is not None and kind_of(work).is_authored:
            feedback = (*task.feedback, as_feedback(why)[:MAX_FEEDBACK_CHARS])[-MAX_FEEDBACK:]
            work = msgspec.structs.replace(work, feedback=feedback)
            if isinstance(work, EditWork):
                work = msgspec.structs.replace(work, was_overtaken=isinstance(why, Conflicts | StaleReads))
        if self.job.switches.follows_ref and task.workspace != self.spec.workspace:  # the job has moved
            task = msgspec.structs.replace(task, workspace=self.spec.workspace)
            state = msgspec.structs.replace(state, former=None)
        task = msgspec.structs.replace(task, after=self.job.change, former=state.former, work=work)
        joint = SetMember(part=state.joint.part, landed_in=state.joint.landed_in)
        briefed = msgspec.structs.replace(state, task=task, queued=None, acceptance=None, joint=joint)
        return self._with_last_round(briefed)

    def _with_last_round(self, state: TaskState) -> TaskState:
        terms = msgspec.structs.replace(state.task.terms, is_last_round=not self.can_retry(state))
        return msgspec.structs.replace(state, task=msgspec.structs.replace(state.task, terms=terms))

    def _with_rest_of_limit(self, state: TaskState) -> TaskState:
        if not (limit := self.spec.budget.task_usd):
            return state
        rest = max(1 / NANO, limit - state.control.nano_usd / NANO)  # 0 would be no limit
        terms = msgspec.structs.replace(
            state.task.terms, budget=msgspec.structs.replace(self.spec.budget, task_usd=rest)
        )
        return msgspec.structs.replace(state, task=msgspec.structs.replace(state.task, terms=terms))

    def trouble(self, state: TaskState, reason: str) -> TaskState:
        troubles = noted(state.troubles, reason[:MAX_REASON_CHARS], state.task.round)
        if troubles is not state.troubles:
            state = msgspec.structs.replace(state, troubles=troubles)
            self.put_task(state)
        return state

    def last_round(self, state: TaskState, *, is_confirmation: bool = False) -> int:
        """Return the number of the last round that a task may begin; 0 if it may begin none.

        Once the job's end is decided, only the tasks that publish its work get further rounds.
        """
        kind = kind_of(state.task.work)
        extra = state.extra_rounds
        may_start = kind.survives_cancel or self.starts_rounds(is_confirmation=is_confirmation)
        if state.is_blocked or state.is_stopped or not may_start:
            return 0
        return self.spec.max_rounds + kind.extra_rounds + extra.free + min(extra.overtaken, MAX_OVERTAKEN)

    def can_retry(self, state: TaskState) -> bool:
        return state.task.round < self.last_round(state)

    def can_confirm(self, state: TaskState) -> bool:
        """Return whether a task may get a free round in which its agent reads and confirms a merge."""
        return state.task.round < self.last_round(state.with_free_round(), is_confirmation=True)

    def void(self, state: TaskState) -> None:
        """Write `Void` to `proposals`, to end a task's round. The round is open until that is answered."""
        void = Void(reason=state.reason[:MAX_REASON_CHARS], is_retryable=True)
        self.commands.append(Propose(state.task.task_id, state.task.round, void))

    # Tasks that wait for their start ------------------------------------------------------------

    def take_dispatched(self, is_wanted: Callable[[Task], bool]) -> tuple[str, ...]:
        """Cancel this step's `Dispatch` commands for the tasks that match `is_wanted`. Return their ids."""
        taken: list[str] = []
        others: list[Command] = []
        for command in self.commands:
            if isinstance(command, Dispatch) and is_wanted(command.task):
                taken.append(command.task.task_id)
            else:
                others.append(command)
        self.commands = others
        return tuple(taken)

    def by_priority(self, task_ids: Iterable[str]) -> tuple[str, ...]:
        """Sort tasks, the highest priority first. Tasks of equal priority keep their order."""
        return tuple(sorted(task_ids, key=lambda task_id: -self.tasks[task_id].task.priority))

    def starts_rounds(self, *, is_confirmation: bool) -> bool:
        """Return whether agents may still begin rounds, which they may until the job's end is decided.

        If the budget is used up, a round that only confirms a merge may still begin: the merge then lands
        unread, which costs nothing.
        """
        if self.job.ends_as is JobStatus.BUDGET_EXHAUSTED:
            return is_confirmation and self.job.switches.lands_unread_merges
        return self.job.ends_as is None

    def abandon(self, task_id: str) -> None:
        """Void a waiting task, because its job is ending."""
        if (voided := self.move(self.tasks[task_id], TaskEvent.GIVEN_UP, reason=self.job.reason)) is not None:
            self.void(voided)


def _confined(work: Work, folder: str, lock_files: tuple[str, ...]) -> Work:
    """Keep an agent in a folder, since other jobs of its group may work on the rest of the repository."""
    prefix = f"{literal_glob(folder)}/"
    if isinstance(work, EditWork):
        inside = tuple(glob for glob in work.writes if f"/{glob.lstrip('/')}".startswith(prefix))
        own = inside or (prefix,)
        return msgspec.structs.replace(work, writes=(*own, *map(literal_glob, lock_files)))
    if isinstance(work, AddTestsWork):
        return msgspec.structs.replace(work, writes=tuple(from_top(glob, folder) for glob in work.writes))
    return work


def _in_next_round(state: TaskState) -> TaskState:
    return msgspec.structs.replace(
        state, task=msgspec.structs.replace(state.task, round=state.task.round + 1)
    )


def task_for_worker(state: TaskState) -> Task:
    """Return the task that a worker gets for the present round.

    That is a merge worker's task if the round's proposal is being merged, is accepted, or is to overwrite
    other changes. It is a runner's task if the round joins the parts of a set.
    """
    task = state.task
    former = state.task.former
    begun = state.merge
    if begun is not None and state.status is TaskStatus.MERGING:
        return msgspec.structs.replace(
            task,
            role=merge_role(task.terms, begun.merge.strategy),
            path=begun.files[0],
            after=begun.after,
            former=None,
            work=MergeWork(proposal=begun.proposal, merge=begun.merge, files=begun.files, tried=begun.tried),
        )
    if state.acceptance is not None and (approval := state.acceptance.approval) is not None:
        reworked = state.acceptance.held if state.acceptance.is_reworked else None
        release = ReleaseWork(approval=approval, reworked=reworked)
        return msgspec.structs.replace(task, role=MERGE_ROLE, work=release)
    if state.joint.work is not None:
        return msgspec.structs.replace(task, role=RUNNER_ROLE, work=state.joint.work)
    if state.strategy is not Strategy.LAST_WRITER_WINS or former is None:
        return task
    return msgspec.structs.replace(
        task,
        role=MERGE_ROLE,
        terms=msgspec.structs.replace(task.terms, strategies=(state.strategy,)),
        overrides=(),
        work=MergeWork(proposal=former.proposal, merge=MergeTry(strategy=state.strategy, number=1), files=()),
    )


def strategies_for(overrides: Sequence[StrategyOverride], path: str) -> tuple[Strategy, ...]:
    """Return the conflict strategies of the first override whose glob matches `path`; else empty."""
    return next((override.strategies for override in overrides if matches([override.glob], path)), ())


def more(counts: Mapping[str, int], name: str) -> Mapping[str, int]:
    return {**counts, name: counts.get(name, 0) + 1}
