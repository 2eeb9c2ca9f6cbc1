"""Merges or closes a pull request on a user's command. The forge is read anew, whatever the record has."""

from collections.abc import Callable
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.observing import observe
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.upkeep.pull_requests.merge_retest import MergeRetest
from codeconvoy.orchestrator.upkeep.pull_requests.polls import PolledFleet
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.pull_records import PullRequestState, Retest, RetestOutcome, ReviewState
from codeconvoy.schemas.pull_request.ci_verdict import remember
from codeconvoy.schemas.pull_request.life import remember_weakening
from codeconvoy.schemas.pull_request.merge_verdict import why_not_ready
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.retest import allows_merge, describe_retest, status_for
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest

MAX_RETESTS = 3
"""The checks of one merge, if its base moves during each."""


@dataclass(frozen=True, slots=True)
class ListedPull:
    """A pull request, as the user sees it before the question."""

    record: PullRecord
    pull: PullRequest
    obstacle: str = ""
    remarks: tuple[str, ...] = ()
    """Facts that don't forbid the merge, but may change the user's answer."""
    base_tip: str = ""
    awaits_status: bool = False
    """The retest's status is not green yet, so the forge can't tell whether it would allow the merge."""


@dataclass(frozen=True, slots=True)
class PullEnding:
    """Takes pull requests to the state `wanted`. Each call may raise `BadInput` or `Unavailable`."""

    fleet: PolledFleet
    wanted: PullRequestState
    now: Callable[[], int]

    async def look(self, record: PullRecord) -> ListedPull:
        async with self.fleet.forge_of(record) as forge:
            pull = await forge.pull_request(record.link.number)
            if pull.state is not PullRequestState.OPEN:
                return ListedPull(record, pull, f"it is {pull.state} already")
            if self.wanted is PullRequestState.CLOSED:
                return ListedPull(record, pull)
            return await self._judge(forge, record.with_base(pull.base), pull)

    async def end(self, listed: ListedPull, on_note: Callable[[str], None] = lambda note: None) -> str:
        """Return why the pull request was not merged or closed; empty if it was."""
        passed: Retest | None = None
        for retests_left in range(MAX_RETESTS, -1, -1):
            # The question may have been open for long, and an earlier merge may have moved the base.
            latest = await self.look(await self.fleet.current(listed.record.workspace) or listed.record)
            pull = latest.pull
            if pull.state is self.wanted:
                return ""
            if latest.obstacle:
                return latest.obstacle
            if self.wanted is PullRequestState.CLOSED:
                return await self._carry_out(latest)
            if (pull.commit, pull.base) != (listed.pull.commit, listed.pull.base):
                return "its head or its base branch has changed since it was listed"
            if passed and passed.base == latest.base_tip:
                return await self._carry_out(latest)
            if retests_left and (retest := await self._retest(latest, on_note)):
                if not allows_merge(retest):
                    return _refusal(latest, retest)
                passed = retest
        return f"{listed.pull.base} has moved during each of {MAX_RETESTS} checks. Try again"

    async def _retest(self, latest: ListedPull, on_note: Callable[[str], None]) -> Retest | None:
        waits = MergeRetest(self.fleet, latest.record, self.now, on_note)
        retest = await waits.verdict_on(latest.pull.commit, latest.base_tip)
        if retest and allows_merge(retest):
            on_note(describe_retest(retest, latest.pull.base))
            if latest.awaits_status:
                await waits.await_status(retest)
        return retest

    async def _carry_out(self, latest: ListedPull) -> str:
        pull = latest.pull
        is_merge = self.wanted is PullRequestState.MERGED
        async with self.fleet.forge_of(latest.record) as forge:
            if latest.awaits_status and (obstacle := await forge.merge_obstacle(pull)):
                return obstacle
            reason = "the forge has accepted the request, but has not carried it out yet"
            try:
                await (forge.merge(pull) if is_merge else forge.close(pull))
            except (BadInput, Unavailable) as error:  # perhaps only the reply was lost
                reason = error.reason
            return "" if (await forge.pull_request(pull.number)).state is self.wanted else reason

    async def _judge(self, forge: Forge, record: PullRecord, pull: PullRequest) -> ListedPull:
        observed = await observe(forge, record, pull, await self.fleet.tips(record))
        seen = observed.seen
        last = record.last_report
        memory = remember(last.memory, last.seen, seen, self.now(), observed.inherited)
        situation = PullSituation(record, seen, remember_weakening(memory, record, seen), self.now())
        has_status = seen.requires_retest or (record.follows_base and memory.status is not None)
        current = record.retest_of(seen.head, observed.base_tip)
        is_shown = (
            current is not None and allows_merge(current) and memory.status == status_for(current, pull.base)
        )
        awaits_status = has_status and not is_shown
        obstacle = why_not_ready(situation)
        if not (obstacle or awaits_status):
            obstacle = await forge.merge_obstacle(observed.pull)
        remarks = list(situation.verdict.remarks())
        if not seen.checks:
            remarks.append("no CI has reported")
        if seen.review is ReviewState.AWAITED:
            remarks.append("a requested review is missing")
        return ListedPull(record, observed.pull, obstacle, tuple(remarks), observed.base_tip, awaits_status)


def _refusal(listed: ListedPull, retest: Retest) -> str:
    verdict = describe_retest(retest, listed.pull.base)
    if retest.outcome is RetestOutcome.FAILED:
        # An update runs neither a check that the pull request writes, nor the other folders' in a group.
        update = f"convoy update {listed.record.jobs[0].job_id[:SHORT_ID]}"
        return f"{verdict}. To repair it: {update} or, if that passes, `convoy tell`"
    return verdict
