"""A `GitRunner` without a sandbox, for checkouts in which only a test's own scripts have run."""

import os
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.workers.checkouts.sandboxed_git import GIT_VARIABLES, UnreadableCheckout, find_repositories
from codeconvoy.workers.machine.run_program import run_program_async
from tests.support.waits import WAIT_SECONDS


@dataclass
class HostGit:
    checkout: Path
    runs: int = 0

    @property
    def outside(self):
        """Stands for the sandbox's home and /tmp."""
        outside = self.checkout.parent / "outside"
        outside.mkdir(exist_ok=True)
        return outside

    async def list_other_repositories(self):
        found = (
            folder for top in (self.checkout, self.outside) for folder in find_repositories(top, str(top))
        )
        return [folder for folder in found if folder != str(self.checkout)]

    async def run(self, script, stdin, limit, read_only):
        self.runs += 1
        result = await run_program_async(
            ["sh", "-ec", script],
            WAIT_SECONDS,
            given=os.fsencode(stdin),
            environment={
                "PATH": os.environ["PATH"],
                "HOME": str(self.outside),
                "TMPDIR": str(self.outside),
                **GIT_VARIABLES,
            },
            directory=str(self.checkout),
        )
        if result.status or len(result.stdout) > limit:
            raise UnreadableCheckout(result.errors)
        return result.stdout
