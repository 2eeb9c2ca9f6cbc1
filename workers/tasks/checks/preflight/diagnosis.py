"""Finds the cause and the remedy in the output of a failed `prepare` or check.

A check that can't start ends its job, while a failing one may be what the job is meant to fix. So only
messages of shells and build tools count as "can't start". Messages that a failing test may print as well
only select a remedy. `missing_environment` recognises tests that fail for want of a server and the like.
"""

import re
from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass

from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS, without_colours
from codeconvoy.workers.tasks.checks.commands.causes import find_cause
from codeconvoy.workers.tasks.checks.preflight.missing_environment import DOCKER_COMMAND_FAILS, NO_DOCKER

_NOT_EXECUTABLE, _NOT_FOUND = 126, 127

_PROGRAM = "Install it with `prepare`, or put it on the worker's PATH; CONVOY_SANDBOX_PATHS adds its files"
_TOOLCHAIN = "Install it in your shell, then restart the fleet: toolchains are read-only in a sandbox"
_PACKAGE = "Install it with `prepare`: files that git ignores, such as .venv, are not in a checkout"
_FILE = "Commit the file or create it with `prepare`; add paths outside the project to CONVOY_SANDBOX_PATHS"
_EXECUTABLE = "Make the file executable and commit that, or start it with its interpreter"
_VARIABLE = "Add the variable to the worker's CONVOY_SANDBOX_VARIABLES"
_COMMAND = "Correct the command, or start the job in the folder that it is meant for"
_OFFLINE = "Checks have no network: download what they need with `prepare` (--prepare)"
_MIRROR = "Check the network and the user-level mirror settings; CONVOY_SANDBOX_MIRRORS adds private hosts"
_UNKNOWN = (
    "If it works in your shell, add what the sandbox lacks to the worker's CONVOY_SANDBOX_PATHS or "
    "CONVOY_SANDBOX_VARIABLES"
)

_SHELL = r"^(?:\S*/)?(?:ba|da)?sh: (?:-c: )?(?:(?:line )?\d+: )?"
_CANNOT_START = (
    (DOCKER_COMMAND_FAILS, NO_DOCKER),
    (rf"{_SHELL}(?P<name>\S*/\S+): (?:not found|No such file or directory)$", _FILE),
    (rf"{_SHELL}(?P<name>\S+): (?:command )?not found$", _PROGRAM),
    (rf"{_SHELL}(?P<name>\S+): Permission denied$", _EXECUTABLE),
    (rf"{_SHELL}(?:cannot open|cd: can't cd to) (?P<name>[^\s:]+)", _FILE),
    (r"^\S+: (?:line )?\d+: \w+: (?:parameter (?:null or )?not set|unbound variable)", _VARIABLE),
    (r"(?:\A|(?<= failed\]\n))/bin/sh: (?:-c: )?(?:line )?\d+: [Ss]yntax error", _COMMAND),
    (r"^\S*python[\d.]*: No module named (?P<name>\S+)$", _PACKAGE),
    (r"^\S*python[\d.]*: can't open file '[^']*?(?P<name>[^'/]+)'", _FILE),
    (r"^(?:error: Failed to spawn: `|Command not found: )(?P<name>[^\s`]+)", _PACKAGE),  # uv, Poetry
    (r"^error: no such command: `(?P<name>[^`]+)`", _PROGRAM),  # Cargo
    (r"^(?:error: (?:(?:override )?toolchain )?'|pyenv: version `)\S+' is not installed", _TOOLCHAIN),
    (r"^make(?:\[\d+\])?: \*\*\* .* Error 127$", _PROGRAM),
    (r"^make: \*\*\* No (?:targets specified|rule to make target '(?P<name>[^']+)'\.)", _COMMAND),
    (r"^npm (?:error|ERR!) (?:Missing script|enoent Could not read package\.json)", _COMMAND),
    (r"^error: could not find `Cargo\.toml`|^go: go\.mod file not found", _COMMAND),
    (r"^\[ERROR\] .*there is no POM in this directory", _COMMAND),
    (r"^(?:The |Error: |ERROR: )JAVA_HOME (?:environment variable )?is not ", _VARIABLE),
    (r"^(?:error: | *× )Failed to (?:download|fetch)\b", _OFFLINE),  # uv
    (r"^npm (?:error|ERR!) code (?:EAI_AGAIN|ENOTFOUND|ENETUNREACH|ENOTCACHED)$", _OFFLINE),
    (r'^.*@v\S+: Get "\S+/@v/\S+": |^.*module lookup disabled by GOPROXY=off', _OFFLINE),
    (r"^error: (?:failed to (?:get|download) |no matching package named )", _OFFLINE),  # Cargo
    (r"^\[(?:ERROR|FATAL)\] .*(?:Could not transfer artifact|in offline mode)", _OFFLINE),  # Maven
)
"""Messages and their remedies. If a message has a `name`, the command must contain that name."""
_NOT_INSTALLED = (
    (r"ModuleNotFoundError: No module named '(?P<name>\w+)'", _PACKAGE),
    (r"Cannot find (?:module|package) '(?P<name>(?:@[\w.-]+/)?\w[\w.-]*)'", _PACKAGE),
)
_FILE_NOT_INSTALLED = ((r"Cannot find module '(?P<name>(?:@[\w.-]+/)?\w[\w.-]*)/", _PACKAGE),)
"""If the package may be installed, this can also be a wrong import that the job is to fix."""
_MANIFEST = re.compile(r"(?:.*/)?(?:package\.json|pyproject\.toml|setup\.(?:py|cfg))|.*requirements.*\.txt")
_REQUIREMENT = re.compile(r"""(?m)(?:^[ \t]*|["'])([@\w][\w./-]*) *(?=["'<>=~!;\[\r]|$)""")
_HINTS = (
    (r": (?:command )?not found$|error while loading shared libraries", _PROGRAM),
    (r"ModuleNotFoundError: |Cannot find (?:module|package) '", _PACKAGE),
    (r"Could not resolve host|failure in name resolution|[Nn]etwork is unreachable|EAI_AGAIN", _OFFLINE),
    (r"KeyError: '[A-Z][A-Z\d_]+'|[Ee]nvironment variable .* not (?:set|defined|found)", _VARIABLE),
)


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """Why a command has failed."""

    cause: str
    """The line of the output that shows the cause."""
    remedy: str
    has_started: bool = True


def diagnose_check(
    command: str, exit_code: int, output: str, packages: Container[str] = (), *, is_prepared: bool = True
) -> Diagnosis:
    """Explain a failed check, and decide whether it has started at all.

    `packages` are those that the project declares. Any other missing module may be the job's to write.
    """
    output = without_colours(output).strip()
    not_installed = _NOT_INSTALLED if is_prepared else _NOT_INSTALLED + _FILE_NOT_INSTALLED
    if found := _search(_CANNOT_START, command, output) or _search(not_installed, packages, output):
        return Diagnosis(*found, has_started=False)
    remedy = {_NOT_EXECUTABLE: _EXECUTABLE, _NOT_FOUND: _PROGRAM}.get(exit_code)
    found = _search(_HINTS, command, output) or (find_cause(output), remedy or _UNKNOWN)
    return Diagnosis(*found, has_started=remedy is None)


def declared_packages(paths: Iterable[str], read: Callable[[str], bytes]) -> set[str]:
    """Return the names that Python and Node manifests hold in the form of a dependency, also as modules."""
    texts = (read(path).decode(errors="replace") for path in paths if _MANIFEST.fullmatch(path))
    names = {name for text in texts for name in _REQUIREMENT.findall(text)}
    return names | {name.lower().replace("-", "_") for name in names}


def remedy_for_prepare(command: str, output: str) -> str:
    """Return the remedy for a failed `prepare`, which differs from a check in having a network."""
    remedy = diagnose_check(command, 1, output).remedy
    return _MIRROR if remedy == _OFFLINE or "CONVOY_SANDBOX_MIRRORS" in output else remedy


def _search(rules: tuple[tuple[str, str], ...], names: Container[str], output: str) -> tuple[str, str] | None:
    """Return the line and the remedy of the first rule that matches."""
    for pattern, remedy in rules:
        for match in re.finditer(pattern, output, re.MULTILINE):
            if (match.groupdict().get("name") or "") in names:
                start = output.rfind("\n", 0, match.start()) + 1
                return output[start:].partition("\n")[0].strip()[:MAX_CAUSE_CHARS], remedy
    return None
