"""Retries the requests of one agent while no call can be made, and keeps the cause for its user to see."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

from codeconvoy.schemas.errors import Outage, Paused, Unavailable
from codeconvoy.workers.llm.provider import Call, CallFailed, ModelUnavailable, Provider, Reply
from codeconvoy.workers.llm.proxy.receiver import HttpReceiver
from codeconvoy.workers.llm.safeguards.rate_limit import LineTooLong
from codeconvoy.workers.llm.safeguards.retry import retrying
from codeconvoy.workers.machine.relocation import current_relocation

WAIT_SECONDS = 240.0
"""Maximum time that a request waits until a call can be made. After that, its agent retries."""
SILENT_SECONDS = 30.0
"""Time after which a silent server is reported as the cause of a wait."""
RECONNECT_SECONDS = 10.0
"""Time for which an agent that has had a connection tries to connect again, before its task moves."""
AMPLE_OUTPUT_TOKENS = 32_000
"""A request waits a while before its own output limit is lowered below this: a cut file is paid twice."""
AMPLE_WAIT_SECONDS = 15.0
"""The longest wait for `AMPLE_OUTPUT_TOKENS`. Most replies end within it, and release their reservations."""
_PAUSES = (0.2, 5.0)

type Report = Callable[[str], Awaitable[None]]


class Waits:
    """Retries a coding agent's model requests while they fail, and tracks why the agent is waiting."""

    def __init__(self, server: str, seconds: float) -> None:
        """`seconds` is how long a request is retried."""
        self._server = server
        self._seconds = seconds
        self._relocation = current_relocation()
        self._has_reply = False
        self._unreachable_since: float | None = None
        self._receivers: set[HttpReceiver] = set()
        self._last: CallFailed | Unavailable | None = None
        """The latest failure. It is kept until a reply comes, to explain waits between requests."""

    @property
    def cause(self) -> str:
        """Why the agent waits; empty if it does not."""
        if self._last is not None and not self._is_receiving:
            last = self._last
            if isinstance(last, CallFailed):
                return last.reason
            return f"{last.service}: {last.reason}"
        silent = min((time.monotonic() - receiver.silent_since for receiver in self._receivers), default=0.0)
        if silent > SILENT_SECONDS:
            return f"{self._server} has sent nothing for {silent:.0f} s"
        return ""

    async def call(self, provider: Provider, call: Call, receiver: HttpReceiver) -> Reply:
        """Make a model call, and retry temporary failures for a limited time. Return the reply.

        There is no retry once the agent has received a part of the response, or has disconnected.

        Raises:
            Outage: this worker can't reach the server, and another one can try.
        """

        def should_retry(error: CallFailed | Unavailable) -> bool:
            if isinstance(error, Paused) or (receiver.is_gone() and isinstance(error, Unavailable)):
                return False
            if isinstance(error, CallFailed):
                self._check_connection(error)
            # A long line is only the effect of a rate limit: the server's own words explain more.
            if not (isinstance(error, LineTooLong) and type(self._last) is ModelUnavailable):
                self._last = error
            return not (receiver.has_begun or receiver.is_gone())

        clock = asyncio.get_running_loop().time
        accepts_less_at = clock() + AMPLE_WAIT_SECONDS

        async def attempt() -> Reply:
            sent = call.forwarded
            if sent is None or sent.own_limit is None or clock() >= accepts_less_at:
                return await provider.call(call)
            ample = replace(sent, needed_output=max(sent.needed_output, AMPLE_OUTPUT_TOKENS))
            return await provider.call(replace(call, forwarded=ample))

        self._receivers.add(receiver)
        try:
            reply: Reply = await retrying(should_retry, _PAUSES, self._seconds)(attempt)
        finally:
            self._receivers.discard(receiver)
        self._last = None
        self._has_reply = True
        self._unreachable_since = None
        return reply

    def _check_connection(self, error: CallFailed) -> None:
        """Raise `Outage` if the task should move. Its agent then ends, and continues from its draft."""
        if not error.is_unreachable:
            self._unreachable_since = None
            return
        now = asyncio.get_running_loop().time()
        if self._unreachable_since is None:
            self._unreachable_since = now
        has_connected = self._has_reply or error.is_sent
        may_reconnect = has_connected and now - self._unreachable_since < RECONNECT_SECONDS
        if self._relocation.is_possible and not (may_reconnect or self._is_receiving):
            raise Outage("model server", error.reason, "Check this worker's network") from error

    @property
    def _is_receiving(self) -> bool:
        return any(receiver.has_begun for receiver in self._receivers)
