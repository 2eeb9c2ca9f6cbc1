"""Where the pieces of one command run, and whose failure counts. The clock is virtual."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace

import pytest

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.pieces import Pieces
from codeconvoy.workers.checks.runs import cores
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.running import RunningCommands
from codeconvoy.workers.checks.runs.shards import Cost, RunnerRoom, Shard
from codeconvoy.workers.checks.runs.trust import USERS_COMMAND
from codeconvoy.workers.checks.spread import CheckCommand, NoOutcome, Split, Spread
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.waiting.running_time import loop_time
from tests.simulation.pool_runner import MemoryCores, MemoryTree
from tests.support.models.scripted_provider import virtually
from tests.support.worlds.gate_world import report_of

PASSED = CommandOutcome(CheckOutcome.PASSED, seconds=10)
CRASHED = CommandOutcome(CheckOutcome.FAILED, exit_code=1, seconds=10)
FAILED_TEST = replace(CRASHED, junit=report_of(["a"], ["b"]))
HUNG = CommandOutcome(CheckOutcome.TIMED_OUT, exit_code=137, seconds=5)
COMMAND = CheckCommand(
    text="tests $CONVOY_SHARD",
    name="",
    setup=CheckSetup(),
    seconds=100,
    run_id="r",
    job_id="j",
    is_fresh=False,
    prepare_seconds=None,
    trust=USERS_COMMAND,
)


@pytest.fixture(autouse=True)
def one_core(monkeypatch):
    monkeypatch.setattr(cores, "count_cores", lambda: 1)


class TwoRunners:
    """This runner and `other`, with one core each. A shard passes, unless `outcomes` has its runner."""

    own_name = "here"

    def __init__(self, outcomes=None, *, has_passed_there=False, **terms):
        self.outcomes = outcomes or {}
        self.spread = Spread(runners=self, **terms)
        self.cores = MemoryCores("here")
        self.begun = []
        """The runner and the number of each shard that has begun."""
        self.log = CommandLog()
        self.labels = []
        """What the screens have shown, in its order."""
        self._is_other_busy = False
        self._has_passed_there = has_passed_there

    async def check(self):
        """Return the status of each shard that has ended, by its number."""
        ended = await Pieces(
            command=COMMAND,
            tree=MemoryTree(0, {}),
            spread=self.spread,
            cost=Cost(60),
            install_seconds=20,
            run_here=lambda shard, log, has_place: self._run("here", shard, log),
            cores=self.cores,
            log=self.log,
            running=RunningCommands(self._show),
        ).run()
        self.seconds = loop_time()
        return {shard.number: outcome.status for shard, outcome in ended.items()}

    async def _show(self, labels):
        self.labels.append(labels)

    async def _run(self, runner, shard, log):
        log.note(f"tests of {shard.number}")
        self.begun.append((runner, shard.number))
        outcome = self.outcomes.get(runner, PASSED)
        return await asyncio.sleep(getattr(outcome, "seconds", 1), outcome)

    # `OtherRunners` and `SentCommand`

    async def list_rooms(self):
        return {"other": RunnerRoom("other", 1, 1, 1024**3, commands=int(self._is_other_busy))}

    def sending(self, command, tree, cost):
        return nullcontext(self)

    async def run(self, runner, shard, log, seconds):
        self.late_after = seconds
        self._is_other_busy = True
        try:
            return await self._run(runner, shard, log)
        finally:
            self._is_other_busy = False

    def has_passed_on(self, runner):
        return self._has_passed_there

    def note_pass(self, shard): ...


def test_each_idle_place_gets_a_shard():
    runners = TwoRunners()
    assert virtually(runners.check) == {1: CheckOutcome.PASSED, 2: CheckOutcome.PASSED}
    assert (sorted(runners.begun), runners.seconds) == ([("here", 1), ("other", 2)], 10)
    assert runners.spread.split == Split({COMMAND.key: 2})


def test_a_piece_of_another_runner_is_late_after_three_times_its_work_and_install():
    runners = TwoRunners()
    virtually(runners.check)
    assert runners.late_after == 3 * (60 / 2 + 20)


def test_the_places_of_the_workspaces_earlier_runs_count_for_the_split():
    runners = TwoRunners()
    with runners.cores.tracking_running_pieces("w", ["an earlier piece"]):
        assert len(virtually(runners.check)) == 3


@pytest.mark.parametrize(("is_needed", "locks"), [(True, {"0", "0.booked"}), (False, {"0.booked"})])
def test_only_a_needed_run_reserves_its_core(is_needed, locks):
    runners = TwoRunners(is_needed=lambda: is_needed)

    async def look_during_run():
        checking = asyncio.create_task(runners.check())
        await asyncio.sleep(1)
        assert runners.cores.locked == locks
        await checking

    virtually(look_during_run)


def test_a_given_split_is_repeated_even_if_there_are_fewer_places():
    runners = TwoRunners(split=Split({COMMAND.key: 5}))
    assert (
        sorted(virtually(runners.check)) == sorted(number for _, number in runners.begun) == [1, 2, 3, 4, 5]
    )


def test_a_shard_that_has_failed_before_is_repeated_here():
    runners = TwoRunners(split=Split({COMMAND.key: 2}, frozenset({(COMMAND.key, Shard(2, 2))})))
    virtually(runners.check)
    assert sorted(runners.begun) == [("here", 2), ("other", 1)]


@pytest.mark.parametrize(
    ("outcome", "is_search"),
    [
        pytest.param(NoOutcome.LOST, True, id="it is lost"),
        pytest.param(FAILED_TEST, False, id="a test fails in a verdict"),
        pytest.param(CRASHED, True, id="it crashes in a search"),
        pytest.param(replace(FAILED_TEST, exit_code=127), True, id="a program is missing in a search"),
    ],
)
def test_a_piece_of_another_runner_runs_again_here_if(outcome, is_search):
    runners = TwoRunners({"other": outcome}, is_search=is_search)
    assert virtually(runners.check) == {1: CheckOutcome.PASSED, 2: CheckOutcome.PASSED}
    assert sorted(runners.begun) == [("here", 1), ("here", 2), ("other", 2)]
    assert not runners.spread.split.failed


def test_the_output_has_the_shards_in_their_order_and_names_their_runners():
    runners = TwoRunners({"other": replace(PASSED, seconds=5)})
    virtually(runners.check)
    assert runners.log.content().decode().split("\n\n") == [
        "=== shard 1 of 2 on here: output ===\ntests of 1",
        "=== shard 2 of 2 on other: output ===\ntests of 2\n",
    ]


def test_without_other_runners_the_output_names_none():
    runners = TwoRunners(split=Split({COMMAND.key: 2}))
    runners.spread.runners = None
    virtually(runners.check)
    assert runners.log.content().startswith(b"=== shard 1 of 2: output ===\n")


def test_a_runner_that_has_lost_a_piece_is_in_the_output_and_on_the_screens():
    runners = TwoRunners({"other": NoOutcome.LOST})
    virtually(runners.check)
    _, shard = runners.log.content().decode().split("=== shard 2 of 2 on here: output ===")
    assert "[other has not finished this piece, so it runs again]" in shard
    assert ("other has lost a piece", "1 of 2 shards") in runners.labels


def test_a_runner_that_was_busy_is_asked_again():
    runners = TwoRunners({"other": NoOutcome.BUSY})
    assert len(virtually(runners.check)) == 2
    assert runners.begun.count(("other", 2)) > 1


@pytest.mark.parametrize(("outcome", "has_passed_there"), [(FAILED_TEST, False), (CRASHED, True)])
def test_a_search_takes_the_failure_of_a_working_runner_as_unconfirmed(outcome, has_passed_there):
    runners = TwoRunners({"other": outcome}, has_passed_there=has_passed_there, is_search=True)
    assert virtually(runners.check) == {1: CheckOutcome.PASSED, 2: CheckOutcome.FAILED}
    assert (runners.spread.is_unconfirmed, runners.spread.is_partial) == (True, False)


@pytest.mark.parametrize(("is_search", "shards", "seconds"), [(True, 1, 14), (False, 2, 50)])
def test_the_first_failing_piece_ends_only_a_searching_run(is_search, shards, seconds):
    runners = TwoRunners({"here": CRASHED, "other": replace(PASSED, seconds=50)}, is_search=is_search)
    assert len(virtually(runners.check)) == shards
    assert (runners.seconds, runners.spread.is_partial) == (seconds, is_search)
    assert runners.spread.split.failed == {(COMMAND.key, Shard(1, 2))}


@pytest.mark.parametrize(("runner", "shard"), [("here", 1), ("other", 2)])
def test_a_piece_that_hangs_ends_the_command_and_is_a_verdict_only_here(runner, shard):
    runners = TwoRunners({runner: HUNG})
    assert (virtually(runners.check), runners.seconds) == ({shard: CheckOutcome.TIMED_OUT}, HUNG.seconds)
    assert runners.spread.is_unconfirmed == (runner == "other")


@pytest.mark.parametrize(("is_needed", "seconds"), [(True, 10), (False, 40)])
def test_only_a_needed_run_begins_without_an_idle_place(is_needed, seconds):
    runners = TwoRunners(is_needed=lambda: is_needed)
    runners.spread.runners = None

    async def check_while_booked():
        asyncio.get_running_loop().call_later(29.9, runners.cores.book(Cost(60)).close)
        await runners.check()

    virtually(check_while_booked)
    assert runners.seconds == seconds


def test_further_shards_ask_for_runners_only_while_no_place_is_idle():
    runners = TwoRunners({"other": replace(PASSED, seconds=5)})

    async def count_before_and_after_a_shard_ends():
        checking = asyncio.create_task(runners.check())
        counts = []
        for _ in range(2):
            await asyncio.sleep(4)
            counts.append(runners.cores.count_waiting_pieces())
        await checking
        return counts

    # A minute of work pays for twelve shards, and there are two places.
    assert virtually(count_before_and_after_a_shard_ends) == [10, 0]


def test_a_cancelled_run_frees_its_cores_and_stops_its_pieces():
    runners = TwoRunners(split=Split({COMMAND.key: 3}))

    def count_pieces():
        return runners.cores.count_waiting_pieces(), runners.cores.count_running_pieces("w")

    async def cancel():
        checking = asyncio.create_task(runners.check())
        await asyncio.sleep(1)
        assert (runners.cores.commands, count_pieces()) == (1, (1, 2))
        checking.cancel()
        await asyncio.sleep(1)
        assert asyncio.all_tasks() == {asyncio.current_task()}

    virtually(cancel)
    assert (runners.cores.locked, count_pieces()) == (set(), (0, 0))
