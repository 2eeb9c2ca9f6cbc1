"""A `Sandbox` that starts plain processes, for checks that are a test's own scripts."""

import asyncio
import os
import shutil
from functools import partial

from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.sandbox.scratch import ScratchDirectory
from codeconvoy.workers.sandbox.session import PipeEnd, Session


class _HostSandbox(Sandbox):
    async def _launch(self, command):
        output, stdout = await PipeEnd.open()
        try:
            process = await asyncio.create_subprocess_exec(
                *command.argv,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=stdout,
                stderr=command.stderr,
                env=command.environment,
                cwd=self.checkout / command.directory,
            )
        except BaseException:
            output.close()
            raise
        finally:
            os.close(stdout)
        self._session = Session(process, output, self._limits.output_bytes)
        return self._session


def run_checks_on_host(monkeypatch):
    """Save the namespaces and the helper processes that each run of a check starts."""

    async def open_sandbox(limits, policy):
        return _HostSandbox(None, ScratchDirectory(), (), limits, policy)

    monkeypatch.setattr("codeconvoy.workers.checks.runs.project_sandbox.open_sandbox", open_sandbox)
    monkeypatch.setattr(
        "codeconvoy.workers.sandbox.scratch.remove_tree", partial(shutil.rmtree, ignore_errors=True)
    )
