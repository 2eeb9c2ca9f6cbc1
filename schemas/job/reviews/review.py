"""The review of a change: votes, new tests, and a run of those tests.

A review has a subject. Whether it comes before or after landing is a property of the subject:

    subject                             stages                   accepted    discarded
    `before_landing.ReviewedProposal`   test ─▶ run ─▶ review    it lands    it never lands
    `after_landing.ReviewedFile`        review ─▶ test ─▶ run    it stays    it is reverted

A rejection sends the change back to its author with the feedback. The change is discarded if the author has
no round left, or if there is nothing to correct because votes are missing.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import ClassVar, NamedTuple

from codeconvoy.schemas.job.reviews.earlier_votes import veto_in, with_discussion
from codeconvoy.schemas.job.reviews.voting import ask_arbiter, ballots_of
from codeconvoy.schemas.job.state import Stage, TaskState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.parts.reasons import Reason
from codeconvoy.schemas.parts.votes import Ballot, Decision, decide
from codeconvoy.schemas.tasks import ReviewWork


class ReviewPanel(NamedTuple):
    """The reviewers of a change, the number of approvals that it needs, and the work that each one gets."""

    reviewers: Sequence[str]
    quorum: int
    work: ReviewWork


class Poll(NamedTuple):
    """The votes on one version of a change under review, and the decision that follows from them."""

    reviews: Sequence[TaskState]
    ballots: tuple[Ballot, ...]
    veto: Ballot | None
    """A person's rejection of an earlier version."""
    decision: Decision


class Subject(ABC):
    """A change under review: a held proposal, or a landed file. It exists only while one fact is folded."""

    stages: ClassVar[tuple[Stage, ...]]
    """The order of the stages."""

    def __init__(self, step: Step) -> None:
        self.step = step

    @property
    @abstractmethod
    def authors(self) -> Sequence[TaskState]:
        """The tasks that made the change."""

    @property
    @abstractmethod
    def panel(self) -> ReviewPanel:
        """The reviewers that the job names for this kind of subject."""

    @abstractmethod
    def ask_reviewers(self, roles: Sequence[str], work: ReviewWork) -> None:
        """Dispatch a task to each of the roles, and wait for them."""

    @abstractmethod
    def wait_for_arbiter(self, task_id: str) -> None:
        """Add the arbiter's task to the present stage."""

    @abstractmethod
    def record_votes(self, poll: Poll) -> None:
        """Store the votes of `poll`, which later stages and later reviews of the change need."""

    @abstractmethod
    def objections(self, poll: Poll) -> Reason:
        """Explain why a vote has not accepted the change."""

    @abstractmethod
    def start_tests(self) -> bool:
        """Have tests written. Return false to skip the stage."""

    @abstractmethod
    def after_tests(self, tester: TaskState) -> bool:
        """Take the tester's result. Return whether the review goes on to its next stage."""

    @abstractmethod
    def start_run(self) -> bool:
        """Have the tests run. Return false to skip the stage."""

    @abstractmethod
    def after_run(self, run: TaskState) -> bool:
        """Take the result of the run. Return whether the review goes on to its next stage."""

    @abstractmethod
    def accept(self) -> None:
        """End the review of a change that has passed all stages."""

    @abstractmethod
    def reject(self, feedback: Reason) -> None:
        """Send the change back to its author, or discard it if the author has no round left."""

    @abstractmethod
    def discard(self, reason: Reason) -> None:
        """End the review, and keep the change out of the job's result."""


def start_review(subject: Subject, at: Stage | None = None) -> None:
    _start_first(subject, subject.stages[subject.stages.index(at) if at else 0 :])


def continue_review(subject: Subject, stage: Stage, states: Sequence[TaskState]) -> None:
    match stage:
        case Stage.TEST:
            has_passed = subject.after_tests(states[0])
        case Stage.RUN:
            has_passed = subject.after_run(states[0])
        case _:
            has_passed = _after_votes(subject, states)
    if has_passed:
        _start_first(subject, subject.stages[subject.stages.index(stage) + 1 :])


def _start_first(subject: Subject, stages: Sequence[Stage]) -> None:
    """Start the first of these stages that applies. If none does, the subject is accepted."""
    if not any(_start(subject, stage) for stage in stages):
        subject.accept()


def _start(subject: Subject, stage: Stage) -> bool:
    match stage:
        case Stage.TEST:
            return subject.start_tests()
        case Stage.RUN:
            return subject.start_run()
        case _:
            return _start_votes(subject)


def _start_votes(subject: Subject) -> bool:
    panel = subject.panel
    if panel.reviewers:
        subject.ask_reviewers(panel.reviewers, with_discussion(panel.work, subject.authors))
    return bool(panel.reviewers)


def _after_votes(subject: Subject, reviews: Sequence[TaskState]) -> bool:
    step = subject.step
    ballots = ballots_of(reviews)
    vetoes = (veto_in(step.job, author.discussion.votes) for author in subject.authors)
    veto = next(filter(None, vetoes), None)
    decision = decide(
        ballots, subject.panel.quorum, bool(step.spec.accept.arbiter), is_vetoed=veto is not None
    )
    poll = Poll(reviews, ballots, veto, decision)
    if decision is not Decision.SPLIT:
        subject.record_votes(poll)
    match decision:
        case Decision.ACCEPTED:  # also if the budget is used up: the work and its reviews are paid for
            return True
        case Decision.REJECTED:
            subject.reject(subject.objections(poll))
        case Decision.SPLIT if step.job.ends_as is None:
            subject.wait_for_arbiter(ask_arbiter(step, reviews))
        case _:  # the author has nothing to correct
            subject.discard(subject.objections(poll))
    return False
