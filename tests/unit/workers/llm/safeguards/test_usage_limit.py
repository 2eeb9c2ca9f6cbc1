"""Usage limits: how they are recognised, and that nothing is sent while they last."""

import asyncio
import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.coding.programs.printed_events import Progress, progress_after
from codeconvoy.workers.llm.provider import Failure
from codeconvoy.workers.llm.providers import http_errors
from codeconvoy.workers.llm.providers.http_errors import status_failure
from codeconvoy.workers.llm.providers.usage_limits import SHORTEST_WAIT, UNKNOWN_WAIT, reported_limit_seconds
from codeconvoy.workers.llm.safeguards.retry import RetryingProvider
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from codeconvoy.workers.llm.safeguards.usage_limit import UsageLimitedProvider, UsageLimitReached, UsageLimits
from codeconvoy.workers.presets.presets import presets
from tests.support.models.scripted_provider import Server, clock, request, virtually

NOW = int(datetime(2026, 10, 31, 21, tzinfo=UTC).timestamp())
ROLE = Role(name="r", description="", kind=RoleKind.EDIT, provider="anthropic", model="m")
REGAIN = "You have reached your specified API usage limits. You will regain access on {} at 00:00 UTC."


def unified(status, reset):
    return {"anthropic-ratelimit-unified-status": status, "anthropic-ratelimit-unified-reset": str(reset)}


@pytest.mark.parametrize(
    ("status", "headers", "error", "failure", "seconds"),
    [
        (429, unified("rejected", NOW + 40), {}, Failure.QUOTA, 40),
        (429, unified("rejected", NOW - 40), {}, Failure.QUOTA, SHORTEST_WAIT),
        (429, unified("allowed", NOW + 9_000), {}, Failure.RATE_LIMITED, None),
        (429, unified("rejected", "soon"), {}, Failure.RATE_LIMITED, None),
        (429, {}, {"type": "usage_limit_reached", "resets_at": NOW + 9_000}, Failure.QUOTA, 9_000),
        (429, {}, {"type": "usage_limit_reached", "resets_in_seconds": 77}, Failure.QUOTA, 77),
        (429, {}, {"type": "usage_limit_reached"}, Failure.QUOTA, None),
        (400, {}, {"message": REGAIN.format("2026-11-01")}, Failure.QUOTA, 3 * 3_600),
        (400, {}, {"message": REGAIN.format("2026-12-01")}, Failure.QUOTA, None),
        (429, {"retry-after": "3600"}, {}, Failure.QUOTA, 3_600),
        (429, {"retry-after": "20"}, {"message": "You have reached your usage limit"}, Failure.QUOTA, 20),
        (429, {"retry-after": "60"}, {}, Failure.RATE_LIMITED, None),
        (503, {"retry-after": "3600"}, {}, Failure.OVERLOADED, None),
    ],
)
def test_a_refusal_is_a_usage_limit_if_its_end_is_known_and_within_days(
    monkeypatch, status, headers, error, failure, seconds
):
    monkeypatch.setattr(http_errors.time, "time", lambda: NOW)
    failed = status_failure(
        "server", status, headers, {"error": {"message": "sk-secret", **error}}, "sk-secret"
    )
    assert (failed.failure, failed.usage_limit) == (failure, seconds)
    assert "sk-secret" not in failed.reason


@pytest.mark.parametrize(
    ("failure", "status", "seconds"),
    [
        ("You've hit your 5-hour limit · resets 3:54am (UTC)", "rejected", 500),
        ("You've hit your usage limit. Try again at 3:05 PM.", "", UNKNOWN_WAIT),
        ("Context limit reached", "allowed", None),
    ],
)
def test_an_agent_with_a_login_reports_its_limit_itself(failure, status, seconds):
    about = {"status": status, "resetsAt": NOW + 500, "isUsingOverage": False}
    progress = Progress()
    for event in ({"type": "rate_limit_event", "rate_limit_info": about}, {"type": "result"}):
        progress = progress_after(progress, json.dumps(event).encode(), presets()["claude-code"].events)
    assert reported_limit_seconds(failure, progress.limit_ends, NOW) == seconds


def test_one_request_finds_a_limit_and_the_next_is_sent_at_its_end():
    async def run():
        sent = []

        def fault(now):
            sent.append(now)
            if now < 3_600:
                return status_failure("server", 429, {"retry-after": "3600"}, {}, "")
            return None

        limits = UsageLimits(LocalAtomicMap(clock), lambda: 1000 * NOW)
        provider = UsageLimitedProvider(RetryingProvider(Server(fault)), ROLE, limits)
        end = datetime.fromtimestamp(NOW + 3_600, UTC).astimezone()
        while True:
            try:
                await provider.call(request())
                break
            except UsageLimitReached as limit:
                assert f"{end:%H:%M}" in limit.reason
                await limits.check(replace(ROLE, options={"key": "OTHER"}))
                await asyncio.sleep(limit.retry_within)
        assert len(sent) == 2
        assert 3_600 <= sent[1] <= 3_602

    virtually(run)
