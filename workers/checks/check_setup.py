"""The settings with which a project's check and tests run, as one value.

The records keep these fields apart: a task has some, its work has others, and a gate has a copy of its own.
"""

from dataclasses import dataclass, field
from typing import Self

from codeconvoy.schemas.gate_records import DirectoryCheck
from codeconvoy.schemas.named_checks import ProjectCheck
from codeconvoy.schemas.services import Services
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.workspace.state import Base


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
        )
