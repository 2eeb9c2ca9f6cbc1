"""The reports are those of Claude Code 2.1 and Codex 0.177, shortened."""

import json

import pytest

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.coding.programs.printed_events import Progress, progress_after, stored_reports
from codeconvoy.workers.coding.programs.stored_calls import stored_calls
from codeconvoy.workers.coding.turns.reported_cost import ReportedCost
from codeconvoy.workers.presets.presets import presets


def claude_code(turns):
    used = {"inputTokens": 50, "cacheReadInputTokens": 40, "cacheCreationInputTokens": 10, "outputTokens": 7}
    models = {"modelUsage": {"m": {name: turns * count for name, count in used.items()}}}
    event = {"type": "result", "subtype": "success", "total_cost_usd": turns * 0.25, **models}
    return event, {"type": "cost-state", "totalCostUSD": turns * 0.25, **models}


def codex(turns):
    used = {"input_tokens": turns * 100, "cached_input_tokens": turns * 40, "output_tokens": turns * 7}
    stored = {"type": "event_msg", "payload": {"type": "token_count", "info": {"total_token_usage": used}}}
    return {"type": "turn.completed", "usage": used}, stored


@pytest.mark.parametrize(
    ("preset", "reports", "usd"), [("claude-code", claude_code, 0.25), ("codex", codex, 0.000_270)]
)
def test_a_resumed_session_is_charged_only_for_its_new_turns(preset, reports, usd):
    paths = presets()[preset].events
    prices = {"price_in": "2", "price_out": "10"}
    cost = ReportedCost(Role("r", RoleKind.EDIT, "", "openai", model="m", options=prices))
    session = "\n".join(map(json.dumps, (reports(1)[1], reports(2)[1], {"type": "user"}, [])))
    cost.resume("s", (), stored_reports(session.encode(), paths))
    for name, turns in (("s", 3), ("s", 4), ("new", 1)):
        report = progress_after(Progress(), json.dumps(reports(turns)[0]).encode(), paths)
        [(spent, _, assumption)] = cost.add(name, (), (), report)
        assert (spent.usd, spent.tokens, assumption) == (pytest.approx(usd), 107, "")
    assert cost.add("s", (), (), Progress()) == []
    assert (cost.usage.cost_usd, cost.usage.tokens_cached) == (pytest.approx(3 * usd), 120)


@pytest.mark.parametrize(
    ("sizes", "stored_count", "usd_per_million"),
    [([60_000] * 30, 30, 2.5), ([60_000] * 30, 1, 2.5), ([300_000] * 2, 2, 5)],
)
def test_each_call_of_codex_has_the_price_of_its_size_and_of_the_sessions_model(
    sizes, stored_count, usd_per_million
):
    lines = [{"type": "turn_context", "payload": {"model": "gpt-5.4"}}]
    for call in range(stored_count):
        used = {"input_tokens": sum(sizes[: call + 1]), "cached_input_tokens": 0, "output_tokens": 0}
        lines += [{"payload": {"info": {"total_token_usage": used}}}] * 2
    stored = stored_reports("\n".join(map(json.dumps, lines)).encode(), presets()["codex"].events)
    turn = ("s", (), stored, Progress(tokens=(sum(sizes), 0, 0)))
    cost = ReportedCost(Role("r", RoleKind.EDIT, "", "openai"))
    charges = cost.add(*turn)
    assert cost.usage.cost_usd == pytest.approx(usd_per_million * sum(sizes) / 1e6, rel=0.001)
    assert {(charge.model, charge.assumption) for charge in charges} == {("gpt-5.4", "")}
    assert cost.add(*turn) == []


PRICED = Role("r", RoleKind.EDIT, "", "anthropic", options={"price_in": "1000", "price_out": "10000"})
"""A tenth of a cent for each token of input, and a cent for one of output."""


def claude_calls(*calls, model="claude-sonnet-5-5"):
    messages = ({"id": name, "model": model, "usage": usage} for name, usage in calls)
    lines = "\n".join(json.dumps({"type": "assistant", "message": message}) for message in messages)
    return list(stored_calls(lines.encode(), presets()["claude-code"].events))


def reply(name, out, **more):
    return name, {"input_tokens": 10, "output_tokens": out, **more}


def test_a_call_counts_once_and_a_sum_adds_only_the_calls_that_were_not_stored():
    cost = ReportedCost(PRICED)
    cost.resume("s", claude_calls(reply("old", 50)), [Progress(cost_usd=0.51, tokens=(10, 0, 50))])

    def add(*calls, printed=None):
        charges = cost.add("s", claude_calls(*calls), (), printed or Progress())
        return [(pytest.approx(charge.spent.usd), charge.model) for charge in charges]

    assert add(reply("old", 50), reply("a", 1), reply("a", 2)) == [(0.03, "claude-sonnet-5-5")]
    assert add(reply("a", 2)) == []
    assert add(reply("a", 9)) == [(0.07, "claude-sonnet-5-5")]
    assert add(printed=Progress(cost_usd=0.610_001, tokens=(20, 0, 59))) == []
    assert add(printed=Progress(cost_usd=0.91, tokens=(20, 0, 59))) == [(0.3, "")]
    assert (cost.usage.cost_usd, cost.usage.tokens_out) == (pytest.approx(0.4), 9)


@pytest.mark.parametrize(
    ("more", "usd"),
    [
        ({"speed": "fast"}, 0.02),
        ({"cache_creation_input_tokens": 100}, 0.135),
        ({"cache_creation_input_tokens": 100, "cache_creation": {"ephemeral_1h_input_tokens": 100}}, 0.21),
    ],
)
def test_a_stored_call_has_its_surcharges(more, usd):
    [charge] = ReportedCost(PRICED).add("s", claude_calls(reply("a", 0, **more)), (), Progress())
    assert charge.spent.usd == pytest.approx(usd)


def test_lines_that_are_no_calls_are_ignored():
    assert claude_calls(reply("a", -1), reply(None, 1), reply("b", "many"), ("c", None)) == []
    assert claude_calls(reply("a", 1), model="<synthetic>") == []
    assert list(stored_calls(b'{"type": "assist\n[]\n', presets()["claude-code"].events)) == []
