"""The gate on a pool of runners, judged by the oracle of `pool_job`: each fault alone, then mixtures."""

from dataclasses import replace

import pytest

from codeconvoy.workers.checks import snapshot_commands
from codeconvoy.workers.checks.runs.shards import WHOLE
from codeconvoy.workers.consumers.runner.pieces.messages import Answer, PieceRecords
from tests.simulation.gate_job import Goal
from tests.simulation.gate_project import Trait
from tests.simulation.pool_job import Death, Event, Mishap, Pool, PoolJob, troubled_pool
from tests.simulation.pool_runner import Phase
from tests.simulation.pool_suite import BASE, Defect, Neighbours, Suite
from tests.support.extended import rotated, sampled
from tests.support.seeds import seeds

SEEDS = 300
SEEDS_OF_A_TEST = 3
SOUND = Goal("new0", 0, [Trait.SOUND])
BROKEN_AT_FIRST = Goal("new1", 0, [Trait.BROKEN, Trait.SOUND])


def play(pool: Pool, suite: Suite = Suite(), goals=(SOUND, BROKEN_AT_FIRST)) -> PoolJob:
    """Play a job in which every goal has to land in the end, without a lost round."""
    job = PoolJob(suite, pool, goals).play()
    assert (job.problems, job.lost_rounds) == ([], [])
    assert {job.holds().get(goal.path) for goal in goals} == {Trait.SOUND}
    return job


def test_three_runners_share_a_suite():
    job = play(Pool(), goals=[SOUND])
    assert sorted((piece.runner, piece.shard.count) for piece in job.pieces) == [
        ("runner0", 3),
        ("runner1", 3),
        ("runner2", 3),
    ]


def test_a_single_runner_uses_all_its_cores():
    job = play(Pool(runners=[None], cores=4), goals=[SOUND])
    assert len(job.pieces) == 4
    assert job.answered_at["new0"][0] < job.suite.seconds / 3


def test_a_runner_that_joins_gets_the_next_piece():
    later = Goal("new1", 40, [Trait.SOUND])
    job = play(Pool(runners=[None], events=[(35, Event.RUNNER_JOINS)]), goals=[SOUND, later])
    assert [piece.runner for piece in job.pieces].count("runner1") == 1


@pytest.mark.parametrize("mishap", sampled(Mishap, 1))
@pytest.mark.parametrize("message", ["offer", "answer"])
def test_a_message_is_lost_late_or_doubled(message, mishap):
    job = play(Pool(mishaps=[(message, mishap)], mishap_share=1))
    assert job.suffered[message, mishap]
    assert job.shown_early == ["new1"]


@pytest.mark.parametrize("phase", sampled(reversed(Phase), 1))
@pytest.mark.parametrize("is_of_gate", [False, True])
def test_a_runner_dies(phase, is_of_gate):
    death = Death(phase, is_of_gate)
    job = play(Pool(deaths=[death]))
    assert job.suffered[death]
    assert job.shown_early == ["new1"]


@pytest.mark.parametrize("event", sampled([Event.REDIS_LOSES_ALL, Event.REDIS_IS_DOWN, Event.GATE_MOVES], 1))
def test_the_pool_is_disturbed_during_a_run(event):
    assert play(Pool(events=[(3, event)])).shown_early == ["new1"]


@pytest.mark.parametrize("defect", sampled(Defect, 1))
@pytest.mark.parametrize("is_measured", sampled([True, False], 1))
def test_a_broken_runner_blames_nobody(defect, is_measured):
    job = play(Pool(runners=[None, defect], is_measured=is_measured), goals=[replace(SOUND, ends_at=1)])
    assert job.suffered["offer", None]
    assert len(job.answered_at["new0"]) == 1


@pytest.mark.extended
def test_a_runner_that_spoils_two_pieces_in_a_row_gets_no_more():
    goals = [Goal(f"new{number}", 1 + 50 * number, [Trait.SOUND]) for number in range(3)]
    job = play(Pool(runners=[None, Defect.LACKS_TOOL]), goals=goals)
    assert job.suffered["offer", None] == 2


@pytest.mark.parametrize("has_recheck", sampled([True, False], 1))
def test_a_change_is_not_blamed_for_giving_an_old_test_other_neighbours(has_recheck):
    suite = Suite(neighbours=Neighbours.NEEDS_ONE, has_recheck=has_recheck)
    job = play(Pool(), suite, [replace(SOUND, ends_at=1)])
    assert job.pieces[-1].shard == WHOLE


@pytest.mark.extended
@pytest.mark.parametrize(("has_recheck", "unsplit_runs"), [(True, 0), (False, 1)])
def test_blame_for_a_shard_takes_a_run_without_shards_unless_recheck_confirms_it(has_recheck, unsplit_runs):
    stubborn = Goal("new0", 1, [Trait.REGRESSES, Trait.REGRESSES, Trait.REGRESSES, Trait.SOUND])
    job = PoolJob(Suite(has_recheck=has_recheck), Pool(), [stubborn]).play()
    assert (job.problems, job.lost_rounds[0]) == ([], "new0")
    unsplit = [piece for piece in job.pieces if piece.shard == WHOLE]
    assert min(len(unsplit), 1) == unsplit_runs


def test_runs_are_whole_once_the_head_has_failed_only_in_shards():
    suite = Suite(neighbours=Neighbours.NEEDS_ONE, has_recheck=False)
    job = play(Pool(runners=[None] * 4), suite, [replace(SOUND, ends_at=1)])
    *_, on_head, last = job.pieces
    assert (on_head.tree, on_head.shard.count, on_head.has_passed) == (BASE, 4, False)
    assert (last.shard, last.has_passed) == (WHOLE, True)


@pytest.mark.seeded
@pytest.mark.parametrize("first", rotated(seeds(SEEDS)[::SEEDS_OF_A_TEST], 1, once_failed=[39, 186]))
def test_nothing_lands_without_a_pass_of_all_pieces_on_exactly_its_tree(first):
    problems = {seed: troubled_pool(seed).play().problems for seed in range(first, first + SEEDS_OF_A_TEST)}
    assert {seed: found for seed, found in problems.items() if found} == {}


@pytest.mark.extended
def test_the_oracle_finds_a_gate_that_looks_at_only_one_shard(monkeypatch):
    def take_best(ended):
        return max(ended.values(), key=lambda outcome: outcome.has_passed)

    monkeypatch.setattr(snapshot_commands, "join_shards", take_best)
    problems = PoolJob(Suite(), Pool(), [replace(BROKEN_AT_FIRST, ends_at=1)]).play().problems
    assert "a batch has landed without a pass of all pieces on its tree" in problems


@pytest.mark.extended
def test_the_oracle_finds_a_gate_that_takes_the_answer_to_another_offer(monkeypatch):
    read = PieceRecords.read
    answers = []

    async def read_first_answer(records, key, kind, id_):
        message = await read(records, key, kind, id_)
        if kind is not Answer:
            return message
        answers.append(message)
        return answers[0]

    monkeypatch.setattr(PieceRecords, "read", read_first_answer)
    goals = [replace(SOUND, ends_at=1), replace(BROKEN_AT_FIRST, ends_at=20)]
    problems = PoolJob(Suite(), Pool(runners=[None] * 2), goals).play().problems
    assert "a run has passed without a pass of all its pieces" in problems
