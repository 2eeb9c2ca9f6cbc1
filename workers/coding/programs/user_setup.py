"""Gives a coding agent the personal instructions of the worker's user, and the login of a subscription.

The files are copied into the agent's home for each task. Nothing is written back.
"""

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from codeconvoy.workers.coding.programs.agent_settings import read_settings
from codeconvoy.workers.coding.programs.personal.copies import HOME, PersonalCopies
from codeconvoy.workers.coding.programs.personal.lost_guards import require_guards
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.presets.presets import Login
from codeconvoy.workers.sandbox.directory import Directory

_REFRESH_TOKEN = re.compile(r"refresh_?token", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class UserSetup:
    """The environment of the worker's user, and whether agents follow that user's personal settings."""

    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    is_personal: bool = False

    def read(
        self, program: AgentProgram, clone: str = "", shared_variables: Collection[str] = ()
    ) -> PersonalCopies | None:
        """Return the personal setup for an agent that works on a clone; None if it gets none.

        Raises:
            BadInput: a file can't be read, the files are too large, or a guard would stay behind.
        """
        preset = program.preset
        if self.is_personal and program.is_personal and preset.personal is not None:
            # A worker outlives its shell, so the effort of a shell comes with each job instead.
            shell = {name: text for name, text in self.environment.items() if name != preset.effort_variable}
            copies = PersonalCopies(preset.personal, preset.login, shell, clone)
            require_guards(
                preset, copies, self.environment, shared_variables, has_internet=program.has_internet
            )
            return copies
        return None

    def install(
        self, program: AgentProgram, home: Path, copies: PersonalCopies | None = None
    ) -> dict[str, str]:
        """Write the user's files into an agent's home, and return its further environment variables.

        Without `copies`, the agent gets the files that belong to no project. Raises as `read`.
        """
        variables: dict[str, str] = {}
        login = program.preset.login
        with Directory(home) as target:
            if copies := copies or self.read(program):
                for path, copy in copies.below(HOME).items():
                    target.write(path, copy.content, mode=copy.mode)
                variables |= copies.variables
            if program.login is not None and login is not None:
                variables |= self._install_login(login, program.login, target)
        return variables

    def _install_login(self, login: Login, source: Path, target: Directory) -> dict[str, str]:
        if token := self.environment.get(login.token):
            return {login.token: token}
        for name in login.files:
            content = _without_refresh_tokens(read_settings(source / name, dict[str, Any]))
            target.write(f"{login.directory}/{name}", json.dumps(content).encode())
        return {}


def _without_refresh_tokens(login: object) -> object:
    """Return a login that can't be renewed, and without the logins to MCP servers beside it.

    A refresh token works once: if an agent used its copy, the user would be logged out.
    """
    if not isinstance(login, dict):
        return login
    return {
        name: "" if _REFRESH_TOKEN.fullmatch(name) else _without_refresh_tokens(value)
        for name, value in login.items()
        if not name.startswith("mcp")
    }
