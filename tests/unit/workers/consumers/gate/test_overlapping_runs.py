"""If runners are idle, the gate's runs overlap. The suite takes 100 s, on a virtual clock."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import NamedTuple

import pytest

from codeconvoy.schemas.parts.gate_records import CheckBegun, CheckEnded, CheckOutcome
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from tests.simulation.gate_job import GateJob, Goal
from tests.simulation.gate_project import Project, Trait

SOUND = [Trait.SOUND]
BROKEN_AT_FIRST = [Trait.BROKEN, Trait.SOUND]


class Run(NamedTuple):
    tasks: str
    """The names of its changes, which are single letters."""
    outcome: CheckOutcome
    began: float
    ended: float


def job_of(goals: Sequence[Goal], width: int = 3, seconds: float = 100, has_recheck: bool = False) -> GateJob:
    """The goals that end at the same time are queued in their order."""
    goals = [replace(goal, ends_at=goal.ends_at + index / 100) for index, goal in enumerate(goals)]
    project = Project(Random(0), has_report=has_recheck, has_recheck=has_recheck, seconds=seconds)
    return GateJob(project, {"base": Trait.SOUND}, goals, width)


def play(job: GateJob) -> list[Run]:
    """Play a job, and return its runs of the whole check in the order in which they began."""
    assert job.play().problems == []
    records = job.log.records
    ends = {record.payload.run_id: record for record in records if isinstance(record.payload, CheckEnded)}
    runs = []
    for record in records:
        if isinstance(begun := record.payload, CheckBegun) and not begun.is_recheck:
            end = ends[begun.run_id]
            runs.append(
                Run("".join(begun.tasks), end.payload.outcome, record.timestamp / 1000, end.timestamp / 1000)
            )
    return runs


def count_most_at_once(runs: Sequence[Run]) -> int:
    return max(sum(other.began <= run.began < other.ended for other in runs) for run in runs)


def test_the_next_run_starts_while_the_last_is_going_and_survives_its_landing():
    job = job_of([Goal("a", 0, SOUND), Goal("b", 30, SOUND)])
    first, second = play(job)
    assert (first.tasks, second.tasks) == ("a", "ab")
    assert second.began < first.ended < second.ended
    assert job.answered_at == {"a": [first.ended], "b": [second.ended]}


def test_the_next_run_waits_if_no_runner_is_idle():
    first, second = play(job_of([Goal("a", 0, SOUND), Goal("b", 30, SOUND)], width=1))
    assert (first.tasks, second.tasks, second.began) == ("a", "b", first.ended)


@pytest.mark.parametrize(("seconds", "runs_at_once"), [(4.5, 1), (5.5, 3)])
def test_a_suite_under_five_seconds_gets_no_further_runs(seconds, runs_at_once):
    goals = [Goal(name, 0, BROKEN_AT_FIRST if name == "f" else SOUND) for name in "abcdefgh"]
    assert count_most_at_once(play(job_of(goals, seconds=seconds))) == runs_at_once


def test_a_needed_run_takes_its_place_before_idle_runners_are_counted():
    goals = [Goal(name, 0, BROKEN_AT_FIRST if name == "d" else SOUND) for name in "abcd"]
    assert count_most_at_once(play(job_of(goals, width=1))) == 1


def test_a_run_on_top_of_a_failed_one_is_stopped():
    goals = [Goal("a", 0, SOUND), Goal("b", 30, BROKEN_AT_FIRST), Goal("c", 60, SOUND)]
    _, failed, useless, *_ = play(job_of(goals))
    assert (failed.tasks, failed.outcome) == ("ab", CheckOutcome.FAILED)
    assert (useless.tasks, useless.outcome, useless.ended) == ("abc", CheckOutcome.CANCELLED, failed.ended)


def test_a_later_run_that_passes_first_lands_at_once_and_stops_the_earlier_ones():
    job = job_of([Goal("a", 0, SOUND), Goal("b", 30, SOUND)])
    check = job._check

    async def pass_quickly_with_b(request):
        return await (
            asyncio.sleep(10, CheckRun(CheckOutcome.PASSED)) if request.prefix == 2 else check(request)
        )

    job._check = pass_quickly_with_b
    useless, passed = play(job)
    assert (useless.outcome, useless.ended) == (CheckOutcome.CANCELLED, passed.ended)
    assert job.answered_at == {"a": [passed.ended], "b": [passed.ended]}


def test_a_run_that_has_waited_for_an_idle_runner_counts_as_soon_as_it_ends():
    goals = [Goal(name, 0, BROKEN_AT_FIRST if name == "d" else SOUND) for name in "abcd"]
    job = job_of(goals, width=1)
    job.loop.call_at(120, setattr, job, "width", 3)
    check = job._check

    async def pass_quickly_with_c(request):
        return await (
            asyncio.sleep(10, CheckRun(CheckOutcome.PASSED)) if request.prefix == 3 else check(request)
        )

    job._check = pass_quickly_with_c
    passed = next(run for run in play(job) if run.tasks == "abc")
    assert job.answered_at["c"][0] <= passed.ended + 1


def test_a_withdrawn_change_gets_no_further_runs():
    goals = [Goal(name, 0, BROKEN_AT_FIRST if name == "d" else SOUND) for name in "abd"]
    goals.insert(2, Goal("c", 0, SOUND, corrected_at=120))
    job = job_of(goals)
    # Until it comes again, after 30 s.
    assert [run for run in play(job) if "c" in run.tasks and 122 < run.began < 150] == []


def test_a_culprit_in_the_middle_is_told_before_the_changes_in_front_of_it_land():
    goals = [Goal("a", 0, SOUND), Goal("b", 0, BROKEN_AT_FIRST), Goal("c", 0, SOUND)]
    job = job_of(goals, has_recheck=True)
    failed, without_culprit, *_ = play(job)
    assert (failed.tasks, without_culprit.tasks) == ("abc", "ac")
    assert job.answered_at["b"][0] <= without_culprit.began
    assert (job.shown_early, job.lost_rounds) == (["b"], [])


def test_a_change_that_fails_only_with_an_earlier_one_is_told_once_that_has_landed():
    goals = [Goal("a", 0, [Trait.LEFT]), Goal("b", 0, [Trait.RIGHT, Trait.SOUND]), Goal("c", 0, SOUND)]
    job = job_of(goals, has_recheck=True)
    play(job)
    assert job.answered_at["a"][0] <= job.answered_at["b"][0]
    assert job.shown_early == ["b"]


def test_the_others_are_checked_beside_a_proof_and_land_when_the_suspect_has_left():
    stubborn = Goal("a", 0, [Trait.BROKEN, Trait.BROKEN, Trait.SOUND])
    job = job_of([stubborn, Goal("b", 120, SOUND)])
    runs = play(job)
    (others,) = [run for run in runs if run.tasks == "b" and run.outcome is CheckOutcome.PASSED]
    _, blamed_at, _ = job.answered_at["a"]
    assert others.ended <= blamed_at
    assert job.answered_at["b"] == [blamed_at]


@pytest.mark.parametrize(("width", "lands_early"), [(4, True), (2, False)])
def test_after_a_rejection_idle_runners_land_the_changes_before_a_second_culprit(width, lands_early):
    goals = [
        Goal(name, 0 if name == "a" else 98, BROKEN_AT_FIRST if name in "af" else SOUND) for name in "abcdef"
    ]
    job = job_of(goals, width, has_recheck=True)
    second_failure = next(run for run in play(job) if "f" in run.tasks and run.outcome is CheckOutcome.FAILED)
    assert (job.answered_at["b"][0] < second_failure.ended + 50) == lands_early


def test_with_idle_runners_the_others_do_not_wait_for_a_repair():
    job = job_of([Goal("a", 0, BROKEN_AT_FIRST), Goal("b", 0, SOUND)], has_recheck=True)
    _, without_culprit, *_ = play(job)
    assert (without_culprit.tasks, without_culprit.began) == ("b", job.answered_at["a"][0])
