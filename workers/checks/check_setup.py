"""The settings with which a project's check and tests run, as one value.

In Kafka's records these fields are spread over a `Task`, its work and `GateSettings`.
"""

import posixpath
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Self

from codeconvoy.schemas.errors import BadInput, NeedsField
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.named_checks import ProjectCheck, check_commands
from codeconvoy.schemas.parts.services import Services
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.globs import compile_glob, compile_globs, from_directory
from codeconvoy.schemas.workspace.state import Base

_BARE_NO_BREAK_SPACE = re.compile(r"""(?:'[^']*'|"[^"]*"|[^'"])*?[\u00a0\u202f]""")


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckSetup:
    """How a project is prepared and checked. The fields mean what those of a job mean."""

    check: ProjectCheck = ""
    prepare: str = ""
    prepare_inputs: tuple[str, ...] = ()
    directory: str = ""
    check_report: str = ""
    recheck: str = ""
    services: Services = field(default_factory=dict)
    fresh_check: bool = False
    other_checks: tuple[DirectoryCheck, ...] = ()
    quiet_seconds: int = field(default=0, compare=False)

    @classmethod
    def of_task(cls, task: Task, check: ProjectCheck = "", check_report: str = "") -> Self:
        return cls(
            check=check,
            prepare=task.prepare,
            prepare_inputs=task.prepare_inputs,
            directory=task.directory,
            check_report=check_report,
            services=task.services,
            fresh_check=task.fresh_check,
            quiet_seconds=task.quiet_seconds,
        )

    @classmethod
    def of_gate(cls, base: Base) -> Self:
        gate = base.gate
        assert gate is not None, "the workspace has a gate"
        return cls(
            check=base.check,
            prepare=gate.prepare,
            prepare_inputs=gate.prepare_inputs,
            directory=gate.directory,
            check_report=gate.check_report,
            recheck=gate.recheck,
            services=gate.services,
            fresh_check=gate.fresh_check,
            other_checks=gate.other_checks,
            quiet_seconds=gate.quiet_seconds,
        )


def check_reporting(check: ProjectCheck, report: str, recheck: str, directory: str) -> None:
    """Validate a job's settings `check`, `check_report` and `recheck`.

    Raises: BadInput: a setting needs another one that is missing, or the report's path leaves the repository.
    """
    if any(_BARE_NO_BREAK_SPACE.match(command) for command in check_commands(check).values()):
        remedy = "Replace it with a plain one, or put it in quotes"
        raise BadInput("check", "it has a no-break space, which a shell takes for a letter", remedy)
    if recheck and not report:
        raise NeedsField("recheck", "only a report names the failed tests", needed="check_report")
    if not report:
        return
    if not check:
        raise NeedsField("check_report", "there is no check that could write it", needed="check")
    if report.startswith("/") or report.endswith("/"):
        reason = f"{report!r} is not a relative path of files"
        raise BadInput("check_report", reason, "Write it like junit.xml or reports/*.xml")
    compile_glob(posixpath.normpath(posixpath.join(directory, report)), "check_report")


def check_prepare_inputs(prepare: str, inputs: Sequence[str], directory: str) -> None:
    if inputs and not prepare:
        raise NeedsField("prepare_inputs", "there is no `prepare` that could read them", needed="prepare")
    # A glob that can't match would match nothing below a folder either, but would no longer look wrong.
    compile_globs([glob.rpartition("../")[2] for glob in inputs], "prepare_inputs")
    compile_globs([from_directory(glob, directory) for glob in inputs], "prepare_inputs")
