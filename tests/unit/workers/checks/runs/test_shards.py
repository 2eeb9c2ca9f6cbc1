"""How many shards a command gets, where they fit, and how their outcomes are joined."""

from dataclasses import replace

import pytest

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.runs.junit import JunitReport
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Prerequisite, Provenance, Usage
from codeconvoy.workers.checks.runs.shards import (
    MAX_SHARDS,
    UNMEASURED,
    WHOLE,
    Cost,
    MeasuredRun,
    Room,
    Shard,
    count_all_places,
    count_places,
    count_shards,
    estimate_cost,
    join_shards,
    measure_run,
)
from tests.support.worlds.gate_world import report_of

GIGABYTE = 1024**3
IDLE = Room("a", cores=4, idle_cores=4, memory_bytes=8 * GIGABYTE, commands=0)
ONE_CORE = Usage(cores=1.0)
CRASHED = CommandOutcome(CheckOutcome.FAILED, "Killed", exit_code=137)
HUNG = CommandOutcome(CheckOutcome.TIMED_OUT, "waits", exit_code=137, seconds=60)


def passed(*tests, **fields):
    return CommandOutcome(CheckOutcome.PASSED, "ok", report_of((), tests) if tests else None, **fields)


def failed(*tests, **fields):
    return CommandOutcome(CheckOutcome.FAILED, "not ok", report_of(tests, ["other"]), exit_code=1, **fields)


def join(*outcomes):
    """Join the outcomes of all shards, of which the last has ended first."""
    ended = [(Shard(number, len(outcomes)), outcome) for number, outcome in enumerate(outcomes, 1)]
    return join_shards(dict(reversed(ended)))


# Costs and counts ---------------------------------------------------------------------------------


def test_a_command_that_has_never_run_has_no_cost():
    assert estimate_cost({}) is None


@pytest.mark.parametrize(
    ("seconds", "work", "start"),
    [
        pytest.param({1: 120}, 120, 0, id="one run shows no start"),
        pytest.param({1: 120, 5: 520}, 20, 100, id="each further shard builds"),
        pytest.param({2: 120, 4: 140}, 100, 10, id="both runs were split"),
        pytest.param({1: 120, 5: 100}, 120, 0, id="the split run was quicker"),
        pytest.param({2: 120, 3: 500}, 0, 60, id="the split run was disturbed"),
    ],
)
def test_runs_with_different_numbers_of_shards_show_what_a_start_costs(seconds, work, start):
    cost = estimate_cost({shards: MeasuredRun(total, ONE_CORE) for shards, total in seconds.items()})
    assert (cost.work_seconds, cost.start_seconds) == (work, start)


@pytest.mark.parametrize(("used", "cores"), [(0.1, 0), (0.5, 1), (1.1, 1), (3.5, 4)])
def test_a_command_needs_the_most_cores_and_memory_that_it_has_used(used, cores):
    cost = estimate_cost({1: MeasuredRun(60, Usage(used, 5)), 2: MeasuredRun(60, Usage(0.05, 7))})
    assert (cost.cores, cost.memory_bytes) == (cores, 7)


def test_a_run_is_measured_by_the_sum_of_its_times_and_the_usage_of_one_shard():
    shards = [passed(seconds=10, usage=Usage(1.0, 5)), failed("a", seconds=20, usage=Usage(2.0, 3)), HUNG]
    assert measure_run(shards, len(shards)) == MeasuredRun(90, Usage(1.5, 5), is_minimum=True)


def test_a_command_that_was_too_short_to_be_sampled_counts_as_one_core():
    assert measure_run([passed(seconds=1)], 1) == MeasuredRun(1, ONE_CORE)


def test_a_run_that_has_crashed_before_its_tests_is_not_measured():
    assert measure_run([passed(seconds=10), CRASHED], 2) is None


def test_a_stopped_run_is_a_minimum_that_counts_only_until_a_run_has_passed():
    stopped = measure_run([CommandOutcome(CheckOutcome.TIMED_OUT, seconds=180)], 3)
    assert estimate_cost({3: stopped}) == Cost(540, is_minimum=True)
    assert estimate_cost({3: stopped, 1: MeasuredRun(60, ONE_CORE)}) == Cost(60)


@pytest.mark.parametrize(
    ("room", "cost", "places"),
    [
        pytest.param(IDLE, Cost(60), 4, id="one for each core"),
        pytest.param(IDLE, Cost(60, cores=2), 2, id="a shard uses two cores"),
        pytest.param(IDLE, UNMEASURED, 1, id="a shard uses more cores than there are"),
        pytest.param(IDLE, Cost(60, memory_bytes=2 * GIGABYTE), 2, id="half of the memory is planned"),
        pytest.param(IDLE, Cost(60, memory_bytes=9 * GIGABYTE), 1, id="one shard always fits"),
        pytest.param(replace(IDLE, idle_cores=1), Cost(60), 1, id="another worker uses the machine"),
        pytest.param(replace(IDLE, idle_cores=0, commands=1), Cost(60, cores=0), 3, id="a shard only waits"),
        pytest.param(replace(IDLE, commands=5), Cost(60), 0, id="the runner is overloaded"),
        pytest.param(IDLE, None, 1, id="unmeasured, on an idle runner"),
        pytest.param(replace(IDLE, commands=1), None, 0, id="unmeasured, on a busy runner"),
    ],
)
def test_the_places_of_a_runner(room, cost, places):
    assert count_places(room, cost) == places


def test_runners_on_one_machine_share_its_idle_cores():
    assert count_all_places([IDLE, IDLE, replace(IDLE, machine="b")], Cost(60)) == 8


@pytest.mark.parametrize(
    ("cost", "here", "places", "install", "shards"),
    [
        pytest.param(Cost(600), 4, 12, 0, 12, id="a long suite uses every place"),
        pytest.param(Cost(20), 4, 12, 0, 4, id="no shard is under five seconds"),
        pytest.param(Cost(4), 4, 12, 0, 1, id="a quick suite stays whole"),
        pytest.param(Cost(100, start_seconds=100), 1, 12, 0, 4, id="each shard builds"),
        pytest.param(Cost(100), 1, 12, 200, 2, id="each runner installs"),
        pytest.param(Cost(100), 4, 12, 200, 4, id="the shards of this runner share its install"),
        pytest.param(Cost(600), 0, 0, 0, 1, id="no place is idle"),
        pytest.param(Cost(9_000), 4, 500, 0, MAX_SHARDS, id="the limit"),
        pytest.param(None, 1, 3, 0, 3, id="an unmeasured suite uses every idle runner"),
        pytest.param(None, 0, 0, 0, 1, id="an unmeasured suite without a place"),
    ],
)
def test_the_number_of_shards(cost, here, places, install, shards):
    assert count_shards(cost, here, places, install) == shards


# Joining ------------------------------------------------------------------------------------------


def test_the_outcome_of_an_unsplit_command_stays_as_it_is():
    assert join_shards({WHOLE: CRASHED}) is CRASHED


def test_shards_that_pass_count_as_one_run_with_all_their_tests():
    joined = join(passed("a", seconds=3, tests_passed=1), passed("b", "c", seconds=5, tests_passed=2))
    assert joined.has_passed
    assert joined.junit == report_of((), "abc")
    assert (joined.tests_passed, joined.seconds, joined.whole_seconds) == (3, 5, 8)
    assert joined.output == "[shard 1 of 2]\nok\n\n[shard 2 of 2]\nok"


def test_a_shard_without_tests_needs_no_report():
    assert join(passed("a"), passed()).junit == report_of((), "a")


def test_a_failure_names_the_tests_of_all_shards_and_shows_only_the_failed_shards():
    joined = join(failed("first"), passed("b"), failed("third"))
    assert (joined.status, joined.name_failed_tests()) == (CheckOutcome.FAILED, ["first", "third"])
    assert "first" in joined.cause
    assert "third" in joined.cause
    assert joined.output == "[shard 1 of 3]\nnot ok\n\n[shard 3 of 3]\nnot ok"


@pytest.mark.parametrize("other", [passed("a"), failed("known")])
def test_a_shard_that_has_crashed_without_a_report_spoils_the_joined_report(other):
    joined = join(other, CRASHED)
    assert not joined.has_passed
    assert joined.junit == JunitReport(problem="shard 2 of 2 has failed, and wrote no report")


def test_a_known_failure_does_not_excuse_a_shard_that_has_crashed_after_its_report():
    joined = join(failed("known"), replace(CRASHED, junit=report_of((), "b")))
    assert joined.name_failed_tests() == ["check::a shard", "known"]


def test_one_unreadable_report_spoils_the_joined_report():
    unreadable = JunitReport(problem="it is cut off")
    assert join(failed("known"), replace(CRASHED, junit=unreadable)).junit == unreadable


def test_a_shard_that_hangs_makes_the_command_time_out_without_a_report():
    joined = join(failed("a", seconds=90), HUNG)
    assert (joined.status, joined.junit, joined.seconds) == (CheckOutcome.TIMED_OUT, None, 60)


def test_a_missing_program_is_not_hidden_by_a_failed_test():
    assert join(failed("a"), replace(CRASHED, exit_code=127)).may_lack_tool


def test_a_shard_that_could_not_start_stands_for_the_command():
    unstarted = CommandOutcome.without(Prerequisite.SERVICE, "no database", "no database")
    assert join(failed("a"), unstarted) is unstarted


def test_a_run_is_from_scratch_only_if_every_shard_is():
    fresh = passed(provenance=Provenance(is_fresh=True))
    assert join(fresh, fresh).provenance.is_fresh
    assert not join(fresh, passed()).provenance.is_fresh
