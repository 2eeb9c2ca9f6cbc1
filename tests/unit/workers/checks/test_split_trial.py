"""When `convoy init` lets shards replace a whole command."""

from dataclasses import replace

import pytest

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.preflight.split_trial import find_obstacle, find_split_fault, is_slow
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


@pytest.mark.parametrize(
    ("trial", "obstacle"),
    [
        (PASSED, ""),
        (STOPPED, ""),
        (replace(FAILED, passed_commands=frozenset({"api"})), ""),
        (FAILED, "it fails"),
        (replace(STOPPED, last_output_seconds=5), "it had stopped printing, and may hang"),
    ],
)
def test_no_time_is_spent_on_a_command_that_fails_or_hangs(trial, obstacle):
    assert find_obstacle(trial, "api").partition(".")[0] == obstacle
