"""A coding agent's conversation, which its program keeps as a file in the sandbox's home."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from codeconvoy.schemas.parts.step_notes import StepNote
from codeconvoy.schemas.proposals import AgentSession, Carried
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.turns.loops import session_entries
from codeconvoy.workers.coding.turns.subscription_meter import SubscriptionMeter
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox

MAX_SESSION_BYTES = 32_000_000
"""The maximum size of a stored conversation. After a longer one, the next round starts anew."""
SESSION_TAIL_BYTES = 1_000_000
"""This many bytes at the end of a conversation are searched for a loop."""


@dataclass(slots=True)
class AgentConversation:
    """Restores and reads the conversation of one agent."""

    program: AgentProgram
    sandbox: Sandbox
    checkout: Checkout
    meter: SubscriptionMeter | None = None
    """Counts the cost if the model proxy does not."""
    session_id: str = ""

    def restore(self, session: AgentSession) -> None:
        with Directory(self.sandbox.home) as home:
            home.write(session.path, session.content)
        self.session_id = session.session_id
        if self.meter:
            self.meter.resume(session)

    def note_session(self, progress: Progress) -> None:
        # The draft of an unfinished turn needs its conversation. Before any step, that may lack the goal.
        if progress.step:
            self.session_id = progress.session or self.session_id

    def read(self, known: Mapping[str, bytes]) -> AgentSession | None:
        """Read the agent's session file for a draft; None if it is missing, too large or holds a secret.

        `known` is stored with it: the files of the agent's former workspace that differ in this one.
        """
        path, content = self._session_file(self.session_id)
        if content is None or len(content) + sum(map(len, known.values())) > MAX_SESSION_BYTES:
            return None
        if any(map(self.checkout.secrets.holds_secret, (content, *known.values()))):
            return None  # not redacted instead: a model's server refuses a conversation that was altered
        if path.endswith(".jsonl"):  # a running or killed program may be in the middle of a line
            whole, newline, rest = content.rpartition(b"\n")
            if newline and not session_entries(rest):
                content = whole + newline
        files = tuple(Carried(path=name, content=text) for name, text in known.items())
        return AgentSession(session_id=self.session_id, path=path, content=content, known=files)

    def find_new_rules(self, instructions: str) -> str:
        """Return the lines of the standing instructions that the conversation lacks.

        Claude Code and Codex store those of the first turn, and ignore the argument when they resume.
        """
        place = self.program.preset.instructions
        _, content = self._session_file(self.session_id)
        if not (place and place.arguments and content):
            return ""
        return "\n".join(line for line in instructions.splitlines() if not _is_stored(line, content))

    def select_known(self, notes: Iterable[StepNote]) -> set[StepNote]:
        """Return those notes from other steps' agents whose text is already in the agent's session file."""
        _, content = self._session_file(self.session_id if self.program.preset.resume else "")
        return {note for note in notes if content and _is_stored(str(note), content)}

    def tail(self, session_id: str = "") -> bytes:
        """Return the end of the conversation; empty if there is none."""
        _, content = self._session_file(session_id or self.session_id, -SESSION_TAIL_BYTES)
        return content or b""

    def _session_file(self, session_id: str, limit: int = MAX_SESSION_BYTES + 1) -> tuple[str, bytes | None]:
        """Return the conversation's path in the agent's home, and its content as `Directory.read` does."""
        pattern = self.program.preset.session
        if not session_id or not pattern:
            return "", None
        session_files = sorted(self.sandbox.home.glob(pattern.replace("{session}", session_id)))
        if not session_files:
            return "", None
        path = str(session_files[-1].relative_to(self.sandbox.home))
        with Directory(self.sandbox.home) as home:
            return path, home.read(path, limit)


def _is_stored(text: str, session: bytes) -> bool:
    """Return whether a session file, which is JSON, has a text."""
    return json.dumps(text, ensure_ascii=False)[1:-1].encode(errors="replace") in session
