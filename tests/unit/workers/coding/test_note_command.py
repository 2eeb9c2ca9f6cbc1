"""The command by which the agents of a plan write notes to each other, and the worker's end of it."""

import asyncio
import os
import subprocess

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.parts.step_notes import MAX_NOTE_BYTES, MAX_NOTES_IN_ROUND, StepNote
from codeconvoy.workers.coding.turns.note_command import NoteCommand
from codeconvoy.workers.presets.presets import presets
from tests.support.agents import agent_rounds

FIRST, SECOND = (StepNote(goal_id="g", step="copy", text=text, is_by_agent=True) for text in ("one", "two"))


class Agent:
    """An agent's home, with the notes that its job has."""

    def __init__(self, home):
        self.home = home
        self.of_others = []
        self.sent = []
        self.is_down = False
        self.notes = NoteCommand(home, (FIRST,), self._read, self._send)
        self.notes.install()

    async def _read(self):
        return self.of_others

    async def _send(self, text):
        if self.is_down:
            raise Unavailable("Kafka", "it is down", "Wait")
        self.sent.append(text)

    def run(self, *words):
        environment = {"HOME": str(self.home), "PATH": os.environ["PATH"]}
        command = [self.home / "convoy-note", *words]
        ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        asyncio.run(self.notes.send_written())
        return ended


@pytest.fixture
def agent(tmp_path):
    return Agent(tmp_path)


def test_a_note_is_sent_once_also_after_an_outage(agent):
    agent.is_down = True
    assert agent.run("-n", "100% of ids\\n are `$strings`").returncode == 0
    agent.is_down = False
    agent.run()
    agent.run()
    assert agent.sent == ["-n 100% of ids\\n are `$strings`"]


def test_a_note_that_is_too_long_is_refused(agent):
    refused = agent.run("x" * (MAX_NOTE_BYTES + 1))
    assert (refused.returncode, "Shorten it" in refused.stderr) == (1, True)
    agent.run("x" * MAX_NOTE_BYTES)
    assert agent.sent == ["x" * MAX_NOTE_BYTES]


def test_a_note_too_many_is_refused(agent):
    codes = [agent.run(str(number)).returncode for number in range(MAX_NOTES_IN_ROUND + 1)]
    assert (codes, len(agent.sent)) == ([0] * MAX_NOTES_IN_ROUND + [1], MAX_NOTES_IN_ROUND)


def test_the_notes_of_others_are_printed_and_each_is_in_one_message(agent):
    assert agent.notes.take() == str(FIRST)
    for agent.of_others in ([], [FIRST, SECOND], [SECOND]):  # the projection lags, and later drops a note
        asyncio.run(agent.notes.refresh())
    assert (agent.notes.take(), agent.notes.take()) == (str(SECOND), "")
    assert agent.run().stdout == f"{FIRST}\n{SECOND}\n"
    assert agent.notes.take(is_new_conversation=True) == f"{FIRST}\n{SECOND}"


@pytest.mark.parametrize(("preset", "aside"), [("claude-code", str(SECOND)), ("codex", "")])
def test_a_note_is_in_the_first_message_and_interrupts_no_program(agent, tmp_path, preset, aside):
    run = agent_rounds.Agent(tmp_path).begin(print).run
    run.program.preset = presets()[preset]
    run.notes = agent.notes
    assert str(FIRST) in run._prompt("Do it", "Do it", can_resume=False)[1]
    agent.of_others = [SECOND]
    asyncio.run(run._refresh_inbox())
    assert (run._take_asides(), run.inbox.unread) == (aside, [])
