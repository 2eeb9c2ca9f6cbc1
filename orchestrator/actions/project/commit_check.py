"""Runs a job's check on any commit of a repository, in the sandbox of this machine, without a fleet."""

import asyncio
from dataclasses import replace
from pathlib import Path

from codeconvoy.orchestrator.actions.project.local_commands import check_setup_of, local_commands, local_tree
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.gate_records import MAX_CHECK_SECONDS
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.trust import USERS_COMMAND, Trust
from codeconvoy.workers.checks.spread import Spread
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.sandbox.command_log import CommandLog


def check_commit(
    settings: Settings,
    log: CommandLog,
    spec: JobSpec,
    root: Path | str,
    commit: str,
    trust: Trust = USERS_COMMAND,
    spread: Spread | None = None,
) -> CommandOutcome:
    """Run `prepare` and the check of a job from scratch, on a commit of the repository at `root`."""
    setup = replace(check_setup_of(spec, spec.directory), quiet_seconds=spec.quiet_seconds)
    seconds = spec.task_deadline_seconds or MAX_CHECK_SECONDS
    commands = replace(
        local_commands(settings, setup, log), is_fresh=True, trust=trust, spread=spread or Spread()
    )
    tree = local_tree(settings, str(root), commit)
    try:
        return asyncio.run(run_check(commands, tree, seconds, Reuse.NONE))
    except AgentError as error:
        raise Unavailable("prepare", error.reason, "Try it in `convoy shell`") from error
