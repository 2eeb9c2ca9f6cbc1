"""Adds the notes that a coding agent writes to its memory to the report on its goal."""

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.schemas.parts.reports import INDEX_NOTES, MAX_MEMORY_NOTES, MAX_TEXT_CHARS, AgentReport
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.coding.programs.personal.copies import Copy
from codeconvoy.workers.sandbox.directory import Directory

_LINK_OR_HEADING = re.compile(r"\]\([^:)]+\.md\)|^#")


@dataclass(frozen=True, slots=True)
class AgentMemory:
    """The folder in a coding agent's home in which it keeps memory notes: one file each, and an index."""

    home: Path
    folder: str
    given: Mapping[str, Copy]
    """The notes of the user and of applied goals, with which the folder begins."""
    secrets: SharedSecrets
    warn: Callable[[str], None]

    def restore(self, report: AgentReport | None) -> None:
        with Directory(self.home) as home:
            for name, text in report.memory.items() if report else ():
                home.write(f"{self.folder}/{name}", text.encode())

    def add_to(self, report: AgentReport | None) -> AgentReport | None:
        notes: dict[str, str] = {}
        for name, text in sorted(self._read_changed().items()):
            reason = self.secrets.why_refused(name, text.encode())
            if len(text) > MAX_TEXT_CHARS or len(notes) >= MAX_MEMORY_NOTES:
                reason = (
                    f"the limit is {MAX_MEMORY_NOTES} notes per goal, of {MAX_TEXT_CHARS:,} characters each"
                )
            if reason:
                self.warn(f"the agent's note {self.secrets.safe_name(name)!a} is not kept: {reason}")
            else:
                notes[name] = text
        return replace(report or AgentReport(), memory=frozendict(notes)) if report or notes else None

    def _read_changed(self) -> dict[str, str]:
        texts = {}
        with Directory(self.home) as home, suppress(OSError), home.folder(self.folder) as folder:
            for parent, _, names, _ in os.fwalk(dir_fd=folder):
                for name in (os.path.normpath(f"{parent}/{name}") for name in names):
                    given = self.given.get(name, Copy(b"")).content
                    # A character has at most four bytes, so this shows whether a text is too long.
                    content = home.read(f"{self.folder}/{name}", len(given) + 5 * MAX_TEXT_CHARS)
                    if content and content != given:
                        texts[name] = content.decode(errors="replace")
        # An agent may put a short note into the index itself.
        old_index = self.given.get("MEMORY.md", Copy(b"")).content.decode(errors="replace")
        added = (line for line in texts.pop("MEMORY.md", "").splitlines() if line.strip() not in old_index)
        if lines := [f"{line}\n" for line in added if not _LINK_OR_HEADING.search(line)]:
            texts[INDEX_NOTES] = texts.get(INDEX_NOTES, "") + "".join(lines)
        return texts
