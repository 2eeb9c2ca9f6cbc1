"""Explains a failed `prepare` or check, by its exit status and the table in `ecosystems.failures`."""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.checks.runs.causes import find_cause, shorten
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.failures import (
    EXECUTABLE_REMEDY,
    MIRROR_REMEDY,
    NETWORK_REMEDY,
    PROGRAM_REMEDY,
    Fault,
    find_symptom,
)
from codeconvoy.workers.machine.operating_system import is_in_container

_BY_STATUS = {126: EXECUTABLE_REMEDY, 127: PROGRAM_REMEDY}
_ADDING_FILES = "CONVOY_CONTAINER_PACKAGES" if is_in_container() else "the worker's CONVOY_SANDBOX_PATHS"
_UNKNOWN = (
    f"If it works in your shell, add what the sandbox lacks to {_ADDING_FILES} or CONVOY_SANDBOX_VARIABLES"
)
_IMPORT_LISTS = gather(lambda ecosystem: ecosystem.import_lists)
_REQUIREMENT = re.compile(r"""(?m)(?:^[ \t]*(?:- )?|["'])([@\w][\w./-]*) *(?=["'<>=~!;\[\r]|$)""")


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """Why a command has failed."""

    cause: str
    """The line of the output that shows the cause."""
    remedy: str
    has_started: bool = True
    """A guess from words. It may stop a job in its preflight, but decides no owner, round or payment."""


def diagnose_check(
    command: str, exit_code: int, output: str, packages: Iterable[str] = (), *, is_prepared: bool = True
) -> Diagnosis:
    """Return the cause of a failed check and a remedy, and guess whether the check has started at all.

    A missing program means that the check can't start only if the command names it, and a missing module only
    if it is among the project's declared `packages`. Anything else that is missing may be what the job is to
    write. After `prepare` has run, so may a missing file within a declared package.
    """
    words = re.findall(r"[\w./@+-]+", command)
    quoted = [f"'{name}{end}" for name in packages for end in ("'" if is_prepared else "'/")]
    names = {*words, *(word.rpartition("/")[2] for word in words), *quoted}
    if sighting := find_symptom(Fault.CANNOT_START, output, names):
        return Diagnosis(shorten(sighting.line), sighting.remedy, has_started=False)
    has_started = exit_code not in _BY_STATUS
    # These select only a remedy, since a failing test may print them as well.
    if sighting := find_symptom(Fault.ENVIRONMENT, output) or find_symptom(Fault.CANNOT_START, output):
        return Diagnosis(shorten(sighting.line), sighting.remedy, has_started)
    return Diagnosis(find_cause(output), _BY_STATUS.get(exit_code, _UNKNOWN), has_started)


def declared_packages(paths: Iterable[str], read: Callable[[str], bytes]) -> set[str]:
    texts = (read(path).decode(errors="replace") for path in paths if matches(_IMPORT_LISTS, path))
    names = {name for text in texts for name in _REQUIREMENT.findall(text)}
    return names | {name.lower().replace("-", "_") for name in names}


def remedy_for_prepare(command: str, output: str) -> str:
    """Return advice for the user on a failed `prepare`, from its output.

    The advice differs from that for a check in network errors, since `prepare` has a network.
    """
    remedy = diagnose_check(command, 1, output).remedy
    if remedy == NETWORK_REMEDY:
        return MIRROR_REMEDY
    if remedy == _UNKNOWN and (lost := find_symptom(Fault.LOST_CONNECTION, output)):
        return lost.remedy
    return remedy
