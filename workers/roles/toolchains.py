"""Finds the toolchains that a worker makes available in its sandboxes, from its environment and settings."""

import os

from codeconvoy.workers.ecosystems.tool_settings import ToolSettings
from codeconvoy.workers.roles.worker_settings import SandboxSettings
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains, find_toolchains, read_tool_settings


def toolchains_of(sandbox: SandboxSettings) -> Toolchains:
    return find_toolchains(os.environ, sandbox.paths, sandbox.variables, sandbox.mirrors, sandbox.files)


class CurrentToolchains:
    """Finds the toolchains again when the settings of a tool have changed, such as those in ~/.npmrc."""

    def __init__(self, sandbox: SandboxSettings) -> None:
        self._sandbox = sandbox
        self._latest: tuple[ToolSettings, Toolchains] | None = None

    def find(self) -> Toolchains:
        settings = read_tool_settings(os.environ, self._sandbox.variables)
        if self._latest is None or self._latest[0] != settings:
            self._latest = settings, toolchains_of(self._sandbox)
        return self._latest[1]
