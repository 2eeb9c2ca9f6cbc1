"""The answers with which a workspace's fold ends a task's round, or closes a job.

The fold computes them from the records on the Kafka topic `proposals`.
"""

from enum import StrEnum

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Strategy, Tried
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.reasons import FailedTests


class AnswerKind(StrEnum):
    """The outcome of a round."""

    LANDED = "landed"
    """The proposal's edits are in the workspace, or it had none and its result counts."""
    SENT_BACK = "sent_back"
    """The work is repeated: files that the proposal edits or judges have changed, or it breaks the check."""
    REFUSED = "refused"
    """The proposal can never land."""
    VOID = "void"
    """The round was given up, or its job has ended."""
    CLOSED = "closed"
    """The job is closed: none of its proposals lands any more."""
    HELD = "held"
    """The proposal could land, but its job has to accept it first."""


class Refusal(msgspec.Struct, frozen=True, kw_only=True):
    """The reason why a job can't be done, with the wrong field and a remedy, for the job's user."""

    field: str
    """The field of the job that is wrong."""
    reason: str
    remedy: str
    is_outage: bool = False
    """The repository's host was never reached, so the submission has not spent its key."""

    @classmethod
    def of(cls, bad: BadInput) -> Refusal:
        """Copy the field, the reason and the remedy of a `BadInput` error into a refusal."""
        return cls(field=bad.field, reason=bad.reason, remedy=bad.remedy)


class Misfit(msgspec.Struct, frozen=True, kw_only=True):
    """A task whose edits can't be merged with those of the other tasks that must land together with it."""

    task_id: str
    reason: str


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a round. A round has one answer, however often it is requested."""

    kind: AnswerKind
    change: int
    """The number of the change that landed or, if none did, of the workspace's latest change."""
    reason: str = ""
    stale: tuple[str, ...] = ()
    """Files that had been read, or judged, and had changed since."""
    tried: tuple[Tried, ...] = ()
    """The strategies that failed to merge the proposal."""
    strategies: tuple[Strategy, ...] = ()
    """The strategies that are left for a conflict. The first one needs the author or a person."""
    is_retryable: bool = False
    """The round was voided, and another one may succeed."""
    is_over_budget: bool = False
    """The round was voided because the job's budget is used up."""
    refusal: Refusal | None = None
    """The mistake in the job for which the round was voided."""
    check_output: str = ""
    """The end of the failed check's output if the gate has sent the proposal back, and then never empty."""
    held: int = -1
    """The offset of the held proposal on `proposals`; -1 in other answers."""
    check_cause: str = ""
    """The tests that fail in the check, or its first error; empty in old records."""
    weakened: tuple[CheckFinding, ...] = ()
    """The ways in which the proposal weakens tests or the check, if it has landed or is sent back for
    that."""
    misses_quota: bool = False
    """See `CheckFailed.misses_quota`."""
    changed_tests: tuple[str, ...] = ()
    """See `Proposed.changed_tests`; set if the proposal has landed."""
    failed_tests: FailedTests | None = None
    """The tests that `check_cause` names, if any."""
    unmerged: tuple[str, ...] = ()
    """The `Unmerged.paths` of the last strategy in `tried`."""
    to_confirm: bool = False
    """See `Unmerged.to_confirm`."""
    has_revealed: bool = False
    """See `CheckFailed.has_revealed`."""
    is_overdue: bool = False
    """See `CheckFailed.is_overdue`."""
    is_free: bool = False
    """See `CheckFailed.is_free`."""
    is_head_red: bool = False
    """See `CheckFailed.is_head_red`."""
    ceiling: str = ""
    """See `Void.ceiling`."""
    is_early: bool = False
    """See `CheckFailed.is_early`."""
    group_usd: float = 0.0
    """See `Void.group_usd`."""
    contested: tuple[str, ...] = ()
    """With `Terms.takes_turns`: the files in which others were quicker, or `CheckFailed.contested`."""
    has_lost_base: bool = False
    """The proposal is sent back only because one in its `stacked_on` has not landed."""
    is_warm: bool = False
    """See `Stamp.is_warm`."""
    misfits: tuple[Misfit, ...] = ()
    """See `Proposed.misfits`."""
