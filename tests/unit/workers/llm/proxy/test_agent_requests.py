"""Which requests of a coding agent are the same, and how many tokens they can have."""

from typing import Any

import pytest

from codeconvoy.workers.llm.proxy.conversation import Conversation, CountedRequest, messages_of, parts_of
from codeconvoy.workers.llm.proxy.request_identity import Identities, without_noise
from codeconvoy.workers.llm.proxy.server_tools import may_grow

RUNS = [
    ("Chunk ID: 307034\nWall time: 0.0017 seconds\nok", "Chunk ID: f8e5f0\nWall time: 0.2 seconds\nok"),
    ("===== 3 passed in 0.02s =====", "===== 3 passed in 11.40s ====="),
    ("ok  \tpkg/a\t0.003s", "ok  \tpkg/a\t1.2s"),
    ("-rw-r--r-- 1 me me 32 Dec 17 21:14 a.py", "-rw-r--r-- 1 me me 32 Dec  8 09:02 a.py"),
    ("Today's date is 2026-12-17.", "Today's date is 2026-12-18."),
    ("at 2026-12-17T21:14:05.123Z it", "at 2026-12-18 00:00:59Z it"),
    ("<Thing object at 0x7f95cbe49800>", "<Thing object at 0x7f1100000010>"),
    (
        "/tmp/claude-0/fa6ce279-9cac-4ed0-84b2-0c19237665e4/pad",
        "/tmp/claude-0/01ff42d0-9ba8-4cb8-aab3-17c81964b4dd/pad",
    ),
]
"""What a command prints when it is run twice."""
DIFFERENT = [
    ("3 passed", "4 passed"),
    ("return a - b", "return a + b"),
    ("toolu_1d24d6b12a3a", "toolu_92f3a4da7f69"),
    ("version 1.2.3", "version 1.2.4"),
    ("line 12 of a.py", "line 13 of a.py"),
]


def request(result: str, **more: object) -> dict[str, Any]:
    """The second request of a Codex session."""
    call = {"type": "function_call", "id": "fc_1", "call_id": "call_1", "name": "exec", "arguments": "{}"}
    output = {"type": "function_call_output", "id": "fco_1", "call_id": "call_1", "output": result}
    user = {"type": "message", "id": "msg_1", "role": "user", "content": "do it"}
    return {
        "model": "m",
        "input": [user, call, output],
        "tools": [{"type": "function", "name": "exec"}],
        **more,
    }


def identity(document: dict[str, Any]) -> str:
    return Identities().of("/responses", document, parts_of(document))


@pytest.mark.parametrize(("first", "second"), RUNS)
def test_two_runs_of_a_command_make_the_same_request(first: str, second: str) -> None:
    assert without_noise(first) == without_noise(second)
    assert identity(request(first)) == identity(request(second))


@pytest.mark.parametrize(("first", "second"), DIFFERENT)
def test_what_a_command_found_makes_a_difference(first: str, second: str) -> None:
    assert identity(request(first)) != identity(request(second))


def test_names_of_sessions_and_messages_make_none() -> None:
    other = request(
        "ok", prompt_cache_key="x", client_metadata={"session_id": "x"}, metadata={"user_id": "x"}
    )
    for item in other["input"]:
        item["id"] = "other"
    assert identity(other) == identity(request("ok"))
    assert identity(request("ok", model="n")) != identity(request("ok"))
    assert identity(request("ok", tools=[])) != identity(request("ok"))


def test_a_request_costs_what_was_counted_and_what_is_new() -> None:
    conversation = Conversation()
    said: dict[str, Any] = {"role": "user", "content": "u" * 9_000}
    first = {"system": "s" * 9_000, "messages": [said]}
    most, new = conversation.compare(parts_of(first))
    assert most >= 18_000
    assert len(new) == 2
    conversation.add(CountedRequest.of(parts_of(first), 4_000))

    added = [{"role": "assistant", "content": "a" * 300}, {"role": "user", "content": "b" * 300}]
    marked = {**said, "cache_control": {"type": "ephemeral"}}
    longer = {**first, "messages": [marked, *added]}
    most, new = conversation.compare(parts_of(longer))
    assert 4_600 <= most < 5_000
    assert [message.content[0] for message in messages_of(new)] == ["a", "b"]

    # The same message twice has its tokens twice.
    twice = {**first, "messages": [said, said]}
    assert conversation.compare(parts_of(twice))[0] >= 13_000

    # A server that counts more than the bytes explain is believed.
    conversation.add(CountedRequest.of(parts_of(longer), 90_000))
    assert conversation.compare(parts_of(longer))[0] == 90_000


def test_the_server_may_add_to_a_request() -> None:
    assert not may_grow(request("ok"))
    assert may_grow(request("ok", tools=[{"type": "web_search"}]))
    assert may_grow(request("ok", previous_response_id="resp_1"))
