"""Finds podman or Docker, and runs its commands."""

import os
import shutil
from dataclasses import dataclass

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.run_program import ProgramResult, run_program

ENGINE_SECONDS = 300.0
"""A start copies the whole image if the engine has no layered storage."""


@dataclass(frozen=True, slots=True)
class ContainerEngine:
    """podman or Docker."""

    program: str
    is_podman: bool
    is_rootless: bool

    def call(self, *arguments: str) -> ProgramResult:
        """Run a short command of the engine."""
        try:
            return run_program([self.program, *arguments], ENGINE_SECONDS)
        except OSError as error:
            raise Unavailable(self.program, str(error), f"Check `{self.program} info`") from error

    def user_options(self, uid: int, gid: int) -> list[str]:
        """Return the options with which new files in the repository belong to this user."""
        if not self.is_rootless:
            return [f"--user={uid}:{gid}"]
        # Rootless Docker maps the user to root, and has no other mapping.
        return ["--userns=keep-id", f"--user={uid}:{gid}"] if self.is_podman else ["--user=0:0"]

    @property
    def sandbox_options(self) -> list[str]:
        """The options without which the sandbox can't create its namespaces and mount its /proc."""
        own = ["unmask=ALL"] if self.is_podman else ["systempaths=unconfined", "seccomp=unconfined"]
        return [f"--security-opt={one}" for one in (*own, "apparmor=unconfined", "label=disable")]


_ROOTLESS = {"podman": "{{.Host.Security.Rootless}}", "docker": "{{.SecurityOptions}}"}


def find_engine() -> ContainerEngine:
    """Return the first engine that answers.

    Raises:
        Unavailable: none does.
    """
    problems = []
    for name in filter(shutil.which, _ROOTLESS):
        answer = ContainerEngine(name, False, False).call("info", "--format", _ROOTLESS[name])
        if answer.status == 0:
            is_rootless = answer.stdout.strip() == b"true" or b"name=rootless" in answer.stdout
            return ContainerEngine(name, name == "podman", is_rootless and os.getuid() != 0)
        problems.append(f"{name} does not answer: {last_line(answer)}")
    if problems:
        raise Unavailable("Container", "; ".join(problems), "Start it, as with `podman machine start`")
    raise Unavailable("Container", "neither podman nor Docker is installed", "Install one of them")


def last_line(result: ProgramResult) -> str:
    """Return the line of a failed command that names its cause."""
    return result.errors.strip().rpartition("\n")[2] or f"status {result.status}"
