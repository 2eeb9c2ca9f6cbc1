"""The reports are those of Claude Code 2.1 and Codex 0.177, shortened."""

import json

import pytest

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.coding.programs.printed_events import Progress, progress_after, stored_reports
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
    cost = ReportedCost()
    role = Role("r", RoleKind.EDIT, "", "openai", model="m", options=prices)
    session = "\n".join(map(json.dumps, (reports(1)[1], reports(2)[1], {"type": "user"}, [])))
    cost.resume("s", stored_reports(session.encode(), paths))
    for name, turns in (("s", 3), ("s", 4), ("new", 1)):
        report = progress_after(Progress(), json.dumps(reports(turns)[0]).encode(), paths)
        spent, assumption = cost.add(role, name, report, 2.0)
        assert (spent.usd, spent.tokens, spent.ms, assumption) == (pytest.approx(usd), 107, 2_000, "")
    assert cost.add(role, "s", Progress(), 1.0)[0].tokens == 0
    assert (cost.usage.cost_usd, cost.usage.tokens_cached) == (pytest.approx(3 * usd), 120)


@pytest.mark.parametrize(
    ("sizes", "stored_calls", "usd_per_million"),
    [([60_000] * 30, 30, 2.5), ([60_000] * 30, 1, 2.5), ([300_000] * 2, 2, 5)],
)
def test_each_call_of_codex_has_the_price_of_its_size_and_of_the_sessions_model(
    sizes, stored_calls, usd_per_million
):
    lines = [{"type": "turn_context", "payload": {"model": "gpt-5.4"}}]
    for call in range(stored_calls):
        used = {"input_tokens": sum(sizes[: call + 1]), "cached_input_tokens": 0, "output_tokens": 0}
        lines += [{"payload": {"info": {"total_token_usage": used}}}] * 2
    stored = stored_reports("\n".join(map(json.dumps, lines)).encode(), presets()["codex"].events)
    turn = (Role("r", RoleKind.EDIT, "", "openai"), "s", Progress(tokens=(sum(sizes), 0, 0)), 1.0, stored)
    cost = ReportedCost()
    spent, assumption = cost.add(*turn)
    assert spent.usd == pytest.approx(usd_per_million * sum(sizes) / 1e6, rel=0.001)
    assert not assumption
    assert cost.add(*turn)[0].usd == 0
