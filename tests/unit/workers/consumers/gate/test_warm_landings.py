"""On a local branch, a batch lands after a warm run if further goals are to come."""

import asyncio
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.parts.gate_records import (
    CacheMisled,
    CheckOutcome,
    DirectoryCheck,
    GateConfigured,
    HeadChecked,
)
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.result.last_check import Control
from tests.simulation.gate_job import GateJob, Goal
from tests.simulation.gate_project import Project, Trait

LAST = Goal("last", 999, [Trait.SOUND])


def a_job(*goals: Goal, **settings) -> GateJob:
    job = GateJob(Project(Random(0), seconds=50, warm_share=0.1), {"base": Trait.SOUND}, goals)
    configure(job, **settings)
    return job.on_local_branch()


def configure(job: GateJob, **settings) -> None:
    job.log.add(job.record(GateConfigured(settings=replace(job.log.workspace.base.gate, **settings)), ""))


def runs_of(job: GateJob) -> str:
    """Play a job, and spell its runs: `w` with caches, `s` from scratch, and `h` for the head alone."""
    assert job.play().problems == []
    return "".join("w" if run.is_warm else "s" if run.prefix else "h" for run in job.requests)


def test_only_the_last_batch_runs_from_scratch():
    job = a_job(Goal("a", 0, [Trait.SOUND]), Goal("b", 99, [Trait.SOUND]), LAST)
    assert runs_of(job) == "wws"
    assert [job.state.is_warm_at(change) for change in range(4)] == [False, True, True, False]
    assert job.state.pushable == 3


def test_a_lone_goal_needs_one_run():
    job = a_job(LAST)
    assert (runs_of(job), job.state.first_warm) == ("s", None)


@pytest.mark.parametrize(
    ("settings", "runs"),
    [
        ({"prepare": "install", "prepare_inputs": ("lock",)}, "ws"),
        ({"prepare": "install", "prepare_inputs": ("a",)}, "ss"),
        ({"prepare": "install"}, "ss"),
        ({"other_checks": (DirectoryCheck(directory="web", prepare="install"),)}, "ss"),
    ],
)
def test_an_edit_of_an_input_of_prepare_runs_from_scratch(settings, runs):
    assert runs_of(a_job(Goal("a", 0, [Trait.SOUND]), LAST, **settings)) == runs


@pytest.mark.parametrize("misled", [CacheMisled(job_id="j"), CacheMisled(job_id="old", is_for_result=True)])
def test_nothing_lands_warm_once_caches_have_misled(misled):
    job = a_job(Goal("a", 0, [Trait.SOUND]), LAST)
    job.log.add(job.record(misled, ""))
    assert runs_of(job) == "ss"


def test_a_campaign_runs_each_batch_from_scratch():
    job = a_job(Goal("a", 0, [Trait.SOUND]), LAST)
    job.spec = replace(job.spec, until="lint")
    assert runs_of(job) == "ss"


def test_a_broken_change_among_others_costs_no_install_and_no_round():
    versions = ([Trait.SOUND], [Trait.BROKEN, Trait.SOUND], [Trait.SOUND])
    job = a_job(*(Goal(f"new{n}", n / 10, traits) for n, traits in enumerate(versions)), LAST)
    assert runs_of(job).lstrip("w") == "s"
    assert (job.shown_early, job.lost_rounds) == (["new1"], [])


def test_a_change_that_fails_only_with_caches_lands_from_scratch():
    job = a_job(Goal("stale", 0, [Trait.STALE_FAILURE]), LAST)
    assert (runs_of(job), job.lost_rounds, job.state.first_warm) == ("wwss", [], None)


def test_the_last_goal_is_not_shown_the_failure_of_a_warm_head():
    job = a_job(Goal("stale", 0, [Trait.STALE_PASS]), LAST)
    assert runs_of(job) == "wshw"
    assert (job.shown_early, job.state.green, job.state.pushable) == ([], 2, 0)
    assert not job.last_check(is_fresh=True).passed
    assert job.state.distrusts_caches


@pytest.mark.parametrize(
    ("is_closed", "branch", "runs"),
    [(False, CheckOutcome.PASSED, 0), (True, CheckOutcome.PASSED, 2), (False, CheckOutcome.FAILED, 2)],
)
def test_a_failure_that_the_gate_has_seen_is_not_shown_again_before_the_search(is_closed, branch, runs):
    job = a_job(Goal("stale", 0, [Trait.STALE_PASS]), LAST).play()
    state = SimpleNamespace(**vars(asyncio.run(job.job("j"))), ends_as=None, is_closed=is_closed)
    job.job = AsyncMock(return_value=state)
    control = Control(AsyncMock(return_value=CommandOutcome(branch, "")), (), has_passed=True)
    job.requests.clear()
    assert not job.last_check(AsyncMock(return_value=control), is_fresh=True).passed
    assert len(job.requests) == runs


def test_a_broken_last_goal_is_shown_its_failure_once_the_warm_head_has_passed():
    job = a_job(Goal("a", 0, [Trait.SOUND]), Goal("last", 999, [Trait.BROKEN, Trait.SOUND]))
    assert (runs_of(job), job.shown_early, job.state.distrusts_caches) == ("wshs", ["last"], False)


@pytest.mark.parametrize("way", ["switched off", "excused"])
def test_a_warm_tip_is_released_without_a_pass(way):
    job = a_job(Goal("stale", 0, [Trait.STALE_PASS]), LAST).play()
    if way == "excused":
        job.log.add(job.record(HeadChecked(head=2, passed=False, is_excused=True), ""))
    else:
        configure(job, fresh_check=False)
    assert job.state.pushable == 2
