"""A kill reads the same, whoever reports it."""

import pytest

from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.coding.turns.failures import failure_of
from codeconvoy.workers.coding.turns.turn import Ended, Progress
from codeconvoy.workers.machine.run_program import ProgramFailed, run_program
from codeconvoy.workers.presets.presets import presets
from tests.support.waits import WAIT_SECONDS

KILLED = "exit status 137 (killed by SIGKILL, perhaps for lack of memory)"


@pytest.mark.parametrize(
    ("status", "words"),
    [
        (137, KILLED),
        (-9, KILLED),
        (139, "exit status 139 (killed by SIGSEGV)"),
        (-10, "exit status 138 (killed by signal 10)"),
        *((status, f"exit status {status}") for status in (0, 9, 128, 129, 255)),
    ],
)
def test_a_signal_is_named_in_the_status_of_python_and_of_a_shell(status, words):
    assert describe_status(status) == words


def test_a_killed_agent_is_reported_as_killed_unless_its_time_was_up():
    preset = presets()["claude-code"]
    assert KILLED in failure_of(preset, Ended(Progress(), 137)).reason
    assert "killed" not in failure_of(preset, Ended(Progress(), 137, timed_out=True)).reason


def test_a_killed_program_is_reported_as_killed():
    with pytest.raises(ProgramFailed) as failed:
        run_program(["sh", "-c", "kill -9 $$"], WAIT_SECONDS).check()
    assert str(failed.value) == f"sh has ended with {KILLED}"
