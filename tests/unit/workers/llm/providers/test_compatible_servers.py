"""What servers reply that are compatible with OpenAI's chat API, and what they refuse of it."""

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import pytest

from codeconvoy.workers.llm.provider import CallFailed, Failure, Reply, Stop
from codeconvoy.workers.llm.providers.dialect import (
    DEVELOPER,
    STREAM,
    SYSTEM,
    WHOLE,
    adapted,
    by_options,
    refusals,
)
from codeconvoy.workers.llm.providers.finish_reasons import CHAT, MESSAGES, RESPONSES, Finish, stop_for
from tests.support.models.llm_server import Asked, ModelServer, Raw, Step, chunks, document
from tests.support.models.provider_requests import REQUEST, SCHEMA, Make, ask, using

Document = dict[str, Any]
LIMIT = REQUEST.max_output_tokens


def chunk(delta: object, reason: object = None, **more: object) -> Document:
    return {"choices": [{"index": 0, "delta": delta, "finish_reason": reason, **more}]}


def said(text: object, reason: object = None, **more: object) -> Document:
    return chunk({"content": text}, reason, **more)


def message(content: object, reason: object = "stop", **more: object) -> Document:
    return {"choices": [{"index": 0, "message": {"content": content, **more}, "finish_reason": reason}]}


A = said("half ")
B = said("and half")
ALL = "half and half"
THINKING = {"type": "thinking", "thinking": [{"type": "text", "text": "hm"}]}
CALL = {"tool_calls": [{"index": 0, "function": {"name": "edit", "arguments": "{}"}}]}

UNDERSTOOD: Mapping[str, tuple[Raw, str, Stop]] = {
    "parts": (chunks(said([{"type": "text", "text": ALL}], "stop")), ALL, Stop.FINISHED),
    "thinking": (
        chunks(said([THINKING]), A, said([{"type": "text", "text": "and half"}], "stop")),
        ALL,
        Stop.FINISHED,
    ),
    "reasoning-only": (
        chunks(chunk({"content": None, "reasoning_content": ALL}), said(None, "stop")),
        "",
        Stop.EMPTY,
    ),
    "no-choices-first": (
        chunks({"choices": []}, {"choices": None}, A, said("and half", "stop")),
        ALL,
        Stop.FINISHED,
    ),
    "no-delta": (
        chunks(A, {"choices": [{"index": 0}]}, B, {"choices": [{"finish_reason": "stop"}]}),
        ALL,
        Stop.FINISHED,
    ),
    "two-choices": (
        chunks(
            {"choices": [{"index": 1, "delta": {"content": "no"}}, {"index": 0, "delta": {"content": ALL}}]},
            {"choices": [{"index": 1, "delta": {"content": "no"}, "finish_reason": "length"}]},
            said("", "stop"),
        ),
        ALL,
        Stop.FINISHED,
    ),
    "counts-from-one": (
        chunks({"choices": [{"index": 1, "delta": {"content": ALL}, "finish_reason": "stop"}]}),
        ALL,
        Stop.FINISHED,
    ),
    "legacy-text": (
        chunks(
            {"choices": [{"text": "half "}]}, {"choices": [{"text": "and half", "finish_reason": "stop"}]}
        ),
        ALL,
        Stop.FINISHED,
    ),
    "message-so-far": (
        chunks(
            said("half ", message={"content": "half "}),
            said("and half", message={"content": ALL}),
            message(ALL),
        ),
        ALL,
        Stop.FINISHED,
    ),
    "no-done": (chunks(A, said("and half", "stop"), end=""), ALL, Stop.FINISHED),
    "one-line-ends": (
        Raw(f"data: {json.dumps(A)}\ndata:{json.dumps(said('and half', 'stop'))}\n".encode()),
        ALL,
        Stop.FINISHED,
    ),
    "carriage-returns": (
        Raw(f": ping\r\n\r\ndata: {json.dumps(said(ALL, 'stop'))}\r\n\r\n".encode()),
        ALL,
        Stop.FINISHED,
    ),
    "line-separators": (chunks(said("a\u2028b\x85c", "stop")), "a\u2028b\x85c", Stop.FINISHED),
    "document": (document(message(ALL)), ALL, Stop.FINISHED),
    "document-in-lines": (document(json.dumps(message(ALL), indent=2)), ALL, Stop.FINISHED),
    "document-without-a-reason": (document(message(ALL, None)), ALL, Stop.FINISHED),
    "document-at-its-limit": (
        document({**message(ALL, None), "usage": {"prompt_tokens": 9, "completion_tokens": LIMIT}}),
        ALL,
        Stop.TRUNCATED,
    ),
    "tool-call": (chunks(chunk(CALL), chunk({}, "tool_calls")), "", Stop.TOOLS),
    "tool-call-and-stop": (chunks(A, chunk(CALL), chunk({}, "stop")), "half ", Stop.TOOLS),
    "function-call": (
        document(message(None, "function_call", function_call={"name": "edit"})),
        "",
        Stop.TOOLS,
    ),
    "no-tool-calls": (document(message(ALL, "stop", tool_calls=[], function_call=None)), ALL, Stop.FINISHED),
    "refusal": (chunks(chunk({"refusal": "I won't"}), chunk({}, "stop")), "I won't", Stop.REFUSED),
    "no-usage": (
        chunks({**said(ALL, "stop"), "usage": {"prompt_tokens": 0, "completion_tokens": None}}),
        ALL,
        Stop.FINISHED,
    ),
}
"""By name what a server writes, and the reply that it is."""


@pytest.mark.parametrize("name", UNDERSTOOD)
def test_a_reply_with_one_meaning_is_understood(name: str) -> None:
    raw, text, stop = UNDERSTOOD[name]
    with ModelServer([raw]) as server:
        reply = ask(Make("chat")(server.url))
    assert (reply.text, reply.stop) == (text, stop)
    assert reply.usage.tokens_in > 0


UNREADABLE: Mapping[str, tuple[Raw, Failure, str]] = {
    "unknown-reason": (
        chunks(A, said("", "Weird-Thing")),
        Failure.GARBLED,
        "unknown finish reason 'Weird-Thing'",
    ),
    "reason-is-a-number": (chunks(A, said("", 7)), Failure.GARBLED, "unknown finish reason '7'"),
    "broken-off": (
        chunks(A, said("", "insufficient_system_resource")),
        Failure.INTERRUPTED,
        "insufficient_system",
    ),
    "broken-off-then-stop": (chunks(A, said("", "error"), said("", "stop")), Failure.INTERRUPTED, "'error'"),
    "cut": (chunks(A, B, end=""), Failure.INTERRUPTED, "without a finish reason"),
    "done-only": (chunks(A, B), Failure.INTERRUPTED, "without a finish reason"),
    "cut-in-an-event": (
        chunks(A, end='data: {"choices": [{"delta"'),
        Failure.INTERRUPTED,
        "without a finish reason",
    ),
    "empty": (Raw(b""), Failure.INTERRUPTED, "without a finish reason"),
    "no-choices": (document({"choices": []}), Failure.GARBLED, "no answer"),
    "another-api": (document({"message": {"content": ALL}, "done": True}), Failure.GARBLED, "no answer"),
    "a-page": (
        Raw(b"<html>\n<body>Welcome</body>\n</html>", kind="text/html"),
        Failure.GARBLED,
        "Check base_url",
    ),
    "half-json": (chunks(A, end='data: {"choices": [\n\n'), Failure.GARBLED, "Check base_url"),
    "error-event": (
        Raw(b'event: error\ndata: {"message": "out of memory"}\n\n'),
        Failure.INTERRUPTED,
        "out of memory",
    ),
    "error-document": (document({"error_code": 17, "error_msg": "no quota"}), Failure.GARBLED, "no quota"),
    "error-object": (
        chunks(A, {"object": "error", "message": "out of memory"}),
        Failure.INTERRUPTED,
        "out of memory",
    ),
    "error-text": (chunks(A, {"error": "out of memory"}), Failure.INTERRUPTED, "out of memory"),
}
"""By name what a server writes, the failure that it is, and what its reason names."""


@pytest.mark.parametrize("name", UNREADABLE)
def test_half_a_reply_is_none_and_names_its_cause(name: str) -> None:
    raw, failure, reason = UNREADABLE[name]
    with ModelServer([raw]) as server, pytest.raises(CallFailed) as caught:
        ask(Make("chat")(server.url))
    assert caught.value.failure is failure
    assert reason in caught.value.reason
    assert caught.value.reason.startswith("openai (127.0.0.1:")


@pytest.mark.parametrize(
    ("table", "reason", "stop"),
    [
        (CHAT, "stop", Stop.FINISHED),
        (CHAT, "STOP", Stop.FINISHED),
        (CHAT, "FinishReason.STOP", Stop.FINISHED),
        (CHAT, "eos", Stop.FINISHED),
        (CHAT, "eos_token", Stop.FINISHED),
        (CHAT, "COMPLETE", Stop.FINISHED),
        (CHAT, "length", Stop.TRUNCATED),
        (CHAT, "MAX_TOKENS", Stop.TRUNCATED),
        (CHAT, "model_length", Stop.TRUNCATED),
        (CHAT, "content-filter", Stop.REFUSED),
        (CHAT, "sensitive", Stop.REFUSED),
        (CHAT, "tool_calls", Stop.TOOLS),
        (CHAT, "network_error", None),
        (CHAT, "abort", None),
        (CHAT, "load", None),
        (CHAT, "non-stop", None),
        (MESSAGES, "end_turn", Stop.FINISHED),
        (MESSAGES, "stop_sequence", Stop.FINISHED),
        (MESSAGES, "max_tokens", Stop.TRUNCATED),
        (MESSAGES, "refusal", Stop.REFUSED),
        (MESSAGES, "tool_use", Stop.TOOLS),
        (MESSAGES, "pause_turn", None),
        (MESSAGES, "stop", None),
        (RESPONSES, "completed", Stop.FINISHED),
        (RESPONSES, "max_output_tokens", Stop.TRUNCATED),
        (RESPONSES, "in_progress", None),
        (RESPONSES, "stop", None),
    ],
)
def test_only_known_finish_reasons_make_a_reply(table: Finish, reason: str, stop: Stop | None) -> None:
    if stop is not None:
        assert stop_for(table, reason, "server") is stop
        return
    with pytest.raises(CallFailed, match=repr(reason)):
        stop_for(table, reason, "server")


def pydantic(*fields: object, text: str = "Extra inputs are not permitted") -> list[Document]:
    return [
        {"type": "extra_forbidden", "loc": ["body", field], "msg": text, "input": "stream"}
        for field in fields
    ]


USED = frozenset(("max_tokens", "temperature", "seed", "stream_options", "response_format", STREAM, SYSTEM))
REFUSALS: Mapping[str, tuple[object, set[str]]] = {
    "openai": (
        {
            "message": "Unsupported parameter: 'max_tokens' is not supported with this model. "
            "Use 'max_completion_tokens' instead.",
            "param": "max_tokens",
            "code": "unsupported_parameter",
        },
        {"max_tokens"},
    ),
    "openai-text": (
        "Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens' instead.",
        {"max_tokens"},
    ),
    "openai-value": (
        {
            "message": "Unsupported value: 'temperature' does not support 0 with this model.",
            "param": "temperature",
        },
        {"temperature"},
    ),
    "openai-role": (
        {
            "message": "'messages[0].role' does not support 'system' with this model.",
            "param": "messages[0].role",
        },
        {SYSTEM, DEVELOPER},
    ),
    "openai-unverified": (
        {"message": "Your organization must be verified to stream this model.", "param": "stream"},
        {STREAM},
    ),
    "azure": ({"message": "Unrecognized request argument supplied: seed"}, {"seed"}),
    "mistral": (
        {"object": "error", "message": {"detail": pydantic("seed", "stream_options")}, "param": None},
        {"seed", "stream_options"},
    ),
    "fastapi": ({"detail": pydantic("response_format")}, {"response_format"}),
    "vllm": ({"message": str(pydantic("stream_options")), "code": 400}, {"stream_options"}),
    "vllm-tuples": (
        {"message": "[{'type': 'extra_forbidden', 'loc': ('body', 'seed'), 'input': 'stream'}]"},
        {"seed"},
    ),
    "go": ('json: unknown field "stream_options"', {"stream_options"}),
    "serde": (
        "unknown field `seed`, expected one of `model`, `messages`, `max_tokens`, `temperature`, `stream`",
        {"seed"},
    ),
    "python": ("create() got an unexpected keyword argument 'seed'", {"seed"}),
    "schema": ({"message": "Additional properties are not allowed ('seed' was unexpected)"}, {"seed"}),
    "tgi": ({"error": "Input validation error: `temperature` must be strictly positive"}, {"temperature"}),
    "deepseek": ({"message": "This response_format type is unavailable now"}, {"response_format"}),
    "template": ({"message": "System role not supported"}, {SYSTEM, DEVELOPER}),
    "template-roles": (
        {"message": "Conversation roles must alternate user/assistant/..."},
        {SYSTEM, DEVELOPER},
    ),
    "template-only": ({"message": "Only user and assistant roles are supported!"}, {SYSTEM, DEVELOPER}),
    "gemma": ([{"error": {"message": "Developer instruction is not enabled for models/g"}}], {SYSTEM}),
    "use-developer": ({"message": "Unsupported role 'system'. Use 'developer' instead."}, {SYSTEM}),
    "no-stream": ({"error": {"message": "Streaming is not supported for this model"}}, {STREAM}),
    "too-long": (
        {
            "message": "This model's maximum context length is 8192 tokens, reduce the messages",
            "param": "messages",
        },
        set(),
    ),
    "limit-out-of-range": ("Invalid max_tokens value, the valid range of max_tokens is [1, 8192]", set()),
    "limit-too-high": ({"message": "max_tokens is too large: 16384", "param": "max_tokens"}, set()),
    "no-model": ({"message": "The model 'seed-1' does not exist", "code": "model_not_found"}, set()),
    "nothing": (None, set()),
    "no-reason": ({"message": "Bad Request"}, set()),
}
"""By server the body of an error, and the features of a request that it refuses."""


@pytest.mark.parametrize("name", REFUSALS)
def test_what_an_error_refuses(name: str) -> None:
    error, refused = REFUSALS[name]
    assert refusals(error, USED) == refused


def test_a_stream_is_what_some_servers_insist_on() -> None:
    error = {"message": "This model only support stream mode, please enable the stream parameter"}
    assert refusals(error, {WHOLE}) == {WHOLE}


def test_a_request_keeps_its_output_limit_and_a_way_for_the_reply() -> None:
    known = adapted(frozenset(), frozenset(("max_tokens", "seed")))
    assert known == {"max_tokens", "seed"}
    assert adapted(known, frozenset(("max_completion_tokens",))) == known
    assert adapted(frozenset((STREAM,)), frozenset((WHOLE,))) == {WHOLE}
    assert adapted(frozenset((WHOLE,)), frozenset((STREAM,))) == {WHOLE}


def test_options_decide() -> None:
    options = {"max_tokens_field": "max_tokens", "system_role": "user", "stream": "false"}
    left_out, decided = by_options(options)
    assert left_out == {"max_completion_tokens", SYSTEM, DEVELOPER, STREAM}
    assert decided == left_out | {"max_tokens", WHOLE}
    assert by_options({}) == (frozenset(), frozenset())


# Whole servers ---------------------------------------------------------------------------------------


def strict(*allowed: str) -> Callable[[Asked], Step]:
    """A server that knows these fields only, and says so of one at a time."""

    def answer(asked: Asked) -> Step:
        for field in asked.body:
            if field not in allowed:
                return document({"detail": pydantic(field)}, 422)
        return "done"

    return answer


def refuses(http: int, error: object, when: Callable[[Document], bool]) -> Callable[[Asked], Step]:
    """A server that gives this error to some requests."""
    return lambda asked: document(error, http) if when(asked.body) else "done"


def role(body: Document) -> str:
    """Of the first message."""
    return str(body["messages"][0]["role"])


BASE = ("model", "messages")
SERVERS: Mapping[str, tuple[Callable[[Asked], Step], int, Callable[[Document], bool]]] = {
    "only-max-tokens": (strict(*BASE, "max_tokens", "stream"), 5, lambda body: body["max_tokens"] == LIMIT),
    "only-max-completion-tokens": (
        strict(
            *BASE,
            "max_completion_tokens",
            "stream",
            "stream_options",
            "seed",
            "temperature",
            "response_format",
        ),
        2,
        lambda body: body["max_completion_tokens"] == LIMIT,
    ),
    "no-streams": (
        refuses(400, {"error": {"message": "stream=true is not supported"}}, lambda body: "stream" in body),
        2,
        lambda body: "stream_options" not in body,
    ),
    "no-system": (
        refuses(400, {"message": "System role not supported"}, lambda body: role(body) == "system"),
        2,
        lambda body: body["messages"] == [{"role": "user", "content": "be good\n\nhi"}],
    ),
    "only-developer": (
        refuses(
            404, "Use the developer role instead of the system role", lambda body: role(body) != "developer"
        ),
        2,
        lambda body: role(body) == "developer",
    ),
    "neither-system-nor-developer": (
        refuses(500, "The developer role is not supported", lambda body: role(body) != "user"),
        3,
        lambda body: role(body) == "user",
    ),
    "no-schema": (
        refuses(400, {"message": "json_schema is not supported"}, lambda body: "response_format" in body),
        2,
        lambda body: "seed" in body,
    ),
    "never-a-reason": (
        lambda asked: chunks(A, B) if "stream" in asked.body else document(message("done", None)),
        3,
        lambda body: "stream" not in body,
    ),
}
"""By name a server, the requests that its first reply takes, and what is true of those that follow."""


@pytest.mark.parametrize("name", SERVERS)
def test_a_server_is_asked_in_its_own_way_from_then_on(name: str) -> None:
    model, requests, holds = SERVERS[name]

    async def ask_again(provider: Any) -> list[Reply]:
        replies: list[Reply] = []
        while len(replies) < 3:
            try:
                replies.append(await provider.call(request))
            except CallFailed as failed:
                assert failed.failure is Failure.INTERRUPTED
        return replies

    request = replace(REQUEST, json_schema=SCHEMA)
    with ModelServer(model=model) as server:
        replies = using(Make("chat")(server.url), ask_again)
    assert [reply.text for reply in replies] == ["done"] * 3
    assert len(server.asked) == requests + 2
    assert all(holds(asked.body) for asked in server.asked[-3:])


def test_an_option_that_a_server_refuses_is_an_error_with_its_words() -> None:
    model = SERVERS["no-system"][0]
    with ModelServer(model=model) as server, pytest.raises(CallFailed, match="System role not") as caught:
        ask(Make("chat")(server.url, system_role="system"))
    assert caught.value.failure is Failure.REJECTED
    assert len(server.asked) == 1


def test_a_limit_that_is_too_high_names_its_option() -> None:
    error = {"error": {"message": "max_tokens is too large: 16384", "param": "max_tokens"}}
    with ModelServer([document(error, 400)]) as server, pytest.raises(CallFailed, match="max_output_tokens"):
        ask(Make("chat")(server.url))


def test_a_limit_that_a_server_does_not_know_is_never_left_out_by_itself() -> None:
    model = strict(*BASE, "stream", "stream_options", "seed", "temperature")
    with ModelServer(model=model) as server:
        with pytest.raises(CallFailed, match="max_completion_tokens: Extra inputs"):
            ask(Make("chat")(server.url))
        assert ask(Make("chat")(server.url, max_tokens_field="none")).text == "done"


@pytest.mark.extended
@pytest.mark.parametrize("api", ["messages", "responses"])
def test_the_other_apis_do_without_what_is_refused_too(api: str) -> None:
    field = "output_config" if api == "messages" else "text"
    refusal = {"type": "invalid_request_error", "message": f"{field}: Extra inputs are not permitted"}
    server_of = refuses(400, {"type": "error", "error": refusal}, lambda body: field in body)
    with ModelServer(model=server_of) as server:
        assert ask(Make(api)(server.url), replace(REQUEST, json_schema=SCHEMA)).text == "done"
    assert len(server.asked) == 2


def test_a_system_text_in_blocks_may_be_refused() -> None:
    refusal = {"detail": pydantic("system", text="Input should be a valid string")}
    model = refuses(422, refusal, lambda body: isinstance(body["system"], list))
    with ModelServer(model=model) as server:
        assert ask(Make("messages")(server.url)).text == "done"
    assert server.asked[-1].body["system"] == "be good"
