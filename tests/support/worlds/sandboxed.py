"""Runs a command in a sandbox of its own, as a check runs, but on files that are no snapshot."""

from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox
from codeconvoy.workers.checks.runs.reported_tests import run_tests
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.policy import STRICT
from codeconvoy.workers.sandbox.sandbox import open_sandbox


async def run_sandboxed(
    command, fill, limits, *, policy=STRICT, read_only=(), services=None, log=None, **options
):
    """`fill` writes the checkout. `options` are those of `run_tests`."""
    async with await open_sandbox(limits, policy) as sandbox:
        if fill is not None:
            await sandbox.in_thread(fill, sandbox.checkout)
        project = ProjectSandbox(sandbox, limits, log or CommandLog(), read_only)
        await project.start_services(services or {})
        return await run_tests(project, command, **options)
