"""Detects an agent that repeats the same tool calls with the same results, also in a cycle.

The evidence is the agent's conversation in the format of its model's API. It is the same for all programs,
and unlike their printed events it holds every argument of a call.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.coding.wording.messages import loop_message
from codeconvoy.workers.llm.proxy.request_identity import without_noise

MAX_REPEATS = 5
"""After this many equal cycles the agent gets a notice, and after as many more it is stopped."""
MAX_BACKGROUND_REPEATS = 50
"""Replaces `MAX_REPEATS` for an agent that has started a background process, which it may be polling."""
MAX_CYCLE_CALLS = 8
_MAX_QUOTED_CHARS = 120
_WAITING_TOOL = re.compile(r"(?i)wait|sleep|monitor|(task|bash|agent)_?output|read_bash")
_WAITING_COMMAND = re.compile(
    r"""(?x) \b(sleep|wait)[ (]+ (0*\.?0*[1-9] | \$)
    | \bwrite_stdin\b (?! .* \bchars\W*: \s* \\*["'] [^"'\\] )  # Codex polls by writing nothing"""
)
_BACKGROUND_CALL = re.compile(
    r'background": true|\b(nohup|setsid)\b|(?<![&|>])&(?![&>])[ )]*(\\n|\\*"|echo|disown)'
)
_BACKGROUND_RESULT = re.compile(
    r"(?i)running in (the )?background|to the background|running with (session|cell) ID"
)
_NOISE = re.compile(
    r"""(?sx) (\\n)* <system-reminder> .*? </system-reminder> (\\n)*
    | (?i: chunk_id | wall_time_seconds | duration\w* | elapsed\w* | \bpid ) [\\":= ]+ [\w.-]+
    | /tool-results/[\w-]+ | /tmp/tmp[\w.]+"""
)
"""Matches the text that programs and test runners add to equal results, besides that of `without_noise`."""


@dataclass
class ToolUse:
    """A tool call with its result."""

    call: str
    """The tool's name and arguments."""
    output: object

    @cached_property
    def result(self) -> str:
        """The tool's output without ids and times, so that repeated calls compare as equal."""
        return without_noise(_NOISE.sub("", json.dumps(_unwrapped(self.output), sort_keys=True)))

    def repeats(self, other: ToolUse) -> bool:
        return self.call == other.call and self.result == other.result

    @property
    def is_wait(self) -> bool:
        """Whether the tool call only waits, as `sleep 30` does. Repeating such a call is not a loop."""
        return bool(_WAITING_TOOL.search(self.call.partition(" ")[0]) or _WAITING_COMMAND.search(self.call))

    @property
    def starts_background_work(self) -> bool:
        """Whether the call has left a process running."""
        is_reported = _BACKGROUND_RESULT.search(str(_unwrapped(self.output))[:500])
        return bool(is_reported or _BACKGROUND_CALL.search(self.call))


class Loop(NamedTuple):
    """A cycle of tool calls that a conversation ends with."""

    calls: Sequence[str]
    repeats: int
    """How often the cycle has run in a row."""
    total: int
    """How often it has run in the whole conversation."""
    limit: int
    """The number of consecutive repeats at which the cycle counts as a loop."""

    @property
    def description(self) -> str:
        first = self.calls[0]
        more = len(self.calls) - 1
        call = first if len(first) <= _MAX_QUOTED_CHARS else f"{first[:_MAX_QUOTED_CHARS]}…"
        if more:
            return (
                f"the same {more + 1} tool calls {self.repeats} times with the same results, such as {call}"
            )
        return f"the same tool call {self.repeats} times with the same result: {call}"


class _Noticed(NamedTuple):
    """The state when an agent was warned of a loop: its counts of tool calls and runs, and its edits."""

    total: int
    earlier_runs: int
    edits: object


@dataclass(slots=True)
class LoopGuard:
    """Gives a looping agent one notice, and stops it if it goes on."""

    loop: Loop | None = None
    """The loop that the agent is in."""
    edits: object = None
    """Any value that changes with the agent's edits."""
    _noticed: dict[frozenset[str], _Noticed] = field(default_factory=dict)

    def check(self, uses: Sequence[ToolUse], title: str) -> str:
        """Return the notice that is due after the tool calls of a conversation; empty if none is.

        Raises:
            AgentError: the agent has ignored its notice. Another round would continue the same loop.
        """
        loop = find_loop(uses)
        self.loop = loop
        if loop is None:
            return ""
        cycle = frozenset(loop.calls)
        earlier_runs = loop.total - loop.repeats
        noticed = self._noticed.get(cycle)
        # An agent that has left its loop and edited files, as to mend a flaky test, has heeded the notice.
        if noticed is None or (earlier_runs > noticed.earlier_runs and self.edits != noticed.edits):
            self._noticed[cycle] = _Noticed(loop.total, earlier_runs, self.edits)
            return loop_message(loop.description)
        if loop.total < noticed.total:  # a compaction has removed earlier calls from the conversation
            self._noticed[cycle] = noticed._replace(total=loop.total, earlier_runs=earlier_runs)
        elif loop.total >= noticed.total + loop.limit:
            raise AgentError(
                f"{title} was stopped in a loop: despite a notice, it repeated {loop.description}"
            )
        return ""


def find_loop(uses: Sequence[ToolUse]) -> Loop | None:
    """Return the shortest loop that the tool calls end with. A cycle that waits is not a loop."""
    for length in range(1, min(MAX_CYCLE_CALLS, len(uses) // MAX_REPEATS) + 1):
        start = len(uses) - length
        while start and uses[start - 1].repeats(uses[start - 1 + length]):
            start -= 1
        repeats = (len(uses) - start) // length
        cycle = uses[-length:]
        if repeats < MAX_REPEATS:
            continue
        may_poll = any(use.starts_background_work for use in uses[:start])
        limit = MAX_BACKGROUND_REPEATS if may_poll else MAX_REPEATS
        if repeats < limit or any(use.is_wait for use in cycle):
            return None
        calls = [use.call for use in cycle]
        uses_in_cycle = [use for use in uses if use.call in calls]
        return Loop(calls, repeats, len(uses_in_cycle) // length, limit)
    return None


def tool_uses_in(conversation: object) -> list[ToolUse]:
    """Return the answered tool calls in a model request, or in the entries of a session file."""
    calls = dict[str, str]()
    uses = list[ToolUse]()
    with suppress(RecursionError):  # any program in the sandbox can write such a conversation
        for call_id, call, output in _calls_and_results(conversation):
            if call:
                calls[call_id] = call
            elif call_id in calls:
                uses.append(ToolUse(calls[call_id], output))
    return uses


def session_entries(content: bytes) -> list[object]:
    entries = []
    for line in content.splitlines():
        with suppress(ValueError, RecursionError):
            entries.append(json.loads(line))
    return entries


def _calls_and_results(node: object) -> Iterator[tuple[str, str, object]]:
    """Yield the id with either the call or the output, from the formats of Anthropic, OpenAI and Gemini."""
    match node:
        case (
            {"type": "tool_use", "id": str(call_id), "name": str(name), "input": arguments}
            | {"call_id": str(call_id), "name": str(name), "arguments": arguments}
            | {"call_id": str(call_id), "name": str(name), "input": arguments}
            | {"id": str(call_id), "function": {"name": str(name), "arguments": arguments}}
        ):
            yield call_id, _describe(name, arguments), None
        case (
            {"tool_use_id": str(call_id), "content": output}
            | {"call_id": str(call_id), "output": output}
            | {"tool_call_id": str(call_id), "content": output}
        ):
            yield call_id, "", output
        case {"functionCall": {"name": str(name)} as call}:
            yield str(call.get("id", name)), _describe(name, call.get("args")), None
        case {"functionResponse": {"name": str(name)} as response}:
            yield str(response.get("id", name)), "", response.get("response")
        case dict():
            for name in (
                "messages",
                "input",
                "contents",
                "message",
                "payload",
                "content",
                "tool_calls",
                "parts",
            ):
                yield from _calls_and_results(node.get(name))
        case list():
            for child in node:
                yield from _calls_and_results(child)


def _describe(name: str, arguments: object) -> str:
    if isinstance(arguments, str):
        with suppress(ValueError):
            arguments = json.loads(arguments)
    if isinstance(arguments, dict):  # a model describes the same command differently each time
        arguments = {key: value for key, value in arguments.items() if key != "description"}
    return f"{name} {json.dumps(arguments, sort_keys=True)}"


def _unwrapped(output: object) -> object:
    """Return an output without the blocks around its texts, whose cache markers move between requests."""
    match output:
        case {"text": str(text)} | [{"text": str(text)}]:
            return text
        case list():
            return [_unwrapped(block) for block in output]
    return output
