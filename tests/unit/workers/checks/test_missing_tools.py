"""A change is not blamed while a worker with further programs can still try it."""

import pytest

from codeconvoy.schemas.errors import Relocated
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.machine.relocation import QUICK_SECONDS, FailedTry, Relocation, relocatable


def test_a_slow_task_that_cannot_start_on_two_workers_moves_to_one_with_more_programs():
    slow = FailedTry("first", "host", "the check", 2 * QUICK_SECONDS)
    relocation = Relocation([slow], lambda: ["first", "third"], with_more_programs=lambda: ["third"])
    with relocatable(relocation), pytest.raises(Relocated):
        suspect_tools("the check", "exit status 127", is_unstarted=True)
    assert relocation.suspicion.among == ("third",)
