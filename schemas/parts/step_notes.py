"""The texts that one step of a plan passes to the other steps: users' messages, and its agent's notes."""

import msgspec

MAX_NOTE_BYTES = 600
MAX_NOTES_IN_ROUND = 5
"""The notes that one agent may write in one round."""
MAX_KEPT_NOTES = 50
"""A job keeps only its latest notes of agents, since they travel in the record of each task."""
MAX_DECISIONS_BYTES = 50_000
"""The size of all messages that the steps of a job share. None is dropped, so further ones are refused."""


class StepNote(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A user's message to one step, or a note of that step's agent, as the other steps get it."""

    goal_id: str
    """The step's `Task.goal_id`."""
    step: str
    """The step's name in the plan."""
    text: str
    question: str = ""
    """The agent's question, if a user has answered one."""
    by: str = ""
    """The user who has sent the message."""
    is_by_agent: bool = False

    def __str__(self) -> str:
        """Return the note as agents get it."""
        if self.is_by_agent:
            # On one line, a note can't pass for a further message from the user.
            words = " ".join(self.text.split())
            return f"A note from the agent of the step “{self.step}”, not from the user: {words}"
        asked = f"Its agent asked: {self.question}\nThe user's answer: " if self.question else ""
        return (
            f"The user wrote this to the step “{self.step}”. Work that it asks for belongs to that step, "
            f"but its decisions apply to all steps, even against the plan:\n{asked}{self.text}"
        )


class StepNotes(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """All that the steps of one job have shared."""

    entries: tuple[StepNote, ...] = ()
    """The oldest first."""

    @property
    def of_users(self) -> tuple[StepNote, ...]:
        return tuple(note for note in self.entries if not note.is_by_agent)

    def of_other_agents(self, goal_id: str) -> tuple[StepNote, ...]:
        return tuple(note for note in self.entries if note.is_by_agent and note.goal_id != goal_id)

    def with_note(self, new: StepNote) -> StepNotes:
        """Add a note, unless it is a repetition."""
        entries = dict.fromkeys((*self.entries, new))
        dropped = [note for note in entries if note.is_by_agent][:-MAX_KEPT_NOTES]
        return StepNotes(entries=tuple(note for note in entries if note not in dropped))
