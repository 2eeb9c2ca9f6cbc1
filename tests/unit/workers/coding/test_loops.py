"""Equal tool calls with equal results are a loop, in the format of each API. Waiting is none."""

import json

import pytest

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.coding.turns.loops import LoopGuard, find_loop, session_entries, tool_uses_in


def anthropic(call_id, name, arguments, output):
    call = {"type": "tool_use", "id": call_id, "name": name, "input": arguments}
    result = {"type": "tool_result", "tool_use_id": call_id, "content": [{"type": "text", "text": output}]}
    return [{"role": "assistant", "content": [call]}, {"role": "user", "content": [result]}]


def responses(call_id, name, arguments, output):
    call = {"type": "function_call", "call_id": call_id, "name": name, "arguments": json.dumps(arguments)}
    return [call, {"type": "function_call_output", "call_id": call_id, "output": output}]


def chat(call_id, name, arguments, output):
    call = {"id": call_id, "function": {"name": name, "arguments": json.dumps(arguments)}}
    return [{"tool_calls": [call]}, {"role": "tool", "tool_call_id": call_id, "content": output}]


def gemini(call_id, name, arguments, output):
    call = {"functionCall": {"name": name, "args": arguments}}
    return [{"parts": [call]}, {"parts": [{"functionResponse": {"name": name, "response": {"o": output}}}]}]


FIELDS = {anthropic: "messages", responses: "input", chat: "messages", gemini: "contents"}


def items(steps, api):
    return [item for number, step in enumerate(steps) for item in api(f"id{number}", *step)]


def uses(steps, api=anthropic):
    return tool_uses_in({FIELDS[api]: items(steps, api)})


def shell(command, output="same", **more):
    return "Bash", {"command": command, **more}, output


@pytest.mark.parametrize("api", FIELDS)
@pytest.mark.parametrize("length", [1, 2, 3, 8])
def test_a_cycle_is_a_loop_from_its_fifth_run(api, length):
    cycle = [shell(f"cat {number}") for number in range(length)]
    assert find_loop(uses([shell("ls"), *(cycle * 5)[1:]], api)) is None
    loop = find_loop(uses([shell("ls"), *cycle * 5], api))
    assert (len(loop.calls), loop.repeats) == (length, 5)
    assert find_loop(uses([*cycle * 5, shell("ls")], api)) is None


@pytest.mark.parametrize(("api", "field"), [(anthropic, "message"), (responses, "payload")])
def test_a_loop_is_found_in_the_end_of_a_session_file(api, field):
    lines = "\n".join(json.dumps({field: item}) for item in items([shell("ls")] * 7, api))
    assert find_loop(tool_uses_in(session_entries(lines.encode()[10:-10]))).repeats == 5


@pytest.mark.parametrize(
    "output",
    [
        "Chunk ID: a{0}f\nWall time: 0.{0} seconds\nOutput:\n",
        '{{"chunk_id":"a{0}f","wall_time_seconds":1.{0}e-6,"exit_code":0}}',
        "1 failed in 0.{0}s\n# duration_ms 4{0}.2",
        "2026-01-01 10:00:0{0} refused\n\n<system-reminder>\nNumber {0}\n</system-reminder>",
    ],
)
def test_ids_times_and_descriptions_hide_no_loop(output):
    assert find_loop(uses([shell("make", output.format(n), description=f"Try {n}") for n in range(5)]))


def test_other_results_or_arguments_are_progress():
    assert find_loop(uses([shell("make", f"{n} errors") for n in range(20)])) is None
    assert find_loop(uses([("Edit", {"path": "a", "new": str(n)}, "ok") for n in range(20)])) is None


@pytest.mark.parametrize(
    "cycle",
    [
        [shell("sleep 30; tail -1 build.log")],
        [shell("sleep 0.5"), shell("tail -1 build.log")],
        [("TaskOutput", {"task_id": "b1"}, "running")],
        [("write_stdin", {"session_id": 1, "chars": ""}, "")],
        [("exec", 'text(await tools.write_stdin({session_id: 1, chars: ""}))', "")],
    ],
)
def test_polling_is_no_loop(cycle):
    assert find_loop(uses(cycle * 200)) is None


@pytest.mark.parametrize(
    "step",
    [shell("sleep 0; ls"), shell("grep sleep a.py"), ("write_stdin", {"chars": "y\n"}, "?"), shell("a && b")],
)
def test_what_only_looks_like_waiting_is_a_loop(step):
    assert find_loop(uses([shell("make 2>&1 && ls"), *[step] * 5]))


@pytest.mark.parametrize(
    "start",
    [
        shell("make > log 2>&1 &"),
        shell("(make; touch done) > log & echo started"),
        shell("make", run_in_background=True),
        shell("make", "Process running with session ID 4"),
    ],
)
def test_background_work_may_be_polled_without_sleeping_for_a_while(start):
    assert find_loop(uses([start, *[shell("cat log")] * 49])) is None
    assert find_loop(uses([start, *[shell("cat log")] * 50]))


@pytest.mark.parametrize("detour", [[], [shell("pwd")]])
def test_an_agent_gets_one_notice_and_is_then_stopped_for_good(detour):
    guard = LoopGuard()
    steps = [shell("ls")] * 7
    assert 'same tool call 7 times with the same result: Bash {"command": "ls"}' in guard.check(
        uses(steps), "A"
    )
    steps += [*detour, *[shell("ls")] * 4]
    assert guard.check(uses(steps), "A") == ""
    with pytest.raises(AgentError, match="A was stopped in a loop") as stopped:
        guard.check(uses([*steps, shell("ls")]), "A")
    assert not stopped.value.retryable


def test_another_loop_gets_its_own_notice():
    guard = LoopGuard()
    steps = [shell("ls")] * 5
    assert guard.check(uses(steps), "A")
    assert guard.check(uses([*steps, shell("pwd")]), "A") == ""
    assert guard.loop is None
    assert guard.check(uses([*steps, *[shell("pwd")] * 20]), "A")


def test_a_flaky_test_may_be_repeated_again_after_its_fix():
    guard = LoopGuard()
    steps = [shell("pytest")] * 5
    assert guard.check(uses(steps), "A")
    guard.edits = {"a.py": "mended"}
    steps += [("Edit", {"path": "a.py"}, "ok"), *[shell("pytest")] * 5]
    assert "5 times" in guard.check(uses(steps), "A")
    with pytest.raises(AgentError):
        guard.check(uses([*steps, *[shell("pytest")] * 5]), "A")


def test_a_loop_that_edits_a_file_itself_is_stopped():
    guard = LoopGuard()
    steps = [shell("echo a >> a")] * 5
    assert guard.check(uses(steps), "A")
    guard.edits = {"a": "longer"}
    with pytest.raises(AgentError):
        guard.check(uses(steps * 2), "A")
