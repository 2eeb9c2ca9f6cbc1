"""Rewords the reasons on a job's log, and the steps of agents, as phrases for everyday output.

Stored reasons are written for agents and operators, and old logs keep theirs. So they are reworded here.
"""

import re
from collections.abc import Callable, Sequence

from codeconvoy.orchestrator.views.titles import first_line
from codeconvoy.workers.agents.coding.printed_events import ANSWER_MARK

_MAX_CHARS = 500
_TEST_FILE = re.compile(r"[^\s,]+::")
_LABEL = re.compile(r"[\w-]+(?: [A-Z][A-Za-z]+)*: (?=.*: )")
"""The name of a role, a program or a service, in front of a reason that has a subject of its own."""
_SHELL = re.compile(r"^\S*sh -l?c (['\"]?)(.*?)\1?$")
_CHECKOUT = re.compile(r"(?<![\w/.])/checkout/")
_TOOLS = {
    "running": ("bash", "shell", "run_shell_command"),
    "editing": ("edit", "multiedit", "write", "write_file", "replace", "create", "notebookedit"),
    "reading": ("read", "read_file", "view"),
    "searching for": ("grep", "glob", "search_file_content", "grep_search"),
}
_VERBS = {tool: verb for verb, tools in _TOOLS.items() for tool in tools}


def _failed_check(cause: str) -> str:
    if cause.endswith(" failed"):
        tests = _TEST_FILE.sub("", cause.removesuffix(" failed"))
        return f"{tests} {'fail' if re.search(', | and ', tests) else 'fails'}"
    return f"the check fails ({_listed(cause)})" if cause else "the check fails"


_REWORDINGS: Sequence[tuple[str, Callable[..., str]]] = (
    (r"in (\d+) rounds: (.*)", lambda rounds, rest: f"{sentence(rest)}, {rounds} times"),
    (r"the check fails once this change is combined with all that has landed: ?(.*)", _failed_check),
    (r"the check fails with its edits: ?(.*)", _failed_check),
    (r"The check fails with the tests that \S+ has added: ?(.*)", _failed_check),
    (
        r"(?:The reviewers rejected the change\.|the change was not approved:) (.+?) rejected(?:: (.*))?",
        lambda voter, comment: f"{voter} objects" + (f" ({comment})" if comment else ""),
    ),
    (r"its question has no answer: .*", lambda: "its question has no answer"),
    (r"changed since snapshot \d+: (.*)", lambda paths: f"{paths} changed in the meantime"),
    (r"the check fails with it on snapshot \d+", lambda: "the check fails"),
    (r"it waits for the gate's check; (.*)", lambda question: f"waits for the check; {question}"),
)


def sentence(reason: str) -> str:
    """Return the first line of a stored reason without internal terms, and without a chain of colons."""
    line = first_line(reason)[:_MAX_CHARS]
    for pattern, reword in _REWORDINGS:
        if found := re.fullmatch(pattern, line):
            return reword(*found.groups())
    if label := _LABEL.match(line):
        return sentence(line[label.end() :])
    line = re.sub(r"\bsnapshot (?=\d)", "change ", line)
    line = re.sub(r"\b(the|its|a) proposal\b", r"\1 change", line)
    subject, _, details = line.rstrip(":").partition(": ")
    return f"{subject} ({_listed(details)})" if details else subject


def _listed(details: str) -> str:
    return details.replace(": ", ", ")


def describe_answer(answer: str) -> str:
    """Return the first line of an agent's answer, without the word that marks it as one."""
    return first_line(ANSWER_MARK.split(answer, maxsplit=1)[-1].lstrip("*_"))


def describe_step(step: str) -> str:
    """Return an agent's step as a phrase, such as `running pytest` for `Bash pytest`."""
    line = _CHECKOUT.sub("", first_line(step))
    if found := _SHELL.match(line):
        return f"running {found[2]}"
    tool, _, subject = line.partition(" ")
    verb = _VERBS.get(tool.lower())
    return f"{verb} {subject}" if verb and subject else line
