"""Finds the toolchains that a worker's settings show to its sandboxes."""

import os

from codeconvoy.workers.roles.worker_settings import SandboxSettings
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains, find_toolchains


def toolchains_of(sandbox: SandboxSettings) -> Toolchains:
    return find_toolchains(os.environ, sandbox.paths, sandbox.variables, sandbox.mirrors, sandbox.files)
