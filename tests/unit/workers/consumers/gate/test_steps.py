"""The gate's worker on a real fold: what lands, who is blamed, and how many runs that takes."""

import asyncio
from itertools import product
from random import Random
from unittest.mock import AsyncMock

import msgspec
import pytest

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.events import Consistency, EventType, Strategy
from codeconvoy.schemas.parts.gate_records import (
    Basis,
    CheckFailed,
    CheckOutcome,
    GateConfigured,
    GateSettings,
)
from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.schemas.proposals import Close, ProposalRecord, Proposed, Terms, Void
from codeconvoy.schemas.results import Checked, Worked
from codeconvoy.schemas.tasks import CheckWork, EditWork, Task
from codeconvoy.workers.checks.runs.failures import ShownFailure
from codeconvoy.workers.checks.runs.outcome import Prerequisite
from codeconvoy.workers.consumers.detector.events import events_of
from codeconvoy.workers.consumers.gate.checker import CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.consumers.gate.stacking import stack_queue
from codeconvoy.workers.runtime.bus.protocol import Record
from codeconvoy.workers.tasks.task_handler import MAX_QUEUED
from tests.support.extended import sampled
from tests.support.fakes.workspaces import NAME
from tests.support.worlds.gate_world import GateWorld, report_of, runner_with
from tests.support.worlds.task_world import a_task

LINES = b"".join(b"line %d\n" % number for number in range(10))
FAILURE = CheckRun(CheckOutcome.FAILED, "by chance", cause="by chance")


def fill(world: GateWorld, count: int, *broken: int) -> GateWorld:
    for number in range(count):
        world.queue(f"t{number}", {f"f{number}": b"broken" if number in broken else b"fine"})
    return world


def edited(*numbers: int, to: bytes = b"edit") -> bytes:
    return b"".join(b"%s %d\n" % (to if number in numbers else b"line", number) for number in range(10))


def batch_of(world: GateWorld) -> list[ProposalRecord]:
    head = asyncio.run(world.log.view(NAME))
    assert head is not None
    stack, _ = asyncio.run(stack_queue(world.files, world.log, Stack.on(world.log, head), 8, head.gate.queue))
    return stack.batch(len(stack.items), Basis.PASSED)


def test_batches_grow_while_they_pass() -> None:
    world = fill(GateWorld({"a": b""}), 48)
    assert world.snapshot == 0
    world.drain()
    assert (world.snapshot, world.state.green, world.state.runs, world.state.running) == (48, 48, 2, ())
    assert not world.log.stored


def test_the_workspace_shows_the_commands_of_the_running_check() -> None:
    world = fill(GateWorld({"a": b""}), 1)
    shown = []

    async def report(request: CheckRequest) -> None:
        for commands in (("prepare",), ("lint", "api")):
            await request.report(commands)
            shown.extend(run.commands for run in world.state.running)

    world.interfere = report
    world.drain()
    assert shown == [("prepare",), ("lint", "api")]


def test_the_batch_after_a_culprit_is_smaller() -> None:
    world = fill(GateWorld({"a": b""}), 25, 0)
    world.drain(disputes=False)
    assert [request.prefix for request in world.requests[-2:]] == [8, 16]


@pytest.mark.extended
@pytest.mark.parametrize("has_report", [False, True])
@pytest.mark.parametrize("width", [1, 3, 12])
def test_exactly_the_culprits_are_sent_back(width: int, has_report: bool) -> None:
    random = Random(width)
    for _ in range(10):
        broken = random.sample(range(12), random.randrange(1, 6))
        world = fill(GateWorld({"a": b""}, width=width, has_report=has_report), 12, *broken)
        world.drain()
        assert world.blamed() == {f"t{number}" for number in broken}
        assert world.state.green == world.snapshot == 12 - len(broken)


@pytest.mark.parametrize("culprit", range(8))
@pytest.mark.parametrize(("has_report", "whole_runs"), [(False, 6), (True, 3)])
def test_the_search_takes_few_whole_runs(culprit: int, has_report: bool, whole_runs: int) -> None:
    world = fill(GateWorld({"a": b""}, has_report=has_report), 8, culprit)
    world.drain(disputes=False)
    assert sum(not request.tests for request in world.requests) <= whole_runs


@pytest.mark.parametrize("culprits", [(0, 1), (2, 7), (1, 4, 6), (5, 6, 7)])
def test_each_of_several_new_failing_tests_costs_four_whole_runs(culprits: tuple[int, ...]) -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 8, *culprits)
    world.drain(disputes=False)
    assert world.blamed() == {f"t{number}" for number in culprits}
    rest = 2  # the other changes may need two batches, which have shrunk
    assert sum(not request.tests for request in world.requests) <= 4 * len(culprits) + rest


@pytest.mark.parametrize("culprits", [(0,), (5,), (2, 7)])
def test_no_recheck_names_a_file_that_its_tree_lacks(culprits: tuple[int, ...]) -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 8, *culprits)
    world.drain(disputes=False)
    assert world.blamed() == {f"t{number}" for number in culprits}
    for request in world.requests:
        assert set(request.tests) <= request.stack.edited(request.prefix).keys()


def test_an_agent_hears_of_all_its_failing_tests_and_of_no_others() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 2)
    world.queue("early", {"x1": b"broken", "x2": b"broken"})
    world.queue("late", {"y": b"broken"})
    world.drain()
    assert world.answer("early").check_output.endswith("Tests that fail only with it: x1, x2")
    assert world.answer("late").check_output.endswith("Tests that fail only with it: y")


@pytest.mark.parametrize("culprit", [0, 7, 15])
def test_a_test_that_fails_only_after_others_is_found_by_bisection(culprit: int) -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 16, culprit)

    async def pass_alone(request: CheckRequest) -> CheckRun | None:
        if request.tests:
            return CheckRun(CheckOutcome.PASSED, "", report_of([], request.tests))
        return None

    world.interfere = pass_alone
    world.drain()
    assert world.blamed() == {f"t{culprit}"}
    assert sum(not request.tests for request in world.requests) <= 11


@pytest.mark.parametrize("old_files", [{}, {"tests": b"old"}])
def test_a_new_test_that_relies_on_another_is_not_blamed_for_the_bug_that_it_finds(old_files) -> None:
    world = GateWorld({"a": b"", **old_files}, has_report=True)
    world.queue("tests", {"tests": b"new"})
    world.queue("bug", {"bug": b""})

    async def run_new_test(request: CheckRequest) -> CheckRun | None:
        files = world.holds().keys() | request.stack.edited(request.prefix).keys()
        if request.tests and not (request.prefix or world.snapshot):
            return CheckRun(CheckOutcome.FAILED, "not found")
        if not (request.tests or "bug" in files):
            return None
        report = report_of(["tests"], [] if request.tests else ["a"])
        failure = ShownFailure(*report.failed, error="0 == 1" if request.tests else "2 == 1")
        return CheckRun(CheckOutcome.FAILED, "", report, failures=(failure,), arguments={"tests": "tests"})

    world.interfere = run_new_test
    world.drain(disputes=False)
    assert world.blamed() == {"bug"}


def test_the_search_ends_if_the_batch_has_failed_without_a_report() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 8, 4)

    async def crash(request: CheckRequest) -> CheckRun | None:
        assert len(world.requests) < 30
        if {"f4", "f7"} <= request.stack.edited(request.prefix).keys():
            return FAILURE
        return None

    world.interfere = crash
    world.drain()
    assert world.blamed() == {"t4"}


@pytest.mark.parametrize("place", [0, 3])
def test_an_agent_also_hears_of_a_test_that_fails_only_after_others(place: int) -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), place)
    world.queue("culprit", {"x": b"broken", "y": b"broken"})
    if not place:
        fill(world, 3)

    async def pass_alone(request: CheckRequest) -> CheckRun | None:
        is_rechecked = request.tests and "y" in request.stack.edited(request.prefix)
        if is_rechecked:
            return CheckRun(CheckOutcome.FAILED, "", report_of(["x"], ["y"]))
        return None

    world.interfere = pass_alone
    world.drain()
    assert world.answer("culprit").check_output.endswith("Tests that fail only with it: x, y")


def test_a_change_is_not_blamed_for_an_old_test_that_always_fails_alone() -> None:
    world = GateWorld({"old": b"needs library", "library": b""}, has_report=True)
    world.queue("sound", {"new": b"needs library"})
    world.queue("culprit", {"library": None})

    async def fail_alone(request: CheckRequest) -> CheckRun | None:
        edited = request.stack.edited(request.prefix)
        is_sound = request.tests and "new" in edited and "library" not in edited
        if is_sound:
            return CheckRun(CheckOutcome.FAILED, "", report_of(["old"], ["new"]))
        return None

    world.interfere = fail_alone
    world.drain()
    assert world.blamed() == {"culprit"}


def test_a_test_that_cannot_be_named_is_not_rechecked() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 8, 5)

    async def fail_unnamed(request: CheckRequest) -> CheckRun | None:
        failure = CheckRun(CheckOutcome.FAILED, "FAILED", report_of(["f5"]), arguments={"f5": ""})
        if "f5" in request.stack.edited(request.prefix):
            return failure
        return None

    world.interfere = fail_unnamed
    world.drain()
    assert world.blamed() == {"t5"}
    assert not any(request.tests for request in world.requests)


def test_a_flaky_test_costs_a_batch_two_more_whole_runs() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 16)
    failures = [CheckRun(CheckOutcome.FAILED, "", report_of(["a"]), arguments={"a": "a"})]

    async def fail_once(request: CheckRequest) -> CheckRun | None:
        if failures:
            return failures.pop()
        return None

    world.interfere = fail_once
    world.drain()
    assert (world.blamed(), world.state.green, world.state.flaky) == (set(), 16, 1)
    assert [request.prefix for request in world.requests if not request.tests] == [16, 15, 1]


def test_of_two_changes_that_are_red_together_the_later_one_gets_the_output() -> None:
    world = GateWorld({"library": b""})
    world.queue("caller", {"user": b"needs library"})
    world.queue("removal", {"library": None})
    world.drain()
    assert world.blamed() == {"removal"}
    assert world.answer("removal").check_output == "FAILED ['user']"


def test_edits_of_one_file_are_merged_into_one_batch_and_follow_a_rename() -> None:
    world = GateWorld({"a": LINES})
    world.queue("first", {"a": edited(1)})
    world.queue("rename", {"a": None, "b": LINES})
    world.queue("last", {"a": edited(8)})
    world.queue("same", {"a": edited(8)})
    world.drain()
    assert (world.holds(), world.state.green, len(world.requests)) == ({"b": edited(1, 8)}, 3, 1)


@pytest.mark.parametrize(
    ("first", "answer"), [(b"fine", AnswerKind.SENT_BACK), (b"broken", AnswerKind.LANDED)]
)
def test_a_conflict_with_a_queued_proposal_waits_for_its_fate(first: bytes, answer: AnswerKind) -> None:
    world = GateWorld({"a": LINES})
    world.queue("first", {"a": edited(1, to=first)})
    world.queue("second", {"a": edited(1)})
    world.drain()
    assert (world.answer("second").kind, world.answer("second").check_output) == (answer, "")


@pytest.mark.parametrize(
    ("files", "fields", "answer"),
    [
        ({"NEW": b""}, {}, AnswerKind.REFUSED),
        ({"new/inner": b""}, {}, AnswerKind.REFUSED),
        ({"b": b""}, {"reads": ("a",), "consistency": Consistency.STRONG}, AnswerKind.SENT_BACK),
        ({"a": edited(8)}, {"strategies": (Strategy.REWORK,)}, AnswerKind.SENT_BACK),
        ({"a": b"mine"}, {"strategies": (Strategy.LAST_WRITER_WINS,)}, AnswerKind.LANDED),
        ({"a": b"mine"}, {"strategies": (Strategy.THREE_WAY, Strategy.LAST_WRITER_WINS)}, AnswerKind.LANDED),
    ],
)
def test_a_stack_obeys_the_rules_of_the_fold(
    files: dict[str, bytes], fields: dict[str, object], answer: AnswerKind
) -> None:
    world = GateWorld({"a": LINES})
    world.queue("first", {"a": edited(1), "new": b""})
    world.queue("second", files, **fields)
    world.queue("third", {"c": b""})
    world.drain()
    assert (world.answer("second").kind, world.answer("third").kind) == (answer, AnswerKind.LANDED)
    assert world.state.green == world.snapshot


def test_a_merge_inside_a_batch_is_an_event_of_its_file() -> None:
    world = GateWorld({"a": LINES})
    world.queue("first", {"a": edited(1)})
    world.queue("second", {"a": edited(8)})
    events = [
        one
        for record in batch_of(world)
        for one in events_of(record, world.log.add(record), world.log.workspace, 0)
    ]
    assert [event.event_type for event in events] == [EventType.CODE_MODIFIED, EventType.CONFLICT_RESOLVED]


def test_a_merge_frees_its_lane_once_it_is_queued() -> None:
    world = GateWorld({"a": LINES})
    world.propose({"a": edited(1)}, "person")
    world.queue("late", {"a": edited(8)}, snapshot=0)
    world.merge()
    assert [entry.task_id for entry in world.state.queue] == ["late"]


@pytest.mark.parametrize("before", [0, 1])
def test_a_batch_does_not_land_around_a_commit(before: int) -> None:
    world = fill(GateWorld({"a": b""}), 3)
    batch = batch_of(world)
    for record in batch[:before]:
        world.log.add(record)
    world.propose({"a": b"pushed"}, "person")
    assert all(world.log.add(record).answer is None for record in batch[before:])
    assert (world.snapshot, world.state.green) == (before + 1, 0)


def test_a_zombie_cannot_continue_the_batch_of_another_worker() -> None:
    world = fill(GateWorld({"a": b""}), 2)
    old = batch_of(world)
    world.queue("third", {"c": b""})
    world.log.add(batch_of(world)[0])
    assert world.log.add(old[1]).answer is None


@pytest.mark.parametrize("end", [Void(reason="late"), Close(number=1)])
def test_a_proposal_that_was_given_up_never_lands(end: Void | Close) -> None:
    world = fill(GateWorld({"a": b""}), 1)
    (stamped,) = batch_of(world)
    world.log.add(world.record(end, "t0"))
    world.log.add(stamped)
    assert (world.snapshot, world.state.queue) == (0, ())


def test_a_failure_on_an_old_head_is_ignored() -> None:
    world = fill(GateWorld({"a": b""}), 1)
    world.propose({"a": b"pushed"}, "person")
    world.log.add(world.record(CheckFailed(head=0, proposal=world.state.queue[0].proposal, output="x"), "t0"))
    assert not world.blamed()


def test_a_half_landed_batch_does_not_open_the_gate() -> None:
    world = GateWorld({"a": b""})
    world.queue("user", {"user": b"needs library"})
    world.queue("library", {"library": b""})
    world.log.add(batch_of(world)[0])
    fill(world, 1, 0).drain()
    assert (world.blamed(), world.state.green, world.state.red) == ({"t0"}, 2, None)


def test_a_push_stops_the_running_check_and_counts_in_the_next() -> None:
    world = GateWorld({"library": b""})
    world.queue("user", {"user": b"needs library"})

    async def push(request: CheckRequest) -> None:
        world.interfere = None
        world.propose({"library": None}, "person")
        await asyncio.Event().wait()

    world.interfere = push
    world.drain()
    assert (world.blamed(), world.state.green, world.state.running) == ({"user"}, 1, ())


@pytest.mark.parametrize("has_report", [False, True])
def test_three_agents_mend_three_failing_tests(has_report: bool) -> None:
    world = GateWorld(dict.fromkeys("abc", b"broken"), has_report=has_report)
    for name in "ab":
        world.queue(name, {name: b"mended"})
        world.drain()
        assert (world.state.green, world.state.red) == (None, world.snapshot)
    world.queue("c", {"c": b"mended"})
    world.drain()
    assert (world.state.green, world.state.red) == (3, None)


@pytest.mark.parametrize("has_report", [False, True])
def test_a_change_that_a_red_head_has_already_leaves_the_queue(has_report: bool) -> None:
    world = GateWorld({"old": b"broken"}, has_report=has_report)
    world.queue("late", {"new": b"fine"})
    world.propose({"new": b"fine"}, "person")
    world.drain()
    assert world.answer("late").kind is AnswerKind.LANDED


def test_on_a_red_head_without_a_report_each_change_takes_one_run_and_one_control() -> None:
    world = fill(GateWorld({"old": b"broken"}), 5)
    world.drain()
    assert world.snapshot == 5
    assert [request.prefix for request in world.requests] == [5, 0, *[1, 0] * 4, 0]


def test_a_merge_that_needs_a_check_never_lands_without_one() -> None:
    world = fill(GateWorld({"old": b"broken"}), 1)
    world.queue("risky", {"b": b""}, rules=tuple(MergeRule))
    world.queue("last", {"c": b""})
    world.propose({"d": b""}, "ungated", rules=tuple(MergeRule))
    world.drain()
    assert (world.blamed(), world.holds().keys()) == ({"risky"}, {"old", "f0", "c"})


def test_with_a_report_only_new_failures_are_blamed() -> None:
    world = fill(GateWorld({"old": b"broken"}, has_report=True), 5, 2)
    world.drain()
    assert (world.blamed(), world.snapshot, world.state.green) == ({"t2"}, 4, None)
    assert world.answer("t2").check_output.endswith("Tests that fail only with it: f2")


def test_a_test_that_always_fails_when_run_alone_blames_nobody() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 8, 5)

    async def fail_alone(request: CheckRequest) -> CheckRun | None:
        if request.tests:
            return CheckRun(CheckOutcome.FAILED, "", report_of(request.tests))
        return None

    world.interfere = fail_alone
    world.drain()
    assert world.blamed() == {"t5"}


@pytest.mark.parametrize("phase", range(5))
def test_a_check_that_fails_every_fifth_time_blames_nobody(phase: int) -> None:
    world = GateWorld({"a": b""})

    async def flake(request: CheckRequest) -> CheckRun | None:
        if len(world.requests) % 5 == phase:
            return FAILURE
        return None

    world.interfere = flake
    for wave, size in enumerate((16, 8, 4, 2, 1, 9)):
        for number in range(size):
            world.queue(name := f"t{wave}.{number}", {name: b"fine"})
        world.drain()
    assert (world.blamed(), world.state.green) == (set(), 40)
    assert world.state.flaky


@pytest.mark.extended
@pytest.mark.parametrize("has_report", [False, True])
@pytest.mark.parametrize("culprit", sampled([0, 3, 9], 1))
def test_no_outage_gets_a_change_blamed(culprit: int, has_report: bool) -> None:
    for begins, runs in product(range(8), (1, 2, 3, 5)):
        world = fill(GateWorld({"a": b""}, has_report=has_report), 5, culprit)

        async def fail(request: CheckRequest, world=world, down=range(begins, begins + runs)):
            if len(world.requests) - 1 in down:
                return FAILURE
            return None

        world.interfere = fail
        world.drain()
        assert world.blamed() <= {f"t{culprit}"}, (begins, runs)


def test_a_failed_download_does_not_make_the_check_flaky() -> None:
    world = fill(GateWorld({"a": b""}), 1)
    outages = [CheckRun.without(Prerequisite.PREPARE, "HTTP 503", "a download failed")]

    async def fail_once(request: CheckRequest) -> CheckRun | None:
        if request.prefix and outages:
            return outages.pop()
        return None

    world.interfere = fail_once
    world.drain()
    assert (outages, world.state.green, world.state.flaky) == ([], 1, 0)


def test_an_outage_of_all_tests_excuses_nothing_on_a_head_with_one_old_failure() -> None:
    world = GateWorld({"a": b"", "b": b""}, has_report=True)
    world.propose({"a": b"broken"}, "person")
    world.queue("sound", {"c": b""})
    world.drain()
    assert world.answer("sound").kind is AnswerKind.LANDED

    async def fail_all(request: CheckRequest) -> CheckRun:
        return CheckRun(CheckOutcome.FAILED, "no database", report_of(["a", "b", "c"]))

    world.interfere = fail_all
    world.queue("careless", {"b": b"broken"})
    world.drain()
    assert world.answer("careless").is_head_red


def test_a_run_beside_a_failure_is_no_control() -> None:
    world = fill(GateWorld({"a": b""}, width=2, has_report=True), 2)
    failures = [CheckRun(CheckOutcome.FAILED, "", report_of(["a"]))]

    async def fail_once(request: CheckRequest) -> CheckRun | None:
        if failures and request.prefix == 2:
            return failures.pop()
        return None

    world.interfere = fail_once
    world.drain()
    assert world.blamed() == set()


def test_two_different_flaky_tests_are_no_repeated_failure() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 1)
    failures = {1: "one", 3: "other"}

    async def flake(request: CheckRequest) -> CheckRun | None:
        test = failures.get(len(world.requests))
        if test:
            return CheckRun(CheckOutcome.FAILED, "", report_of([test]))
        return None

    world.interfere = flake
    world.drain()
    assert (world.blamed(), world.state.green) == (set(), 1)


def test_a_change_that_always_fails_in_another_test_is_blamed() -> None:
    world = fill(GateWorld({"a": b""}, has_report=True), 1)

    async def fail(request: CheckRequest) -> CheckRun | None:
        report = report_of([f"test {len(world.requests)}"])
        if request.prefix:
            return CheckRun(CheckOutcome.FAILED, "", report)
        return None

    world.interfere = fail
    world.drain()
    assert world.blamed() == {"t0"}


def test_a_head_that_was_red_only_for_a_while_does_not_open_the_gate() -> None:
    world = GateWorld({"a": b""})
    world.queue("risky", {"b": b""}, rules=tuple(MergeRule))

    async def fail(request: CheckRequest) -> CheckRun:
        return FAILURE

    world.interfere = fail
    world.drain()
    assert "the check fails without any change" in world.answer("risky").check_cause
    world.interfere = None
    fill(world, 1, 0).drain()
    assert world.blamed() == {"t0"}
    assert world.state.red is None


def test_moving_a_failing_test_lands_and_excuses_nobody_else() -> None:
    world = GateWorld({"old": b"broken"}, has_report=True)
    world.queue("move", {"old": None, "moved": b"broken"})
    fill(world, 1, 0).drain()
    assert (world.blamed(), world.answer("t0").check_cause) == ({"t0"}, "f0 failed")


@pytest.mark.parametrize(("passed", "blamed"), [(["a", "old"], set()), (["old"], {"fix"})])
def test_a_repair_is_not_blamed_for_a_later_step_of_the_check(passed: list[str], blamed: set[str]) -> None:
    world = GateWorld({"a": b"", "old": b"broken"}, has_report=True)
    world.queue("fix", {"old": b"mended"})

    async def lint(request: CheckRequest) -> CheckRun | None:
        if request.prefix:
            return CheckRun(CheckOutcome.FAILED, "lint", report_of([], passed))
        return None

    world.interfere = lint
    world.drain()
    assert world.blamed() == blamed


@pytest.mark.parametrize("is_red", [False, True])
def test_a_failed_preflight_makes_a_green_head_red(is_red: bool) -> None:
    world = GateWorld({"a": b""})

    checked = Checked(passed=False, executed=True, exit_code=1, detail="expired", cause="why", is_red=is_red)
    runner = AsyncMock()
    runner.execute.return_value = Proposed(snapshot=0, result=checked)

    async def fail(request: CheckRequest) -> CheckRun:
        return FAILURE

    world.interfere = fail
    executor = runner_with(world.gate, world.log, runner)
    command = world.log.workspace.base.check
    asyncio.run(executor.execute(a_task(CheckWork(command=command, is_preflight=True))))
    assert (world.state.red_output, world.state.red_cause) == (("expired", "why") if is_red else ("", ""))
    final = asyncio.run(executor.execute(a_task(CheckWork(command=command)))).result
    assert (final.passed, final.reason) == (not is_red, "by chance" * is_red)


@pytest.mark.extended
@pytest.mark.parametrize("outcome", [CheckOutcome.NOT_STARTED, CheckOutcome.FAILED])
def test_a_broken_machine_shows_as_a_red_head(outcome: CheckOutcome) -> None:
    world = fill(GateWorld({"a": b""}), 6)

    async def fail(request: CheckRequest) -> CheckRun:
        return CheckRun(outcome, "make: not found")

    world.interfere = fail
    world.drain()
    assert (len(world.blamed()), world.state.green, world.state.red_output) == (0, 0, "make: not found")
    world.log.add(world.record(GateConfigured(settings=GateSettings(prepare="install", seconds=9)), ""))
    assert world.state.red is None


@pytest.mark.parametrize(
    "error", [Unavailable("Sandbox", "missing", "Install it"), AgentError("no"), OSError()]
)
def test_a_failure_of_the_gate_leaves_the_round_open(error: Exception) -> None:
    world = fill(GateWorld({"a": b""}), 1)

    async def fail(request: CheckRequest) -> None:
        raise error

    world.interfere = fail
    with pytest.raises(Unavailable):
        world.drain()
    letter = Record("tasks.runner", 0, 0, NAME, msgspec.json.encode(world.first_task()))
    assert not world.handler(world.executor).gave_up(letter, "it has crashed")
    world.interfere = None
    world.drain()
    assert world.state.green == 1


@pytest.mark.parametrize(("pushed", "runs", "green"), [(b"", 0, 0), (b"fine", 1, 1), (b"broken", 2, 0)])
def test_the_final_check_runs_only_on_an_unchecked_head(pushed: bytes, runs: int, green: int) -> None:
    world = GateWorld({"a": b""})
    world.propose({"a": pushed}, "person")
    made = asyncio.run(world.executor.execute(a_task(CheckWork(command=""), after=world.snapshot)))
    assert isinstance(made, Proposed)
    assert isinstance(made.result, Checked)
    assert (len(world.requests), world.state.green, made.result.passed) == (runs, green, pushed != b"broken")


def test_no_new_task_begins_while_its_job_fills_the_queue() -> None:
    world = fill(GateWorld({"a": b""}), MAX_QUEUED)
    queued_at_start: dict[str, int] = {}

    class Agent:
        async def execute(self, task: Task) -> Proposed:
            queued_at_start[task.task_id] = len(world.state.queue)
            return Proposed(snapshot=0, result=Worked())

        async def close(self) -> None: ...

    async def start(task_id: str, **fields: object) -> None:
        await world.handle(Agent(), a_task(EditWork(), task_id=task_id, terms=Terms(is_gated=True), **fields))

    async def work() -> None:
        new = asyncio.create_task(start("new"))
        await start("repair", round=2)
        await start("other", job_id="another")
        await world.handle(world.executor, world.first_task())
        await new

    asyncio.run(work())
    assert queued_at_start == {"repair": MAX_QUEUED, "other": MAX_QUEUED, "new": MAX_QUEUED - 16}
