"""All ecosystems. The other folders ask this module, and name no tool."""

import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import PurePosixPath

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.ecosystems.ecosystem import Ecosystem
from codeconvoy.workers.ecosystems.go import GO
from codeconvoy.workers.ecosystems.jvm import JVM
from codeconvoy.workers.ecosystems.native import NATIVE
from codeconvoy.workers.ecosystems.node import NODE
from codeconvoy.workers.ecosystems.others import OTHERS
from codeconvoy.workers.ecosystems.php import PHP
from codeconvoy.workers.ecosystems.project import ProjectFiles, ProjectKind, Rank, Reporting
from codeconvoy.workers.ecosystems.python import PYTHON, report_plain_pytest
from codeconvoy.workers.ecosystems.ruby import RUBY
from codeconvoy.workers.ecosystems.rust import RUST

ECOSYSTEMS = (GO, RUST, JVM, PYTHON, NODE, NATIVE, RUBY, PHP, OTHERS)
_SIMPLE_COMMAND = re.compile(r"""(?:\w+=\S* )*((?:[^'"`()<>|;&#\\\n]|'[^']*'|"[^"]*"|(?<=\$)\([^()]*\))+)""")
"""Matches a command to which arguments can be appended. The group leaves out its variables."""
_IF_INSTALLED = re.compile(r"if command -v \w+ >/dev/null; then (.+?); else (.+?); fi")
_NEXT_STEP = re.compile(r"(?: &&)?\n\s*")


def gather[Entry](field: Callable[[Ecosystem], Iterable[Entry]]) -> tuple[Entry, ...]:
    return tuple(entry for ecosystem in ECOSYSTEMS for entry in field(ecosystem))


def detect_kinds(files: ProjectFiles) -> list[ProjectKind]:
    """Detect the kinds of project in a folder from its manifests, and return them with their usual commands.

    The most likely kind comes first, and those without tests come last.

    Raises:
        BadInput: a manifest does not parse.
    """
    detected = (detect(files) for detect in gather(lambda ecosystem: ecosystem.detectors))
    kinds = sorted(filter(None, detected), key=lambda kind: kind.rank)
    completed = (
        replace(kind, prepare=kind.prepare or kinds[0].prepare) if kind.rank is Rank.WRAPPER else kind
        for kind in kinds
    )
    return sorted(completed, key=lambda kind: not kind.check)


def lock_files_above(files: ProjectFiles, folder: str) -> tuple[str, ...]:
    """Return the lock files above `folder` that the projects inside it use, as in a monorepo.

    Each manifest uses the nearest lock file of its kind.
    """
    locks_of = dict(gather(lambda ecosystem: ecosystem.shared_locks.items()))
    used: set[str] = set()
    inside = (PurePosixPath(path) for path in files.paths if path.startswith(f"{folder}/"))
    for manifest in (path for path in inside if path.name in locks_of):
        for parent in manifest.parents:
            if nearest := set(filter(files.has, (str(parent / name) for name in locks_of[manifest.name]))):
                used |= nearest
                break
    return tuple(sorted(path for path in used if not path.startswith(f"{folder}/")))


def command_for_some_tests(check: str, files: ProjectFiles) -> str:
    """Return a check's command with a placeholder that selects tests; empty if its tools are unknown.

    The steps before the one that runs tests are kept, since that may need them.
    """
    steps = check.strip().split(" && ")
    for count, step in enumerate(steps, 1):
        if (simple := _SIMPLE_COMMAND.fullmatch(step)) is None:
            break
        for ecosystem in ECOSYSTEMS:
            command = simple[1]
            separator = ""
            if not any(earlier.startswith("cd ") for earlier in steps[:count]):
                with suppress(BadInput):  # a manifest that does not parse has no scripts
                    command, separator = ecosystem.script_of(command, files) or (command, "")
            script = _SIMPLE_COMMAND.fullmatch(command)
            for pattern, arguments in ecosystem.test_selections.items():
                if script and re.fullmatch(pattern, script[1]):
                    return f"{' && '.join(steps[:count])}{separator} {arguments}"
    return ""


def arguments_for_tests(check: str, names: list[str]) -> tuple[str, ...]:
    """Return the arguments that limit a check's last step to some tests; none if its tool is unknown."""
    steps = [_SIMPLE_COMMAND.fullmatch(step) for step in check.strip().split(" && ")]
    last = steps[-1]
    if last is None or None in steps:
        return ()
    for pattern, option in gather(lambda ecosystem: ecosystem.test_name_options.items()):
        if re.fullmatch(pattern, last[1]):
            return tuple(word for name in dict.fromkeys(names) for word in (option, name))
    return ()


def find_reporting(check: str) -> Reporting | None:
    """Return a variant of the user's check command that also writes a test report; None if none is known."""
    return report_plain_pytest(check)


def find_watcher(check: str, files: ProjectFiles) -> tuple[str, str] | None:
    """Find a command of a check that certainly runs in watch mode, and so would never end.

    Return it with the option that makes it run once, which may be empty. Return None if there is none.
    """
    with suppress(BadInput):  # a manifest that does not parse has no scripts
        return next(iter(gather(lambda ecosystem: ecosystem.find_watchers(check, files))), None)
    return None


def default_inputs(command: str) -> tuple[str, ...]:
    """Return globs for the manifests and lock files on which a `prepare` command depends.

    The result is empty unless each step of the command is one that `convoy init` knows.
    """
    steps = [
        (r"cd (?:[\w./@+-]+|'[^']+')|set -[eux]+", ()),
        *gather(lambda ecosystem: ecosystem.prepare_steps.items()),
    ]
    globs: list[str] = []
    both_branches = _IF_INSTALLED.sub(r"\1 && \2", command.strip())
    rest = _NEXT_STEP.sub(" && ", both_branches) + " && "
    while rest:
        for step, inputs in steps:
            if match := re.match(rf"\(?(?:{step})\)? && ", rest):
                globs = [*globs, *inputs]
                rest = rest[match.end() :]
                break
        else:
            return ()
    return tuple(dict.fromkeys(globs))
