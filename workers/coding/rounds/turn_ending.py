"""Decides from an agent's last messages whether it is blocked or has a question for the user. Pure.

If the agent has written an assessment, which is a line of JSON such as `{"outcome": "blocked"}`, that
decides. Otherwise the sections for a blocker and a question in its last message do.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.parts.reports import Section
from codeconvoy.workers.agents.assessment import AssessedOutcome, Assessment
from codeconvoy.workers.agents.last_message import LastMessage

REQUESTS = (Section.BLOCKED, Section.QUESTION)
_REQUESTED = {AssessedOutcome.BLOCKED: Section.BLOCKED, AssessedOutcome.QUESTION: Section.QUESTION}


@dataclass(frozen=True, slots=True)
class TurnEnding:
    """The final messages of an agent's turn, its assessment, and whether it has edited any file."""

    messages: Sequence[LastMessage]
    """The oldest first. There are several if a hook, news or the user made the agent go on."""
    has_edits: bool
    assessment: Assessment | None = None
    is_addition: bool = False
    """The agent has reported before, and was asked only for what has changed."""

    @property
    def request(self) -> Section | None:
        """`BLOCKED` or `QUESTION` if the agent waits for the user; None if it does not."""
        last = self.messages[-1]
        if self.assessment is not None:
            assessed = _REQUESTED.get(self.assessment.outcome)
            if assessed or len(self.messages) == 1:  # else it may be older than the last message
                return assessed
        if last.request(Section.BLOCKED):
            return Section.BLOCKED
        if last.request(Section.QUESTION):
            return Section.QUESTION
        return None

    @property
    def requesting(self) -> LastMessage | None:
        """The message in which the agent explains its blocker or question; None if it does not wait."""
        if self.request is None:
            return None
        return next((one for one in reversed(self.messages) if one.text(*REQUESTS)), self.messages[-1])

    def describe_request(self) -> tuple[str, str]:
        """Return the text of the agent's blocker or question, and the other text of the same message.

        The latter is what the report on the goal does not get.
        """
        message = self.requesting
        assert message is not None, "the agent has a request"
        words = [message.text(*REQUESTS)]
        rest = [message.text(None, Section.SUMMARY, Section.ANSWER)]
        if not any(words):
            words, rest = rest, []
        if not self.has_edits:
            caveats = self.assessment.caveats if self.assessment else ()
            (words if self.request is Section.BLOCKED else rest).extend(caveats)
            rest.append(message.text(Section.TESTED, Section.JUSTIFICATION, Section.COMMIT))
        return "\n\n".join(filter(None, words)) or "It gave no reason.", "\n\n".join(filter(None, rest))
