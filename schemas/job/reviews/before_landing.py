"""The review before landing: a held proposal goes through the job's `accept`.

The author's task is suspended in the meantime. Its open round becomes either the author's next try, or the
release of the proposal, which does not count against `max_rounds`.

If an accepted proposal conflicts and is reworked, the new form is released with the old approval. The merge
worker compares their lines, and has it held again if they differ.
"""

from collections.abc import Sequence
from typing import override

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.escalation import escalate
from codeconvoy.schemas.job.reviews.earlier_votes import with_votes
from codeconvoy.schemas.job.reviews.review import Poll, ReviewPanel, Subject, continue_review, start_review
from codeconvoy.schemas.job.reviews.stages import advance
from codeconvoy.schemas.job.state import RUNNER_ROLE, Stage, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import Acceptance
from codeconvoy.schemas.job.step import MAX_OVERTAKEN, Dispatch, Step, task_for_worker
from codeconvoy.schemas.parts.reasons import MAX_FEEDBACK_CHARS, FailsWithNewTests, NotApproved, Reason
from codeconvoy.schemas.parts.votes import Approval, Ballot, Decision, HeldProposal
from codeconvoy.schemas.results import Tested, Worked
from codeconvoy.schemas.tasks import (
    AddedTests,
    AddTestsWork,
    EarlierProposal,
    EditWork,
    ReviewWork,
    TrialWork,
    Work,
)
from codeconvoy.schemas.text.globs import from_top


def on_held(step: Step, state: TaskState, answer: Answer) -> None:
    former = EarlierProposal(proposal=answer.held)
    if state.author:
        step.move(state, TaskEvent.LANDED, result=Worked(is_test=True), former=former, reason="", troubles=())
        return
    # Both are set if a conflict followed a release.
    earlier = state.acceptance
    approval = state.discussion.approval
    first_round = earlier.round if earlier else state.task.round
    acceptance = Acceptance(
        held=HeldProposal(proposal=answer.held, snapshot=answer.change),
        round=first_round,
    )
    author = step.suspend(
        state,
        TaskEvent.HELD,
        former=former,
        acceptance=acceptance,
        discussion=state.discussion.updated(approval=None),
        conflict=state.conflict.cleared(),
        queued=None,
        reason="",
        troubles=(),
    )
    proposal = ReviewedProposal(step, author, acceptance)
    # After a conflict, or the question about a slow check, the author may have kept the approved lines.
    may_be_same = state.strategy in (Strategy.REWORK, Strategy.HUMAN) or state.task.terms.may_be_slow
    if step.job.ends_as is not None:
        proposal.discard(step.job.reason)
    elif state.task.round - acceptance.round >= MAX_OVERTAKEN:
        proposal.discard(f"{MAX_OVERTAKEN} approvals were outdated by other changes of its files")
    elif approval is not None and may_be_same:
        proposal.release(acceptance.updated(approval=approval, is_reworked=True))
    elif earlier is not None and not earlier.is_reworked:  # it was only merged, and has its tests
        start_review(proposal, at=Stage.REVIEW)
    else:
        start_review(proposal)


def advance_held(step: Step, author_id: str) -> None:
    author = step.tasks.get(author_id)
    if author is None or author.status is not TaskStatus.HELD or (acceptance := author.acceptance) is None:
        return
    states = [step.tasks[task_id] for task_id in acceptance.tasks]
    if any(state.status.is_open for state in states):
        return
    proposal = ReviewedProposal(step, author, acceptance)
    stage = _STAGES[type(states[0].task.work)]
    if step.job.ends_as is not None and stage is not Stage.REVIEW:
        proposal.discard(step.job.reason)
    else:
        continue_review(proposal, stage, states)


_STAGES = {AddTestsWork: Stage.TEST, TrialWork: Stage.RUN, ReviewWork: Stage.REVIEW}


class ReviewedProposal(Subject):
    """A held proposal, which lands only if it is accepted."""

    stages = (Stage.TEST, Stage.RUN, Stage.REVIEW)

    def __init__(self, step: Step, author: TaskState, acceptance: Acceptance) -> None:
        super().__init__(step)
        self._author = author
        self._acceptance = acceptance
        self._untested: HeldProposal | None = None
        """The proposal without its new tests, if a tester has just added some."""
        self._ballots: tuple[Ballot, ...] = ()

    @property
    @override
    def authors(self) -> Sequence[TaskState]:
        return (self._author,)

    # Tests --------------------------------------------------------------------------------------

    @override
    def start_tests(self) -> bool:
        spec = self.step.spec
        if not spec.accept.tester or not isinstance(self._author.task.work, EditWork):
            return False
        work = AddTestsWork(
            held=self._acceptance.held,
            writes=spec.accept.tests,
            test_directory=spec.test_directory,
            prepare=spec.prepare,
        )
        self._dispatch((spec.accept.tester,), work)
        return True

    @override
    def after_tests(self, tester: TaskState) -> bool:
        if tester.status is not TaskStatus.DONE:
            self._discard_untested(f"{tester.task.role}: {tester.reason}")
            return False
        if tester.former is None or tester.former.has_landed:
            self._discard_untested(f"{tester.task.role} did not extend it")
            return False
        spec = self.step.spec
        self._untested = self._acceptance.held
        held = replace(self._untested, proposal=tester.former.proposal)
        writes = (*spec.accept.tests, f"/{spec.test_directory}/")
        if spec.group is not None:
            writes = tuple(from_top(glob, spec.directory) for glob in writes)
        self._change_work(tests=AddedTests(round=self._acceptance.round, held=held, writes=writes))
        self._acceptance = self._acceptance.updated(held=held)
        return True

    @override
    def start_run(self) -> bool:
        spec = self.step.spec
        held = self._acceptance.held
        if self._untested is None or not spec.check:
            return False
        work = TrialWork(held=held, untested=self._untested, command=spec.check, prepare=spec.prepare)
        self._dispatch((RUNNER_ROLE,), work)
        return True

    @override
    def after_run(self, run: TaskState) -> bool:
        result = run.result
        tester = self.step.spec.accept.tester
        if not isinstance(result, Tested):
            self._discard_untested(f"{run.task.role}: {run.reason}")
        elif result.outcome == "not_executed":
            self._discard_untested(result.cause)
        elif result.outcome == "regressed":
            self.reject(FailsWithNewTests(tester, result.cause, result.detail))
        else:
            return True
        return False

    def _discard_untested(self, cause: str) -> None:
        self.discard(f"the change could not be tested: {cause}"[:MAX_FEEDBACK_CHARS])

    # Votes --------------------------------------------------------------------------------------

    @property
    @override
    def panel(self) -> ReviewPanel:
        spec = self.step.spec
        held = self._acceptance.held
        work = ReviewWork(since=held.snapshot, held=held, prepare=spec.prepare)
        return ReviewPanel(spec.accept.reviewers, spec.accept.approvals_needed, work)

    @override
    def ask_reviewers(self, roles: Sequence[str], work: ReviewWork) -> None:
        self._dispatch(roles, work)

    @override
    def wait_for_arbiter(self, task_id: str) -> None:
        self._wait_for(*self._acceptance.tasks, task_id)

    @override
    def record_votes(self, poll: Poll) -> None:
        self._author = with_votes(self.step.job, self._author, poll.ballots)
        self._ballots = poll.ballots

    @override
    def objections(self, poll: Poll) -> Reason:
        if poll.decision is Decision.REJECTED:
            return NotApproved(poll.ballots, is_rejected=True)
        ballots = (*poll.ballots, poll.veto) if poll.veto else poll.ballots
        return NotApproved(ballots, is_rejected=False)

    # Outcomes -----------------------------------------------------------------------------------

    @override
    def accept(self) -> None:
        acceptance = self._acceptance
        approval = Approval(held=acceptance.held, ballots=self._ballots, round=acceptance.round)
        self.release(acceptance.updated(approval=approval))

    def release(self, acceptance: Acceptance) -> None:
        """Have a merge worker propose the held change again with its approval, so that the change lands."""
        step = self.step
        author = self._author
        may_survive = step.job.switches.remembers_votes and author.task.terms.is_gated
        surviving_approval = acceptance.approval if may_survive else None
        released = step.move(
            author.with_free_round(),
            TaskEvent.ACCEPTED,
            suspended_by=None,
            acceptance=acceptance,
            discussion=author.discussion.updated(approval=surviving_approval),
            wait=author.wait.updated(reminders=0),
        )
        assert released is not None, "the proposal is held"
        step.commands.append(Dispatch(task_for_worker(released)))

    @override
    def reject(self, feedback: Reason) -> None:
        if self._author.task.round <= self.step.last_round(self._author):
            self.step.resume(self._author, feedback)
        elif not escalate(self.step, self._author, feedback):
            self._change_work(feedback=(str(feedback),))  # `convoy retry` passes it on
            self.discard(feedback)

    @override
    def discard(self, reason: Reason) -> None:
        # The author's open round was never dispatched, so it needs no void.
        event = TaskEvent.FAILED if self.step.job.ends_as is None else TaskEvent.CANCELLED
        self.step.move(self._author, event, reason=reason)
        advance(self.step, self._author.unit)

    def _change_work(self, **fields: object) -> None:
        task = self._author.task
        self._author = replace(self._author, task=replace(task, work=replace(task.work, **fields)))

    def _dispatch(self, roles: Sequence[str], work: Work) -> None:
        task = self._author.task
        unit = self._author.unit
        task_ids = [
            ids.task_id(task.job_id, type(work).__name__, role, task.task_id, task.round) for role in roles
        ]
        # The joint change of a set serves the goals of all its members.
        goals = [self.step.tasks[member].task.amended_goal for member in self._author.joint.task_ids]
        for task_id, role in zip(task_ids, roles, strict=True):
            self.step.send(
                task_id,
                role,
                "",
                work,
                unit=unit,
                goal="\n\n".join(goals) or task.amended_goal,
                author=task.task_id,
                attachments=task.all_attachments,
            )
        self._wait_for(*task_ids)

    def _wait_for(self, *task_ids: str) -> None:
        self.step.put_task(replace(self._author, acceptance=self._acceptance.updated(tasks=task_ids)))
