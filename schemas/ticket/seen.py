"""The inputs of a ticket's decision: its issue on the forge, and its target on the log."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from codeconvoy.schemas.group.life import TargetStep
from codeconvoy.schemas.group.record import GroupTarget
from codeconvoy.schemas.next_step import NextStep, StepKind
from codeconvoy.schemas.parts.messages import AgentQuestion
from codeconvoy.schemas.parts.pull_records import PullRequestState, PullStage
from codeconvoy.schemas.parts.ticket_records import IssueProgress, TicketIssue
from codeconvoy.schemas.text.comment_commands import Verb

_NO_STEP = NextStep(StepKind.NOTHING)


class Labelling(NamedTuple):
    """The event in which a user has last added the label that turns an issue into a ticket."""

    event: int
    actor: str
    doubt: str = ""
    """The reason why the actor is not trusted."""


class IssueCommand(NamedTuple):
    """A trusted user's `/convoy` comment, or a plain one that may answer a question."""

    id: int
    author: str
    verb: Verb
    text: str = ""
    """Empty for a retry that says nothing else."""
    is_bot: bool = False


class OwnComment(NamedTuple):
    """A comment of the intake, as its hidden marker describes it."""

    id: int
    key: str
    """Names its cause. An issue has one comment for each key."""
    event: int = 0
    digest: str = ""


class TicketMerging(StrEnum):
    """How a ticket's open pull request gets merged."""

    BY_PEOPLE = "by_people"
    ON_APPROVAL = "on_approval"
    ACCEPTED = "accepted"
    QUEUED = "queued"
    HELD = "held"


class BlockerState(StrEnum):
    """The state of work that a ticket depends on. The values complete a sentence about it."""

    MERGED = "is merged"
    OPEN = "is not merged yet"
    ABANDONED = "has ended without a merge"
    CYCLE = "itself waits for this issue"
    MISSING = "does not exist, or the fleet may not read it"
    UNCLEAR = "seems to be a blocker, but the fleet can't tell for sure what to wait for"


@dataclass(frozen=True, slots=True, kw_only=True)
class SeenIssue:
    """An issue as `convoy tickets` has just read it: its label, its commands and the fleet's comments."""

    is_wanted: bool
    """It is open, and has the label."""
    digest: str = ""
    labelling: Labelling | None = None
    commands: tuple[IssueCommand, ...] = ()
    ignored: tuple[str, ...] = ()
    """The reasons why the commands of other users don't count."""
    outsiders: tuple[str, ...] = ()
    """The part of `ignored` that may get an answer: it is about people, and about new comments."""
    replies: tuple[IssueCommand, ...] = ()
    """The new comments of trusted people that have no command."""
    last_old_comment: int = 0
    """The id of the last comment from before the upgrade from 0.6."""
    own: tuple[OwnComment, ...] = ()
    last_comment: int = 0
    last_remark: int = 0
    """The id of the trusted users' last comment, if that is no command."""
    blockers: Mapping[str, BlockerState] = field(default_factory=dict)
    depends_on: tuple[str, ...] = ()
    """The blockers that it names now. They are read only if it has a ticket."""
    named_work: Mapping[str, BlockerState] = field(default_factory=dict)
    """The issues and pull requests that a blocked agent has mentioned."""
    pull_state: PullRequestState | None = None
    """The state of its pull request, which is read before a drop, a new label or a command is followed."""
    erased: IssueProgress | None = None
    """How far the group had followed it, if `convoy forget` or `prune` has erased its jobs."""

    @property
    def shown_event(self) -> int:
        """The id of the latest label event that the fleet's status comment on the issue is about; 0: none."""
        return max((comment.event for comment in self.own), default=0)

    def comment(self, key: str) -> OwnComment | None:
        return next((comment for comment in self.own if comment.key == key), None)


@dataclass(frozen=True, slots=True, kw_only=True)
class TicketRecord:
    """A group's target that has an issue."""

    target: GroupTarget
    step: TargetStep
    next_step: NextStep = _NO_STEP
    """The step that continues stopped or held work, as it is written on a forge."""
    pull_stage: PullStage | None = None
    pull_phrase: str = ""
    pull_detail: str = ""
    """The phrase without the name of the stage."""
    is_pull_approved: bool = False
    merging: TicketMerging = TicketMerging.BY_PEOPLE
    goal: str = ""
    question: AgentQuestion | None = None
    answer: str = ""
    """The last message of an agent that has changed nothing."""
    takes_message: bool = True
    """False while a job waits, starts or ends."""

    @property
    def issue(self) -> TicketIssue:
        assert self.target.issue is not None, "only a target with an issue gets this record"
        return self.target.issue

    @property
    def has_open_job(self) -> bool:
        return not all(job.status.ended for job in self.target.jobs)

    @property
    def has_open_pull(self) -> bool:
        return self.pull_stage is not None and not self.pull_stage.has_ended

    def is_new(self, labelling: Labelling | None) -> bool:
        return labelling is not None and labelling.event > self.target.progress.event
