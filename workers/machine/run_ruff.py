"""Runs the ruff that is installed with codeconvoy. It sees no file, no configuration and no environment.

The errors are those of `run_program`. If ruff is not installed, the error is a `FileNotFoundError`.
"""

import ruff  # type: ignore[import-untyped]

from codeconvoy.workers.machine.run_program import ProgramResult, run_program, run_program_async

RUFF_SECONDS = 30.0
"""The default timeout. A file of 5,000 lines takes 20 ms."""
CHECK_INPUT = ("check", "--isolated", "--no-cache", "-")
"""The arguments that lint the standard input. Further options may follow."""


def run_ruff(*arguments: str, given: bytes = b"", seconds: float = RUFF_SECONDS) -> ProgramResult:
    """Run ruff, with `given` as its standard input."""
    return run_program((ruff.find_ruff_bin(), *arguments), seconds, given=given, environment={})


async def run_ruff_async(*arguments: str, given: bytes) -> ProgramResult:
    """Run ruff without blocking the event loop. Cancelling kills it."""
    argv = (ruff.find_ruff_bin(), *arguments)
    return await run_program_async(argv, RUFF_SECONDS, given=given, environment={})
