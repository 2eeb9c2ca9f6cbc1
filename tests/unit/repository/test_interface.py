"""Every name that a released version offered is still there. Keep the name; never edit a recorded list."""

import inspect
import re

import pytest

from tests.support.interface import PYTHON, call_break, names, python_break, python_names
from tests.support.processes.recordings import RECORDINGS

RECORDED = {line for path in RECORDINGS.glob("*/interface.txt") for line in path.read_text().splitlines()}


def test_no_command_flag_field_setting_topic_or_metric_is_gone():
    recorded = {line for line in RECORDED if not line.startswith(PYTHON)}
    assert "command convoy run" in recorded
    assert sorted(recorded - set(names())) == []


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_python_names_can_be_imported_and_called_as_before():
    breaks = {line: python_break(line) for line in RECORDED if line.startswith(PYTHON)}
    assert breaks
    assert not any(breaks.values()), "\n".join(f"{why}: {line}" for line, why in breaks.items() if why)


def test_the_manual_lists_every_python_name_that_was_offered():
    def bare(lines):
        return {re.match(r".*?:(\w+)", line)[1] for line in lines if line.startswith(PYTHON)}

    assert bare(RECORDED) - bare(python_names()) == set()


@pytest.mark.parametrize("name", ["gone:Role", "roles:Gone", "roles:Role.gone", "roles:Role(gone)"])
def test_a_missing_python_name_is_noticed(name):
    assert python_break(f"{PYTHON}codeconvoy.schemas.{name}")


@pytest.mark.parametrize(
    ("function", "breaks"),
    [
        (lambda a, b=0, added=0: 0, False),
        (lambda a=0, b=0: 0, False),
        (lambda a, added=0, b=0: 0, True),
        (lambda a, b=0, *, added: 0, True),
        (lambda a, renamed=0: 0, True),
        (lambda a, *, b=0: 0, True),
        (lambda a, b: 0, True),
    ],
)
def test_parameters_may_change_only_if_old_calls_still_fit(function, breaks):
    assert bool(call_break(inspect.signature(lambda a, b=0: 0), function)) == breaks
