"""The proxy and a vendor's account: what is held and booked, which errors end a job, and what is waited for.

Expected costs are in millionths of a dollar, summed from the vendors' published prices.
"""

import asyncio
import base64
import threading
from collections import Counter
from contextlib import suppress

import httpx2
import pytest

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.errors import AgentError, OverBudget
from codeconvoy.schemas.job_facts import CallEnded
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.provider import Failure
from codeconvoy.workers.llm.proxy import call_retries as waits
from codeconvoy.workers.llm.proxy.agent_calls import CLOSE_SECONDS
from codeconvoy.workers.llm.safeguards.chain import budget_states
from tests.contract.pool_engines import until_true
from tests.support.models.llm_server import HANG, STALL, ModelServer, Raw, document, midway, status
from tests.support.models.llm_shapes import Said, encoded, error_event, events, failed_event, whole
from tests.support.models.proxied import KEY, LIMITS, PROXIED, Place, limit_of, run
from tests.support.servers.slow_redis import slow_redis
from tests.support.waits import WAIT_SECONDS

MODELS = {"messages": "claude-opus-5-5", "responses": "gpt-6-astra", "chat": "gpt-6-astra"}
UNKNOWN_MAXIMUM = "gpt-6-astra-law"
"""A model with the prices of gpt-6-astra, whose longest reply is not known."""
INPUTS = {"responses": "input"}
PICTURE = "A" * 400_000
PDF = base64.b64encode(b"%PDF /Type /Pages /Type /Page /Type/Page " + bytes(300_000)).decode()


@pytest.fixture
def place(redis_url, prefix, tmp_path):
    server = ModelServer(model=lambda asked: "done", key=KEY)
    return Place(server, redis_url, prefix, tmp_path, budget=Budget(usd=5), options={})


def ask(place, api, *steps, **fields):
    """Send one request, which the server answers by these steps. Returns response and calls."""
    found = []

    async def test():
        async with place.client(api) as client:
            path = client.path().replace("/m:", "/gemini-3.5-flash:")
            body = {**client.body(model=MODELS.get(api)), **fields}
            found.extend((await client.http.post(path, json=body), client.calls))

    place.server.script.extend(steps)
    run(place, test)
    return found


def booked(place):
    """Return all that is booked, and the assumed part of it."""
    ledger = place.log.ledgers["j"]
    return ledger.total.nano_usd / 1_000, sum(ledger.assumed.values()) / 1_000


def stream(api, *documents):
    return Raw(b"".join(encoded(api, one) for one in documents))


PLAIN = {"input_tokens": 1_000, "output_tokens": 100}
CACHE = {"cached_tokens": 300, "cache_write_tokens": 600}
ASTRA = 100 * 10 + 300 * 1 + 600 * 12.5 + 100 * 50


@pytest.mark.parametrize(
    ("api", "usage", "cost"),
    [
        (
            "messages",
            {"cache_read_input_tokens": 500, "cache_creation_input_tokens": 200},
            6_000 + 100 + 1_000,
        ),
        (
            "messages",
            {"cache_creation_input_tokens": 200, "cache_creation": {"ephemeral_1h_input_tokens": 150}},
            6_000 + 50 * 5 + 150 * 8,
        ),
        ("messages", {"server_tool_use": {"web_search_requests": 3}}, 6_000 + 30_000),
        ("messages", {"speed": "fast", "inference_geo": "us"}, 13_200),
        ("messages", {"iterations": [{"type": kind, **PLAIN} for kind in ("compaction", "message")]}, 12_000),
        ("responses", {"input_tokens_details": CACHE}, ASTRA),
        ("chat", {"prompt_tokens": 1_000, "completion_tokens": 100, "prompt_tokens_details": CACHE}, ASTRA),
    ],
)
def test_all_of_a_usage_is_booked_at_its_list_price(place, api, usage, cost):
    ask(place, api, document({**whole(api, Said("done")), "usage": {**PLAIN, **usage}}))
    assert booked(place) == (cost, 0)


def test_geminis_searches_are_booked(place):
    reply = whole("gemini", Said("done", usage=(1_000, 0, 100)))
    reply["candidates"][0]["groundingMetadata"] = {"webSearchQueries": ["a", "b"]}
    place.has_internet = True
    ask(place, "gemini", document(reply), tools=[{"googleSearch": {}}])
    assert booked(place) == (1_500 + 900 + 2 * 14_000, 0)


@pytest.mark.parametrize(
    "options", [{}, {"price_in": "10", "price_cached": "1", "price_out": "50"}], ids=["listed", "own"]
)
def test_a_cache_write_for_twelve_hours_costs_twice_as_much(place, options):
    place.options = options
    reply = {**whole("responses", Said("done")), "usage": {**PLAIN, "input_tokens_details": CACHE}}
    ask(place, "responses", document(reply), prompt_cache_options={"ttl": "12h"})
    assert booked(place) == (ASTRA + 600 * 12.5, 0)
    begun = place.log.facts[0]
    assert begun.worst.nano_usd / 1_000 > 1_000 * 25 + 100 * 50


def test_a_paused_goal_gets_its_reply_in_flight_and_makes_no_further_call(place):
    may_end = threading.Event()
    place.server.model = lambda asked: may_end.wait(WAIT_SECONDS) and "done"

    async def test():
        async with place.client("messages") as client:
            first = asyncio.create_task(client.ask("first", model=MODELS["messages"]))
            await until_true(lambda: place.server.asked)
            place.log.unpaid = {"t": 1}
            second = asyncio.create_task(client.ask("second"))
            await until_true(lambda: client.calls.in_flight == 2)
            assert client.calls.failure is None
            may_end.set()
            assert [(await asked).status_code for asked in (first, second)] == [200, 402]
            assert client.calls.failure.retryable

    run(place, test)
    assert len(place.server.asked) == 1
    assert booked(place) == (STARTED + 7 * 20, 0)


@pytest.mark.parametrize("unpaid", [{"t": 0}, {"other": 1}], ids=["an earlier round", "another goal"])
def test_the_pause_of_another_round_stops_no_call(place, unpaid):
    place.log.unpaid = unpaid
    got, _ = ask(place, "messages")
    assert got.status_code == 200


def test_a_paused_goal_with_a_subscription_begins_no_further_turn(place):
    async def test():
        async with place.client("messages") as client:
            await client.calls.check_budget(None)
            place.log.unpaid = {"t": 1}
            with pytest.raises(AgentError, match="paused") as raised:
                await client.calls.check_budget(None)
            assert raised.value.retryable

    run(place, test)


def test_a_roles_prices_hold_for_every_model_of_its_gateway(place):
    place.options = {"price_in": "1", "price_cached": "0", "price_cache_write": "7", "price_out": "2"}
    ask(place, "messages")
    assert booked(place) == (50 + 10 * 7 + 7 * 2, 0)


STARTED = 50 * 4 + 40 * 0.2 + 10 * 5
"""The input that `message_start` reports."""
OVERLOADED = error_event("messages", {"type": "overloaded_error", "message": "Overloaded"})
LIMITED = failed_event({"type": "rate_limit_exceeded", "message": "Please try again in 34s."})


@pytest.mark.parametrize(
    ("api", "sent", "error", "expected"),
    [
        ("messages", 1, OVERLOADED, (STARTED, 0)),
        ("messages", 7, OVERLOADED, (STARTED + 100 * 20,) * 2),
        ("responses", 2, {**LIMITED, "response": {**LIMITED["response"], "usage": None}}, (0, 0)),
        ("responses", 5, LIMITED, (60 * 10 + 40 + 7 * 50, 0)),
    ],
)
def test_an_error_inside_a_stream_costs_what_was_used(place, api, sent, error, expected):
    place.options = {"wait_seconds": "0"}
    _, calls = ask(place, api, stream(api, *events(api, Said("x" * 300))[:sent], error))
    assert calls.failure is None
    assert booked(place) == expected


@pytest.mark.parametrize(
    ("api", "error"),
    [
        (
            "messages",
            status(429, type="rate_limit_error", details={"error_code": "enforced_spend_limit_reached"}),
        ),
        ("messages", status(400, message="You have reached your specified workspace API usage limits.")),
        ("messages", status(400, message="Your credit balance is too low to access the Anthropic API.")),
        ("responses", status(429, type="insufficient_quota", code="a_new_code")),
        ("responses", status(429, code="credit_balance_exhausted")),
        ("responses", status(429, code="organization_spend_limit_exceeded")),
        ("responses", midway("failed", "project_spend_limit_exceeded")),
    ],
)
def test_an_empty_account_ends_the_agent_after_one_request(place, api, error):
    _, calls = ask(place, api, error)
    assert calls.failure.failure is Failure.QUOTA
    assert len(place.server.asked) == 1


@pytest.mark.parametrize(("api", "sent"), [("messages", 1), ("messages", 4), ("responses", 1), ("chat", 2)])
def test_a_broken_stream_costs_about_as_much_as_a_whole_one(place, api, sent):
    place.budget = Budget(usd=100)
    history = [{"role": "user", "content": "word " * 80_000}]
    said = Said("done", usage=(100_000, 99_000, 1_000))
    place.server.script.extend((said, stream(api, *events(api, said)[:sent])))
    costs = []

    async def test():
        async with place.client(api) as client:
            for text in ("first", "second"):
                history.append({"role": "user", "content": text})
                body = {**client.body(model=MODELS[api]), LIMITS[api]: 50_000}
                with suppress(httpx2.RemoteProtocolError):
                    await client.http.post(client.path(), json={**body, INPUTS.get(api, "messages"): history})
        costs.extend(fact.spent.usd for fact in place.log.facts if isinstance(fact, CallEnded))

    run(place, test)
    whole_reply, broken = costs
    assert whole_reply < broken < 2 * whole_reply


def test_a_request_is_not_retried_if_the_server_forbids_it(place):
    got, _ = ask(place, "messages", status(429, {"x-should-retry": "false"}))
    assert (got.status_code, got.headers["x-should-retry"], len(place.server.asked)) == (429, "false", 1)


def ask_and_advance(place, api, step, clock, seconds, when):
    """As `ask`, but the clock moves once `when(calls)` is true."""
    found = []

    async def test():
        async with place.client(api) as client:
            asking = asyncio.create_task(client.ask(model=MODELS[api]))
            await clock.until(lambda: when(client.calls))
            clock.advance(seconds)
            found.extend((await asking, client.calls))

    place.server.script.append(step)
    run(place, test)
    return found


def test_the_pause_in_an_errors_text_is_kept_and_its_cause_is_reported(clock, place):
    place.options = {"wait_seconds": "10"}
    slow = failed_event({"type": "slow_down", "message": "Please try again in 50.5s."})
    step = stream("responses", slow)
    got, calls = ask_and_advance(place, "responses", step, clock, 10, lambda calls: calls.waiting)
    assert (got.status_code, len(place.server.asked)) == (503, 1)
    assert "try again in 50.5s" in calls.waiting
    assert place.reported == [calls.waiting]


def test_a_silent_server_is_named_until_it_replies(clock, place):
    asked = threading.Event()
    release = threading.Event()
    place.server.model = lambda _: (asked.set(), release.wait(WAIT_SECONDS), "done")[-1]

    async def test():
        async with place.client("messages") as client:
            asking = asyncio.create_task(client.ask())
            await asyncio.to_thread(asked.wait, WAIT_SECONDS)
            clock.advance(waits.SILENT_SECONDS)
            cause = client.calls.waiting
            release.set()
            await asking
        assert "has sent nothing" in cause
        assert not client.calls.waiting

    run(place, test)


def test_a_call_may_take_the_whole_time_of_its_task_but_not_in_silence(clock, place):
    def is_silent(calls):
        return place.server.hangs.is_set() and clock.has_timer(100)

    place.options = {"idle_seconds": "100"}
    place.seconds = 7_200
    got, _ = ask_and_advance(place, "messages", HANG, clock, 100, is_silent)
    assert got.status_code == 200
    assert place.log.facts[0].worst.ms == 7_200_000
    assert booked(place)[1] > 0, "the cost of the silent call is estimated"


def test_the_tasks_deadline_ends_a_stream(clock, place):
    async def test():
        async with place.client("messages") as client:
            body = client.body(model=MODELS["messages"])
            async with client.http.stream("POST", client.path(), json=body) as response:
                clock.advance(place.seconds)
                with pytest.raises(httpx2.RemoteProtocolError):
                    await response.aread()

    place.seconds = 100
    place.server.script.append(STALL)
    run(place, test)


def user(block):
    return [{"role": "user", "content": [{"type": "tool_result", "content": [block]}]}]


@pytest.mark.parametrize(
    ("api", "fields"),
    [
        (
            "messages",
            {"messages": user({"type": "image", "source": {"media_type": "image/png", "data": PICTURE}})},
        ),
        ("messages", {"messages": user({"source": {"media_type": "application/pdf", "data": PDF}})}),
        (
            "responses",
            {"input": user({"type": "input_image", "image_url": f"data:image/png;base64,{PICTURE}"})},
        ),
        (
            "gemini",
            {
                "contents": [
                    {"role": "user", "parts": [{"inlineData": {"mimeType": "image/png", "data": PICTURE}}]}
                ]
            },
        ),
        ("responses", {"tools": [{"type": "tool_search", "execution": "client"}, {"type": "apply_patch"}]}),
        ("messages", {"tools": [{"type": "bash_20250124"}, {"name": "web_search"}]}),
    ],
)
def test_pictures_and_the_agents_own_tools_hold_little(place, api, fields):
    assert ask(place, api, **fields)[0].status_code == 200
    assert place.log.facts[0].worst.tokens < 20_000


def test_a_last_reply_is_booked_and_recorded_though_redis_is_slow_when_the_agent_ends(place, tmp_path):
    def model(asked):
        slow.pause(CLOSE_SECONDS + 1)
        return "done"

    async def test():
        async with place.client("messages") as client:
            await client.ask()
        async with open_redis(slow.address) as redis:
            state = await budget_states(redis, place.prefix).look("j")
        assert (state.spent, state.held) == (place.log.ledgers["j"].spent, {})
        assert client.calls.spent.cost_usd == pytest.approx(state.spent.usd)
        async with place.client("messages") as redelivered:
            assert (await redelivered.ask()).status_code == 200
        assert len(place.server.asked) == 1

    with slow_redis(tmp_path / "redis") as slow:
        place.redis_url = slow.url
        place.server.model = model
        run(place, test)


def test_no_more_input_is_held_than_the_model_takes(place):
    ask(place, "messages", model="claude-haiku-4-5", system="x" * 900_000)
    assert place.log.facts[0].worst.tokens == 200_000 + 100


@pytest.mark.parametrize(
    ("api", "fields"),
    [
        ("gemini", {"tools": [{"functionDeclarations": []}, {"googleSearch": {}}]}),
        ("gemini", {"tools": [{"url_context": {}}]}),
        ("messages", {"tools": [{"type": "web_fetch_20250910"}]}),
        ("messages", {"mcp_servers": [{"name": "tracker"}]}),
        ("chat", {"web_search_options": {}}),
        ("responses", {"input": [{"type": "additional_tools", "tools": [{"type": "web_search"}]}]}),
    ],
)
@pytest.mark.parametrize("has_internet", [False, True])
def test_a_servers_web_tools_need_the_option_internet(place, api, fields, has_internet):
    place.has_internet, place.budget = has_internet, Budget()
    got, calls = ask(place, api, **fields)
    assert (got.status_code, len(place.server.asked)) == ((200, 1) if has_internet else (400, 0))
    assert calls.failure is None


def test_a_search_that_the_budget_cannot_hold_does_not_end_the_agent(place):
    place.has_internet = True
    got, calls = ask(place, "messages", tools=[{"type": "web_search_20250305"}])
    assert "budget" in got.text
    assert calls.failure is None


@pytest.mark.parametrize("api", PROXIED)
def test_the_roles_output_limit_lowers_the_agents(place, api):
    place.options, place.budget = {"max_output_tokens": "60"}, Budget()
    ask(place, api)
    assert limit_of(place.server.asked[0]) == 60


def test_thinking_stays_below_a_lowered_limit(place):
    place.budget = Budget(usd=0.2)
    ask(place, "messages", max_tokens=32_000, thinking={"type": "enabled", "budget_tokens": 31_999})
    [asked] = place.server.asked
    assert 9_000 < asked.body["thinking"]["budget_tokens"] < limit_of(asked) < 10_000


def test_a_reply_that_was_cut_off_gets_more_room_next_time(place):
    place.log.agents = 8
    place.server.model = lambda asked: Said("half", "truncated", (100, 0, limit_of(asked)))

    async def test():
        async with place.client("messages") as client:
            for _ in range(2):
                await client.ask(model=MODELS["messages"], max_tokens=128_000)

    run(place, test)
    first, second = map(limit_of, place.server.asked)
    assert (first, second) == (32_000, 128_000)


def without_limit(place, api, times=1, stream=True, model=UNKNOWN_MAXIMUM):
    """Ask as Codex does: without an output limit, and again after a broken stream."""
    responses = []

    async def test():
        async with place.client(api) as client:
            body = client.body(model=model, stream=stream)
            del body[LIMITS[api]]
            for _ in range(times):
                with suppress(httpx2.RemoteProtocolError):
                    responses.append(await client.http.post(client.path(), json=body))
                    break
            responses.append(client.calls)

    run(place, test)
    return responses


def needing(tokens):
    def model(asked):
        if asked.body.get(LIMITS[asked.api], tokens) < tokens:
            return Said("half", "truncated", (100, 0, limit_of(asked)))
        return Said("done", usage=(100, 0, tokens))

    return model


@pytest.mark.parametrize("stream", [True, False])
@pytest.mark.parametrize("api", ["responses", "chat"])
@pytest.mark.parametrize("usd", [20, 8])
def test_an_agent_without_a_limit_never_sees_a_reply_that_the_budget_has_cut(place, api, stream, usd):
    place.budget, place.server.model = Budget(usd=usd), needing(40_000)
    response, calls = without_limit(place, api, times=2, stream=stream)
    assert "half" not in response.text
    assert response.status_code == 200
    assert (len(place.server.asked), calls.cut_by, calls.failure) == (2, "", None)


def test_an_agent_that_asks_again_while_redis_refuses_writes_is_billed_once(place, tmp_path):
    answer = threading.Event()
    place.budget, place.server.model = Budget(), lambda asked: str(answer.wait(WAIT_SECONDS))

    async def test():
        async with open_redis(place.redis_url) as redis, place.client("messages") as client:
            await redis.config_set("min-replicas-to-write", 1)
            first = asyncio.create_task(client.ask())
            await until_true(lambda: bool(place.server.asked))
            first.cancel()
            again = asyncio.create_task(client.ask())
            await until_true(lambda: client.calls.in_flight == 2)
            answer.set()
            assert (await again).is_success

    with slow_redis(tmp_path) as own:
        place.redis_url = own.url
        run(place, test)
    assert len(place.server.asked) == 1


def sent_limits(place):
    return [asked.body.get(LIMITS[asked.api]) for asked in place.server.asked]


@pytest.mark.parametrize("api", ["responses", "chat"])
def test_a_long_reply_is_paid_once_if_the_budget_can_spare_the_longest(place, api):
    place.budget, place.server.model = Budget(usd=20), needing(100_000)
    response, _ = without_limit(place, api, model=MODELS[api])
    assert response.is_success
    assert sent_limits(place) == [None]
    assert place.log.facts[0].worst.usd > 128_000 * 50 / 1e6
    assert booked(place)[0] == pytest.approx(100_000 * 50, rel=0.001)


@pytest.mark.parametrize(
    ("budget", "options", "limit"),
    [
        (Budget(usd=12), {}, 32_000),
        (Budget(usd=20, tokens=200_000), {}, 32_000),
        (Budget(usd=20, seconds=900), {}, None),
        (Budget(usd=20), {"max_output_tokens": "500"}, 500),
    ],
)
def test_a_known_model_gets_a_limit_only_for_the_budget_or_the_role(place, budget, options, limit):
    place.budget, place.options = budget, options
    without_limit(place, "responses", model=MODELS["responses"])
    assert sent_limits(place) == [limit]


def test_a_reply_that_ends_at_the_models_maximum_is_not_repeated(place):
    place.budget = Budget(usd=20)
    place.server.model = lambda asked: Said("half", "truncated", (100, 0, 128_000))
    response, calls = without_limit(place, "responses", model=MODELS["responses"])
    assert "response.incomplete" in response.text
    assert (sent_limits(place), calls.cut_by) == ([None], "")


@pytest.mark.parametrize(
    ("usd", "agents", "unlimited"), [(6, 1, 1), (20, 3, 3), (20, 4, 3), (20, 10, 1), (55, 10, 10)]
)
def test_all_agents_have_room_for_a_long_reply_at_once_within_the_budget(place, usd, agents, unlimited):
    together = threading.Barrier(agents)
    place.log.agents = agents
    place.budget = Budget(usd=usd)

    def writing_the_most(asked):
        together.wait(WAIT_SECONDS)
        return Said("done", usage=(100, 0, asked.body.get("max_output_tokens", 128_000)))

    async def agent(task):
        async with place.client("responses", task) as client:
            body = client.body("x" * 20_000, model="gpt-6.3-astra")
            del body["max_output_tokens"]
            assert (await client.http.post(client.path(), json=body)).is_success

    place.server.model = writing_the_most
    run(place, lambda: asyncio.gather(*(agent(str(number)) for number in range(agents))))
    assert Counter(sent_limits(place)) == Counter({None: unlimited, 32_000: agents - unlimited})
    assert booked(place)[0] <= usd * 1e6


def test_a_reply_that_the_whole_budget_cannot_pay_for_ends_the_agent_by_the_budget(place):
    place.budget, place.server.model = Budget(usd=1), needing(40_000)
    _, calls = without_limit(place, "responses", times=4)
    assert isinstance(calls.failure, OverBudget)
    assert booked(place)[0] <= 1e6


def test_a_reply_that_the_roles_limit_has_cut_names_that_option(place):
    place.options, place.server.model = {"max_output_tokens": "500"}, needing(40_000)
    _, calls = without_limit(place, "responses")
    assert (
        calls.cut_by
        == "codeconvoy cut a reply off at 500 tokens. Raise the option max_output_tokens of role r"
    )


def test_a_reply_that_the_server_itself_cuts_off_reaches_the_agent(place):
    place.server.model = lambda asked: Said("half", "truncated", (100, 0, 4_000))
    response, calls = without_limit(place, "responses", times=2)
    assert "response.incomplete" in response.text
    assert (len(place.server.asked), calls.cut_by) == (2, "")


@pytest.mark.parametrize(
    ("most", "lengths", "limits"),
    [
        pytest.param(
            128_000, [40_000, 50, 40_000], [32_000, *[128_000] * 3], id="only one reply is paid twice"
        ),
        pytest.param(
            16_384, [5_000, 15_000], [32_000, 16_000, 16_000], id="a limit that was accepted is not lowered"
        ),
        pytest.param(65_536, [40_000], [32_000, 128_000, 64_000], id="a raised limit is refused"),
    ],
)
def test_an_added_limit_rises_only_after_a_cut_and_stays(place, most, lengths, limits):
    too_high = status(400, message="max_output_tokens is too large", param="max_output_tokens")
    place.budget = Budget(usd=50)

    def writing(tokens):
        return lambda asked: too_high if limit_of(asked) > most else needing(tokens)(asked)

    async def test():
        async with place.client("responses") as client:
            body = client.body(model=UNKNOWN_MAXIMUM, stream=True)
            del body["max_output_tokens"]
            for tokens in lengths:
                place.server.model = writing(tokens)
                try:
                    response = await client.http.post(client.path(), json=body)
                except httpx2.RemoteProtocolError:
                    response = await client.http.post(client.path(), json=body)
                assert "half" not in response.text

    run(place, test)
    assert list(map(limit_of, place.server.asked)) == limits


def test_an_added_limit_is_lowered_until_the_server_takes_it(place):
    too_high = status(400, message="max_output_tokens is too large: at most 8192", param="max_output_tokens")
    place.server.model = lambda asked: too_high if limit_of(asked) > 8_192 else "done"
    response, _ = without_limit(place, "responses")
    assert response.status_code == 200
    assert limit_of(place.server.asked[-1]) == 8_000


@pytest.mark.parametrize(
    ("rate", "limits"),
    [(100_000, [32_000]), (30_000, [32_000, 16_000]), (100, [32_000, 16_000, 8_000, 4_000])],
)
def test_an_added_limit_fits_into_the_tokens_per_minute(place, rate, limits):
    words = f"Request too large for m on tokens per min (TPM): Limit {rate}"
    too_large = status(429, message=words, code="rate_limit_exceeded")
    place.budget = Budget(usd=20)
    place.server.model = lambda asked: too_large if limit_of(asked) > rate else "done"
    response, calls = without_limit(place, "responses")
    assert list(map(limit_of, place.server.asked)) == limits
    assert response.is_success == (limits[-1] <= rate)
    assert (f"{words} (codeconvoy had set the output limit" in calls.cut_by) == response.is_error


def test_another_worker_knows_the_size_of_a_conversation(place):
    history = [{"role": role, "content": "word " * 40_000} for role in ("user", "assistant")]
    place.server.model = lambda asked: Said("done", usage=(80_000, 0, 10))

    async def test():
        for task in ("first", "retried"):
            history.append({"role": "user", "content": task})
            async with place.client("messages", task) as client:
                await client.ask(model=MODELS["messages"], messages=history)

    run(place, test)
    assert 80_000 < place.log.facts[2].worst.tokens < 81_000


@pytest.mark.parametrize(("api", "second"), [("messages", 200), ("chat", 503)])
def test_anthropics_rate_counts_neither_cache_reads_nor_the_output_limit(place, api, second):
    place.options = {"tokens_per_minute": "20000", "wait_seconds": "0"}
    place.server.model = lambda asked: Said("done", usage=(100_000, 99_900, 10))

    async def test():
        for task, expected in (("a", 200), ("b", second)):
            async with place.client(api, task) as client:
                assert (await client.ask(model=MODELS[api], max_tokens=128_000)).status_code == expected

    run(place, test)


def test_a_403_reaches_the_agent_with_its_message_and_ends_nothing(place):
    response, calls = ask(
        place, "messages", status(403, type="permission_error", message="only Opus is allowed")
    )
    assert (response.status_code, response.json()["error"]["message"]) == (403, "only Opus is allowed")
    assert calls.failure is None
    assert booked(place) == (0, 0)
    assert len(place.server.asked) == 1
