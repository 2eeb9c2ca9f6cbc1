"""Applies a worker's settings to its sandboxes. Workers, `convoy shell` and `convoy doctor` share this."""

from collections.abc import Callable

from codeconvoy.workers.checks.runs.install_outages import InstallOutages
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.roles.toolchains import CurrentToolchains
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.sandbox.policy import SandboxPolicy

type FindPolicy = Callable[[WorkerSettings], SandboxPolicy]


def policy_of(settings: WorkerSettings) -> SandboxPolicy:
    sandbox = settings.sandbox
    current = CurrentToolchains(sandbox)
    return SandboxPolicy(
        current.find(),
        settings.servers,
        settings.unsandboxed,
        sandbox.overlay_files,
        sandbox.agent_downloads,
        sandbox.check_memory_megabytes,
        current.find,
    )


def preparations_of(
    settings: WorkerSettings, outages: InstallOutages | None = None, find_policy: FindPolicy = policy_of
) -> Preparations:
    return Preparations(settings.cache, find_policy(settings), settings.sandbox.prepared_megabytes, outages)
