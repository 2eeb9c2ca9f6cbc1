"""Writes records as a client of a fleet, in the name of the user."""

import asyncio
import getpass
import os
from collections.abc import Sequence

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job.voting import MAX_VOTER_CHARS
from codeconvoy.workers.run_program import ProgramTimeout, run_program_async
from codeconvoy.workers.runtime.bus.protocol import Outgoing

SOURCE = "client"
_GIT_SECONDS = 10.0


async def write(fleet: Fleet, outputs: Sequence[Outgoing]) -> None:
    """Write records as a client.

    Raises:
        Unavailable: the broker can't be reached.
        TooLarge: a record is over the cap.
    """
    await fleet.bus.partition_counts([])  # reports an unreachable broker long before a write times out
    producer = fleet.bus.producer(SOURCE)
    try:
        await producer.write(outputs)
    finally:
        await producer.close()


def user_name() -> str:
    """Return the name of the user who runs this command, for the logs."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        # A container may run under an id that has no name.
        return f"uid {os.getuid()}"


async def git_identity(repository: str) -> str:
    """Return `Name <address>` as git has it for the user's commits; without one, the user's name.

    The settings of the repository apply if it is on this machine, else those of the current folder.
    """
    # Without useConfigOnly, git would make an address up from the name of the host.
    argv = ("git", "-c", "user.useConfigOnly=true", "var", "GIT_AUTHOR_IDENT")
    directory = repository if await asyncio.to_thread(os.path.isdir, repository) else None
    try:
        done = await run_program_async(argv, _GIT_SECONDS, directory=directory)
    except (OSError, ProgramTimeout):
        return user_name()
    identity = " ".join(done.stdout.decode(errors="replace").split()[:-2])  # the time and its zone follow
    is_usable = not done.status and identity.isprintable() and len(identity) <= MAX_VOTER_CHARS
    return identity if is_usable else user_name()
