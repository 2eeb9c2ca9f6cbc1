"""Keeps the output and the exit status of each tool in a finder's pipes, before a filter drops them.

In `tsc | grep TS7006`, tsc has the same status whether it has found other problems or has checked nothing.
Only its own output shows which. Each run of a tool records itself, also in a loop or in the background.

No shell has a hook for the data in a pipe, so the command is rewritten. tree-sitter-bash can't find the tools
for that: it takes all of `cd a && tsc 2>&1` for the command before a pipe, and rejects valid here-documents.
"""

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from codeconvoy.workers.campaigns.shell import without_documents, without_quotes, without_shell_call

_RUNS = ".finder-tools"
"""The file in the home with a line for each run: the tool's number, the run's id, and the exit status."""
_RUN = re.compile(r"^([0-9]+) ([0-9]{1,10}) ([0-9]{1,3})$", re.MULTILINE)
_OUTPUT = ".finder-tool-{}"
_TEXT_COMMAND = re.compile(
    r"(?:^|[\s(;&|]|bin/)(?:[efzu]?grep|rg|ag|ack|ast-grep|[gm]?awk|sed|jq)(?:\s|$)"
    r"|(?:^|[({;&|\n])\s*(?:sort|uniq|cut|tr|tee|cat)(?:\s|$)"  # elsewhere, such a word may name a package
    r"|^(?:git|echo|printf|head|tail|diff|yes)(?:\s|$)"
)
"""Matches searches and other commands that pass on any text, so their output shows no failure."""
_TOKEN = re.compile(
    r"\[\[\s.*?\s\]\]|function +[\w-]+|\|[|&]?|[$<]?\(|[;&\n)]|(?:(?![$<]\()[^\s|;&()])+", re.DOTALL
)
_PARENTHESES = r"\((?:[^()]|\([^()]*\))*\)"
_SUBSTITUTION = re.compile(rf"[$<]{_PARENTHESES}")
_CASE_PATTERNS = re.compile(
    rf"(\bcase\s+(?:{_PARENTHESES}|[^\s()])+\s+in\b|;;&?+|;&)(?!\s*esac\b)"
    rf"(\s*+\(?+(?:{_PARENTHESES}|[^();&\n])+\))"
)
"""Matches the patterns of a branch of `case`, in which `|` is no pipe, and the text that announces them."""
_OPENING_WORDS = ("{", "if", "case", "for", "while", "until")
_CLOSING_WORDS = ("}", "fi", "esac", "done")
_LEADING_WORDS = ("!", "then", "elif", "else", "do", "time")


class PipedTool(NamedTuple):
    """One run of a command whose output has gone into a pipe."""

    command: str
    status: int
    output: str


def keeping_tools(command: str) -> str:
    """Rewrite a finder's shell command so that each tool before a pipe also saves its output and exit status.

    They go to files in the sandbox's home. The command's own output and statuses stay the same.
    """
    output = f'"$convoy_home"/{_OUTPUT.format("$convoy_run")}'
    insertions = list[tuple[int, str]]()
    for number, span in enumerate(_tool_spans(command)):
        stderr = "2>&1" if command.startswith("|&", span.stop) else ""
        record = (
            f'set -- $?; echo "$1" >{output}-status; echo "{number} $convoy_run $1" >>"$convoy_home"/{_RUNS}'
        )
        insertions += (
            (span.start, " (set +e; convoy_run=$(/bin/sh -c 'echo $$'); ( ( "),
            (span.stop, f' ) {stderr}; {record} ) | tee {output} && exit "$(cat {output}-status)") '),
        )
    for at, text in sorted(insertions, reverse=True):
        command = command[:at] + text + command[at:]
    return f"convoy_home=~; {command}"  # the finder may change HOME


def read_tools(command: str, read: Callable[[str], str]) -> list[PipedTool]:
    """Return the command, exit status and output of each tool run that `keeping_tools` has saved.

    `read` returns the text of a file in the sandbox's home, or an empty string if the file is absent.
    """
    script = without_shell_call(command)
    tools = {str(number): script[span].strip() for number, span in enumerate(_tool_spans(script))}
    return [
        PipedTool(tools[number], int(status), read(_OUTPUT.format(run_id)))
        for number, run_id, status in _RUN.findall(read(_RUNS))
        if number in tools
    ]


def is_compound(tool: str) -> bool:
    """Return whether a tool has several commands, and may go on after one of them has failed."""
    return re.search(r"[;&|\n]", _own_words(tool).replace("&&", " ")) is not None


def has_text_command(tool: str) -> bool:
    """Return whether a part of a pipe has a command such as `grep` or `cat`, which only passes text on.

    Its exit status may then be that of a search, which fails if it finds nothing.
    """
    return _TEXT_COMMAND.search(_own_words(tool)) is not None


def _own_words(tool: str) -> str:
    return _SUBSTITUTION.sub("x", _masked(tool))


def _masked(command: str) -> str:
    masked = without_quotes(without_documents(command).replace("\\\n", "  ")).replace("&>", "x>")
    return _CASE_PATTERNS.sub(lambda match: match[1] + ";".ljust(len(match[2])), masked)


def _tool_spans(command: str) -> list[slice]:
    spans = _commands_before_pipes(_masked(command))
    return [span for span in spans if is_compound(command[span]) or not has_text_command(command[span])]


def _commands_before_pipes(masked: str) -> Iterator[slice]:
    """Yield the whole command before each pipe. It may be a group or a loop, and contain further pipes."""
    start: int | None = None
    enclosing = list[tuple[int, bool]]()
    may_be_keyword = True
    for token in _TOKEN.finditer(masked):
        word = token[0]
        keyword = word if may_be_keyword else ""
        if start is None:
            start = token.start()
        elif word in ("|", "|&"):
            yield slice(start, token.start())
        may_be_keyword = True
        if word in ("(", "$(", "<(") or keyword in _OPENING_WORDS:
            enclosing.append((start, word not in ("$(", "<(")))
            start = None
        elif enclosing and (word == ")" or keyword in _CLOSING_WORDS):
            start, may_be_keyword = enclosing.pop()  # only arguments follow a substitution
        elif word[0] in "|;&\n" or keyword in _LEADING_WORDS:
            start = None
        else:
            may_be_keyword = keyword.startswith(("function ", "[["))
