"""Tests whether a coding agent's program starts on this worker, without a task, a key or a model."""

import asyncio
from dataclasses import replace

from codeconvoy.schemas.errors import NotStarted
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.programs.program_check import HELP_SECONDS
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox


async def does_program_start(program: AgentProgram, policy: SandboxPolicy) -> bool:
    """Ask the program for its help, in an empty sandbox."""
    try:
        async with await open_sandbox(replace(FOR_CHECKOUTS, wall_seconds=HELP_SECONDS), policy) as sandbox:
            session = await sandbox.start(
                (program.path, "--help"), read_only=program.read_only, stderr=asyncio.subprocess.STDOUT
            )
            async for _ in session.lines():
                pass
            status = await session.wait()
    except NotStarted:
        return False
    if program.preset.has_own_arguments:  # it may not know the option
        return status not in NOT_STARTED_STATUSES
    return status == 0
