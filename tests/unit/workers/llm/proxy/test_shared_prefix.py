"""Agents that start together write their shared prefix to the vendor's cache once. Time is virtual."""

import asyncio
import json
from dataclasses import dataclass, field, replace
from unittest.mock import AsyncMock

import pytest

from codeconvoy.workers.llm.provider import CallFailed, Failure, Forwarded
from codeconvoy.workers.llm.proxy.conversation import CACHE_SECONDS, parts_of
from codeconvoy.workers.llm.proxy.shared_prefix import WAIT_SECONDS, PrefixSharingProvider, prefix_of
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from tests.support.models.scripted_provider import clock, request, virtually

RULES = "Be careful. " * 500


def claude_request(goal, rules=RULES, tool="Bash", later=()):
    header = {"type": "text", "text": f"x-anthropic-billing-header: cc_version={goal}"}
    return {
        "system": [header, {"type": "text", "text": rules, "cache_control": {"type": "ephemeral"}}],
        "tools": [{"name": tool}],
        "messages": [{"role": "user", "content": goal}, *later],
    }


def prefix(document, api="anthropic"):
    return prefix_of(api, json.dumps(document).encode(), parts_of(document))


def test_goals_share_a_prefix_only_if_their_tools_and_instructions_are_equal():
    assert prefix(claude_request("a")) == prefix(claude_request("b")) != ""
    others = (claude_request("a"), claude_request("a", rules=RULES + "!"), claude_request("a", tool="Read"))
    assert len(set(map(prefix, others))) == 3


def test_instructions_in_the_input_are_shared_unless_each_agent_has_its_own_cache():
    def codex(goal):
        return {"input": [{"role": "developer", "content": RULES}, {"role": "user", "content": goal}]}

    assert prefix(codex("a"), "openai") == prefix(codex("b"), "openai") != ""
    assert prefix({**codex("a"), "prompt_cache_key": "its session"}, "openai") == ""


@pytest.mark.parametrize(
    "document",
    [
        pytest.param(claude_request("a", later=[{"role": "assistant", "content": "yes"}]), id="a later call"),
        pytest.param(claude_request(RULES, rules="Be brief."), id="too short for a cache"),
        pytest.param({**claude_request("a"), "system": RULES}, id="asks for no cache"),
    ],
)
def test_some_requests_have_no_prefix_to_wait_for(document):
    assert prefix(document) == ""


@dataclass
class Vendor:
    """Begins each reply after some seconds, or fails then. A reply takes a minute."""

    seconds: float
    fails: bool = False
    name: str = "vendor"
    requests: list = field(default_factory=list)

    async def call(self, call):
        self.requests.append(clock())
        await asyncio.sleep(self.seconds)
        if self.fails:
            raise CallFailed(Failure.SERVER, "broken")
        await call.forwarded.begin(200, {})
        await asyncio.sleep(60)


def sent_at(vendor, prefixes, starts=(0, 0, 0), cancels_at=None):
    """Return when the vendor gets the requests of agents that each have a worker of their own."""
    first_calls = LocalAtomicMap(clock)

    async def agent(shared_prefix, start):
        await asyncio.sleep(start)
        forwarded = Forwarded("POST", "/", {}, b"", "", 0, True, AsyncMock(), shared_prefix=shared_prefix)
        await PrefixSharingProvider(vendor, "m", first_calls).call(replace(request(), forwarded=forwarded))

    async def go():
        began = clock()
        agents = [asyncio.create_task(agent(*one)) for one in zip(prefixes, starts, strict=True)]
        if cancels_at is not None:
            await asyncio.sleep(cancels_at)
            agents[0].cancel()
        await asyncio.gather(*agents, return_exceptions=True)
        return [at - began for at in vendor.requests]

    return pytest.approx(virtually(go), abs=0.21)


def test_the_others_wait_until_the_first_reply_begins():
    assert sent_at(Vendor(3), "ppp") == [0, 3.2, 3.2]


def test_a_slow_first_reply_holds_the_others_for_a_few_seconds_from_its_start():
    assert sent_at(Vendor(100), "ppp", (0, 0, 4)) == [0, WAIT_SECONDS, WAIT_SECONDS]


def test_a_failed_or_cancelled_first_call_holds_nobody():
    assert sent_at(Vendor(1, fails=True), "ppp") == [0, 1, 1]
    assert sent_at(Vendor(100), "ppp", cancels_at=1) == [0, 1, 1]


@pytest.mark.parametrize("prefixes", [("p", "q", "r"), ("p", "", "")])
def test_other_conversations_and_later_calls_do_not_wait(prefixes):
    assert sent_at(Vendor(3), prefixes) == [0, 0, 0]


def test_later_agents_wait_for_each_other_only_if_the_cache_has_expired():
    assert sent_at(Vendor(3), "ppp", (0, 100, 100)) == [0, 100, 100]
    late = 2 * CACHE_SECONDS
    assert sent_at(Vendor(3), "ppp", (0, late, late)) == [0, late, late + 3]
