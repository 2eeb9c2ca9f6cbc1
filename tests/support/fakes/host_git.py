"""A `GitRunner` without a sandbox, for checkouts in which only a test's own scripts have run."""

import os
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.workers.checkouts.sandboxed_git import GIT_VARIABLES, UnreadableCheckout
from codeconvoy.workers.machine.run_program import run_program_async
from tests.support.waits import WAIT_SECONDS


@dataclass
class HostGit:
    checkout: Path
    runs: int = 0

    async def run(self, script, stdin, limit, read_only):
        self.runs += 1
        outside = self.checkout.parent / "outside"  # stands for the sandbox's home and /tmp
        outside.mkdir(exist_ok=True)
        result = await run_program_async(
            ["sh", "-ec", script],
            WAIT_SECONDS,
            given=stdin.encode(),
            environment={
                "PATH": os.environ["PATH"],
                "HOME": str(outside),
                "TMPDIR": str(outside),
                **GIT_VARIABLES,
            },
            directory=str(self.checkout),
        )
        if result.status or len(result.stdout) > limit:
            raise UnreadableCheckout(result.errors)
        return result.stdout
