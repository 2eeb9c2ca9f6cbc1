"""Records the conversation of a running coding agent, so that users can follow it from any machine."""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import groupby

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry
from codeconvoy.workers.waiting.backoff import sleep_unless, until_tick

FLUSH_SECONDS = 0.5
STORE_SECONDS = 2.0
MAX_ENTRY_CHARS = 8_000
MAX_PENDING = 1_000
"""The most texts that may wait to be stored. Beyond that, the oldest are dropped."""

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False)
class Transcript:
    """Collects the entries of an agent's conversation in one round, and stores them in background batches."""

    store: Callable[[Sequence[TranscriptEntry]], Awaitable[None]]
    round: int
    now: Callable[[], int]
    redact: Redact
    _pending: deque[tuple[EntryKind, str]] = field(default_factory=lambda: deque(maxlen=MAX_PENDING))
    _wake: asyncio.Event = field(default_factory=asyncio.Event)

    def add(self, kind: EntryKind, text: str) -> None:
        # The final cut follows the redaction, which would not recognise half a secret.
        self._pending.append((kind, text[: 2 * MAX_ENTRY_CHARS]))
        self._wake.set()

    @asynccontextmanager
    async def recording(self) -> AsyncIterator[None]:
        """Store new entries in the background during the `async with` block, and the rest at its end."""
        stop = asyncio.Event()
        clock = asyncio.get_running_loop().time

        async def flush_until_stopped() -> None:
            while self._pending or not stop.is_set():
                await self._wake.wait()  # a silent agent costs no timer
                await sleep_unless(stop, until_tick(clock(), FLUSH_SECONDS))
                self._wake.clear()
                await self._flush()

        flushing = asyncio.create_task(flush_until_stopped())
        try:
            yield
        finally:
            stop.set()
            self._wake.set()
            await flushing

    async def _flush(self) -> None:
        entries = [
            self._entry(kind, "\n".join(text for _, text in texts))
            for kind, texts in groupby(self._pending, key=lambda entry: entry[0])
        ]
        self._pending.clear()
        if entries:
            try:
                async with asyncio.timeout(STORE_SECONDS):
                    await self.store(entries)
            except (Unavailable, TimeoutError) as error:  # the agent's work does not depend on it
                logger.debug("a part of a transcript was not stored: %r", error)

    def _entry(self, kind: EntryKind, text: str) -> TranscriptEntry:
        clean = self.redact(text[: 2 * MAX_ENTRY_CHARS])
        if len(clean) > MAX_ENTRY_CHARS:
            clean = f"{clean[:MAX_ENTRY_CHARS]}\n[the rest is left out]"
        return TranscriptEntry(at=self.now(), round=self.round, kind=kind, text=clean)
