"""The records about a pull request: users' requests, and what the fleet has seen on the forge.

They are stored as facts on the logs of the pull request's jobs.
"""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.parts.queue_records import (
    ForgeQueue,
    MergeAttempt,
    PullAcceptance,
    PullEntry,
    QueuedHead,
)
from codeconvoy.schemas.text.advice import Audience, Remedy

DEFAULT_UPKEEP_USD = 10.0
"""The budget of a lasting upkeep whose job has none."""


class _PullRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Base of these records: immutable, by keyword only."""


class Upkeep(_PullRecord, frozen=True, kw_only=True):
    """A request that the fleet look after a pull request, with limits on its cost and its number of jobs.

    The fleet then merges the base into the pull request, and has red checks and comments fixed.
    """

    id: str
    by: str = ""
    is_lasting: bool = True
    """If false, it ends once the present comments and red checks have been answered."""
    usd: float = 0.0
    """The budget of all its jobs; 0: no limit."""
    rounds: int = 5
    trust: tuple[str, ...] = ()
    allow_ci_changes: bool = False
    interval_seconds: float = 0.0
    """The time between two polls; 0: it grows while nothing changes."""
    ci: CiSpec | None = None
    """Makes CI the last check from now on; None: as before."""


class PullRequestState(StrEnum):
    """Whether a pull request can still take commits."""

    OPEN = "open"
    MERGED = "merged"
    CLOSED = "closed"


class CiOutcome(StrEnum):
    """The outcome of the latest run of a check. Only the first two are verdicts."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    RUNNING = "running"
    SKIPPED = "skipped"
    CANCELLED = "cancelled"
    UNAPPROVED = "unapproved"
    """The run waits until a person allows or starts it."""


class CiEvidence(StrEnum):
    """The strongest sign that a repository has CI, which may still report on a commit without checks."""

    NONE = "none"
    FILES = "files"
    """The repository has the configuration of some CI."""
    BASE = "base"
    """The tip of the base has checks."""
    OTHER_PULLS = "other_pulls"
    THIS_PULL = "this_pull"


class SeenCheck(_PullRecord, frozen=True, kw_only=True):
    """A check of one commit. Several may have the same name."""

    name: str
    outcome: CiOutcome
    attempt: str = ""
    """Differs from one run of the check to the next."""
    workflow: str = ""
    """The same for the jobs of one run of a workflow or pipeline; empty for a check that is in none."""
    may_fail: bool = False
    """Its run succeeds even if it fails."""
    obstacle: str = ""
    """The reason why the forge has refused to start it, such as a spending limit."""


class RetestOutcome(StrEnum):
    """The verdict of the local check on the trial merge of a pull request."""

    PENDING = "pending"
    PASSED = "passed"
    NO_WORSE = "no_worse"
    """Each test or named command that fails also fails on the base alone."""
    FAILED = "failed"
    CONFLICT = "conflict"
    RED_BASE = "red_base"
    """The base fails as a whole, which hides what the pull request breaks."""
    NOT_RUN = "not_run"
    NO_CHECK = "no_check"


class Retest(_PullRecord, frozen=True, kw_only=True):
    """The local check of one head of a pull request, merged with one commit of its base."""

    head: str
    base: str
    number: int = 0
    """Counts the retests of a pull request. Of two requests with one number, the first applies."""
    asked_at: int = 0
    delays_green: bool = False
    """Its head is new, or has failed the previous retest."""
    outcome: RetestOutcome = RetestOutcome.PENDING
    cause: str = ""
    ahead: tuple[QueuedHead, ...] = ()
    """The pull requests that are merged into the base first."""
    subject: str = ""
    """A digest of the merged tree and its checks. The verdict belongs to that, so it outlasts a squash."""
    meetings: str = ""
    """Names the functions that both sides have changed. The retest has then failed without a run."""

    @property
    def heads(self) -> list[str]:
        """The commits that are merged into the base, in their order."""
        return [*(one.head for one in self.ahead), self.head]

    def is_for(self, head: str, base: str, ahead: tuple[QueuedHead, ...] = ()) -> bool:
        return (self.head, self.base, self.ahead) == (head, base, ahead)

    def continues(self, other: Retest) -> bool:
        """Return whether this retest shares the run of `other`, because their commits give the same tree."""
        return bool(self.subject) and (self.subject, self.asked_at) == (other.subject, other.asked_at)

    def awaits(self, other: Retest) -> bool:
        """Return whether this retest is pending, and `other` tests the same, so that its verdict applies."""
        if self.outcome is not RetestOutcome.PENDING:
            return False
        if self.subject and other.subject:
            return self.subject == other.subject
        return self.is_for(other.head, other.base, other.ahead)


class CommitStatus(_PullRecord, frozen=True, kw_only=True):
    """The verdict of a retest, as the forge shows it."""

    commit: str
    outcome: CiOutcome
    text: str


class ReviewState(StrEnum):
    """What people's reviews mean for the merge."""

    AWAITED = "awaited"
    CHANGES_REQUESTED = "changes_requested"
    APPROVED = "approved"
    NOT_NEEDED = "not_needed"

    @property
    def allows_merge(self) -> bool:
        return self in (ReviewState.APPROVED, ReviewState.NOT_NEEDED)


class OpenRequest(_PullRecord, frozen=True, kw_only=True):
    """A trusted comment or a failed check that asks for work."""

    key: str
    title: str


class PullObservation(_PullRecord, frozen=True, kw_only=True):
    """A pull request, as its forge and git have shown it."""

    state: PullRequestState
    head: str = ""
    is_draft: bool = False
    unmerged_base: str = ""
    """The tip of the base branch, if the head lacks it, and has failed a check."""
    needs_base: bool = False
    """The head conflicts with its base, or the forge requires that it be merged in."""
    review: ReviewState = ReviewState.AWAITED
    checks: tuple[SeenCheck, ...] = ()
    """The checks of `head`."""
    required: tuple[str, ...] = ()
    """The names of the checks that the forge requires."""
    unreadable: tuple[str, ...] = ()
    """A line for each source of checks that could not be read."""
    base_checks: tuple[SeenCheck, ...] = ()
    """The base's runs of the checks that have failed."""
    comments: tuple[OpenRequest, ...] = ()
    """The trusted comments that ask for work, and have no reply."""
    answered: tuple[str, ...] = ()
    """The keys of the feedback that has a reply on the forge."""
    ignored: tuple[str, ...] = ()
    """A line for each comment whose author is not trusted."""
    skipped: tuple[str, ...] = ()
    """A line for each source of comments that could not be read."""
    remarks: tuple[str, ...] = ()
    """The titles of people's comments that are not addressed to an agent."""
    has_approval: bool = False
    """Somebody has approved it, even if the merge needs more."""
    objectors: tuple[str, ...] = ()
    """The reviewers who have requested changes, and have not been asked for another review."""
    is_only_behind: bool = False
    """It needs its base because of the forge's rule, and has no conflict."""
    may_stay_behind: bool = False
    """The forge has answered that it would merge this head without the new commits of its base."""
    are_rules_unknown: bool = False
    """One of the `unreadable` sources names required checks."""
    requires_retest: bool = False
    """The forge requires the status of the retest. That is neither in `required` nor in `checks`."""
    is_behind: bool = False
    """The head is known to lack commits of its base."""
    acceptances: tuple[PullAcceptance, ...] = ()
    """The approvals that are not dismissed, and the bare `/convoy merge` comments, of any head."""
    rejecters: tuple[str, ...] = ()
    """The writers whose request for changes is open, even if they were asked for another review."""
    lacks_approvals: bool = False
    """The forge requires further approvals."""
    same_work: tuple[str, ...] = ()
    """The earlier heads from which only merges of the base, without a model, have led to this one."""
    forge_queue: ForgeQueue | None = None
    is_ci_held: bool = False
    """The forge starts no CI, because of the conflict."""
    uncounted: tuple[str, ...] = ()
    """A line for each approval or `/convoy merge` that accepts nothing."""
    block: str = ""
    """The forge's report that some rule forbids the merge. A missing approval or check also causes it."""
    dismissed: tuple[PullAcceptance, ...] = ()
    """The writers' approvals that the forge has dismissed for a push. They accept nothing."""
    hold: str = ""
    """Names the label that keeps it from being merged."""

    @property
    def acceptance_keys(self) -> set[str]:
        return {one.key for one in self.acceptances}

    @property
    def has_conflict(self) -> bool:
        return self.needs_base and not self.is_only_behind


class PullStage(StrEnum):
    """What a pull request waits for, or how it has ended."""

    UNKNOWN = "unknown"
    CI = "ci"
    FIX = "fix"
    CONFLICT = "conflict"
    CHANGES_REQUESTED = "changes_requested"
    REVIEW = "review"
    MERGE = "merge"
    PERSON = "person"
    MERGED = "merged"
    CLOSED = "closed"

    @property
    def has_ended(self) -> bool:
        return self in (PullStage.MERGED, PullStage.CLOSED)

    @property
    def is_with_reviewers(self) -> bool:
        return self in (PullStage.CHANGES_REQUESTED, PullStage.REVIEW, PullStage.MERGE)


class PullMemory(_PullRecord, frozen=True, kw_only=True):
    """What the fleet has done or seen on a pull request earlier, and can't read from the forge again."""

    head: str = ""
    """The latest head that was seen. The next five fields are about it."""
    head_at: int = 0
    """The start of its deadline: the first look at it, or the start of a later run."""
    checks_at: int = 0
    """The time when its checks last changed, or one was run again."""
    repeated: tuple[SeenCheck, ...] = ()
    """The failed runs that the forge has agreed to repeat."""
    unrepeatable: tuple[str, ...] = ()
    red_on_base: tuple[str, ...] = ()
    """Its failed checks that the base has failed too."""
    once_red: tuple[str, ...] = ()
    """The checks that have failed on any head. They must report again."""
    made_ready: str = ""
    """The head at which the fleet has ended the draft. If a person makes it a draft again, it stays one."""
    kept_draft: str = ""
    """The job that has weakened tests, once the pull request was seen as a draft after it."""
    replied: tuple[str, ...] = ()
    """The keys of the feedback that the fleet has replied to."""
    served: dict[str, str] = {}
    """The ids of the upkeeps that were not lasting and have ended, each with its `stopped`."""
    unapproved: str = ""
    """The job that has weakened tests, once the pull request was seen without an approval after it."""
    ready_after: str = ""
    """The latest job with unfinished work when the pull request was last seen as ready."""
    is_persons_draft: bool = False
    """It has become a draft again without such a job, so only a person ends that."""
    asked_again: dict[str, str] = {}
    """For each reviewer who had requested changes, the fix after which another review was requested."""
    ready_at: int = 0
    """The time when it last stopped being a draft, which may start further runs."""
    usual_checks: tuple[str, ...] = ()
    """The checks that recent pull requests had. They are read once, and only if none is required."""
    knows_usual_checks: bool = False
    status: CommitStatus | None = None
    """The status that the fleet has last sent to the forge."""
    status_refusal: str = ""
    """The reason why the forge has refused it."""
    read_head: str = ""
    """The head at the last look that read reviews and comments."""
    acceptances: tuple[PullAcceptance, ...] = ()
    """Those of that look, each with a head."""
    former_acceptances: dict[str, str] = {}
    """The heads of those that were dismissed or have been missing from a look, by key."""
    last_accepted: tuple[PullAcceptance, ...] = ()
    """Those of the latest accepted head, and those that the forge has dismissed: the people to ask again."""
    first_accepted_at: int = 0
    asked_at: int = 0
    """The time when the latest `/convoy merge` or `convoy pr merge` was first seen."""
    merge_attempt: MergeAttempt | None = None
    entry: PullEntry | None = None
    """None if the fleet does not look after it."""
    old_comments: dict[str, int] | None = None
    """The last comment of each kind from before the upgrade from 0.6; None until those have been read."""
    settled: tuple[str, ...] = ()
    """The keys of the stops that have had their effect, and of the notices that are no longer due."""
    blocked_at: int = 0
    """Since when the forge blocks the merge for no reason that the fleet can see; 0 if it does not."""
    too_few_approvals: tuple[str, ...] = ()
    """The keys of the approvals that were not enough for the forge even before any further push."""
    issue_hold: str = ""
    """The reason why its issue has prevented the merge. While there is one, each look reads the issue."""
    ci_evidence: CiEvidence | None = None
    """None if that is unknown. The fleet looks beyond this pull request only with `--merge`."""
    skipped_on_draft: tuple[SeenCheck, ...] = ()
    """The jobs that CI had skipped on `head` when it was last seen as a draft."""


class PullReport(_PullRecord, frozen=True, kw_only=True):
    """An observation of a pull request, and what the fleet has concluded from it."""

    number: int = 0
    """Counts the reports on a pull request. The highest applies."""
    revision: str = ""
    """The `revision` of the pull request's record before the forge was asked."""
    at: int = 0
    """Milliseconds since the epoch. A report that is equal to the previous one is not written."""
    stage: PullStage = PullStage.UNKNOWN
    detail: str = ""
    is_green: bool = False
    """The observed head has passed CI. With `--merge`, the local check stands in if no CI runs."""
    stopped: str = ""
    """The reason why the upkeep starts no job for work that is left."""
    is_refused: bool = False
    """The stage is unknown for a reason that waiting does not remove, such as an invalid token."""
    unsent: dict[str, str] = {}
    """The keys of the replies that the forge has refused, with the reasons. Each poll tries them again."""
    seen: PullObservation | None = None
    """None if the forge has not answered."""
    memory: PullMemory = PullMemory()
    optional_failures: tuple[str, ...] = ()
    """The names of the red checks that are not required."""
    remarks: tuple[str, ...] = ()
    """What the person who merges should know, although it is not the reason for the stage."""
    place: int = 0
    """Its place among the accepted ones of its base, from 1; 0: none. All after the tenth have 11."""
    is_queued: bool = False
    """It is accepted, and waits for nothing but the queue."""
    mergeable_base: str = ""
    """The commit of the base into which `convoy pr merge` may merge the observed head now."""
    reason: str = ""
    """The `detail` without its `remedies`; empty if there are none."""
    remedies: tuple[Remedy, ...] = ()
    """The commands in `detail`. Earlier versions have stored only the text."""
    is_without_ci: bool = False

    def explain(self, audience: Audience) -> str:
        """Return the report's `detail`, with its commands spelled for `audience`: a terminal or a forge."""
        return audience.explain(self.reason, self.remedies) if self.remedies else self.detail
