"""Applies a worker's settings to its sandboxes. Workers, `convoy shell` and `convoy doctor` share this."""

import os

from codeconvoy.workers.checks.runs.install_outages import InstallOutages
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.roles.worker_settings import SandboxSettings, WorkerSettings
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains, find_toolchains


def toolchains_of(sandbox: SandboxSettings) -> Toolchains:
    return find_toolchains(os.environ, sandbox.paths, sandbox.variables, sandbox.mirrors, sandbox.files)


def policy_of(settings: WorkerSettings) -> SandboxPolicy:
    sandbox = settings.sandbox
    return SandboxPolicy(
        toolchains_of(sandbox),
        settings.servers,
        settings.unsandboxed,
        sandbox.overlay_files,
        sandbox.agent_downloads,
        sandbox.check_memory_megabytes,
    )


def preparations_of(settings: WorkerSettings, outages: InstallOutages | None = None) -> Preparations:
    return Preparations(settings.cache, policy_of(settings), settings.sandbox.prepared_megabytes, outages)
