"""Turns an agent's current tool call, or its answer, into a short phrase for its goal's row."""

import re

from codeconvoy.orchestrator.views.titles import first_line
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.workers.agents.last_message import heading_in, read_last_message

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
    """Return the first line of an agent's answer to a question, without its "Answer" heading."""
    message = read_last_message(answer)
    return first_line(message.text(Section.ANSWER) or message.text(Section.PR_TITLE) or without_mark(answer))


def without_mark(answer: str) -> str:
    """Return an agent's whole final message, without the "Answer" heading in it."""
    lines = answer.split("\n")
    for index, line in enumerate(lines):
        if (heading := heading_in(line)) and heading.section is Section.ANSWER:
            rest = "\n".join((heading.rest, *lines[index + 1 :]))
            return "\n".join((*lines[:index], rest.lstrip()))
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
