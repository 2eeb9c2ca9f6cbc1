"""The rule by which agents' checks, hooks, testers and the gate blame a change."""

import asyncio
from itertools import count

import pytest

from codeconvoy.workers.checks.blame import Blame, Observation, assign_blame, investigate


def blame_for(*, is_faulty=False, outage=()):
    """Return the conclusion and the number of runs. All runs whose number is in `outage` fail."""
    runs = count(1)

    async def fails_with():
        return next(runs) in outage or is_faulty

    async def passes_without():
        return next(runs) not in outage

    return asyncio.run(investigate(fails_with, passes_without)), next(runs) - 1


def test_a_sound_change_costs_one_run_and_a_faulty_one_three():
    assert blame_for() == (Blame.NONE, 1)
    assert blame_for(is_faulty=True) == (Blame.CHANGE, 3)


@pytest.mark.parametrize("outage", [range(first, end) for first in (1, 2, 3) for end in range(first + 1, 5)])
def test_no_single_outage_blames_a_sound_change(outage):
    assert blame_for(outage=outage)[0] in (Blame.NONE, Blame.BASELINE)


def test_a_pass_from_before_the_first_failure_is_no_evidence():
    history = [Observation.PASSES_WITHOUT, Observation.FAILS_WITH, Observation.FAILS_WITH]
    assert assign_blame(history) is Blame.RUN_WITHOUT
