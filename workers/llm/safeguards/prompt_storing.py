"""Stores a copy of every model call of a task for a while, without secrets.

The copy is written in the background after the reply, so a slow or unavailable store never delays or fails a
call. Copies that could not be stored are counted.
"""

import asyncio
from collections.abc import Callable
from typing import override

from msgspec.structs import replace

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prompt_store import KeptCall, PromptStore, prompt_of, reply_key
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Origin,
    Provider,
    ProviderWrapper,
    Reply,
    fingerprint,
)

AT_ONCE = 64
"""The limit on copies that are written at once. Further ones are dropped."""
CLOSE_SECONDS = 30.0
"""The seconds that closing the provider waits for pending copies: more than the timeouts of one write."""


class StoringProvider(ProviderWrapper):
    def __init__(
        self,
        provider: Provider,
        server: str,
        store: PromptStore,
        metrics: ModelMetrics,
        redact: Redact,
        now: Callable[[], int],
    ) -> None:
        """`server` names the server in stored calls. `now` returns milliseconds since the epoch."""
        super().__init__(provider)
        self._server = server
        self._store = store
        self._metrics = metrics
        self._redact = redact
        self._now = now
        self._writing: set[asyncio.Task[None]] = set()

    @override
    async def call(self, request: Call) -> Reply:
        clock = asyncio.get_running_loop().time
        began = clock()
        try:
            reply = await self._provider.call(request)
        except asyncio.CancelledError:
            self._keep(request, "cancelled", "", clock() - began)
            raise
        except (CallFailed, Unavailable) as error:
            # A temporary failure is raised as Unavailable. It has no such cause if no call was made.
            failed = error if isinstance(error, CallFailed) else error.__cause__
            if isinstance(failed, CallFailed):
                self._keep(request, str(failed.failure), failed.reason, clock() - began)
            raise
        self._keep(request, reply, "", clock() - began)
        return reply

    def _keep(self, request: Call, outcome: Reply | str, reason: str, seconds: float) -> None:
        """Begin to write a copy, if there is room for one more."""
        if request.origin is None:
            return
        if len(self._writing) >= AT_ONCE:
            self._metrics.kept.labels("dropped").inc()
            return
        writing = asyncio.create_task(self._write(request.origin, request, outcome, reason, seconds))
        self._writing.add(writing)
        writing.add_done_callback(self._writing.discard)

    async def _write(
        self, origin: Origin, request: Call, outcome: Reply | str, reason: str, seconds: float
    ) -> None:
        text = self._redact(outcome.text) if isinstance(outcome, Reply) else ""
        ending = str(outcome.stop) if isinstance(outcome, Reply) else outcome
        call = KeptCall(
            at=self._now(),
            round=origin.round,
            server=self._server,
            provider=self.name,
            model=request.model,
            prompt=fingerprint(self.name, request),
            reply=reply_key(text),
            outcome=ending,
            reason=self._redact(reason)[:MAX_QUOTE_CHARS],
            seconds=seconds,
        )
        if isinstance(outcome, Reply):
            call = replace(
                call,
                usage=outcome.usage,
                usage_estimated=outcome.usage_estimated,
                request_id=outcome.request_id,
                recorded=outcome.recorded,
            )
        try:
            whole = await self._store.keep(origin, call, prompt_of(request, self._redact), text)
        except Unavailable:
            self._metrics.kept.labels("away").inc()
        else:
            result = "kept" if whole else "too_large"
            self._metrics.kept.labels(result).inc()

    @override
    async def close(self) -> None:
        await super().close()
        if self._writing:
            _, late = await asyncio.wait(self._writing, timeout=CLOSE_SECONDS)
            for writing in late:
                writing.cancel()
            self._metrics.kept.labels("dropped").inc(len(late))
