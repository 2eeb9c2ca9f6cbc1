"""The one table of messages by which a failed command is diagnosed.

A failing check may be what a job is meant to fix, so an unknown message never stops a job. The table stays
short: it has a row for each remedy, and the usual wordings only.
"""

import re
from collections.abc import Container, Iterator
from dataclasses import dataclass
from enum import Enum, auto

from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.workers.machine.operating_system import advise_installing


class Fault(Enum):
    """The kind of failure that an error message in a command's output points to."""

    CANNOT_START = auto()
    """A shell or a build tool has given up before any test."""
    ENVIRONMENT = auto()
    """The tests need something that the user's shell has, a sandbox lacks, and no agent can add."""
    WATCH_MODE = auto()
    """A test runner has finished, and waits for edits."""
    LOST_CONNECTION = auto()
    """A transfer has broken off. In a check, which has no network, that is an ordinary failure."""


@dataclass(frozen=True, slots=True)
class Symptom:
    """A pattern of a known error message, with the kind of failure that it shows and the advice for the user.

    `need` and `remedy` may contain `{name}`, which is replaced by what a group of the pattern has matched.
    """

    fault: Fault
    pattern: str
    remedy: str = ""
    need: str = ""


@dataclass(frozen=True, slots=True)
class Sighting:
    """A line of a command's output that matches a `Symptom`, with that symptom's texts filled in."""

    line: str
    need: str
    remedy: str


PROGRAM_REMEDY = advise_installing(
    "Install it with `prepare`, or put it on the worker's PATH; CONVOY_SANDBOX_PATHS adds its files"
)
EXECUTABLE_REMEDY = "Make the file executable and commit that, or start it with its interpreter"
PACKAGE_REMEDY = "Install it with `prepare`: files that git ignores, such as .venv, are not in a checkout"
MIRROR_REMEDY = (
    "Check the network and the user-level mirror settings; CONVOY_SANDBOX_MIRRORS adds private hosts"
)
_INSTEAD = "[services.NAME] in convoy.toml, or leave these tests out of the check"
NETWORK_REMEDY = (
    "Checks have no network. Download what they need with `prepare` (--prepare), "
    f"replace a server by {_INSTEAD}"
)

_SHELL = r"^(?:\S*/)?(?:ba|da)?sh: (?:-c: )?(?:(?:line )?\d+: )?"
_VARIABLE = r"""['"`$]?\b([A-Z][A-Z\d_]{2,})\b['"`]?"""
_ENV = r"(?i:env(?:ironment)?[ _-]?var(?:iable)?s?)"
_UNSET = r"(?:is |was )?(?:not (?:set|defined|found|provided)|unset|missing|required|must be (?:set|defined))"
_UNSET_VARIABLE = (
    rf"^environ: KeyError: {_VARIABLE}|{_ENV}:? {_VARIABLE} {_UNSET}|{_VARIABLE} {_ENV} {_UNSET}"
    rf"|(?:(?i:missing|required) {_ENV}|{_ENV} {_UNSET}):? {_VARIABLE}|[Ss]et (?:the )?{_VARIABLE} {_ENV}"
    r"""|\b([A-Z]+_[A-Z\d_]+)['"`]? (?:(?:is )?not set|must be set|not found\. Declare)"""
    r"|\b(\w+): (?:parameter (?:null or )?not set|unbound variable)"
)
SYMPTOMS = (
    Symptom(
        Fault.CANNOT_START,
        rf"{_SHELL}(?!docker|podman)(\S+): (?:(?:command )?not found|No such file or directory)$"
        rf"|{_SHELL}(?:cannot open|cd: can't cd to) ([^\s:]+)|^make(?:\[\d+\])?: \*\*\* .* Error 127$"
        r"|^error: (?:no such command|Failed to spawn): `([^`]+)|: can't open file '[^']*?([^'/]+)'",
        PROGRAM_REMEDY,
    ),
    Symptom(
        Fault.CANNOT_START,
        r"was not created successfully because ensurepip is not|: No module named ensurepip$",
        "Install Python's venv module where the worker runs: `sudo apt-get install python3-venv`",
    ),
    Symptom(
        Fault.CANNOT_START,
        r"^\S*python[\d.]*: No module named (\S+)$|ModuleNotFoundError: No module named ('\w+')"
        r"|Cannot find (?:module|package) ('(?:@[\w.-]+/)?\w[\w.-]*['/])"
        r"|^Run `bundle install` to install missing gems|Failed opening required '\S*vendor/autoload\.php'",
        PACKAGE_REMEDY,
    ),
    Symptom(
        Fault.CANNOT_START,
        r"^(?:error: (?:(?:override )?toolchain )?'|pyenv: version `)\S+' is not installed",
        advise_installing(
            "Install it in your shell, then restart the fleet: toolchains are read-only in a sandbox"
        ),
    ),
    Symptom(
        Fault.CANNOT_START,
        r"^/bin/sh: (?:-c: )?(?:line )?\d+: [Ss]yntax error|^make: \*\*\* No (?:targets|rule .* '([^']+)'\.)"
        r"|^npm (?:error|ERR!) (?:Missing script|enoent Could not read package\.json)"
        r"|^error: could not find `Cargo\.toml`|^go: go\.mod file not found|there is no POM in this dir",
        "Correct the command, or start the job in the folder that it is meant for",
    ),
    Symptom(
        Fault.CANNOT_START,
        r"^(?:error: |× )Failed to (?:download|fetch)|^error: failed to (?:download |get `)"
        r"|^error: no matching package named "
        r'|^npm (?:error|ERR!) code (?:EAI_AGAIN|ENOTFOUND|ENOTCACHED)$|@v\S+: Get "\S+/@v/|GOPROXY=off$'
        r"|^\[(?:ERROR|FATAL)\] .*(?:Could not transfer artifact|in offline mode)",
        NETWORK_REMEDY,
    ),
    Symptom(
        Fault.ENVIRONMENT,
        r"\b(?:docker|docker-compose|podman): (?:(?:command )?not found|No such file)|/docker\.sock"
        r"|connect to the [Dd]ocker|valid Docker environment|working container runtime|\bDockerException: "
        r"""|rootless Docker not found|(?:spawn|exec:|No such file or directory:) ['"]?docker\b""",
        f"Docker can't run in a sandbox, nor can Testcontainers or Compose. Replace them by {_INSTEAD}",
        "Docker",
    ),
    Symptom(
        Fault.ENVIRONMENT,
        r"Could not resolve host|[Ff]ailure in name resolution|Name or service not known|dial tcp: lookup "
        r"|[Nn]etwork is unreachable|EAI_AGAIN|ENETUNREACH|getaddrinfo ENOTFOUND|UnknownHostException: "
        r"|could not translate host name",
        NETWORK_REMEDY,
        "the network",
    ),
    Symptom(
        Fault.ENVIRONMENT,
        r"[Cc]onnection (?:to \S+ )?refused|ECONNREFUSED|\[Errno 111\]|Failed to connect to \S+ port"
        r"|connection to server .* failed|Can't (?:connect to|reach) .*server|All connection attempts failed"
        r"|SQLSTATE\[HY000\] \[2002\]",
        "Each sandbox has its own localhost, without your servers. Start the server there: "
        "add [services.NAME] to convoy.toml, or `services` to the job file",
        "a server",
    ),
    Symptom(
        Fault.ENVIRONMENT,
        _UNSET_VARIABLE,
        "Add {name} to the worker's CONVOY_SANDBOX_VARIABLES. "
        "If it is the address of a server, add [services.NAME] to convoy.toml instead",
        "the variable {name}",
    ),
    Symptom(
        Fault.WATCH_MODE,
        r"Wa(?:it|tch)ing for file changes\.\.\.$|\[mocha\] waiting for changes|^Watch Usage"
        r"|^No tests found related to files changed since last commit",
        "Put CI=true before the command, and leave out `watch`, --watch and --watchAll",
    ),
    Symptom(
        Fault.LOST_CONNECTION,
        r"ECONNRESET|E(?:SOCKET)?TIMEDOUT|socket hang up|[Cc]onnection (?:reset|timed out)|Read timed out"
        r"|IncompleteRead|RemoteDisconnected|transfer closed with|i/o timeout|TLS handshake timeout",
        "A download has broken off. Check the network and the mirror",
    ),
)
"""The known symptoms, by priority: the first one that matches any line counts."""

_MAX_LINE_CHARS = 1_000
_QUOTATION = re.compile(
    r"^(?:>|\d+ *\||[-+] |✓|✔|ok |# Subtest|=== RUN|--- PASS|(?:assert|raise|with|except|if|return)\b)"
    r"|Assertion(?:Failed)?Error|^(?i:expected|received|actual|regex|input)\b|\b(?:WARN|WARNING|INFO|DEBUG|SKIPPED)\b"
    r"|^(?:[●✕×✖] |not ok |--- FAIL: |FAIL +\S+ > )"  # the titles of failed tests
    r"|Warning: |\b[Ss]kipp(?:ed|ing)\b|\bPASSED\b|\.\.\. ok$"
)
"""Matches lines that may only quote an error: source code, comparisons, logs, and passed or skipped tests."""
_HEADING = re.compile(r"=+ (?:FAILURES|ERRORS|warnings summary) =+$")
_LAST_HEADING = re.compile(r"=+ short test summary info =+$|(?:=+ )?\d+ (?:failed|passed|errors?)\b.* in \d")
_ENVIRON = re.compile(r"<frozen os>|/os\.py\b|\benviron\b")


def find_symptom(fault: Fault, output: str, names: Container[str] | None = None) -> Sighting | None:
    """Search a command's output for the known error messages of one kind of `fault`, and return the first.

    With `names`, a message that names something else, such as another program or variable, is ignored.
    """
    lines = list(error_lines(output)) if fault is Fault.ENVIRONMENT else _lines(output)
    for symptom in (symptom for symptom in SYMPTOMS if symptom.fault is fault):
        for match in filter(None, map(re.compile(symptom.pattern).search, lines)):
            name = next(filter(None, match.groups()), "")
            if names is None or not name or name in names:
                need, remedy = (text.format(name=name) for text in (symptom.need, symptom.remedy))
                return Sighting(match.string.removeprefix("environ: "), need, remedy)
    return None


def find_unset_variables(output: str) -> list[str]:
    """Return the environment variables that an output reports as missing."""
    matches = filter(None, map(re.compile(_UNSET_VARIABLE).search, error_lines(output)))
    return [name for match in matches for name in match.groups() if name]


def error_lines(output: str) -> Iterator[str]:
    """Yield the lines of a command's output that may report an error, without source code that pytest quotes.

    A line with a `KeyError` from `os.environ` gets the prefix `environ: `.
    """
    lines = _lines(output)
    mark = ""
    for number, marked in enumerate(lines):
        line = marked.removeprefix("E ").lstrip()
        if _HEADING.match(marked):  # around pytest's marked errors are source code, logs and warnings
            mark = "E "
        elif marked.startswith(mark) and not _QUOTATION.search(line):
            frames = "\n".join(lines[max(0, number - 12) : number + 2]) if line.startswith("KeyError") else ""
            yield f"environ: {line}" if _ENVIRON.search(frames) else line
        elif _LAST_HEADING.match(line):
            mark = ""


def _lines(output: str) -> list[str]:
    return [line.strip()[:_MAX_LINE_CHARS] for line in without_colours(output).splitlines() if line.strip()]
