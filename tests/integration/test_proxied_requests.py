"""Model requests through a worker's proxy: what their client gets, and what reaches the server."""

import asyncio
import json
import threading
import time
from pathlib import Path
from typing import Any

import httpx2
import pytest

from codeconvoy.schemas.errors import OverBudget
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.credentials.redact import MARK
from codeconvoy.workers.llm.provider import CallFailed, Failure
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from tests.contract.pool_engines import until_true
from tests.support.models.llm_server import CUT, STALL, ModelServer, status
from tests.support.models.llm_shapes import Said, encoded, events, whole
from tests.support.models.proxied import KEY, LIMITS, PROXIED, Place, limit_of, run
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.smoke

COST = (60 * 3 + 40 * 3 + 7 * 15) / 1e6
"""Of a reply, in dollars: the server's prices know no discount for cached tokens."""


@pytest.fixture
def place(redis_url: str, prefix: str, tmp_path: Path) -> Place:
    return Place(ModelServer(model=lambda asked: "done", key=KEY), redis_url, prefix, tmp_path)


@pytest.mark.parametrize("api", PROXIED)
@pytest.mark.parametrize("stream", [True, False])
def test_requests_and_responses_stay_as_they_are(place: Place, api: str, stream: bool) -> None:
    async def test() -> None:
        usage: dict[str, Any] = (
            {"stream_options": {"include_usage": True}} if api == "chat" and stream else {}
        )
        async with place.client(api) as client:
            got = await client.ask(stream=stream, **usage)
        asked = place.server.asked[0]
        assert asked.body == client.body(stream=stream, **usage)
        names = ("x-api-key", "x-goog-api-key", "authorization")
        assert KEY in [asked.headers.get(name, "").removeprefix("Bearer ") for name in names]
        said = Said("done")
        if stream:
            end = b"data: [DONE]\n\n" if api == "chat" else b""
            assert got.content == b"".join(encoded(api, event) for event in events(api, said)) + end
        else:
            assert got.json() == whole(api, said)
        spent = client.calls.spent
        written = 10 * 0.75 / 1e6 if api == "messages" else 0
        assert spent is not None
        assert spent.cost_usd == pytest.approx(COST + written)
        assert (spent.tokens_in, spent.tokens_cached, spent.tokens_out) == (100, 40, 7)

    run(place, test)


def test_a_chat_stream_without_usage_stays_so_and_is_paid_exactly(place: Place) -> None:
    async def test() -> None:
        async with place.client("chat") as client:
            got = await client.ask()
        assert place.server.asked[0].body["stream_options"] == {"include_usage": True}
        assert b'"choices": []' not in got.content
        assert got.content.endswith(b"data: [DONE]\n\n")
        assert client.calls.spent is not None
        assert client.calls.spent.cost_usd == pytest.approx(COST)

    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_events_are_passed_on_while_the_model_writes(place: Place, api: str) -> None:
    async def test() -> None:
        async with (
            place.client(api) as client,
            client.http.stream("POST", client.path(), json=client.body()) as response,
        ):
            first = await anext(aiter(response.aiter_bytes()))
        assert first.startswith(b"data: " if api in ("chat", "gemini") else b"event: ")

    place.server.script.append(STALL)
    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_a_cut_stream_is_cut_for_the_client_and_asked_again(place: Place, api: str) -> None:
    async def test() -> None:
        async with place.client(api) as client:
            with pytest.raises(httpx2.RemoteProtocolError):
                await client.ask()
            assert (await client.ask()).status_code == 200
        assert len(place.server.asked) == 2

    place.server.script.append(CUT)
    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_a_reply_that_nobody_took_is_given_to_who_asks_again(place: Place, api: str) -> None:
    async def test() -> None:
        async with place.client(api) as client:
            first = asyncio.create_task(client.ask())
            await until_true(lambda: bool(place.server.asked))
            first.cancel()
            await asyncio.wait([first])
            second = asyncio.create_task(client.ask())
            await until_true(lambda: client.calls.in_flight == 2)
            answer.set()
            assert (await second).status_code == 200
            assert len(place.server.asked) == 1
            # A client that has got its reply wants another one.
            await client.ask()
            assert len(place.server.asked) == 2

    answer = threading.Event()
    place.server.model = lambda asked: str(answer.wait(WAIT_SECONDS))
    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_what_passes_is_waited_for(place: Place, api: str) -> None:
    async def test() -> None:
        async with place.client(api) as client:
            assert (await client.ask()).status_code == 200

    # The breaker opens meanwhile.
    faults = [status(500), status(503), status(529), status(429, {"retry-after": "0.1"})]
    place.server.script.extend(faults)
    run(place, test)
    assert len(place.server.asked) == 5


def test_gemini_has_the_pause_and_a_wrong_key_in_the_details_of_its_errors(place: Place) -> None:
    async def test() -> None:
        async with place.client("gemini") as client:
            begun = time.monotonic()
            assert (await client.ask()).status_code == 200
            assert time.monotonic() - begun >= 1.2
            assert (await client.ask("again")).status_code == 400
            failure = client.calls.failure
            assert isinstance(failure, CallFailed)
            assert failure.failure is Failure.KEY

    pause = {"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": "1.2s"}
    wrong = {"@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": "API_KEY_INVALID"}
    place.server.script.extend(
        [
            status(429, code=429, status="RESOURCE_EXHAUSTED", details=[pause]),
            "done",
            status(400, code=400, status="INVALID_ARGUMENT", details=[wrong]),
        ]
    )
    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_errors_about_the_request_reach_the_client_as_they_are(place: Place, api: str) -> None:
    async def test() -> None:
        async with place.client(api) as client:
            got = await client.ask()
            assert got.status_code == 400
            assert got.json()["error"]["message"] == "prompt is too long: 210000 tokens"
            assert client.calls.failure is None

    place.server.script.append(status(400, message="prompt is too long: 210000 tokens"))
    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_the_key_is_in_no_response(place: Place, api: str) -> None:
    async def test() -> None:
        async with place.client(api) as client:
            for stream in (True, False):
                got = await client.ask(f"{stream}", stream=stream)
                assert KEY not in got.text
                assert MARK in got.text
            got = await client.ask("fail")
            assert got.status_code == 400
            assert KEY not in got.text
            assert MARK in got.text
        place.key = KEY.replace("real", "wrong")
        async with place.client(api) as client:
            got = await client.ask("again")
            assert place.key not in got.text
            assert "the key is not accepted" in got.text
            failure = client.calls.failure
            assert isinstance(failure, CallFailed)
            assert failure.failure is Failure.KEY
            asked = len(place.server.asked)
            assert (await client.ask("once more")).status_code in (400, 402)
            assert len(place.server.asked) == asked

    # In one piece of the stream.
    echo = Said(f"{'x' * 200}{KEY}{'x' * 10}")
    place.server.script.extend([echo, echo, status(400, message=f"bad key {KEY}")])
    run(place, test)


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/"),
        ("POST", "/v1/files"),
        ("DELETE", "/v1/responses"),
        ("POST", "/v1/messages/../files"),
        ("POST", "/v1/messages/batches"),
        ("GET", "/v1/models/../files"),
        ("GET", "/v1/models/%2e%2e/files"),
        ("POST", "//other.example/v1/messages"),
        ("POST", "/v1beta/models/m:generateContent"),
    ],
)
def test_nothing_but_the_api_is_forwarded(place: Place, method: str, path: str) -> None:
    async def test() -> None:
        async with place.client("messages") as client:
            reader, writer = await asyncio.open_unix_connection(str(place.directory / "t.sock"))
            body = json.dumps(client.body()).encode()
            head = f"{method} {path} HTTP/1.1\r\nhost: other.example\r\nconnection: close\r\n"
            writer.write(f"{head}content-length: {len(body)}\r\n\r\n".encode() + body)
            answer = await reader.read()
            writer.close()
        assert answer.split(b" ", 2)[1] in (b"400", b"404"), answer
        assert not place.server.connections

    run(place, test)


@pytest.mark.parametrize("api", PROXIED)
def test_agents_at_once_never_overshoot_their_budget(place: Place, api: str) -> None:
    """Each names no limit, and the replies cost most of what they may."""

    async def agent(name: str) -> AgentCalls:
        async with place.client(api, name) as client:
            history: list[str] = []
            while client.calls.failure is None:
                history.append("x" * 500)
                body = client.body("".join(history))
                del body.get("generationConfig", body)[LIMITS[api]]
                got = await client.http.post(client.path(), json=body)
                assert got.status_code == 200 or client.calls.failure is not None, got.text
        return client.calls

    async def test() -> None:
        calls = await asyncio.gather(*(agent(f"t{number}") for number in range(3)))
        assert all(isinstance(each.failure, OverBudget) for each in calls)
        spent = sum(each.spent.cost_usd for each in calls if each.spent is not None)
        assert 2.85 < spent <= place.budget.usd
        assert place.log.ledgers["j"].total.usd == pytest.approx(spent)

    place.budget = Budget(usd=3.0)
    place.server.model = lambda asked: Said("done", usage=(500, 0, min(15_000, limit_of(asked))))
    run(place, test)
    highest = max(map(limit_of, place.server.asked))
    if api in ("chat", "responses"):  # OpenAI counts the whole limit against the tokens per minute
        assert highest == 32_000
    else:
        assert highest > 32_000


def test_winding_down_holds_back_only_an_agent_that_can_resume(place: Place) -> None:
    async def test() -> None:
        async with place.client("messages") as reviewer:
            assert place.pause.wind_down() == 0
            assert (await reviewer.ask("review")).is_success
        place.can_resume = True
        async with place.client("messages") as author:
            assert place.pause.wind_down() == 0, "it may work without the proxy"
            held = asyncio.create_task(author.ask("edit"))
            await until_true(lambda: place.pause.wind_down() == 1)
            await author.calls.close()
            assert not (await held).is_success
        assert len(place.server.asked) == 1

    run(place, test)


def test_a_pause_lets_a_reply_arrive_and_holds_the_next_request_back(place: Place) -> None:
    answer = threading.Event()
    place.server.model = lambda asked: str(answer.wait(WAIT_SECONDS))

    async def test() -> None:
        async with place.client("messages") as client:
            assert client.calls.is_paused(), "an agent that has asked nothing has no reply to lose"
            first = asyncio.create_task(client.ask("first"))
            await until_true(lambda: bool(place.server.asked))
            assert not place.pause.hold()
            answer.set()
            assert (await first).is_success
            await until_true(lambda: not client.calls.in_flight)
            assert not place.pause.hold(), "the agent still works on the reply"
            second = asyncio.create_task(client.ask("second"))
            await until_true(place.pause.hold)
            await client.calls.close()
            assert not (await second).is_success
        assert len(place.server.asked) == 1

    run(place, test)
