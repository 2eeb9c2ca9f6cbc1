"""Reports to an agent which requests the sandbox has refused. Many tools show only the HTTP status."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.reports import Section


@dataclass(slots=True)
class Refusals:
    """The failed requests of one sandbox, and how many of them its agent knows."""

    reasons: Sequence[str] = ()
    """The reasons why requests have failed. The sandbox's proxy appends to this list."""
    _taken: int = 0

    def take(self) -> str:
        """Return a message about the reasons that the agent has not got yet; empty if there are none."""
        new = self.reasons[self._taken :]
        self._taken = len(self.reasons)
        if not new:
            return ""
        listed = "".join(f"- {reason}\n" for reason in new)
        return (
            "Requests from your sandbox have failed, and the user gets this report of them:\n"
            f"{listed}Continue without these requests. If the task can't be done without them, explain that "
            "in your last message. If you have already written your report, it is kept, and your reply is "
            f"added to it: write only the heading '{Section.CAVEATS}', and below it 'None' or a new caveat."
        )
