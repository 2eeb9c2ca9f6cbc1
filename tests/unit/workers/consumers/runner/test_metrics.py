"""A runner's metrics show whether it could take a piece, and for how long a retest has run."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.schemas.parts.pull_records import Retest
from codeconvoy.schemas.tasks import RetestWork
from codeconvoy.workers.checks.runs import cores
from codeconvoy.workers.checks.runs.shards import Cost
from codeconvoy.workers.consumers.runner import retests
from codeconvoy.workers.consumers.runner.metrics import RunnerMetrics
from tests.support.worlds.task_world import a_task


@pytest.fixture
def own_cores(monkeypatch, tmp_path):
    monkeypatch.setattr(cores, "count_cores", lambda: 1)
    return cores.Cores(tmp_path)


def follow(own_cores, *, is_well=True, waiting_runs=0, retest_age=0.0):
    """Return a function that reads a metric of the pool `api`."""
    registry = CollectorRegistry()
    RunnerMetrics(registry).follow(
        "api", lambda: is_well, own_cores, lambda: waiting_runs, lambda: retest_age
    )
    return lambda name, **labels: registry.get_sample_value(f"convoy_{name}", {"pool": "api", **labels})


def states(read):
    return [state for state in ("busy", "idle") if read("runners", state=state)]


def test_a_runner_is_busy_during_a_piece_and_counts_its_seconds(own_cores):
    read = follow(own_cores)
    with own_cores.book(Cost(60)):
        assert states(read) == ["busy"]
    assert states(read) == ["idle"]
    assert read("check_seconds_total") > 0


def test_a_sick_runner_is_not_idle(own_cores):
    assert states(follow(own_cores, is_well=False)) == []


def test_a_runner_is_not_idle_while_another_worker_has_all_cores_of_its_machine(own_cores, tmp_path):
    with cores.Cores(tmp_path).book(Cost(60)):
        assert states(follow(own_cores)) == []


def test_the_waiting_pieces_include_the_runs_that_gates_would_start(own_cores):
    read = follow(own_cores, waiting_runs=2, retest_age=7.0)
    with own_cores.tracking_waiting_pieces(lambda: 3):
        assert (read("pieces_waiting"), read("retest_age_seconds")) == (5, 7)


def test_a_retest_has_an_age_only_while_it_runs(monkeypatch):
    clock = Mock(return_value=100.0)
    monkeypatch.setattr(retests, "time", Mock(monotonic=clock))
    jobs = Mock(pull_requests=AsyncMock(return_value={}))
    runner = retests.Retests(jobs, Mock(), Mock(), Mock(), AsyncMock(), redact=str)
    ages = []

    async def conflict_after_a_minute(*_):
        clock.return_value += 60
        ages.append(runner.measure_age())

    monkeypatch.setattr(retests, "read_trial_merge", conflict_after_a_minute)
    work = RetestWork(retest=Retest(head="h", base="b"), checks=())
    asyncio.run(runner.run(a_task(work, role="runner"), work))
    assert [*ages, runner.measure_age()] == [60, 0]
