"""When `convoy init` lets shards replace a whole command."""

from dataclasses import replace

import pytest

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.preflight.split_trial import (
    choose_time_limit,
    find_split_fault,
    has_failed,
    is_slow,
)
from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.shards import Shard

PASSED = CommandOutcome(CheckOutcome.PASSED)
FAILED = CommandOutcome(CheckOutcome.FAILED, cause="coverage is too low")
STOPPED = CommandOutcome(CheckOutcome.TIMED_OUT, seconds=180, last_output_seconds=170)


def report(names):
    """Return a report with a test for each letter. A capital one is skipped."""
    passed = frozenset(ReportedTest("", name) for name in names if name.islower())
    return JunitReport(passed, skipped=frozenset(ReportedTest("", name) for name in names if name.isupper()))


def shards(*ended):
    outcomes = (replace(PASSED, junit=report(one)) if isinstance(one, str) else one for one in ended)
    return {Shard(number, len(ended)): outcome for number, outcome in enumerate(outcomes, 1)}


@pytest.mark.parametrize(
    ("ended", "fault"),
    [
        (shards("a", "b", "c"), ""),
        (shards("aX", "bcX", PASSED), ""),
        (shards("ab", FAILED, "c"), "shard 2 of 3 fails: coverage is too low"),
        (shards("a", "", "c"), "no shard runs 'b'"),
        (shards("a", "B", "c"), "no shard runs 'b'"),
        (shards("ab", "b", "c"), "several shards run 'b'"),
        (shards("a", "b", "cd"), "only a shard runs 'd'"),
        (shards("abc", "X", PASSED), "one shard gets all of its tests"),
    ],
)
def test_the_shards_must_pass_and_run_each_test_once(ended, fault):
    assert find_split_fault(report("abcX"), ended) == fault


def test_only_a_command_of_over_a_minute_is_slow():
    trial = replace(PASSED, durations={"lint": 60.0, "api": 61.0})
    assert [is_slow(trial, name) for name in ("lint", "api", "unstarted")] == [False, True, False]


def test_only_a_command_that_has_failed_is_not_tried():
    assert has_failed(FAILED, "api")
    beside_a_failure = replace(FAILED, passed_commands=frozenset({"api"}))
    assert not any(has_failed(trial, "api") for trial in (PASSED, STOPPED, beside_a_failure))


def test_a_command_that_may_hang_gets_less_time():
    silent = replace(STOPPED, last_output_seconds=5)
    trials = (silent, STOPPED, replace(silent, status=CheckOutcome.PASSED))
    assert [choose_time_limit(trial) / 3600 for trial in trials] == [0.5, 3, 3]
