"""The meter books what an agent appends to its session files, and passes the budget's refusal on."""

import asyncio
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import CeilingReached, OverBudget, Unavailable
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.turns import subscription_meter
from codeconvoy.workers.coding.turns.reported_cost import ReportedCost
from codeconvoy.workers.coding.turns.subscription_meter import OUTAGE_SECONDS, SubscriptionMeter
from codeconvoy.workers.presets.presets import presets

RUNNING = Progress(session="s")


class Agent:
    def __init__(self, home):
        self.now = 1_000.0
        self.calls = AsyncMock()
        self.file = home / ".claude/projects/p/s/subagents/agent-1.jsonl"
        self.file.parent.mkdir(parents=True)
        cost = ReportedCost(Role("r", RoleKind.EDIT, "", "anthropic"))
        self.meter = SubscriptionMeter(presets()["claude-code"], SimpleNamespace(home=home), self.calls, cost)

    def write(self, text):
        with self.file.open("a") as file:
            file.write(text)

    def look(self, progress=RUNNING, after=1):
        """Return the tokens and milliseconds of each booking that the meter tries."""
        self.now += after
        self.calls.book.reset_mock()
        asyncio.run(self.meter.enforce(progress))
        return [(call.args[0].tokens, call.args[0].ms) for call in self.calls.book.call_args_list]


@pytest.fixture
def agent(tmp_path, monkeypatch):
    agent = Agent(tmp_path)
    monkeypatch.setattr(subscription_meter, "time", SimpleNamespace(monotonic=lambda: agent.now))
    asyncio.run(agent.meter.begin_turn())
    return agent


def line_of(tokens):
    usage = {"input_tokens": tokens, "output_tokens": 0}
    message = {"id": str(tokens), "model": "claude-sonnet-4-5", "usage": usage}
    return json.dumps({"type": "assistant", "message": message}) + "\n"


def test_a_call_is_booked_once_its_line_is_whole(agent):
    agent.write(line_of(1) + line_of(2)[:30])
    assert agent.look() == [(1, 1_000)]
    assert agent.look() == []
    agent.write(line_of(2)[30:] + line_of(3))
    assert agent.look() == [(2, 2_000), (3, 0)]


def test_a_line_that_fills_a_whole_read_hides_no_later_call(agent, monkeypatch):
    monkeypatch.setattr(subscription_meter, "MAX_READ_BYTES", 300)
    agent.write("x" * 310 + "\n" + line_of(1))
    assert agent.look() + agent.look() == [(1, 2_000)]


def test_a_short_outage_delays_a_booking_and_a_long_one_stops_the_agent(agent):
    agent.look(after=2 * OUTAGE_SECONDS)
    agent.write(line_of(1))
    agent.calls.book.side_effect = Unavailable("Redis", "it is down", "Start it")
    agent.look()
    with pytest.raises(Unavailable):
        agent.look(after=OUTAGE_SECONDS)
    agent.calls.book.side_effect = None
    assert [tokens for tokens, _ in agent.look()] == [1]


@pytest.mark.parametrize("error", [OverBudget("used up"), CeilingReached("used up", "Wait", 1)])
def test_the_budget_stops_an_agent_unless_its_work_is_done(agent, error):
    agent.calls.check_budget.side_effect = error
    agent.look(Progress(session="s", has_ended=True))
    for progress in (RUNNING, Progress(session="s", has_ended=True, has_subagents=True)):
        with pytest.raises(type(error)):
            agent.look(progress)
