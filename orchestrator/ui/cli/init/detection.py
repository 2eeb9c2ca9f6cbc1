"""Detects the services, such as databases, and the git hooks that `convoy init` puts into convoy.toml."""

import asyncio

from codeconvoy.orchestrator.actions.project.hooks import detect_hooks
from codeconvoy.orchestrator.actions.project.services import detect_services
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import stderr
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.workers.checks.hooks.managers import MANAGERS
from codeconvoy.workers.checks.preflight.preflight import CHECK_SECONDS
from codeconvoy.workers.checks.runs.outcome import Prerequisite
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.project_settings.defaults import JobDefaults
from codeconvoy.workers.sandbox.services.ready_made import preset_of
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


def with_services_and_hooks(
    chosen: JobDefaults, tree: SnapshotTree, directory: str, trial: SnapshotCommands | None
) -> JobDefaults:
    """Return the settings `chosen` with the detected services and hooks added, and print those.

    They are detected from the repository's CI files, compose files and hook managers. Services and a hook
    command that `chosen` has already stay as they are. With `trial`, each detected service is started once,
    and left out if that fails: the tests may not need it.
    """
    files = tree.project_files
    services, notes = detect_services(files, directory)
    taken = {*chosen.services, *(preset_of(name, service) for name, service in chosen.services.items())}
    services = {name: service for name, service in services.items() if name not in taken}
    if chosen.hooks and chosen.hooks not in MANAGERS:
        hooks = chosen.hooks
    elif hooks := detect_hooks(files):
        notes.append(f"Detected: the pre-commit hook of {hooks!r}")
    for note in notes:
        stderr().print(plain(note))
    if trial is not None:
        services = {
            name: service for name, service in services.items() if _can_start(name, service, tree, trial)
        }
    return chosen.overridden(services=services | chosen.services, hooks=hooks)


def _can_start(name: str, service: ServiceSpec, tree: SnapshotTree, trial: SnapshotCommands) -> bool:
    alone = trial.with_setup(services={name: service})
    outcome = asyncio.run(alone.run("true", tree, CHECK_SECONDS))
    if has_failed := outcome.failed_prerequisite is Prerequisite.SERVICE:
        stderr().print(plain(f"Warning: {outcome.output}"))
        stderr().print(f"{name} is left out. If the tests need it, repair that and run `convoy init --force`")
    return not has_failed
