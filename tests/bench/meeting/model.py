"""A model that answers each message with one command, and counts these turns itself."""

import re
import time
from collections import Counter
from threading import Barrier

from tests.bench.user import START_SECONDS
from tests.support.models.agent_model import DONE, call_shell, is_turn_start, prompts_in
from tests.support.models.llm_server import Asked
from tests.support.models.llm_shapes import Said

SCRIPT = "tools/shop.py"


def word_goal(name: str) -> str:
    return f"Customers want {name}."


class CountingModel:
    """Lets no first turn end before all goals have made their edits, so that all of them meet."""

    def __init__(self, action: str, goals: int, work_seconds: float, rework_seconds: float) -> None:
        self.turns = Counter[str]()
        self.first_turns_ended = 0.0
        """The time on the monotonic clock."""
        self._action = action
        self._work_seconds = work_seconds
        self._rework_seconds = rework_seconds
        self._barrier = Barrier(goals, self._note_end, START_SECONDS)

    def __call__(self, asked: Asked) -> Said:
        if not asked.body.get("tools"):  # the program asks for a title
            return Said("A feature")
        name = re.findall(r"Customers want (\w+)", prompts_in(asked))[0]
        if is_turn_start(asked):
            seconds = self._rework_seconds if self.turns[name] else self._work_seconds
            self.turns[name] += 1
            return call_shell(asked, f"python3 {SCRIPT} {self._action} {seconds:g} {name}")
        if not self.first_turns_ended:
            self._barrier.wait()
        return Said(DONE)

    def _note_end(self) -> None:
        self.first_turns_ended = time.monotonic()
