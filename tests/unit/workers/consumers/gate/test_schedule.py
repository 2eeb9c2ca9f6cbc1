"""Which runs go on, start or stop beside the search's next move, and how each is split."""

from dataclasses import replace

import pytest

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.runs.shards import Shard
from codeconvoy.workers.checks.spread import Split
from codeconvoy.workers.consumers.gate.evidence import CheckRun, Evidence, Standing
from codeconvoy.workers.consumers.gate.schedule import Schedule, choose_split, is_search, schedule_runs
from codeconvoy.workers.consumers.gate.search import StartRun

PASSED = CheckRun(CheckOutcome.PASSED)
FAILED = CheckRun(CheckOutcome.FAILED, order=1)
SECOND_OF_THREE = Split({"tests": 3}, frozenset({("tests", Shard(2, 3))}))
FAILED_IN_SHARD = replace(FAILED, split=SECOND_OF_THREE)


def stack_of(size, runs=None, **fields) -> Evidence:
    """Return the evidence of a stack on a green head. `runs` has the further runs by their prefixes."""
    on_prefix = [list((runs or {}).get(prefix, ())) for prefix in range(size + 1)]
    on_prefix[0].insert(0, PASSED)
    return Evidence(on_prefix, **{"has_head_passed": True, **fields})


def test_the_first_run_is_needed_and_welcomes_further_changes():
    assert schedule_runs(stack_of(1), StartRun(1), []) == Schedule(StartRun(1), welcomes_arrivals=True)


def test_earlier_runs_go_on_and_the_new_one_is_spare():
    schedule = schedule_runs(stack_of(3), StartRun(3), [StartRun(2), StartRun(1)])
    assert schedule == Schedule(StartRun(1), (StartRun(2),), (StartRun(3),), welcomes_arrivals=True)


def test_the_whole_stack_gets_a_spare_run_beside_its_first_change():
    assert schedule_runs(stack_of(3), StartRun(1), []).spare == (StartRun(3),)


def test_whole_runs_go_on_beside_a_recheck():
    recheck = StartRun(1, ("test",))
    running = [StartRun(3), StartRun(0), StartRun(2, ("test",))]
    assert schedule_runs(stack_of(3, {2: [FAILED]}), recheck, running) == Schedule(recheck, (StartRun(3),))


def test_only_the_runs_below_a_failure_go_on():
    running = [StartRun(1), StartRun(2), StartRun(3)]
    assert schedule_runs(stack_of(3, {2: [FAILED]}), StartRun(1), running) == Schedule(StartRun(1))


@pytest.mark.parametrize(
    ("running", "needed", "spare"), [([], 4, [2, 6, 1, 3, 5, 7]), ([StartRun(2)], 2, [5, 3, 6, 1, 4, 7])]
)
def test_idle_runners_halve_the_widest_gaps_of_a_bisection(running, needed, spare):
    schedule = schedule_runs(stack_of(9, {8: [FAILED]}), StartRun(4, is_bisection=True), running)
    assert (schedule.needed.prefix, [run.prefix for run in schedule.spare]) == (needed, spare)


@pytest.mark.parametrize("prefix", [0, 1])
@pytest.mark.parametrize(
    ("size", "is_proof", "may_skip"), [(2, True, True), (1, True, False), (2, False, False)]
)
def test_only_the_other_changes_may_run_beside_a_proof(prefix, size, is_proof, may_skip):
    move = StartRun(prefix, is_proof=is_proof)
    schedule = schedule_runs(stack_of(size, {1: [FAILED]}), move, [StartRun(size)])
    assert schedule == Schedule(move, may_skip_suspect=may_skip)


@pytest.mark.parametrize(
    "evidence",
    [
        pytest.param(stack_of(2, {0: [FAILED]}), id="the head fails"),
        pytest.param(stack_of(2, first=Standing(is_slow=True)), id="the first change is slow"),
    ],
)
def test_runs_do_not_overlap_if(evidence):
    assert schedule_runs(evidence, StartRun(2), [StartRun(1)]) == Schedule(StartRun(2))


def test_only_the_first_run_of_a_prefix_on_a_passing_head_is_a_search():
    evidence = stack_of(2, {2: [FAILED]})
    assert [is_search(evidence, prefix) for prefix in range(3)] == [False, True, False]
    assert not is_search(stack_of(1, {0: [FAILED]}), 1)


def test_the_split_is_free_until_a_whole_run_fails():
    failed_recheck = replace(FAILED_IN_SHARD, tests=("test",))
    assert choose_split(stack_of(1, {1: [failed_recheck]}), StartRun(1)) == Split()


def test_a_search_repeats_the_shards_of_the_latest_failure():
    later = replace(FAILED, order=2, split=Split({"tests": 5}))
    assert choose_split(stack_of(3, {2: [later], 3: [FAILED_IN_SHARD]}), StartRun(1)) == Split({"tests": 5})


@pytest.mark.parametrize("prefix", [0, 1])
def test_a_proof_and_its_control_repeat_the_failed_shard_on_this_runner(prefix):
    assert choose_split(stack_of(1, {1: [FAILED_IN_SHARD]}), StartRun(prefix)) == SECOND_OF_THREE


def test_a_move_can_ask_for_a_run_without_shards():
    assert choose_split(stack_of(1, {1: [FAILED_IN_SHARD]}), StartRun(1, is_unsplit=True)) == Split(
        {"tests": 1}
    )


@pytest.mark.parametrize(
    ("has_head_passed", "split"), [(True, Split({"tests": 1})), (False, SECOND_OF_THREE)]
)
def test_a_head_that_has_passed_and_now_fails_in_shards_is_run_whole(has_head_passed, split):
    evidence = stack_of(1, {0: [FAILED_IN_SHARD]}, has_head_passed=has_head_passed)
    assert choose_split(evidence, StartRun(0)) == split


@pytest.mark.parametrize(("passing_shards", "shards"), [(3, 3), (2, 1), (1, 1)])
def test_runs_stay_split_if_the_head_has_also_passed_in_the_shards_that_failed(passing_shards, shards):
    passed = CheckRun(CheckOutcome.PASSED, order=2, split=Split({"tests": passing_shards}))
    evidence = stack_of(2, {0: [FAILED_IN_SHARD, passed]}, has_head_passed=True)
    assert choose_split(evidence, StartRun(2)) == Split({"tests": shards})
