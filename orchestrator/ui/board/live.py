"""Keeps an open page up to date, with server-sent events.

page       the page's title and content, whenever they differ from the last ones
problem    why the fleet can't be reached; empty when it can again
stopped    the board ends
"""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

import msgspec
from aiohttp import web

from codeconvoy.orchestrator.ui.board.display_text import displayed
from codeconvoy.orchestrator.ui.board.fleet_access import FleetAccess, ProjectionOffsets
from codeconvoy.orchestrator.ui.board.rendering import Renderer, digest_of
from codeconvoy.orchestrator.ui.board.visit import QUIET_SECONDS, PageView
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.waiting.backoff import sleep_unless

POLL_SECONDS = 0.25
"""The time between two looks at the offsets of the projections."""
QUIET_POLL_SECONDS = 1.0
"""The time between two polls for a quiet page, such as that of an ended job, while no log moves."""
RETRY_SECONDS = 1.0
KEEP_ALIVE_SECONDS = 15.0
"""The silence after which a keep-alive is sent. Proxies close idle connections."""
_FIELD_NAME = re.compile(rf"[-a-z_]+|[A-Z]+|(?!tasks\[)(?:{'|'.join(JobSpec.__struct_fields__)})[.\[].*")
"""A field, flag or argument, which a visitor never sees. Any other subject is a file, a variable, or a step
in the editor of a plan."""


@dataclass(frozen=True, slots=True)
class Rendered:
    """The content of a page, or of an error page if reading that content has failed."""

    view: PageView
    offsets: ProjectionOffsets | None
    """The offsets from before the view was read; None if they could not be read."""
    error: ConvoyError | None = None


def describe(error: ConvoyError) -> str:
    """Reword an error for a page: "text: it is empty" becomes "The text is empty"."""
    text = str(error)
    if isinstance(error, BadInput):
        text = f"{error.reason}. {error.on_board or error.remedy}"
        if not _FIELD_NAME.fullmatch(error.field):
            return f"{error.field}: {text}."
        if (noun := error.field.removeprefix("--").lower()).isalpha():
            text = re.sub(r"^it(s?) ", lambda it: f"the {noun}'s " if it[1] else f"the {noun} ", text)
    return f"{text[:1].upper()}{text[1:].rstrip('.')}."


class LivePage:
    """Sends server-sent events to one open browser tab whenever the content of its page changes."""

    def __init__(
        self,
        request: web.Request,
        render: Callable[[], Awaitable[Rendered]],
        renderer: Renderer,
        access: FleetAccess,
    ) -> None:
        self._request = request
        self._render = render
        self._renderer = renderer
        self._access = access
        self._response = web.StreamResponse(
            headers={"Content-Type": "text/event-stream", "X-Accel-Buffering": "no"}
        )
        self._sent: dict[str, object] = {}
        self._last: Rendered | None = None
        self._next_at = 0.0
        """The earliest time of the next rendering."""
        self._due_at = 0.0
        """The latest time of the next rendering."""
        self._written_at = 0.0
        """The time of the last write."""

    async def stream(self, stop: asyncio.Event) -> web.StreamResponse:
        await self._response.prepare(self._request)
        updating: asyncio.Task[None] | None = None
        try:
            with suppress(ConnectionError):
                await self._write(b"retry: 1000\n\n")
                while not stop.is_set() and self._request.transport is not None:
                    offsets, problem = await self._read_offsets()
                    message = displayed(describe(problem), self._renderer.redact) if problem else ""
                    await self._send("problem", message)
                    # In a task of its own, since a view that waits for Kafka must not delay this report.
                    if updating is not None and updating.done():
                        updating = updating.result()
                    if updating is None and offsets is not None and self._is_due(offsets):
                        updating = asyncio.create_task(self._update())
                    if time.monotonic() - self._written_at > KEEP_ALIVE_SECONDS:
                        await self._write(b":\n\n")
                    await sleep_unless(stop, self._pause_after(offsets))
                if stop.is_set():
                    await (
                        self._update()
                    )  # a command's board stops with its job, whose end is still to be shown
                    await self._send("stopped", True)
        finally:
            if updating is not None and not updating.cancel():
                updating.exception()  # a write to the same closed connection
        return self._response

    async def _read_offsets(self) -> tuple[ProjectionOffsets | None, ConvoyError | None]:
        try:
            async with self._access.session() as session:
                error = self._last.error if self._last else None
                problem = session.broker_error or (error if isinstance(error, Unavailable) else None)
                return await session.offsets(), problem
        except ConvoyError as error:
            return None, error

    def _pause_after(self, offsets: ProjectionOffsets | None) -> float:
        if offsets is None:
            return RETRY_SECONDS
        last = self._last
        is_quiet = last is not None and last.view.refresh_seconds >= QUIET_SECONDS and last.offsets == offsets
        if is_quiet:
            return QUIET_POLL_SECONDS
        return POLL_SECONDS

    def _is_due(self, offsets: ProjectionOffsets) -> bool:
        last = self._last
        now = time.monotonic()
        has_news = last is None or (last.view.follows_logs and last.offsets != offsets)
        return now >= (self._next_at if has_news else self._due_at)

    async def _update(self) -> None:
        began = time.monotonic()
        last = await self._render()
        self._last = last
        if isinstance(last.error, Unavailable):  # the page keeps what it shows
            self._next_at = time.monotonic() + RETRY_SECONDS
            self._due_at = self._next_at
            return
        html = self._renderer.content(last.view)
        page = {"title": self._renderer.title(last.view), "html": html, "digest": digest_of(html)}
        # A page that is slow to render rests as long, so that it never takes a whole core.
        now = time.monotonic()
        self._next_at = now + min(now - began, RETRY_SECONDS)
        self._due_at = max(self._next_at, now + last.view.refresh_seconds)
        await self._send("page", page)

    async def _send(self, event: str, value: object) -> None:
        if self._sent.get(event) != value:
            self._sent[event] = value
            await self._write(b"event: %s\ndata: %s\n\n" % (event.encode(), msgspec.json.encode(value)))

    async def _write(self, data: bytes) -> None:
        self._written_at = time.monotonic()
        await self._response.write(data)
