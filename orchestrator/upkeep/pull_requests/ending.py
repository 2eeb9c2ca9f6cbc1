"""Checks a pull request before `convoy pr merge` or `pr close` asks for confirmation, and closes it.

Its state is always read from the forge, and not from the log.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Self

from codeconvoy.orchestrator.actions.pull_requests.observing import observe
from codeconvoy.orchestrator.upkeep.pull_requests.merging import find_obstacle
from codeconvoy.orchestrator.upkeep.pull_requests.polls import PolledFleet
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.parts.pull_records import PullRequestState, ReviewState
from codeconvoy.schemas.pull_request.ci_verdict import remember
from codeconvoy.schemas.pull_request.life import remember_weakening
from codeconvoy.schemas.pull_request.merge_verdict import why_not_ready
from codeconvoy.schemas.pull_request.queue import QueuePermit
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.workers.forge.protocol import Forge, PullRequest


class PullEnd(StrEnum):
    """How `convoy pr merge` or `pr close` has ended a pull request. The values are printed as they are."""

    MERGED = "merged"
    ENQUEUED = "added to the merge queue of the forge"
    CLOSED = "closed"


@dataclass(frozen=True, slots=True)
class NotEnded:
    """The reason why `convoy pr merge` or `pr close` could not merge or close a pull request."""

    reason: str
    error: BadInput | Unavailable | None = None
    """The cause, if it is an error. For a single pull request, that decides the exit code."""

    @classmethod
    def of(cls, error: BadInput | Unavailable) -> Self:
        return cls(f"{error.reason}. {error.remedy}", error)


EndOutcome = PullEnd | NotEnded


@dataclass(frozen=True, slots=True)
class ListedPull:
    """A pull request with any obstacle and remarks, as shown before the user confirms a merge or close."""

    record: PullRecord
    pull: PullRequest
    obstacle: str = ""
    remarks: tuple[str, ...] = ()
    """Facts that don't forbid the merge, but may change the user's answer."""
    login: str = ""
    """The user who would merge it; empty for the token of an app."""


@dataclass(frozen=True, slots=True)
class PullEnding:
    """Checks whether pull requests can be merged or closed, whichever is `wanted`, and closes them.

    Each call may raise `BadInput` or `Unavailable`.
    """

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

    async def close(self, listed: ListedPull) -> EndOutcome:
        async with self.fleet.forge_of(listed.record) as forge:
            pull = await forge.pull_request(listed.pull.number)  # the question may have been open for long
            reason = f"it is {pull.state} already"
            if pull.state is PullRequestState.OPEN:
                reason = "the forge has accepted the request, but has not carried it out yet"
                try:
                    await forge.close(pull)
                except (BadInput, Unavailable) as error:  # perhaps only the reply was lost
                    reason = error.reason
                pull = await forge.pull_request(pull.number)
        return PullEnd.CLOSED if pull.state is PullRequestState.CLOSED else NotEnded(reason)

    async def _judge(self, forge: Forge, record: PullRecord, pull: PullRequest) -> ListedPull:
        observed = await observe(forge, record, pull, await self.fleet.tips(record))
        seen = observed.seen
        last = record.last_report
        memory = remember(last.memory, last.seen, seen, self.now(), observed.inherited)
        memory = remember_weakening(memory, record, seen)
        # Without a permit, an update that the fleet would make is no obstacle.
        situation = PullSituation(record, seen, memory, self.now(), permit=QueuePermit())
        login = await forge.own_login()
        obstacle = seen.hold or why_not_ready(situation) or await _doubt_access(forge, record, login)
        # Until the queue has updated it and set its status, the forge may refuse for those reasons.
        has_status = seen.requires_retest or (record.follows_base and memory.status is not None)
        if not obstacle and (seen.lacks_approvals or not (has_status or seen.needs_base)):
            refusal = await find_obstacle(forge, observed.pull, record.merge_method)
            obstacle = refusal.explanation if refusal else ""
        remarks = list(situation.verdict.remarks())
        if not seen.checks:
            remarks.append("no CI has reported")
        if seen.review is ReviewState.AWAITED:
            remarks.append("a requested review is missing")
        if seen.needs_base:
            remarks.append(f"the fleet first merges {pull.base} into it, which may call an agent")
        return ListedPull(record, observed.pull, obstacle, tuple(remarks), login)


async def _doubt_access(forge: Forge, record: PullRecord, login: str) -> str:
    """Return why the user may not accept it. If that is unknown, the merge with the user's token decides."""
    can_write = await forge.can_write(login) if login else None
    if can_write is False:
        return f"{login} has no write access"
    if can_write is None and record.merges:  # the fleet would use its own token
        return "your write access can't be confirmed with your token. Approve the pull request on the forge"
    return ""
