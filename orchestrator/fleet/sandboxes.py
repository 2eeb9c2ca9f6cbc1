"""Applies a worker's settings to its sandboxes. Workers, `convoy shell` and `convoy doctor` share this."""

import os
from collections.abc import Collection
from pathlib import Path

from codeconvoy.orchestrator.fleet.settings import SandboxSettings
from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.toolchains.toolchains import Toolchains, find_toolchains


def toolchains_of(settings: SandboxSettings) -> Toolchains:
    """Find the tools of this process's user, and add what the settings name."""
    return find_toolchains(os.environ, settings.paths, settings.variables, settings.mirrors, settings.files)


def preparations_of(
    settings: SandboxSettings, cache: Path, refused: Collection[str], *, unsandboxed: bool
) -> Preparations:
    """Return the runner of `prepare` commands."""
    policy = SandboxPolicy(
        toolchains_of(settings), refused, unsandboxed, settings.overlay_files, settings.agent_downloads
    )
    return Preparations(cache, policy, settings.prepared_megabytes)
