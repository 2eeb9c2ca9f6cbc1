"""Lets a client wait for the git host of a new job, as the fleet would after its submission."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.schemas.errors import BadInput, Unreachable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.git.source import Remote, locate, mirror_of, remote_refs_of

RETRY_SECONDS = 5.0


class GitHostWait:
    """Retries reading a repository while its git host is down, within one time limit for a user's action.

    `Unreachable` is raised after that limit, or at once if waiting is off or this machine has never read the
    URL.
    """

    def __init__(self, cache: Path, on_note: Callable[[str], None], *, is_enabled: bool = True) -> None:
        self._cache = cache
        self._on_note = on_note
        self._is_enabled = is_enabled
        self._began: float | None = None

    def should_retry(self, repository: str, outage: Unreachable) -> bool:
        """Return whether to keep waiting for a git host that is down. The first time, notify the user."""
        patience = self._patience(repository)
        if patience and self._began is None:
            self._began = time.monotonic()
            self._on_note(f"Waiting up to {duration(patience)} for the git host: {outage.reason}")
        return self._began is not None and time.monotonic() - self._began < patience

    def pause(self) -> None:
        time.sleep(RETRY_SECONDS)

    def repeat[T](self, read: Callable[[], T], spec: JobSpec) -> T:
        """Return the result of `read`, and call it again after a pause while the job's git host is down."""
        while True:
            try:
                return read()
            except Unreachable as outage:
                if _is_successor(spec) or not self.should_retry(spec.repository, outage):
                    raise
            self.pause()

    async def repeat_async[T](self, read: Callable[[], Awaitable[T]], spec: JobSpec) -> T:
        """Do what `repeat` does, in a way that can be cancelled."""
        while True:
            try:
                return await read()
            except Unreachable as outage:
                if _is_successor(spec) or not self.should_retry(spec.repository, outage):
                    raise
            await asyncio.sleep(RETRY_SECONDS)

    async def await_host(self, repository: str) -> bool:
        """Wait until a repository's git host answers, and return whether it was down.

        A local path, or a URL that this machine has never read, is not waited for.
        """
        tries = 0

        async def ask(url: str) -> None:
            nonlocal tries
            tries += 1
            await asyncio.to_thread(remote_refs_of, url)

        with suppress(BadInput):  # the step that needs the repository reports a refusal
            if self._patience(repository) and isinstance(location := locate(repository), Remote):
                url = location.url
                await self.repeat_async(lambda: ask(url), JobSpec(repository=repository))
        return tries > 1

    def _patience(self, repository: str) -> float:
        if not self._is_enabled:
            return 0.0
        location = locate(repository)
        if not isinstance(location, Remote):
            return Unreachable.SHORT_PATIENCE  # the remote of a clone may be long gone
        if mirror_of(location.url, self._cache).exists():
            return Unreachable.patience
        return 0.0  # an address that this machine has never read may be mistyped


def _is_successor(spec: JobSpec) -> bool:
    """Return whether a job was planned from its branch. After an outage it has to be planned again."""
    return spec.purpose.is_continuation or spec.purpose.is_update
