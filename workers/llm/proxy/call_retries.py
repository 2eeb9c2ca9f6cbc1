"""Retries the requests of one agent while no call can be made, and keeps the cause for its user to see."""

import time
from collections.abc import Awaitable, Callable

from codeconvoy.schemas.errors import Outage, Paused, Unavailable
from codeconvoy.workers.llm.provider import Call, CallFailed, ModelUnavailable, Provider, Reply
from codeconvoy.workers.llm.proxy.receiver import HttpReceiver
from codeconvoy.workers.llm.safeguards.rate_limit import LineTooLong
from codeconvoy.workers.llm.safeguards.retry import retrying
from codeconvoy.workers.relocation import current_relocation

WAIT_SECONDS = 240.0
"""Maximum time that a request waits until a call can be made. After that, its agent retries."""
SILENT_SECONDS = 30.0
"""Time after which a silent server is reported as the cause of a wait."""
_PAUSES = (0.2, 5.0)

Report = Callable[[str], Awaitable[None]]


class Waits:
    """The requests of one agent that have no whole reply yet."""

    def __init__(self, server: str, seconds: float) -> None:
        """`seconds` is how long a request is retried."""
        self._server = server
        self._seconds = seconds
        self._relocation = current_relocation()
        self._has_reply = False
        self._receivers: set[HttpReceiver] = set()
        self._last: CallFailed | Unavailable | None = None
        """The latest failure. It is kept until a reply comes, to explain waits between requests."""

    @property
    def cause(self) -> str:
        """Why the agent waits; empty if it does not."""
        if self._last is not None and not any(receiver.has_begun for receiver in self._receivers):
            last = self._last
            if isinstance(last, CallFailed):
                return last.reason
            return f"{last.service}: {last.reason}"
        silent = min((time.monotonic() - receiver.silent_since for receiver in self._receivers), default=0.0)
        if silent > SILENT_SECONDS:
            return f"{self._server} has sent nothing for {silent:.0f} s"
        return ""

    async def call(self, provider: Provider, call: Call, receiver: HttpReceiver) -> Reply:
        """Make a call, again and again until one succeeds or the agent has got a part of the reply.

        Raises:
            Outage: the agent has not reached the server yet, and another worker can try.
        """

        def should_retry(error: CallFailed | Unavailable) -> bool:
            if isinstance(error, Paused) or (receiver.is_gone() and isinstance(error, Unavailable)):
                return False
            is_unreached = isinstance(error, CallFailed) and error.is_unreachable and not self._has_reply
            if is_unreached and self._relocation.is_possible:
                raise Outage("model server", error.reason, "Check this worker's network") from error
            # A long line is only the effect of a rate limit: the server's own words explain more.
            if not (isinstance(error, LineTooLong) and type(self._last) is ModelUnavailable):
                self._last = error
            return not (receiver.has_begun or receiver.is_gone())

        self._receivers.add(receiver)
        try:
            reply: Reply = await retrying(should_retry, _PAUSES, self._seconds)(provider.call, call)
        finally:
            self._receivers.discard(receiver)
        self._last = None
        self._has_reply = True
        return reply
