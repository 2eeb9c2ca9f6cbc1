"""`convoy pr merge` feeds the queue, and makes the last call."""

import asyncio
import dataclasses
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.client import merge_command
from codeconvoy.orchestrator.client.merge_command import MergeCommand
from codeconvoy.orchestrator.upkeep.pull_requests.ending import PullEnd, PullEnding
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import MergeAsked
from codeconvoy.schemas.parts.pull_records import PullRequestState, RetestOutcome, ReviewState
from codeconvoy.schemas.parts.queue_records import ForgeQueue, RefusalKind
from codeconvoy.schemas.pull_request import merge_waits
from codeconvoy.schemas.pull_request.refusals import MergeRefusal
from tests.support.models.scripted_provider import virtually
from tests.support.worlds.merge_command import MergeWorld
from tests.support.worlds.pull_world import TESTS

MERGING = replace(TESTS, merge=True)


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(merge_command, "POLL_SECONDS", 20)
    return MergeWorld()


def ready(world, ci=None, check="passed"):
    pull = world.open(ci)
    pull.local_check = RetestOutcome.PASSED
    pull.ci(tests="succeeded")
    world.wait(180)
    pull.local_check = RetestOutcome(check)
    pull.lacks_base = True
    return pull


def look(pull):
    ending = PullEnding(pull.world, PullRequestState.MERGED, lambda: pull.world.now)
    return asyncio.run(ending.look(pull.record))


def merge(*pulls, on_note=lambda _listed, _text: None, during_question=lambda: None):
    world = pulls[0].world
    listed = [look(pull) for pull in pulls]
    assert not any(one.obstacle for one in listed)
    during_question()
    ends = {}
    command = MergeCommand(
        world, lambda: world.now, on_note, lambda one, end: ends.update({one.pull.number: end})
    )
    virtually(lambda: command.run(listed))
    return [ends[pull.number] for pull in pulls]


def test_all_are_tested_side_by_side_and_a_failure_stops_no_other(world):
    first, second, third = pulls = [ready(world, check="pending") for _ in range(3)]
    checks_end_at = world.now + 3 * merge_command.WISH_MS
    chains = set()
    notes = []

    def run_checks():
        chains.add(third.record.retest and len(third.record.retest.ahead))
        if world.now > checks_end_at:
            for pull in pulls:
                pull.end_retest("failed" if pull is second else "passed")

    world.meanwhile = run_checks
    ends = merge(*pulls, on_note=lambda listed, text: notes.append((listed.pull.number, text)))
    assert (ends[0], first.state, ends[2], third.state) == ("merged",) * 4
    assert (second.state, second.record.open_wish(world.now)) == ("open", None)
    assert "To repair it: convoy update" in ends[1].reason
    assert 2 in chains, notes
    [waiting, passed] = [text for number, text in notes if number == 1]
    assert ("place 1" in waiting, "passes" in passed) == (True, True)


@pytest.mark.parametrize(
    ("happen", "reason"),
    [
        (lambda pull: setattr(pull.world, "is_runner_up", False), "no runner"),
        (lambda pull: setattr(pull.world, "is_polled", False), "no git worker"),
        (
            lambda pull: setattr(pull.world, "error", BadInput("token", "it is revoked", "Renew it")),
            "revoked",
        ),
        (lambda pull: setattr(pull, "state", PullRequestState.CLOSED), "closed"),
        (lambda pull: setattr(pull, "review", ReviewState.CHANGES_REQUESTED), "requested changes"),
        (lambda pull: setattr(pull, "base_name", "release"), "base branch"),
        (lambda pull: setattr(pull, "conflicts", True), "convoy update"),
        (lambda pull: pull.push(), "has changed"),
        (lambda pull: pull.add_job(), "is working on it"),
        (lambda pull: pull.ci(tests="failed"), "tests failed"),
        (lambda pull: pull.end_retest("red_base"), "by itself"),
        (lambda pull: pull.end_retest("not_run"), "no verdict"),
        (lambda pull: None, "has not merged it within"),
    ],
)
def test_every_wait_ends_with_its_reason(world, happen, reason):
    pull = ready(world, check="pending")
    [end] = merge(pull, on_note=lambda *_: happen(pull))
    assert reason in end.reason
    assert "/convoy merge" not in end.reason
    assert pull.state is not PullRequestState.MERGED
    assert pull.record.open_wish(world.now) is None


def test_each_merge_renews_the_time_limit(world, monkeypatch):
    monkeypatch.setattr(merge_command, "STALL_MS", 300_000)
    monkeypatch.setattr(merge_command, "choose_stall_limit", lambda record: 300_000)
    pulls = [ready(world, check="pending") for _ in range(2)]
    began = world.now

    def run_checks():
        for pull in pulls[: (world.now - began) // 200_000]:
            pull.end_retest("passed")

    world.meanwhile = run_checks
    assert merge(*pulls) == [PullEnd.MERGED] * 2


def test_a_local_check_may_outlast_the_limit_for_a_stall(world, monkeypatch):
    monkeypatch.setattr(merge_command, "POLL_SECONDS", 100)
    pull = ready(world, check="pending")
    ends = world.now + merge_waits.STALL_MS + 600_000

    def run_check():
        if world.now >= ends:
            pull.end_retest("passed")

    world.meanwhile = run_check
    assert merge(pull) == [PullEnd.MERGED]


def test_an_interrupted_command_withdraws_its_wish(world):
    pull = ready(world, check="pending")
    with pytest.raises(ZeroDivisionError):
        merge(pull, on_note=lambda *_: 1 / 0)
    assert pull.record.open_wish(world.now) is None


def test_a_later_command_keeps_its_wish(world):
    pull = ready(world, check="pending")

    def take_over():
        wish = pull.record.open_wish(world.now)
        pull.note(MergeAsked(wish=replace(wish, acceptance=replace(wish.acceptance, key="later"))))

    world.meanwhile = take_over
    assert "another" in merge(pull)[0].reason
    assert pull.record.open_wish(world.now).acceptance.key == "later"


def test_another_base_than_the_listed_one_gets_nothing(world):
    pull = ready(world)
    [end] = merge(pull, during_question=lambda: setattr(pull, "base_name", "release"))
    assert ("base branch" in end.reason, pull.state) == (True, "open")


@pytest.mark.parametrize(
    ("field", "value", "state", "tested"),
    [
        ("base", "moved", "merged", ["base", "moved"]),
        ("head", "pushed", "open", ["base"]),
        ("base_name", "release", "open", ["base"]),
        ("is_draft", True, "open", ["base"]),
        ("state", PullRequestState.MERGED, "merged", ["base"]),
    ],
)
def test_a_change_after_the_report_is_noticed(world, field, value, state, tested):
    pull = ready(world)
    pull.ci("pushed", tests="succeeded")
    world.has_poller = AsyncMock(side_effect=lambda: setattr(pull, field, value) or True)
    [end] = merge(pull)
    assert (pull.state, end is PullEnd.MERGED) == (state, state == "merged")
    assert [base for base, _ in pull.retests] == tested


@pytest.mark.parametrize("needs_agent", [False, True])
def test_it_waits_for_an_update_and_merges_only_the_listed_work(world, needs_agent):
    pull = ready(world, TESTS)
    pull.conflicts = True
    assert any("agent" in remark for remark in look(pull).remarks)
    same_work = () if needs_agent else (pull.head,)
    read_tips = world.tips

    async def tips(record, look=None):
        return dataclasses.replace(await read_tips(record), same_work=same_work)

    world.tips = tips
    world.meanwhile = lambda: pull.end_job() if pull.record.running else pull.ci(tests="succeeded")
    [end] = merge(pull)
    assert (len(pull.jobs), pull.state) == (2, "open" if needs_agent else "merged"), end


@pytest.mark.parametrize("ci", [None, MERGING])
def test_the_queue_of_the_forge_gets_it_once_and_untested(world, ci):
    pull = ready(world, ci)
    pull.forge_queue = ForgeQueue()
    pull.merge = AsyncMock(side_effect=lambda *_: setattr(pull, "forge_queue", ForgeQueue(has_pull=True)))
    assert merge(pull) == [PullEnd.ENQUEUED]
    assert (pull.merge.call_count, pull.retests) == (1, [])


def test_the_polls_end_if_the_fleet_merges_first(world):
    assert merge(ready(world, MERGING)) == [PullEnd.MERGED]
    world.wait()
    assert not asyncio.run(world.open_records())


def test_a_reopened_pull_request_is_merged(world):
    pull = ready(world)
    pull.state = PullRequestState.CLOSED
    world.wait()
    pull.state = PullRequestState.OPEN
    assert merge(pull) == [PullEnd.MERGED]


@pytest.mark.parametrize(
    ("can_write", "ci", "is_refused"), [(False, None, True), (None, None, False), (None, MERGING, True)]
)
def test_nobody_borrows_the_write_access_of_the_fleet(world, can_write, ci, is_refused):
    pull = ready(world, ci)
    pull.can_write = AsyncMock(return_value=can_write)
    assert bool(look(pull).obstacle) is is_refused


@pytest.mark.parametrize(
    ("ci", "review", "obstacle"),
    [(None, "approved", "blocked"), (TESTS, "approved", ""), (TESTS, "awaited", "blocked")],
)
def test_a_rule_of_the_forge_is_listed_unless_the_status_may_be_its_cause(world, ci, review, obstacle):
    pull = ready(world, ci)
    pull.review = ReviewState(review)
    pull.check_merge = AsyncMock(side_effect=MergeRefusal(RefusalKind.UNKNOWN, "blocked"))
    assert look(pull).obstacle.partition(".")[0] == obstacle
