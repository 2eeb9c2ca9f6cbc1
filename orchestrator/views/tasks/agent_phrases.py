"""Words the steps and answers of agents as phrases for a goal's line."""

import re

from codeconvoy.orchestrator.views.titles import first_line
from codeconvoy.workers.coding.programs.printed_events import ANSWER_MARK

_SHELL = re.compile(r"^\S*sh -l?c (['\"]?)(.*?)\1?$")
_CHECKOUT = re.compile(r"(?<![\w/.])/checkout/")
_TOOLS = {
    "running": ("bash", "shell", "run_shell_command"),
    "editing": ("edit", "multiedit", "write", "write_file", "replace", "create", "notebookedit"),
    "reading": ("read", "read_file", "view"),
    "searching for": ("grep", "glob", "search_file_content", "grep_search"),
}
_VERBS = {tool: verb for verb, tools in _TOOLS.items() for tool in tools}


def describe_answer(answer: str) -> str:
    """Return the first line of an agent's answer, without the word that marks it as one."""
    return first_line(ANSWER_MARK.split(answer, maxsplit=1)[-1].lstrip("*_"))


def without_mark(answer: str) -> str:
    """Return an agent's whole answer without the word that marks it as one."""
    *before, rest = ANSWER_MARK.split(answer, maxsplit=1)
    if before:
        return "".join((*before, rest.lstrip("*_").lstrip()))
    return answer


def describe_step(step: str) -> str:
    """Return an agent's step as a phrase, such as `running pytest` for `Bash pytest`."""
    line = _CHECKOUT.sub("", first_line(step))
    if found := _SHELL.match(line):
        return f"running {found[2]}"
    tool, _, subject = line.partition(" ")
    verb = _VERBS.get(tool.lower())
    if verb and subject:
        return f"{verb} {subject}"
    return line
