"""Starts a finder's command as it was written, and lets the shell report the statuses of its pipes.

A pipe has the status of its last command only. `pipefail` would not do: in `mypy | grep x`, the status of a
search without a match still hides that of the tool. bash knows all of them.
"""

import re
import shlex
from collections.abc import Callable

STDOUT = ".finder-stdout"
STDERR = ".finder-stderr"
FOLDER = ".finder-folder"
STATUSES = ".finder-statuses"
"""The files in the home that receive a finder's output, its folder, and the exit statuses of its pipes.

The sandbox's own capture would join stdout and stderr, and keep only their end.
"""

_REDIRECT = f"pwd -P >~/{FOLDER}; exec >>~/{STDOUT} 2>>~/{STDERR}"
_REPORT_STATUSES = f"""
convoy_report='echo "${{PIPESTATUS[*]}} before ${{BASH_COMMAND:0:7}}" >>~/{STATUSES}'
convoy_level=none
trap "$convoy_report"'
  if [ $convoy_level != $BASH_SUBSHELL ]; then convoy_level=$BASH_SUBSHELL; trap "$convoy_report" EXIT; fi
' DEBUG
set -T""".strip()
"""Bash code that records the statuses of the last pipe before each command, and when a shell exits.

A subshell does not inherit the EXIT trap, so the trap is set again in each.
"""
_LIKE_SH = r"""
[ "$(echo {a,b})" = 'a b' ] || set -- "$@" +B
[ "$(echo '\t')" = '\t' ] || set -- "$@" -O xpg_echo""".strip()
"""The options with which bash treats braces and backslashes as this /bin/sh does."""
_IN_DOUBLE_QUOTES = r"""\$\((?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|\([^()]*\)|[^()'"\\])*+\)|[^"\\]|\\."""
"""Matches a character, or a substitution, which can have quotes of its own."""
_QUOTED = re.compile(
    rf"""\$'(?:[^'\\]|\\.)*'|'[^']*'|"(?:{_IN_DOUBLE_QUOTES})*+"|`[^`]*`"""
    r"|\\.|\$\{[^}]*\}|\(\([^()]*\)\)|\$\(\(.*?\)\)|[<>][&|]",
    re.S,
)
_COMMENT_OR_QUOTED = re.compile(rf"(?P<comment>(?<!\S)#[^\n]*)|{_QUOTED.pattern}", re.S)
_DOCUMENT_TOKEN = re.compile(
    r"""<<<|<<(?P<dash>-?)[ \t]*(?P<word>(?:'[^']*'|"[^"]*"|[^\s;&|<>()'"])+)|\n|"""
    + _COMMENT_OR_QUOTED.pattern,
    re.S,
)
_SHELL_CALL = re.compile(
    r"(?P<enter>\s*(?:cd [\w./-]+ *&& *)?)(?:/usr)?(?:/bin/)?"
    r"(?:sh +-c|(?P<bash>bash)(?: +-[eul]+| +-[eul]*o +\w+)* +-[eul]*c) +"
    r"""(?P<script>(?:'[^']*'|\\'|"(?:[^"\\$`]|\\[^$`\n])*")+)\s*"""
)
"""Matches `bash -c SCRIPT`, if the outer shell expands nothing in the script."""
_PIPE = re.compile(r"(?<!\|)\|(?!\|)")
_PIPE_STATUSES = re.compile(r"^(\d{1,3}(?: \d{1,3})+) before ", re.MULTILINE)
_ABSENCE = re.compile(r"^(?:\d+ )*12[67] (?:\d+ )*before ", re.MULTILINE)
_IGNORED_ABSENCE = re.compile(r"^12[67] before (?:true|:|exit 0)$", re.MULTILINE)


def without_quotes(command: str) -> str:
    """Mask a command's quoted text and comments, so that they are not mistaken for operators or keywords."""

    def mask(match: re.Match[str]) -> str:
        filler = " " if match["comment"] else "x"
        return filler * len(match[0])

    return _COMMENT_OR_QUOTED.sub(mask, command)


def without_documents(command: str) -> str:
    """Replace the lines of a command's here-documents with spaces."""
    last_lines = list[str]()
    at = 0
    while token := _DOCUMENT_TOKEN.search(command, at):
        at = token.end()
        if token["word"]:
            indent = r"\t*" if token["dash"] else ""
            last_lines.append(indent + re.escape(re.sub(r"""['"\\]""", "", token["word"])))
        while token[0] == "\n" and last_lines:
            last = re.compile(f"^{last_lines.pop(0)}$", re.MULTILINE).search(command, at)
            end = last.end() if last else len(command)
            command = command[:at] + " " * (end - at) + command[end:]
            at = end
    return command


def without_shell_call(command: str) -> str:
    """Return the script of `bash -c SCRIPT`, after any `cd`. Any other command is returned as it is."""
    if call := _SHELL_CALL.fullmatch(command):
        return call["enter"] + shlex.split(call["script"])[0]
    return command


def has_pipe(command: str) -> bool:
    return _PIPE.search(without_quotes(command)) is not None


def shell_script(command: str, rewrite: Callable[[str], str]) -> str:
    """Return the script for /bin/sh. A command with `|` or `||` goes to bash, if that is installed.

    `rewrite` is applied to the part that has the pipes: the command, or the script of its `bash -c`.
    """
    if "|" not in without_quotes(without_shell_call(command)):
        return f"{_REDIRECT}\n{rewrite(command)}"
    if (call := _SHELL_CALL.fullmatch(command)) is None:
        return f"{_REDIRECT}\n{recording_statuses(rewrite(command))}"
    script = rewrite(shlex.split(call["script"])[0])
    recording = f"{_REPORT_STATUSES}\n{script}" if call["bash"] else recording_statuses(script)
    return f"{_REDIRECT}\n{command[: call.start('script')]}{shlex.quote(recording)}"


def recording_statuses(command: str) -> str:
    """Return a script for /bin/sh that runs a command, and writes `STATUSES` if bash is installed."""
    script = shlex.quote(f"{_REPORT_STATUSES}\n{command}")
    in_bash = f'{_LIKE_SH}\nexec bash --posix "$@" -c {script}'
    return f"if command -v bash >/dev/null; then\n{in_bash}\nfi\n{command}"


def has_missing_program(text: str) -> bool:
    """Return whether the text of the file `STATUSES` has a status 126 or 127: a program could not start."""
    return _ABSENCE.search(text) is not None


def ignores_missing_program(text: str) -> bool:
    """Return whether the statuses show that `|| true` has hidden a program that could not start."""
    return _IGNORED_ABSENCE.search(text) is not None


def read_statuses(text: str) -> list[tuple[int, ...]]:
    """Parse the file `STATUSES`, and return the exit statuses of each pipe, such as `(1, 0)` for `a | b`."""
    return [tuple(map(int, line.split())) for line in dict.fromkeys(_PIPE_STATUSES.findall(text))]
