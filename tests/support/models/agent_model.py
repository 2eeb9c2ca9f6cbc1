"""A model for coding agents: it does what their prompts ask for, by the tools that they offer.

Each line of a prompt is a step:

    In /path/of/file replace "old" with "new"
    RUN shell command
    CALL tool {"its": "arguments"}
    SAY the last words
    REFUSE

It resolves conflicts by keeping the lines of both sides. What comes next follows from the request alone, so
any number of agents can ask at once.
"""

import json
import re
import threading
from collections.abc import Callable, Iterator, Mapping
from itertools import takewhile
from typing import Any

from codeconvoy.workers.coding.wording.first_message import OTHER_GOALS
from tests.support.models.llm_server import Asked
from tests.support.models.llm_shapes import Said, ToolCall
from tests.support.waits import WAIT_SECONDS

Tools = dict[str, dict[str, Any]]
"""The schemas of their arguments, by name."""
_STEP = re.compile(
    r'In (?P<path>/\S+) replace "(?P<old>(?:[^"\\]|\\.)*)" with "(?P<new>(?:[^"\\]|\\.)*)"'
    r"|^RUN (?P<command>.+)$"
    r"|^CALL (?P<tool>\S+) (?P<arguments>.+)$"
    r"|Resolve the merge conflicts in (?P<conflicts>.+?)\. Keep",
    re.MULTILINE,
)
_OTHER_GOALS = re.compile(rf"{re.escape(OTHER_GOALS)}(?:\n\* .*)+")
_TO_OTHER_STEP = re.compile(r"The user wrote this to the step .*(?:\n.+)+")
_RECENT_COMMITS = re.compile(r"^Recent commits:(?:\n[0-9a-f]{7,} .*)+", re.MULTILINE)
"""Claude Code quotes the checkout's log before the goal, and its titles are the goals that have landed."""
_LAST = re.compile(r"^(?:SAY (.+)|REFUSE)$", re.MULTILINE)
_READ = {"Read", "read", "read_file", "view"}
_EDIT = {"Edit", "edit", "replace"}
_SHELL = {"Bash", "bash", "exec_command", "run_shell_command"}
"""Names of tools, by program: each has one of them."""
_ARGUMENTS = {
    **dict.fromkeys(("file_path", "filePath", "path"), "path"),
    **dict.fromkeys(("old_string", "oldString", "old_str"), "old"),
    **dict.fromkeys(("new_string", "newString", "new_str"), "new"),
    **dict.fromkeys(("command", "cmd"), "command"),
    "yield_time_ms": "wait",
}
"""What the arguments of tools stand for."""
_SCHEMAS = ("input_schema", "parameters", "parametersJsonSchema")
DONE = "The edit is done."


def editor(asked: Asked) -> Said:
    """Do the next step, or report that all are done."""
    return perform(asked, prompts_in(asked))


def prompts_in(asked: Asked) -> str:
    """Return all messages to the agent, without the goals of other agents, which are scripts too."""
    own = (_TO_OTHER_STEP.sub("", prompt) for prompt in _prompts(asked))
    return _RECENT_COMMITS.sub("", _OTHER_GOALS.sub("", "\n".join(own)))


def perform(asked: Asked, wanted: str) -> Said:
    """Do the next step of a script."""
    if not _tools(asked):
        return Said(_in_words(asked, wanted))
    steps = [call for found in _STEP.finditer(wanted) for call in _calls(asked, found)]
    done = results(asked)
    if done < len(steps):
        return Said("", call=steps[done])
    last = next(reversed([*_LAST.finditer(wanted)]), None)
    if last is None:
        return Said(DONE)
    if last[1]:
        return Said(last[1])
    return Said("I can't help with that.", stop="refused")


class Held:
    """The same model, whose replies to some requests are held back until `release` is set."""

    def __init__(self, is_held: Callable[[Asked], bool]) -> None:
        self._is_held = is_held
        self.held: list[Asked] = []
        self.release = threading.Event()

    def __call__(self, asked: Asked) -> Said:
        if not self.release.is_set() and self._is_held(asked):
            self.held.append(asked)
            self.release.wait(WAIT_SECONDS)
        return editor(asked)


def results(asked: Asked) -> int:
    """Tools that were called until now."""
    return sum(map(_is_result, _items(asked)))


def is_turn_start(asked: Asked) -> bool:
    """Return whether a request of Claude Code brings a message, and no result of a tool."""
    unanswered = takewhile(lambda item: item.get("role") != "assistant", reversed(_items(asked)))
    return not any(map(_is_result, unanswered))


def call_shell(asked: Asked, command: str) -> Said:
    return Said("", call=_shell(_tools(asked), command))


def last_result(asked: Asked) -> str:
    """Return the text of the last tool's result."""

    def texts(value: Any) -> Iterator[str]:
        if isinstance(value, str):
            yield value
        for part in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
            yield from texts(part)

    text = "\n".join(texts([item for item in _items(asked) if _is_result(item)][-1]))
    return text.replace('\\"', '"')  # Codex's scripts print a result as JSON


def _in_words(asked: Asked, wanted: str) -> str:
    """The last edit as Aider takes it. Others ask so for a title."""
    edits = [found for found in _STEP.finditer(wanted) if found["path"]]
    if not edits or "SEARCH/REPLACE" not in asked.system:
        return "An edit"
    path, old, new = _edit(edits[-1])
    return f"{path.rpartition('/')[2]}\n```\n<<<<<<< SEARCH\n{old}\n=======\n{new}\n>>>>>>> REPLACE\n```\n"


def _edit(step: re.Match[str]) -> tuple[str, str, str]:
    """Path, old and new text."""
    old, new = (json.loads(f'"{text}"') for text in step.group("old", "new"))
    return step["path"], old, new


def _calls(asked: Asked, step: re.Match[str]) -> list[ToolCall]:
    """The calls of tools that do a step: of those for files, or of a shell."""
    tools = _tools(asked)
    if step["command"]:
        return [_shell(tools, step["command"])]
    if step["tool"]:
        if "exec" in tools:
            return [_by_code(step["tool"], step["arguments"])]
        return [ToolCall(step["tool"], json.loads(step["arguments"]))]
    if step["conflicts"]:
        markers = "/^||||||| /,/^=======$/d; /^<<<<<<< /d; /^=======$/d; /^>>>>>>> /d"
        return [_shell(tools, f"sed -i '{markers}' {step['conflicts'].replace(',', '')}")]
    path, old, new = _edit(step)
    if (read := _READ & tools.keys()) and (edit := _EDIT & tools.keys()):
        given = {"path": path, "old": old, "new": new}
        return [_call(tools, names.pop(), given) for names in (read, edit)]
    code = (
        f"import pathlib; p = pathlib.Path({path!r}); p.write_text(p.read_text().replace({old!r}, {new!r}))"
    )
    return [_shell(tools, command) for command in (f"cat {path}", f"python3 - <<'END'\n{code}\nEND")]


def _by_code(tool: str, arguments: str) -> ToolCall:
    """Codex's newer models call tools from a script."""
    return ToolCall("exec", {}, code=f"text(await tools.{tool}({arguments}))")


def _shell(tools: Tools, command: str) -> ToolCall:
    if "exec" in tools:
        return _by_code("exec_command", json.dumps({"cmd": command, "yield_time_ms": 30_000}))
    return _call(tools, (_SHELL & tools.keys()).pop(), {"command": command, "wait": 30_000})


def _call(tools: Tools, name: str, given: Mapping[str, object]) -> ToolCall:
    """A call with the arguments that the tool has: programs have different names for them."""
    schema = tools[name]
    arguments: dict[str, object] = {}
    for argument in schema["properties"]:
        if (kind := _ARGUMENTS.get(argument, "")) in given:
            arguments[argument] = given[kind]
        elif argument in schema.get("required", ()):
            arguments[argument] = "as asked"
    return ToolCall(name, arguments)


def _tools(asked: Asked) -> Tools:
    """The tools that an agent offers."""
    spaces = [space for item in _items(asked) for space in item.get("tools", ())]
    listed = asked.body.get("tools") or [tool for space in spaces for tool in space.get("tools", ())]
    if asked.api == "gemini":
        listed = [one for tool in listed for one in tool["functionDeclarations"]]
    functions = [tool.get("function", tool) for tool in listed]
    return {
        function["name"]: next((function[name] for name in _SCHEMAS if name in function), {})
        for function in functions
        if "name" in function
    }


def _prompts(asked: Asked) -> Iterator[str]:
    """What the agent was told, without the results of its tools."""
    for item in _items(asked):
        content = item.get("content", item.get("parts"))
        if item.get("role") == "user":
            parts = [content] if isinstance(content, str) else content or []
            yield from (part if isinstance(part, str) else part.get("text", "") for part in parts)


def _items(asked: Asked) -> list[dict[str, Any]]:
    names = ("messages", "input", "contents")
    items: list[dict[str, Any]] = next(asked.body[name] for name in names if name in asked.body)
    return items


def _is_result(item: dict[str, Any]) -> bool:
    """Whether a message is the result of a tool."""
    if str(item.get("type", "")).endswith("_output") or item.get("role") == "tool":
        return True
    content = item.get("content", item.get("parts"))
    return isinstance(content, list) and any(
        part.get("type") == "tool_result" or "functionResponse" in part for part in content
    )
