"""Gives a coding agent the personal instructions of the worker's user, and the login of a subscription.

The files are copied into the agent's home for each task. Nothing is written back.
"""

import json
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import tomli_w

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Mode
from codeconvoy.workers.coding.programs.agent_settings import read_settings
from codeconvoy.workers.coding.programs.presets import Login, Personal
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.sandbox.directory import Directory

MAX_PERSONAL_BYTES = 200 * 1024**2
_LEFT_OUT = re.compile(
    r"\..*|node_modules|venv|__pycache__|id_(rsa|ecdsa|ed25519)|.*\.(env|pem|key|p12)"
    r"|(.*[_-])?(credentials?|secrets?|tokens?|auth|keys?)\.(json|ya?ml|toml|txt)|credentials",
    re.IGNORECASE,
)
"""Names that usually hold credentials or installed packages."""
_REFRESH_TOKEN = re.compile(r"refresh_?token", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class UserSetup:
    """The environment of the worker's user, and whether agents follow that user's personal settings."""

    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    is_personal: bool = False

    def install(self, program: AgentProgram, home: Path) -> dict[str, str]:
        """Write the user's files into an agent's home, and return its further environment variables.

        Raises:
            BadInput: a file can't be read, or the files are too large.
        """
        variables: dict[str, str] = {}
        login = program.preset.login
        personal = program.preset.personal
        with Directory(home) as target:
            if self.is_personal and program.is_personal and personal is not None:
                variables |= self._install_personal(personal, login, target)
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

    def _install_personal(self, personal: Personal, login: Login | None, target: Directory) -> dict[str, str]:
        home = Path(self.environment.get("HOME") or "/nonexistent")
        source = login.directory_in(self.environment) if login else home / personal.directory
        room = MAX_PERSONAL_BYTES
        for root, place, globs in (
            (source, personal.directory, personal.paths),
            (home, "", personal.home_paths),
        ):
            for file in (
                file for glob in globs for matched in root.glob(glob) for file in shareable_files(matched)
            ):
                if (room := room - file.stat().st_size) < 0:
                    reason = f"with it, the personal files are over {MAX_PERSONAL_BYTES // 1024**2} MB"
                    raise BadInput(
                        str(file), reason, "Move it away, or set the role's option personal = false"
                    )
                mode = Mode.EXECUTABLE if os.access(file, os.X_OK) else Mode.FILE
                target.write(str(place / file.relative_to(root)), file.read_bytes(), mode=mode)
        settings = read_settings(source / personal.settings, dict[str, Any]) if personal.settings else {}
        if chosen := _chosen(settings, personal.keys):
            write = tomli_w.dumps if personal.settings.endswith(".toml") else json.dumps
            target.write(f"{personal.directory}/{personal.settings}", write(chosen).encode())
        variables = {**self.environment, **(settings.get("env") or {})}
        return {name: str(variables[name]) for name in personal.variables if name in variables}


def shareable_files(path: Path, parents: tuple[Path, ...] = ()) -> Iterator[Path]:
    """Yield a file, or the files of a folder, unless their names suggest credentials or installed packages.

    Symlinks are followed, since dotfile managers make them.
    """
    real = Path(os.path.realpath(path))
    if _LEFT_OUT.fullmatch(path.name) or _LEFT_OUT.fullmatch(real.name) or not os.access(real, os.R_OK):
        return
    if real.is_file():
        yield path
    elif real.is_dir() and not any(parent.is_relative_to(real) for parent in parents):
        for child in path.iterdir():
            yield from shareable_files(child, (*parents, real))


def _chosen(settings: Mapping[str, Any], keys: tuple[str, ...]) -> dict[str, Any]:
    """Return some of the settings. `table.key` is one key of a table."""
    chosen: dict[str, Any] = {}
    for name, _, inner in (key.partition(".") for key in keys):
        if inner and isinstance(settings.get(name), dict):
            chosen.setdefault(name, {}).update(_chosen(settings[name], (inner,)))
        elif not inner and name in settings:
            chosen[name] = settings[name]
    return chosen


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
