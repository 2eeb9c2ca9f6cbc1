"""Reports to an agent which requests the sandbox has refused. Many tools show only the HTTP status."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.workers.sandbox.downloads import FailedRequest


@dataclass(slots=True)
class Refusals:
    """The failed network requests of one sandbox, and how many of them were reported to its agent."""

    failures: Sequence[FailedRequest] = ()
    """The sandbox's proxy appends to this list."""
    conversation: bytes = b""
    """The conversation of earlier rounds. A hook may repeat its request in each new sandbox."""
    _taken: int = 0

    def take(self) -> str:
        """Return a message about the failed network requests that are new to the agent; else empty."""
        new = [cause for cause, _ in self.failures[self._taken :] if cause.encode() not in self.conversation]
        self._taken = len(self.failures)
        if not new:
            return ""
        listed = "".join(f"\n- {cause}" for cause in new)
        return (
            "Continue without these network requests from your sandbox, which have failed. The user is shown "
            f"them, so mention them only if the task can't be done without them.{listed}"
        )
