"""A reader of many pull requests stays within the forge's rate limit."""

import asyncio

from codeconvoy.orchestrator.views.pull_states import PullStates
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.scheduling.group import MemberPull
from codeconvoy.schemas.pull_records import PullRequestState

PULLS = [MemberPull("repo", number, f"url/{number}") for number in range(100)]


class CountedStates(PullStates):
    def __init__(self, limited_until=0):
        super().__init__({}, lambda: self.now)
        self.limited_until = limited_until
        self.asked = []

    async def _read(self, pull):
        self.asked.append(self.now)
        if self.now < self.limited_until:
            raise Unavailable("forge", "rate limit", "Wait", retry_within=self.limited_until - self.now)
        if pull.number == 7 and self.now > 3_000:
            return PullRequestState.MERGED
        return PullRequestState.OPEN

    async def poll_for_an_hour(self):
        for now in range(0, 3_600, 20):
            self.now = now
            await self.refresh(PULLS)


def test_a_merge_is_noticed_with_few_requests():
    states = CountedStates()
    asyncio.run(states.poll_for_an_hour())
    assert states.ended == {"url/7"}
    assert len(states.asked) <= 900


def test_nothing_is_asked_until_a_rate_limit_has_ended():
    states = CountedStates(limited_until=1_000)
    asyncio.run(states.poll_for_an_hour())
    assert states.asked[:2] == [0, 1_000]


def test_a_warning_lasts_until_its_pull_request_is_read():
    states = CountedStates(limited_until=1_000)
    states.now = 0
    asyncio.run(states.refresh(PULLS))
    states.now = 1_000
    asyncio.run(states.refresh(PULLS[1:]))
    assert "url/0 can't be read" in states.problem
    asyncio.run(states.refresh(PULLS))
    assert states.problem == ""
