"""What coding agents report, in the words of their own programs (Claude Code 2, Codex 0.177, OpenCode 1.19,
Gemini CLI 0.72, Copilot 1.0)."""

import json

import msgspec
import pytest
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.workers.coding.programs.printed_events import Progress, last_stored_edit, progress_after
from codeconvoy.workers.presets.presets import (
    Preset,
    PresetValues,
    encode_message,
    preset_of,
    presets,
    start_of,
)


def used(tool: str, **given: str) -> dict[str, object]:
    content = [{"type": "text", "text": "I edit it."}, {"type": "tool_use", "name": tool, "input": given}]
    return {"type": "assistant", "message": {"role": "assistant", "content": content}, "session_id": "s"}


def result(**fields: object) -> dict[str, object]:
    whole = {"type": "result", "subtype": "success", "is_error": False, "result": "Done.", "session_id": "s"}
    return {**whole, "permission_denials": [], **fields}


def opencode(kind: str, **part: object) -> dict[str, object]:
    return {"type": kind, "sessionID": "s", "part": part}


DENIED = [
    {"tool_name": "Edit", "tool_use_id": "t", "tool_input": {"file_path": "/etc/hosts", "old_string": "a"}}
]
NOT_EDITS = [
    {"tool_name": "WebFetch", "tool_use_id": "t", "tool_input": {"url": "https://example.com"}},
]
CLAUDE = [{"type": "system", "subtype": "init", "session_id": "s"}, used("Edit", file_path="/checkout/a.py")]
BEGUN = {"type": "thread.started", "thread_id": "s"}
COMMAND = {"id": "item_1", "type": "command_execution", "command": "cat a.py", "status": "in_progress"}


@pytest.mark.parametrize(
    ("name", "events", "expected"),
    [
        (
            "claude-code",
            [*CLAUDE, result()],
            Progress(session="s", step="Edit /checkout/a.py", summary="Done.", has_ended=True, events=3),
        ),
        (
            "claude-code",
            [*CLAUDE, result(permission_denials=DENIED)],
            Progress(
                session="s",
                step="Edit /checkout/a.py",
                summary="Done.",
                has_ended=True,
                denied=("/etc/hosts",),
                events=3,
            ),
        ),
        (
            "claude-code",
            [result(is_error=True, result="API Error: 400")],
            Progress(
                session="s", summary="API Error: 400", has_ended=True, failure="API Error: 400", events=1
            ),
        ),
        (
            "claude-code",
            [result(subtype="error_max_turns", is_error=True, result=None, errors=["Reached 30 turns"])],
            Progress(session="s", has_ended=True, failure="Reached 30 turns", events=1),
        ),
        (
            "claude-code",
            [result(subtype="error_during_execution", result=None, errors=[])],
            Progress(session="s", has_ended=True, failure="error_during_execution", events=1),
        ),
        (
            "claude-code",
            [result(permission_denials=NOT_EDITS)],
            Progress(session="s", summary="Done.", has_ended=True, events=1),
        ),
        (
            "codex",
            [
                BEGUN,
                {"type": "item.started", "item": COMMAND},
                {"type": "item.completed", "item": {"type": "agent_message", "text": "Done."}},
                {"type": "turn.completed", "usage": {"input_tokens": 1}},
            ],
            Progress(session="s", step="cat a.py", summary="Done.", has_ended=True, events=4),
        ),
        (
            "codex",
            [BEGUN, {"type": "turn.failed", "error": {"message": "HTTP 400"}}],
            Progress(session="s", has_ended=True, failure="HTTP 400", events=2),
        ),
        (
            "opencode",
            [
                opencode("tool_use", tool="edit", state={"input": {"filePath": "/checkout/a.py"}}),
                opencode("step_finish", reason="tool-calls"),
                opencode("text", text="Done."),
                opencode("step_finish", reason="stop"),
            ],
            Progress(session="s", step="edit /checkout/a.py", summary="Done.", has_ended=True, events=4),
        ),
        (
            "opencode",
            [{"type": "error", "sessionID": "s", "error": {"name": "E", "data": {"message": "HTTP 400"}}}],
            Progress(session="s", failure="HTTP 400", events=1),
        ),
        (
            "gemini",
            [
                {"type": "init", "session_id": "s", "model": "m"},
                {"type": "message", "role": "user", "content": "do it"},
                {"type": "message", "role": "assistant", "content": "I read it.", "delta": True},
                {"type": "tool_use", "tool_name": "read_file", "parameters": {"file_path": "a.py"}},
                {"type": "message", "role": "assistant", "content": "NOTHING ", "delta": True},
                {"type": "message", "role": "assistant", "content": "TO DO", "delta": True},
                {"type": "result", "status": "success", "stats": {}},
            ],
            Progress(session="s", step="read_file a.py", summary="NOTHING TO DO", has_ended=True, events=7),
        ),
        (
            "gemini",
            [{"type": "result", "status": "error", "error": {"type": "Error", "message": "HTTP 400"}}],
            Progress(has_ended=True, failure="HTTP 400", events=1),
        ),
        (
            "copilot",
            [
                {"type": "tool.execution_start", "data": {"toolName": "edit", "arguments": {"path": "a.py"}}},
                {"type": "assistant.message", "data": {"content": "Done.", "toolRequests": []}},
                {"type": "result", "sessionId": "s", "exitCode": 0},
            ],
            Progress(session="s", step="edit a.py", summary="Done.", has_ended=True, events=3),
        ),
        (
            "gemini",
            [{"type": "result", "status": "error"}],
            Progress(has_ended=True, failure="error", events=1),
        ),
        ("copilot", [{"type": "result", "sessionId": "s", "exitCode": 1}], Progress(session="s", events=1)),
        (
            "copilot",
            [{"type": "session.error", "data": {"errorType": "query", "message": "HTTP 400"}}],
            Progress(failure="HTTP 400", events=1),
        ),
    ],
)
def test_events_are_read_as_their_program_means_them(
    name: str, events: list[dict[str, object]], expected: Progress
) -> None:
    progress = Progress()
    for line in (
        b"",
        b"Reading additional input from stdin...",
        *(json.dumps(one).encode() for one in events),
    ):
        progress = progress_after(progress, line, presets()[name].events)
    assert replace(progress, printed=(), said="", is_asleep=False) == expected


@pytest.mark.parametrize("forged", ["../../etc/host*", "*", "--dangerously-skip-permissions", ["s"] * 2])
def test_a_session_id_is_never_a_path_or_an_option(forged: object) -> None:
    progress = Progress(session="5f0c-1")
    line = json.dumps({"type": "system", "session_id": forged}).encode()
    assert progress_after(progress, line, presets()["claude-code"].events).session == "5f0c-1"


@pytest.mark.parametrize(
    "line",
    [
        json.dumps(used("Grep", pattern="\ud83d")),
        json.dumps(result(result="\ud83d", total_cost_usd="n/a")),
        json.dumps(result(total_cost_usd=10**400)),
        '{"session_id": ' + "[" * 900 + "]" * 900 + "}",
        "[" * 100_000,
    ],
)
def test_no_event_stops_its_agent(line: str) -> None:
    progress = progress_after(Progress(cost_usd=0.5), line.encode(), presets()["claude-code"].events)
    assert msgspec.msgpack.encode(progress)
    assert progress.cost_usd == 0.5


def test_output_without_events_is_a_step() -> None:
    progress = progress_after(Progress(), b"Applied edit to a.py\n", None)
    assert (progress.step, progress.summary, progress.events) == ("Applied edit to a.py", "", 1)


def test_output_without_events_may_say_that_there_is_nothing_to_do() -> None:
    progress = Progress()
    for line in (b"NOTHING TO DO: it is typed.", b"apt: nothing to do", b"Tokens: 2.6k sent"):
        progress = progress_after(progress, line, None)
    assert progress.summary == "NOTHING TO DO: it is typed."


def test_a_role_names_the_model_of_a_program_that_has_none() -> None:
    needing = {name for name, preset in presets().items() if preset.needs_model}
    assert needing == {"opencode", "copilot", "aider"}
    nameless = PresetValues(url="u", key="k", model="", message="")
    assert "-m" not in start_of(presets()["codex"], nameless).argv


PLACES = PresetValues(url="http://127.0.0.1:1", key="k", model="m", message='say "hi"')


@pytest.mark.parametrize("name", presets())
def test_every_preset_fills_all_its_places(name: str) -> None:
    for session in ("", "5f0c"):
        start = start_of(presets()[name], PresetValues(**{**_fields(PLACES), "session": session}))
        texts = (*start.argv, *start.environment.values(), *start.files.values())
        places = [f"{{{place}}}" for place in (*PLACES.__struct_fields__, "resume", "choose")]
        assert not [text for text in texts if any(place in text for place in places)]
        told = [text for text in (*texts, start.stdin.decode()) if "say" in text]
        assert told, "the message is given"
        assert any("5f0c" in text for text in start.argv) == bool(session and presets()[name].resume)


def _fields(places: PresetValues) -> dict[str, str]:
    return {name: getattr(places, name) for name in places.__struct_fields__}


def test_a_message_on_stdin_is_what_the_program_takes_it_for() -> None:
    line = encode_message(presets()["claude-code"], 'say "hi"\n')
    assert json.loads(line)["message"] == {"role": "user", "content": 'say "hi"\n'}
    assert encode_message(presets()["codex"], "hi") == b"hi"


def test_a_program_of_ones_own_needs_no_preset() -> None:
    preset = preset_of("", ["sh", "agent.sh", "{message}"], "roles.x.options")
    start = start_of(preset, PLACES)
    assert start.argv == ("sh", "agent.sh", 'say "hi"')
    assert start.stdin == b""


def test_a_script_in_argv_is_named_on_one_line() -> None:
    preset = preset_of("", ["sh", "-c", "read task\n\nmy-agent"], "roles.x.options")
    assert preset.title == "sh -c 'read task my-agent'"


@pytest.mark.parametrize("name", ["", "clod"])
def test_an_unknown_preset_is_refused_with_those_that_there_are(name: str) -> None:
    with pytest.raises(BadInput, match="claude-code") as caught:
        preset_of(name, (), "roles.x.options")
    assert caught.value.field == "roles.x.options.preset"


def test_a_preset_may_be_run_by_another_program() -> None:
    preset = preset_of("codex", ["/opt/codex/bin/codex", "--profile", "x"], "f")
    assert isinstance(preset, Preset)
    assert (preset.program, preset.argv[:3]) == ("/opt/codex/bin/codex", ("--profile", "x", "exec"))


@pytest.mark.parametrize("mark", ["ANSWER: ", "**ANSWER:** ", "I have looked.\n\n## ANSWER\n"])
def test_a_marked_answer_is_kept_whole_also_after_later_chat(mark):
    answer = mark + "a long line\n" * 2_000 + "end"
    progress = Progress()
    for text in (answer, "The new file does not change my ANSWER: it holds."):
        progress = progress_after(
            progress, json.dumps(result(result=text)).encode(), presets()["claude-code"].events
        )
    assert progress.answer == answer


def test_an_answer_in_plain_text_runs_from_its_mark_to_the_limit():
    progress = Progress()
    for line in (b"begin with 'ANSWER:'", b"ANSWER: a race", b"", b"    in line 3"):
        progress = progress_after(progress, line, None)
    assert progress.answer == "ANSWER: a race\n\n    in line 3"
    for line in (b"x" * 100_000, b"more"):
        progress = progress_after(progress, line, None)
    assert progress.answer.endswith("x\n[cut after 100,000 characters]")


@pytest.mark.parametrize(
    ("message", "question"),
    [
        ("I have read it.\n**QUESTION:** Which one?\n- a", "Which one?\n- a"),
        ("## QUESTION\nWhich one?", "Which one?"),
        ("ANSWER: The quiz has\nQUESTION: Why?", ""),
        ("I renamed 'QUESTION: x'.\nQuestion: none", ""),
    ],
)
def test_only_a_marked_question_counts(message: str, question: str) -> None:
    plain = Progress()
    for line in message.encode().splitlines():
        plain = progress_after(plain, line, None)
    for progress in (Progress(summary=message), plain):
        assert progress.last_messages[-1].request(Section.QUESTION) == question


def test_a_question_has_the_text_that_leads_up_to_it() -> None:
    message = "There are two rates.\nBoth work.\nQUESTION: Which?\n- today's"
    plain = Progress()
    for line in message.encode().splitlines():
        plain = progress_after(plain, line, None)
    for progress in (Progress(summary=message), plain):
        assert progress.last_messages[-1].text(None) == "There are two rates.\nBoth work."


@pytest.mark.parametrize(
    ("line", "explains"),
    [(b"## Answer: it has tests", True), (b"NOTHING TO DO: it has tests", True), (b"Done", False)],
)
def test_authors_and_testers_may_change_nothing_if_they_say_why(line, explains) -> None:
    assert progress_after(Progress(), line, None).explains_no_change is explains


def test_the_transcript_names_a_picture_without_its_bytes():
    image = {"type": "image", "source": {"type": "base64", "data": "iVBOR"}}
    event = {"type": "user", "message": {"content": [{"type": "tool_result", "content": [image]}]}}
    progress = progress_after(Progress(), json.dumps(event).encode(), presets()["claude-code"].events)
    assert [text for _, text in progress.printed] == ["[picture]"]


@pytest.mark.parametrize("own", [[], ["--tools", "Read"], ["--tools=Read"], ["--effort", "low"]])
def test_claude_code_gets_one_list_of_tools_since_it_would_join_two(own):
    preset = preset_of("claude-code", ["claude", *own], "options")
    argv = start_of(preset, PresetValues(url="", key="", model="")).argv
    assert sum(word.startswith("--tools") for word in argv) == 1
    assert any(word.startswith("Agent,Bash,") for word in argv) == ("Read" not in " ".join(own))


@pytest.mark.parametrize(("ending", "unanswered"), [([{"type": "turn.completed"}], 1), ([], 2)])
def test_a_message_of_codex_to_its_user_is_kept_unless_it_is_the_last_of_a_whole_turn(ending, unanswered):
    said = [("Which one?", "final_answer"), ("I look around.", "commentary"), ("Done.", "final_answer")]
    items = ({"type": "agent_message", "text": text, "phase": phase} for text, phase in said)
    progress = Progress()
    for event in (*({"type": "item.completed", "item": item} for item in items), *ending):
        progress = progress_after(progress, json.dumps(event).encode(), presets()["codex"].events)
    assert progress.unanswered == ("Which one?", "Done.")[:unanswered]


@pytest.mark.parametrize(
    ("tool_result", "printed"),
    [
        ({"filePath": "a", "oldString": "x\ny", "newString": "x\nz"}, ("edit", "@@\n x\n-y\n+z")),
        ({"filePath": "a", "oldString": "x", "newString": "", "originalFile": "w\nx"}, ("edit", "@@\n-x")),
        ({"type": "create", "filePath": "a", "content": "x", "originalFile": None}, ("edit", "@@\n+x")),
        ({"type": "update", "filePath": "a", "content": "y", "originalFile": "x"}, ("edit", "@@\n-x\n+y")),
        ({"mode": "content", "content": "a:1:x"}, ("output", "The result")),
        ("Error: String to replace not found", ("output", "The result")),
    ],
)
def test_an_edit_is_printed_as_a_diff_once_it_has_succeeded(tool_result, printed):
    message = {"content": [{"type": "tool_result", "content": "The result"}]}
    line = json.dumps({"type": "user", "message": message, "tool_use_result": tool_result}).encode()
    assert progress_after(Progress(), line, presets()["claude-code"].events).printed == (printed,)


def test_the_last_edit_of_codex_is_read_from_its_session():
    def stored(status, **changes):
        return json.dumps({"payload": {"item": {"type": "FileChange", "status": status, "changes": changes}}})

    added = {"type": "add", "content": "new\n"}
    updated = {"type": "update", "unified_diff": "@@ -1 +1 @@\n-one\n+two\n"}
    last = stored("completed", a=updated, b=added, c={"type": "delete", "content": "old\n"})
    session = "\n".join((stored("completed", d=added), last, stored("failed", e=added), "{")).encode()
    diff = last_stored_edit(session, presets()["codex"].events)
    assert diff == "a\n@@ -1 +1 @@\n-one\n+two\nb\n@@\n+new\nc\n@@\n-old"


def test_a_long_step_is_cut_before_a_secret_since_half_of_one_would_not_be_redacted():
    line = f"{'word ' * 36}ghp_{'a' * 36}"
    assert progress_after(Progress(), line.encode(), None).step == f"{('word ' * 36).strip()}…"
