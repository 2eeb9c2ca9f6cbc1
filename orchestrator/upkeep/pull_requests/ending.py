"""Merges or closes a pull request on a user's command. The forge is read anew, whatever the record has."""

from collections.abc import Callable
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.observing import observe
from codeconvoy.orchestrator.upkeep.pull_requests.polls import PolledFleet
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.pull_records import PullRequestState, ReviewState
from codeconvoy.schemas.pull_request.ci_verdict import remember
from codeconvoy.schemas.pull_request.life import PullSituation, remember_weakening
from codeconvoy.schemas.pull_request.merge_verdict import why_not_ready
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest


@dataclass(frozen=True, slots=True)
class ListedPull:
    """A pull request, as the user sees it before the question."""

    record: PullRecord
    pull: PullRequest
    obstacle: str = ""
    remarks: tuple[str, ...] = ()
    """Facts that don't forbid the merge, but may change the user's answer."""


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

    async def end(self, listed: ListedPull) -> str:
        """Return why the pull request was not merged or closed; empty if it was."""
        # The question may have been open for long, and an earlier merge may have moved the base.
        latest = await self.look(await self.fleet.current(listed.record.workspace) or listed.record)
        pull = latest.pull
        if pull.state is self.wanted:
            return ""
        if latest.obstacle:
            return latest.obstacle
        is_merge = self.wanted is PullRequestState.MERGED
        if is_merge and (pull.commit, pull.base) != (listed.pull.commit, listed.pull.base):
            return "its head or its base branch has changed since it was listed"
        async with self.fleet.forge_of(latest.record) as forge:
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
        obstacle = why_not_ready(situation) or await forge.merge_obstacle(observed.pull)
        remarks = list(situation.verdict.remarks())
        if not seen.checks:
            remarks.append("no CI has reported")
        if seen.review is ReviewState.AWAITED:
            remarks.append("a requested review is missing")
        return ListedPull(record, observed.pull, obstacle, tuple(remarks))
