"""Recognises a check that fails for want of something that the user's shell has and a sandbox lacks.

No agent can mend that, and no change could be checked. To recognise another lack, add a row to `_LACKS`.
"""

import posixpath
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from codeconvoy.workers.tasks.checks.commands.causes import plain_lines, shorten

_SERVER = (
    "Each sandbox has its own localhost, without your servers. Start the server there: "
    "add [services.NAME] to convoy.toml, or `services` to the job file"
)
_NETWORK = (
    "Checks have no network. Download what they need with `prepare` (--prepare), replace a server by "
    "[services.NAME] in convoy.toml, or leave these tests out of the check"
)
NO_DOCKER = (
    "Docker can't run in a sandbox, and so neither Testcontainers nor Compose. Replace the containers by "
    "[services.NAME] in convoy.toml, or leave these tests out of the check"
)
DOCKER_COMMAND_FAILS = (
    r"\b(?:docker|docker-compose|podman): (?:(?:command )?not found|No such file or directory)$"
    r"|Cannot connect to the Docker daemon|(?:failed|trying) to connect to the [Dd]ocker (?:API|daemon)"
)
_DOCKER_LIBRARY_FAILS = (
    r"Could not find a (?:valid Docker environment|working container runtime)"  # Java, Node
    r"|\bDockerException: Error while fetching server API version|rootless Docker not found"  # Python, Go
    r"|(?:ENOENT|unix:?) \S*/docker\.sock|SocketNotFoundError\(.*docker\.sock"
    r"""|(?:spawn|exec:|No such file or directory:) ['"]?docker(?:-compose)?(?:['"]| ENOENT)"""
)
_VARIABLE = "Add {name} to the worker's CONVOY_SANDBOX_VARIABLES"
_FILE = (
    "Checkouts lack the files that git ignores. Create {name} with `prepare`, or share it with the worker's "
    "CONVOY_SANDBOX_FILES; agents can then read it"
)
_DOTENV = ". If {name} sets it, share that file with CONVOY_SANDBOX_FILES instead; agents can then read it"
_DOTENV_FILES = (".env", ".env.test", ".env.local", ".env.test.local", ".envrc")

_NAME = r"""['"`$]?\b(?P<name>[A-Z][A-Z\d_]{2,})\b['"`]?"""
_LONG_NAME = r"""['"`$]?\b(?P<name>[A-Z][A-Z\d]*_[A-Z\d_]+)\b['"`]?"""
_ENV = r"(?i:env(?:ironment)?[ _-]?var(?:iable)?s?)"
_UNSET = r"(?:is |was )?(?:not (?:set|defined|found|provided)|unset|missing|required|must be (?:set|defined))"


@dataclass(frozen=True, slots=True)
class Lack:
    """Something that the sandbox lacks."""

    thing: str
    """The missing thing. In `_LACKS`, this and the remedy may contain the `{name}` of a pattern."""
    remedy: str
    line: str = ""
    """The line of the output that shows it."""


_A_SERVER, _THE_NETWORK = Lack("a server", _SERVER), Lack("the network", _NETWORK)
_A_VARIABLE = Lack("the variable {name}", _VARIABLE)
_LACKS: tuple[tuple[str, Lack], ...] = (
    (f"{DOCKER_COMMAND_FAILS}|{_DOCKER_LIBRARY_FAILS}", Lack("Docker", NO_DOCKER)),
    (r"Could not resolve host|[Ff]ailure in name resolution|Name or service not known", _THE_NETWORK),
    (r"[Nn]etwork is unreachable|\b(?:EAI_AGAIN|ENETUNREACH)\b|getaddrinfo ENOTFOUND", _THE_NETWORK),
    (r"dial tcp: lookup \S+|UnknownHostException: |could not translate host name", _THE_NETWORK),
    (r"[Cc]onnection refused|\bECONNREFUSED\b|\[Errno 111\]|Failed to connect to \S+ port", _A_SERVER),
    (
        r"connection to server (?:at|on socket) .* failed|Can't connect to (?:local )?(?:MySQL )?server",
        _A_SERVER,
    ),
    (r"Can't reach database server|Connection to \S+ refused|All connection attempts failed", _A_SERVER),
    (rf"^environ: KeyError: {_NAME}", _A_VARIABLE),
    (rf"{_ENV}:? {_NAME} {_UNSET}", _A_VARIABLE),
    (rf"{_NAME} {_ENV} {_UNSET}", _A_VARIABLE),
    (rf"(?:(?i:missing|required|unset) {_ENV}|{_ENV} {_UNSET}):? {_NAME}", _A_VARIABLE),
    (rf"(?:[Ss]et|setting) (?:the )?{_NAME} {_ENV}", _A_VARIABLE),
    (rf"{_NAME} not found\. Declare it as envvar", _A_VARIABLE),  # python-decouple
    (rf"{_LONG_NAME} (?:is not set|not set|must be set)", _A_VARIABLE),
    (r"\b(?P<name>\w+): (?:parameter (?:null or )?not set|unbound variable)", _A_VARIABLE),
)
"""Patterns for a line of output. The first row that matches any line counts."""
_NO_FILE = re.compile(
    r"(?i)no such file|ENOENT|not ?found|does(?: not|n't) exist|(?:cannot|can't|could not) (?:find|open) "
)
_NOT_THE_FILE = re.compile(r"\bfrom .*|\S*(?:node_modules|site-packages)/\S*")
"""The place of the error, and installed code: `prepare` may have made these."""
_PATH = re.compile(r"[\w./@+-]*[./][\w./@+-]*\w")
_NO_ERROR = re.compile(
    r"^(?:>|\d+ *\||[-+] |✓|✔|ok |# Subtest|=== RUN|--- PASS|(?:assert|raise|with|except|if|return)\b)"
    r"|Assertion(?:Failed)?Error|^(?i:expected|received|actual|regex|input)\b|\b(?:WARN|WARNING|INFO|DEBUG|SKIPPED)\b"
    r"|^(?:[●✕×✖] |not ok |--- FAIL: |FAIL +\S+ > )"  # the titles of failed tests
    r"|Warning: |\b[Ss]kipp(?:ed|ing)\b|\bPASSED\b|\.\.\. ok$"
)
"""Source code, comparisons, logs and tests that pass or are skipped may all quote such a message."""
_HEADING = re.compile(r"=+ (?:FAILURES|ERRORS|warnings summary) =+$")
_LAST_HEADING = re.compile(r"=+ short test summary info =+$|(?:=+ )?\d+ (?:failed|passed|errors?)\b.* in \d")
_ENVIRON = re.compile(r"<frozen os>|/os\.py\b|\benviron\b")


def find_lack(output: str, is_ignored_file: Callable[[str], bool] = lambda path: False) -> Lack | None:
    """Return the thing that a failed check lacks; None if its output shows none.

    `is_ignored_file` tests whether a printed path names a file that only the user's clone has.
    """
    lines = _error_lines(output)
    for line in filter(_NO_FILE.search, lines):
        if path := next(filter(is_ignored_file, _PATH.findall(_NOT_THE_FILE.sub("", line))), ""):
            name = posixpath.basename(path)
            return Lack(f"the ignored file {name}", _FILE.format(name=name), shorten(line))
    for pattern, lack in _LACKS:
        if found := next(filter(None, map(re.compile(pattern).search, lines)), None):
            thing, remedy = (text.format_map(found.groupdict()) for text in (lack.thing, lack.remedy))
            if lack is _A_VARIABLE and (dotenv := next(filter(is_ignored_file, _DOTENV_FILES), "")):
                remedy += _DOTENV.format(name=dotenv)
            return Lack(thing, remedy, shorten(found.string.removeprefix("environ: ")))
    return None


def _error_lines(output: str) -> Sequence[str]:
    """Return the lines that may report an error. A `KeyError` of `os.environ` begins with `environ: `."""
    lines, errors, wanted = plain_lines(output), list[str](), ""
    for number, marked in enumerate(lines):
        line = marked.removeprefix("E ").lstrip()
        if _HEADING.match(marked):  # around pytest's marked errors are source code, logs and warnings
            wanted = "E "
        elif marked.startswith(wanted) and not _NO_ERROR.search(line):
            frames = "\n".join(lines[max(0, number - 12) : number + 2]) if line.startswith("KeyError") else ""
            errors.append("environ: " * bool(_ENVIRON.search(frames)) + line)
        elif _LAST_HEADING.match(line):
            wanted = ""
    return errors
