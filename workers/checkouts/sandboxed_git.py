"""Runs git on a checkout's `.git`. Its program controls that, so git runs in the program's sandbox."""

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.schemas.text.paths import MAX_PATH_BYTES
from codeconvoy.workers.sandbox.sandbox import Sandbox

GIT_VARIABLES = {
    "GIT_DIR": ".git",
    "GIT_CONFIG_GLOBAL": "/dev/null",
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_NO_REPLACE_OBJECTS": "1",
    "GIT_ALLOW_PROTOCOL": "none",  # a partial clone would fetch missing objects
    "GIT_INDEX_FILE": ".git/no-index",  # `git diff-tree` would read the real one, which may be large
    "GIT_CONFIG_COUNT": "2",
    "GIT_CONFIG_KEY_0": "core.fsmonitor",
    "GIT_CONFIG_VALUE_0": "false",
    "GIT_CONFIG_KEY_1": "core.hooksPath",
    "GIT_CONFIG_VALUE_1": "/dev/null",
}
_NOT_SEARCHED = frozenset({".git", ".venv", "node_modules"})
"""A repository in these folders is an installed package or a submodule, and holds no work of the program."""


class UnreadableCheckout(Exception):
    """git can't read a checkout. The message is the reason."""


class GitRunner(Protocol):
    """Runs shell scripts that call git in one checkout, also while its program is running."""

    async def run(self, script: str, stdin: str, limit: int, read_only: Sequence[str]) -> bytes:
        """Return the script's output, which is untrusted. The caller sets a timeout.

        `read_only` are the directories with the objects that the checkout borrows.

        Raises:
            UnreadableCheckout: the script has failed, or has printed more than `limit` bytes.
        """
        ...

    async def list_other_repositories(self) -> Sequence[str]:
        """Return each folder with a `.git` that the program can write, except the checkout itself.

        The paths are those that a script sees.
        """
        ...


@dataclass(frozen=True, slots=True)
class SandboxedGit:
    """The `GitRunner` of a sandbox. Nothing that it starts can change the checkout's files."""

    sandbox: Sandbox

    async def run(self, script: str, stdin: str, limit: int, read_only: Sequence[str]) -> bytes:
        try:
            session = await self.sandbox.start_beside(
                ["/bin/sh", "-ec", script], GIT_VARIABLES, read_only=read_only, directory=""
            )
        except Unavailable as error:  # the program may have used up the sandbox's processes
            raise UnreadableCheckout(f"git can't be started: {error.reason}") from error
        try:
            await session.write(os.fsencode(stdin))
            session.close_stdin()
            output = bytearray()
            async with aclosing(session.chunks()) as chunks:
                async for chunk in chunks:
                    output += chunk
                    if len(output) > limit:
                        raise UnreadableCheckout("it is too large to be read")
            if await session.wait():
                complaint = session.errors().decode(errors="replace").strip().rpartition("\n")[2]
                raise UnreadableCheckout(f"git can't read it: {complaint[:MAX_QUOTE_CHARS]}")
            return bytes(output)
        finally:
            await asyncio.shield(session.kill())
            session.close()

    async def list_other_repositories(self) -> Sequence[str]:
        # This search follows each turn and seldom finds anything, so it starts no sandboxed program.
        def search() -> list[str]:
            return [
                folder
                for place, inside in self.sandbox.writable_places.items()
                for folder in find_repositories(self.sandbox.root / place, inside)
                if folder != self.sandbox.checkout_inside
            ]

        return await self.sandbox.in_thread(search)


def find_repositories(top: Path, shown_as: str) -> Iterator[str]:
    """Yield each folder in `top` that has a `.git`, with `shown_as` for `top`. No symlink is followed."""
    for folder, below, files, _ in os.fwalk(top):
        path = shown_as + folder.removeprefix(str(top))
        if ".git" in below or ".git" in files:
            yield path
        # The walk holds a descriptor for each level, so its depth needs a limit.
        is_too_deep = len(path) > MAX_PATH_BYTES
        below[:] = [] if is_too_deep else set(below) - _NOT_SEARCHED
