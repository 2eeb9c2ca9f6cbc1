"""What the fleet can do about a pull request. A visit carries out one action at a time."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from codeconvoy.schemas.parts.pull_records import CommitStatus, OpenRequest, PullStage, Retest, SeenCheck
from codeconvoy.schemas.text.advice import TERMINAL, Audience, Remedy


class SendReply(NamedTuple):
    """Post the reply to the comment or the failed check with this key, which an agent has dealt with."""

    key: str


class RequestReview(NamedTuple):
    """Ask a reviewer to look again, since a job has dealt with the changes that they requested."""

    login: str
    job_id: str


class RepeatChecks(NamedTuple):
    """Ask the forge to run failed checks again."""

    checks: Sequence[SeenCheck]


class StartFix(NamedTuple):
    """Start a job in which agents fix failed checks and comments. `usd` is its budget, or 0 for none."""

    requests: Sequence[OpenRequest]
    usd: float


class StartUpdate(NamedTuple):
    """Start a job that merges the base into the pull request, and pushes it. `usd` is its budget."""

    cause: tuple[str, ...]
    usd: float


class EndDraft(NamedTuple):
    """Mark the pull request as ready for review."""

    head: str


class AskRetest(NamedTuple):
    """Have a runner check the trial merge with the base."""

    retest: Retest
    priority: int


class ShowStatus(NamedTuple):
    """Show the verdict of the retest on the forge."""

    status: CommitStatus


class MergeHead(NamedTuple):
    """Merge the observed head while the base is at this commit, or add it to the forge's own queue."""

    base: str


class AskAgain(NamedTuple):
    """Ask the people who have accepted the earlier commit `head` to accept the present head."""

    key: str
    logins: tuple[str, ...]
    head: str
    has_changed: bool
    """If false, at most the base was merged in, but the forge has dismissed their approvals."""


class PostNotice(NamedTuple):
    """Post a comment on the pull request, unless one with this key was posted. The text is not escaped."""

    key: str
    text: str
    logins: tuple[str, ...] = ()
    """The users whom it mentions."""


class InviteReviewer(NamedTuple):
    """Request the first review. If the forge refuses that, mention the user in a comment with this text."""

    key: str
    login: str
    text: str


ForgeWrite = (
    ShowStatus | SendReply | PostNotice | InviteReviewer | AskAgain | RequestReview | RepeatChecks | EndDraft
)
PullAction = ForgeWrite | AskRetest | MergeHead | StartFix | StartUpdate


@dataclass(frozen=True, slots=True)
class PullStep:
    """The stage of a pull request, and the fleet's next action for it, after which it decides again."""

    stage: PullStage
    reason: str = ""
    action: PullAction | None = None
    stopped: str = ""
    """The reason why no job is started for work that is left."""
    remedies: tuple[Remedy, ...] = ()

    @property
    def detail(self) -> str:
        """The reason for the stage, followed by the advised commands as they are typed in a terminal.

        Programs and earlier versions read this text.
        """
        return self.explain(TERMINAL)

    def explain(self, audience: Audience) -> str:
        return audience.explain(self.reason, self.remedies)
