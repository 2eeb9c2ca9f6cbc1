"""Finds podman or Docker, and runs its commands."""

import os
import shutil
from dataclasses import dataclass

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.machine.run_program import ProgramResult, run_program

ENGINE_SECONDS = 300.0
"""The time limit of an engine's command. Without layered storage, a start copies the whole image."""
_GIGABYTE = 1024**3
_ENOUGH_MEMORY = 5 * _GIGABYTE
"""The memory for the fleet and for one agent at its limit."""


@dataclass(frozen=True, slots=True)
class ContainerEngine:
    """The installed container program, podman or Docker: runs its commands, and knows its options."""

    program: str
    is_podman: bool
    is_rootless: bool
    memory_bytes: int = 0
    """The memory of the machine or VM that runs the containers; 0 if unknown."""

    def call(self, *arguments: str) -> ProgramResult:
        try:
            return run_program([self.program, *arguments], ENGINE_SECONDS)
        except OSError as error:
            raise Unavailable(self.program, str(error), f"Check `{self.program} info`") from error

    def user_options(self, uid: int, gid: int) -> list[str]:
        """Return the options with which new files in the repository belong to this user."""
        if not self.is_rootless:
            return [f"--user={uid}:{gid}"]
        # Rootless Docker maps the user to root, and has no other mapping.
        if self.is_podman:
            return ["--userns=keep-id", f"--user={uid}:{gid}"]
        return ["--user=0:0"]

    @property
    def sandbox_options(self) -> list[str]:
        """The options without which the sandbox can't create its namespaces and mount its /proc."""
        own = ["unmask=ALL"] if self.is_podman else ["systempaths=unconfined", "seccomp=unconfined"]
        return [f"--security-opt={option}" for option in (*own, "apparmor=unconfined", "label=disable")]

    @property
    def memory_warning(self) -> str:
        """The warning for an engine that has too little memory, as the VMs of podman and Colima have."""
        if not 0 < self.memory_bytes < _ENOUGH_MEMORY:
            return ""
        if self.is_podman:
            remedy = "`podman machine stop; podman machine set --memory 8192; podman machine start`"
        else:
            remedy = "`colima stop; colima start --memory 8`, or under Resources in Docker Desktop's settings"
        return (
            f"Warning: {self.program} has only {self.memory_bytes / _GIGABYTE:.1f} GB of memory, so agents "
            f"and checks may be killed. If it runs in a VM, give that more with {remedy}."
        )


_INFO = {
    "podman": "{{.Host.Security.Rootless}} {{.Host.MemTotal}}",
    "docker": "{{.SecurityOptions}} {{.MemTotal}}",
}
_START = {"podman": "run `podman machine start`", "docker": "open Docker Desktop, or run `colima start`"}


def find_engine() -> ContainerEngine:
    """Return the first engine that answers, or raise `Unavailable`."""
    problems = []
    installed = list(filter(shutil.which, _INFO))
    for name in installed:
        answer = ContainerEngine(name, False, False).call("info", "--format", _INFO[name])
        if answer.status == 0:
            security, _, memory = answer.stdout.strip().rpartition(b" ")
            is_rootless = (security == b"true" or b"name=rootless" in security) and os.getuid() != 0
            memory_bytes = int(memory) if memory.isdigit() else 0
            return ContainerEngine(name, name == "podman", is_rootless, memory_bytes)
        problems.append(f"{name} does not answer: {last_line(answer)}")
    if problems:
        ways = ", or ".join(_START[name] for name in installed)
        raise Unavailable("Container", "; ".join(problems), f"Start it. On a Mac, {ways}")
    raise Unavailable("Container", "neither podman nor Docker is installed", "Install one of them")


def last_line(result: ProgramResult) -> str:
    return result.errors.strip().rpartition("\n")[2] or describe_status(result.status)
