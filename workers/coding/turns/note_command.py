"""The command by which the agents of a plan's steps write notes to each other, and read them.

The command only writes and reads files in the agent's home, so it never waits for the worker, and a program
may exit right after it. The worker exchanges these files with the job at each look, and after each turn.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from codeconvoy.schemas.errors import Refused, Unavailable
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.parts.step_notes import MAX_NOTE_BYTES, MAX_NOTES_IN_ROUND, StepNote
from codeconvoy.workers.coding.wording.step_message import NOTE_COMMAND
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.tasks.command_outputs import REPORT_SECONDS

_FOLDER = ".convoy-notes"
_RECEIVED = f"{_FOLDER}/received"
_NUMBERS = range(1, MAX_NOTES_IN_ROUND + 1)
# `mkdir` gives each number to one of several commands that run at once, and `mv` hides a half-written note.
_SCRIPT = f"""#!/bin/sh
# Sends its arguments as a note to the agents of the other steps, and prints their notes.
cat "$HOME/{_RECEIVED}"
[ -n "$*" ] || exit 0
if [ "$(printf %s "$*" | wc -c)" -gt {MAX_NOTE_BYTES} ]; then
    echo "Your note was not sent: it has more than {MAX_NOTE_BYTES} bytes. Shorten it." >&2
    exit 1
fi
for number in {" ".join(map(str, _NUMBERS))}; do
    folder="$HOME/{_FOLDER}/$number"
    if mkdir "$folder" 2> /dev/null; then
        printf %s "$*" > "$folder/new" && mv "$folder/new" "$folder/note" && echo "Your note is on its way."
        exit
    fi
done
echo "Your note was not sent: you have sent {MAX_NOTES_IN_ROUND}. Put it into your final message." >&2
exit 1
"""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class NoteCommand:
    """Passes notes between the agent of one step of a plan and the agents of the other steps.

    It installs a script in the sandbox, and exchanges the files of that script with the job's log.
    """

    home: Path
    received: Sequence[StepNote]
    """The notes of the other agents."""
    read: Callable[[], Awaitable[Sequence[StepNote]]]
    """Returns those notes from the projection."""
    send: Callable[[str], Awaitable[None]]
    """Writes a note to the job's log."""
    _sent: set[int] = field(default_factory=set)
    shown: set[StepNote] = field(default_factory=set)
    """The notes that the agent has had in a message."""

    def install(self) -> None:
        with Directory(self.home) as home:
            home.write(NOTE_COMMAND, _SCRIPT.encode(), mode=Mode.EXECUTABLE)
        self._write_received(self.received)

    def take(self, *, is_new_conversation: bool = False) -> str:
        """Return the other agents' notes that this agent has not been sent yet, and mark them as sent."""
        new = [note for note in self.received if is_new_conversation or note not in self.shown]
        self.shown.update(new)
        return "\n".join(map(str, new))

    async def send_written(self) -> None:
        """Send the agent's new notes. After an outage, the next call tries again."""
        for number in _NUMBERS:
            with Directory(self.home) as home:
                note = None if number in self._sent else home.read(f"{_FOLDER}/{number}/note", MAX_NOTE_BYTES)
            if note:
                try:
                    async with asyncio.timeout(REPORT_SECONDS):
                        await self.send(note.decode(errors="replace").replace("\0", ""))
                except (Refused, Unavailable, TimeoutError) as error:  # no reason to give up paid work
                    logger.warning("an agent's note was not reported to its job: %r", error)
                    return
                self._sent.add(number)

    async def refresh(self) -> None:
        """Fetch the notes of the other agents. After an outage or a full disk, the next call tries again."""
        with suppress(Unavailable, OSError):
            # The projection may lag behind the task, and then lacks notes that the task has brought.
            if new := [note for note in await self.read() if note not in self.received]:
                self._write_received((*self.received, *new))

    def _write_received(self, notes: Sequence[StepNote]) -> None:
        text = "\n".join(map(str, notes)) or "The other agents have written no notes."
        with Directory(self.home) as home:
            home.write(_RECEIVED, f"{text}\n".encode())
        self.received = notes
