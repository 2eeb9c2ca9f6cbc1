"""A change waits a little for agents that still work, so that they share a run of the check."""

from random import Random

import pytest

from tests.simulation.gate_job import GateJob, Goal
from tests.simulation.gate_project import Project, Trait


def play(*ends: float) -> GateJob:
    goals = [Goal(f"new{number}", end, [Trait.SOUND]) for number, end in enumerate(ends)]
    return GateJob(Project(Random(0), seconds=50), {"base": Trait.SOUND}, goals).play()


@pytest.mark.parametrize(("second_end", "batches"), [(9, [2]), (11, [1, 1])])
def test_a_change_waits_for_a_fifth_of_a_run(second_end, batches):
    assert [request.prefix for request in play(0, second_end).requests] == batches


@pytest.mark.parametrize(
    ("others", "first_batch"),
    [
        pytest.param([(60, (5, 55))], 2, id="it comes soon after its check"),
        pytest.param([(60, (5, 45))], 1, id="its agent works again"),
        pytest.param([(110, (5, 110))], 1, id="its check takes over two runs"),
        pytest.param([(60, (5, 55)), (70, (0, 0))], 1, id="another agent still works"),
    ],
)
def test_a_change_waits_for_the_last_ones_while_they_are_checked_after_their_turns(others, first_batch):
    goals = [Goal(f"new{end}", end, [Trait.SOUND], checks) for end, checks in [(0, (0, 0)), *others]]
    job = GateJob(Project(Random(0), seconds=50), {"base": Trait.SOUND}, goals).play()
    assert job.requests[0].prefix == first_batch


def test_the_last_change_of_a_job_does_not_wait():
    assert play(0).loop.time() == 50
