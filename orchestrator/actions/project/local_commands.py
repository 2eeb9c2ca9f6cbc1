"""Runs commands without a fleet, in the sandbox that a worker with the same settings would give them."""

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.project_settings.defaults import JobDefaults
from codeconvoy.workers.roles.sandboxes import preparations_of
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, read_commit


def local_tree(settings: Settings, repository: str, ref: str) -> SnapshotTree:
    return read_commit(repository, ref, settings.cache, settings.submodule_hosts)


def check_setup_of(job: JobSpec | JobDefaults, directory: str) -> CheckSetup:
    """Return the `prepare`, check and services of a job or of convoy.toml, to run in `directory`."""
    return CheckSetup(
        check=job.check,
        prepare=job.prepare,
        prepare_inputs=job.prepare_inputs,
        directory=directory,
        check_report=job.check_report,
        services=job.services,
    )


def local_commands(settings: Settings, setup: CheckSetup, log: CommandLog) -> SnapshotCommands:
    """Return the object that runs a project's `prepare` and check in a sandbox, without a fleet.

    It shares the cached results of `prepare` with the workers of this machine.
    """
    return SnapshotCommands(preparations_of(settings.for_workers()), setup, log)
