"""The command by which a running agent takes the work of others. It talks to the worker through two files."""

from contextlib import suppress

from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox

_REQUEST = ".convoy-sync/request"
_ANSWER = ".convoy-sync/answer"
WAIT_SECONDS = 100
"""Claude Code stops a command after 120 seconds."""
# An answer that is still there belongs to a run that was stopped. The agent has yet to read it.
_SCRIPT = f"""#!/bin/sh
# Merges the work that others have landed into your files, and prints what is new.
request="$HOME/{_REQUEST}"
answer="$HOME/{_ANSWER}"
trap 'rm -f "$request"; exit 1' HUP INT TERM
mkdir -p "${{request%/*}}"
[ -e "$answer" ] || : > "$request" || exit
tenths=0
until [ -e "$answer" ]; do
    tenths=$((tenths + 1))
    if [ "$tenths" -gt {WAIT_SECONDS * 10} ]; then
        rm -f "$request"
        echo "The merge has not ended within {WAIT_SECONDS} s. Run this command again before you edit." >&2
        exit 1
    fi
    sleep 0.1
done
cat "$answer"
rm -f "$answer"
"""


class SyncCommand:
    """Installs the script `convoy-sync` in a sandbox, notices when the agent runs it, and answers it."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox
        self.path = ""
        """The command as the agent sees it; empty until it is installed."""
        self.offer = ""
        """A message that names the command, and waits for the agent's next step."""

    def install(self) -> None:
        self.path = self._sandbox.add_to_library("convoy-sync", _SCRIPT.encode(), 0o755)

    def take_offer(self) -> str:
        offer = self.offer
        self.offer = ""
        return offer

    @property
    def is_requested(self) -> bool:
        if not self.path:
            return False
        with Directory(self._sandbox.home) as home:
            return home.read(_REQUEST, 1) is not None

    def answer(self, text: str) -> None:
        with Directory(self._sandbox.home) as home:
            home.remove(_REQUEST)
            home.write(_ANSWER, f"{text}\n".encode(errors="replace"))

    def reset(self) -> None:
        """Drop the offer and any unanswered `convoy-sync` request of an earlier turn.

        Such a request must not change the agent's files in the next turn.
        """
        self.offer = ""
        with Directory(self._sandbox.home) as home, suppress(OSError):
            home.remove(_REQUEST)
