"""All that a decision about a pull request depends on, and the facts that follow from it."""

from dataclasses import dataclass
from functools import cached_property

from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.parts.pull_records import (
    CiOutcome,
    OpenRequest,
    PullMemory,
    PullObservation,
    Retest,
    RetestOutcome,
    SeenCheck,
    Upkeep,
)
from codeconvoy.schemas.parts.queue_records import MergeWish, PullEntry
from codeconvoy.schemas.pull_request.acceptance import is_accepted, select_valid
from codeconvoy.schemas.pull_request.ci_verdict import CiVerdict, request_for
from codeconvoy.schemas.pull_request.queue import QueuePermit
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.refusals import REFUSAL_MS, REMEDIES, RemedyStep, is_repeat_due
from codeconvoy.schemas.pull_request.retest import ASK_AGAIN_MS, allows_merge, has_verdict

ENQUEUE_MS = 60_000
"""The time in which a pull request has to show up in the forge's queue."""
_ALONE = QueuePermit(may_test=True, may_update=True)


@dataclass(frozen=True)
class PullSituation:
    """The inputs of a decision on a pull request: its record, the latest poll, and the merge queue."""

    record: PullRecord
    seen: PullObservation
    memory: PullMemory
    now: int
    unsent: frozenset[str] = frozenset()
    """The keys of the replies that the forge has just refused."""
    base_tip: str = ""
    """The tip of the base branch; empty if retests are to be left out of the decision."""
    others: tuple[PullEntry, ...] = ()
    """The other pull requests in the queue of its base."""
    permit: QueuePermit = _ALONE
    allows_merge: bool = True
    """False if the fleet's operator forbids `--merge`."""

    @property
    def base_name(self) -> str:
        return self.record.link.settings.base

    @property
    def wish(self) -> MergeWish | None:
        """The running `convoy pr merge`, if its user has accepted the pull request's present code."""
        wish = self.record.open_wish(self.now)
        return wish if wish and (self.record.running or select_valid([wish.acceptance], self.seen)) else None

    @property
    def merges(self) -> bool:
        """Whether the fleet merges the pull request once it is accepted: `--merge` is on and allowed."""
        return self.record.merges and self.allows_merge

    @property
    def is_merged_by_queue(self) -> bool:
        return self.merges or self.wish is not None

    @property
    def is_accepted(self) -> bool:
        return is_accepted(self.memory, self.seen)

    @property
    def may_be_merged(self) -> bool:
        """Whether a person has accepted the pull request, and the forge requires no further approval.

        It is false if some comments can't be read, since one of them may ask for more work.
        """
        if self.wish:  # that command asks the forge itself, with the user's token
            return self.is_accepted
        return self.is_accepted and not (self.seen.lacks_approvals or self.seen.skipped)

    @property
    def hold(self) -> str:
        """The reason, such as a label `WIP`, why even an accepted pull request is not merged; else empty."""
        if self.merges:
            return self.seen.hold or self.memory.issue_hold
        return self.seen.hold if self.wish else ""

    @property
    def lacks_acceptance(self) -> bool:
        return self.is_merged_by_queue and not self.may_be_merged

    @property
    def follows_base_without_wish(self) -> bool:
        """Whether the pull request is in the merge queue even if no `convoy pr merge` waits for it."""
        return self.record.follows_base or self.seen.requires_retest

    @property
    def follows_base(self) -> bool:
        return self.follows_base_without_wish or self.wish is not None

    @cached_property
    def retest(self) -> Retest | None:
        """The local check of the pull request's head merged with the tip of its base; None if there is none.

        If the merge queue permits a test, this is a pending retest even before it is requested.
        """
        if not self.base_tip or self.seen.forge_queue:
            return None
        head = self.seen.head
        if self.seen.has_conflict:
            return Retest(head=head, base=self.base_tip, outcome=RetestOutcome.CONFLICT)
        recorded = self.record.retest_of(head, self.base_tip, self.permit.ahead)
        if recorded or not self.follows_base:
            return recorded
        if self.permit.may_test:
            return self.record.next_retest(head, self.base_tip, self.now, self.permit.ahead)
        return self.record.retest if self._has_no_check else self.own_failure

    @property
    def has_passed(self) -> bool:
        """Whether the pull request has passed its retest on the present base, without other pull requests."""
        retest = self.retest
        if retest is None or retest.ahead or retest.base != self.base_tip:
            return False
        return self._is_pass(retest) and not (self.is_judged_by_ci and self.seen.is_behind)

    @property
    def unpassed_retest(self) -> Retest | None:
        """The last retest of the present head, on any base, if its outcome does not allow the merge."""
        last = self.record.retest
        if last is None or last.head != self.seen.head or last.outcome is RetestOutcome.PENDING:
            return None
        return None if self._is_pass(last) else last

    @property
    def own_failure(self) -> Retest | None:
        """The failed retest of the present head, unless another unmerged pull request took part in it."""
        last = self.unpassed_retest
        if last is None or last.outcome is not RetestOutcome.FAILED:
            return None
        unmerged = {other.number for other in self.others}
        if last.ahead and (last.base == self.base_tip or any(one.number in unmerged for one in last.ahead)):
            return None
        return last

    @property
    def is_base_red(self) -> bool:
        last = self.unpassed_retest
        return last is not None and last.outcome in (RetestOutcome.RED_BASE, RetestOutcome.NO_WORSE)

    def is_posted(self, key: str) -> bool:
        """Return whether the comment with this key was posted, is no longer due, or was just refused."""
        return key in (*self.seen.answered, *self.memory.replied, *self.memory.settled, *self.unsent)

    def may_repeat(self, ended: Retest) -> bool:
        """Return whether to repeat a retest that has not passed: a person has asked, or an hour is over.

        A verdict on the present base is repeated only if a person asks.
        """
        if self.memory.asked_at > ended.asked_at:
            return True
        if ended.base == self.base_tip and has_verdict(ended):
            return False
        return self.now >= ended.asked_at + ASK_AGAIN_MS

    @property
    def is_judged_by_ci(self) -> bool:
        """Whether the fleet merges the pull request without a local check.

        CI then has to pass on a head that contains the present base.
        """
        return self.merges and self._has_no_check and not self.seen.forge_queue

    @property
    def is_outdated(self) -> bool:
        """Whether the base must be merged into the pull request, although it neither conflicts nor fails."""
        must_be_current = self.is_judged_by_ci or self.remedy_step is RemedyStep.UPDATE
        return self.seen.is_only_behind or (must_be_current and self.seen.is_behind)

    @property
    def remedy_step(self) -> RemedyStep | None:
        """What the fleet does because the forge has refused the merge; None if it has not refused."""
        attempt = self.memory.merge_attempt
        return REMEDIES[attempt.kind].step if attempt and attempt.refusal else None

    @property
    def may_try_merge(self) -> bool:
        """Whether the fleet may ask the forge for the merge now: it has not tried, or a repeat is due.

        If the forge has removed the pull request from its own queue, only a person adds it again.
        """
        attempt = self.memory.merge_attempt
        return attempt is None or is_repeat_due(attempt, self.now)

    @property
    def lasting_refusal(self) -> str:
        """The reason why the forge refuses the merge; empty while the forge may only be lagging behind."""
        attempt = self.memory.merge_attempt
        queue = self.seen.forge_queue
        if attempt is None or self.may_try_merge or (queue and queue.has_pull):
            return ""
        if attempt.refusal:
            return attempt.refusal if self.now >= attempt.first_at + REFUSAL_MS else ""
        if self.now < attempt.last_at + ENQUEUE_MS:
            return ""
        reason = queue.removal if queue else ""
        return ": ".join(filter(None, ("it was removed from the forge's merge queue", reason)))

    @property
    def _has_no_check(self) -> bool:
        last = self.record.retest
        return last is not None and last.outcome is RetestOutcome.NO_CHECK and last.head == self.seen.head

    def _is_pass(self, retest: Retest) -> bool:
        """Only a person merges into a red base a change that does not repair it."""
        if retest.outcome is RetestOutcome.NO_WORSE:
            return self.wish is not None or not self.merges
        return allows_merge(retest)

    @cached_property
    def verdict(self) -> CiVerdict:
        # Unless CI is the last check, `convoy pr fix` is a request to fix whatever is red.
        counts_optional = self.record.ci is None and self.record.upkeep is not None
        has_local_check = any(job.has_check for job in self.record.jobs) and not self._has_no_check
        return CiVerdict(self.seen, self.memory, self.record.ci, self.now, counts_optional, has_local_check)

    @property
    def lasting_upkeep(self) -> Upkeep | None:
        upkeep = self.record.upkeep
        return upkeep if upkeep and upkeep.is_lasting else None

    @property
    def is_overdue(self) -> bool:
        return self.now >= self.memory.head_at + 1000 * (self.record.ci or CiSpec()).deadline_seconds

    @cached_property
    def red_on_base(self) -> set[str]:
        """The names of the failed checks that the base has failed too, and has not passed since."""
        outcomes = [(check.name, check.outcome is CiOutcome.SUCCEEDED) for check in self.seen.base_checks]
        passed = {name for name, _ in outcomes if (name, False) not in outcomes}
        return {check.name for check in self.verdict.failed if check.name in self.memory.red_on_base} - passed

    @cached_property
    def to_fix(self) -> list[SeenCheck]:
        """The failed CI checks that the pull request's agents should fix now.

        A lasting upkeep waits until CI has ended, and leaves out the checks that also fail on the base. A
        single `convoy pr fix` takes all failed checks at once.
        """
        failed = self.verdict.failed
        if self.lasting_upkeep is None:
            return list(failed)
        is_base_running = any(check.outcome is CiOutcome.RUNNING for check in self.seen.base_checks)
        if (self.verdict.is_running or is_base_running) and not self.is_overdue:
            return []  # one fix gets all the failures of a commit, and none of the base
        return [check for check in failed if check.name not in self.red_on_base]

    @cached_property
    def requests(self) -> list[OpenRequest]:
        """The failed checks, and then the review comments, that no agent has dealt with yet."""
        red = dict.fromkeys(request_for(check.name, self.seen.head) for check in self.to_fix)
        done = {*self.record.handled, *self.seen.answered}
        done.update(request.key for request in red if request.title in self.record.tried_without_log)
        return [request for request in (*red, *self.seen.comments) if request.key not in done]
