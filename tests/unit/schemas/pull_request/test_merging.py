"""From an approval to the base, through the real polls."""

from unittest.mock import AsyncMock, patch

import pytest

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import JobStatus, MergeAsked, UpkeepEnded
from codeconvoy.schemas.parts.pull_records import CiOutcome, PullStage, ReviewState
from codeconvoy.schemas.parts.queue_records import ForgeQueue, MergeWish, PullAcceptance
from codeconvoy.workers.forge.protocol import CommentKind, ForgeComment
from tests.support.worlds.queue_world import LOG, QueueWorld, Work, approve, offer, wait


def test_the_accepted_ones_are_tested_side_by_side_and_merged_in_order():
    world, first, second, third, unread = offer({}, {}, {}, {})
    world.commit(Work("colleague"))
    approve(third, first, second)
    assert [pull.report.place for pull in (third, first, second, unread)] == [1, 2, 3, 0]
    assert [pull.report.is_queued for pull in (second, unread)] == [True, False]
    assert "#3, #1" in second.statuses[-1].text
    assert second.report.detail == second.statuses[-1].text
    wait(world, 12)
    assert (world.merged, world.counts) == ([3, 1, 2], {"checks": 3})
    assert (unread.report.stage, len(unread.statuses)) == (PullStage.REVIEW, 1)
    assert second.statuses[-1].outcome is CiOutcome.SUCCEEDED


def test_a_running_test_outlasts_the_merge_of_the_one_ahead():
    world, first, second = offer({}, {})
    world.commit(Work("colleague"))
    approve(first)
    wait(world, 5)
    approve(second)
    wait(world, 12)
    assert (world.merged, world.counts) == ([1, 2], {"checks": 2})


def test_a_persons_merge_just_before_the_call_voids_the_verdict():
    world, pull = offer({})
    with patch.object(pull, "check_merge", AsyncMock(side_effect=lambda *_: world.commit(Work("late")))):
        approve(pull)
    assert not world.merged
    wait(world, 13)
    assert (world.merged, world.counts) == ([1], {"checks": 1})


def test_only_real_conflicts_keep_two_with_a_shared_file_out_of_one_chain():
    world, *pulls = offer(LOG, LOG, {"files": ["CHANGELOG.md"]})
    world.commit(Work("colleague"))
    approve(*pulls)
    assert "after #1" in pulls[1].report.detail
    wait(world, 12)
    assert world.merged == [1, 3]


def test_a_clash_is_repaired_after_the_merge_and_has_to_be_read_again():
    world, first, clashing, other = offer({}, {"clashes_with": "w1"}, {}, dismisses=False)
    world.commit(Work("colleague"))
    approve(first, clashing, other)
    wait(world, 90)
    assert (world.merged, world.counts["repairs"]) == ([1, 3], 1)
    (request,) = clashing.replies
    assert request.startswith("@ann")
    assert f"+edits from {clashing.approvals[0].head} to {clashing.head}" in request
    assert (clashing.asked_again, clashing.report.stage) == (["ann"], PullStage.REVIEW)
    clashing.command()
    wait(world, 15)
    assert world.merged == [1, 3, 2]


def test_the_request_to_read_it_again_names_the_shared_function():
    world, first, later = offer({}, {"clashes_with": "w1"}, dismisses=False)
    world.meetings = "price in shop.py"
    approve(first, later)
    wait(world, 90)
    (request,) = later.replies
    assert "Both this pull request and main have changed price in shop.py" in request


def test_nobody_adapts_to_work_that_is_then_rejected():
    world, first, clashing = offer({}, {"clashes_with": "w1"})
    world.commit(Work("colleague"))
    approve(first, clashing)
    clashing.end_retest("failed")
    wait(world, 2)
    assert "after #1" in clashing.report.detail
    first.objectors = ("ann",)
    wait(world, 15)
    assert (world.merged, len(clashing.jobs)) == ([2], 1)


def test_a_dismissed_approval_is_asked_for_and_keeps_its_place_overnight():
    world, first, second, third, unrelated = offer(LOG, LOG, LOG, {})
    approve(first, second, third)
    wait(world, 25)
    approve(unrelated)
    world.wait(16 * 3600, step=1800)
    assert (world.merged, world.counts["dismissed approvals"]) == ([1, 4], 1)
    assert ["dismissed" in reply for reply in second.replies] == [True]
    assert (second.asked_again, second.report.place, third.report.place) == (["ann"], 1, 2)
    world.wait(10 * 3600, step=1800)
    assert len(third.jobs) == 2


@pytest.mark.parametrize("names_head", [True, False])
def test_an_approval_that_is_dismissed_before_any_look_is_asked_for_and_merges_nothing(names_head):
    world, pull = offer({"needs_approval": False})
    read = pull.head
    head = read if names_head else ""
    pull.approvals = tuple(PullAcceptance(key=by, by=by, head=head) for by in ("ann", "stranger"))
    pull.push_edit()
    wait(world, 30)
    assert (world.merged, pull.asked_again) == ([], ["ann"])
    assert f"+edits from {read} to {pull.head}" in pull.replies[0]


def test_each_approval_that_is_dismissed_without_a_new_head_is_asked_for_once():
    world, pull = offer({"needs_approval": False})
    for count in (1, 2):
        pull.approve()
        pull.dismiss_for_push()
        wait(world, 15)
        assert (world.merged, pull.asked_again) == ([], ["ann"] * count)
    approve(pull)
    assert world.merged == [1]


def test_a_look_reads_the_write_access_of_a_person_once():
    world, pull = offer({})
    pull.command()
    with patch.object(pull, "can_write", AsyncMock(return_value=True)) as can_write:
        approve(pull)
    assert (world.merged, can_write.await_count) == ([1], 2)  # the merge is followed by a look of its own


def test_an_acceptance_survives_a_merge_of_the_base_without_a_model():
    world, first, second = offer(LOG, LOG, dismisses=False)
    approve(first, second)
    wait(world, 25)
    assert (world.merged, second.replies, world.counts) == ([1, 2], [], {"checks": 1, "CI runs": 1})


@pytest.mark.parametrize("names_head", [True, False])
def test_an_acceptance_from_before_a_push_merges_nothing(names_head):
    world, pull = offer({"needs_approval": False}, dismisses=False)
    if names_head:
        pull.approve()
    else:
        pull.command()
    pull.push_edit()
    wait(world, 30)
    assert (world.merged, pull.report.stage) == ([], PullStage.REVIEW)
    assert len(pull.replies) == 1
    pull.command()
    wait(world, 15)
    assert (world.merged, pull.told) == ([1], [])


def test_a_comment_that_was_missing_from_a_look_keeps_its_head():
    world, pull = offer({"needs_approval": False, "obstacle": "not yet"})
    pull.command()
    wait(world, 1)
    with patch.object(pull, "comments", AsyncMock(return_value=[])):
        pull.push_edit()
        wait(world, 2)
    pull.obstacle = ""
    wait(world, 30)
    assert not world.merged


def add_bot_comment(pull):
    pull.notes.append(ForgeComment(CommentKind.CONVERSATION, 99, "ann", "/convoy merge", "", is_bot=True))


def forbid(pull):
    pull.world.allows_merge = False
    pull.approve()


def cancel(pull):
    pull.note(UpkeepEnded(upkeeps=(pull.record.upkeep.id,)))
    pull.approve()


def reject(pull):
    pull.objectors = ("ann",)
    pull.command()


def require_approval(pull):
    pull.needs_approval = True
    pull.command()


@pytest.mark.parametrize(
    "act",
    [
        lambda pull: pull.approve("stranger"),
        lambda pull: pull.command("stranger"),
        lambda pull: pull.command("bot"),
        lambda pull: pull.comment("ann", "> /convoy merge"),
        lambda pull: pull.comment("ann", "/convoy merge the two helpers"),
        add_bot_comment,
        forbid,
        cancel,
        reject,
        require_approval,
    ],
)
def test_these_merge_nothing(act):
    world, pull = offer({"needs_approval": False})
    act(pull)
    wait(world, 3)
    assert (world.merged, pull.report.is_queued) == ([], False)


def test_a_refused_one_lets_the_others_pass_and_is_tried_again():
    world, refused, other = offer({"obstacle": "a thread is open"}, {})
    approve(refused, other)
    wait(world, 14)
    assert world.merged == [2]
    assert ["a thread is open" in reply for reply in refused.replies] == [True]
    refused.obstacle = ""
    wait(world, 40)
    assert world.merged == [2, 1]


@pytest.mark.parametrize(
    "error", [Unavailable("forge", "no answer", "Wait"), BadInput("forge", "gone", "Look")]
)
def test_one_that_cannot_be_read_lets_the_others_pass(error):
    world, lost, other = offer({}, {})
    world.commit(Work("colleague"))
    approve(lost, other)
    with patch.object(lost, "pull_request", AsyncMock(side_effect=error)):
        wait(world, 20)
    assert world.merged == [2]


def test_a_failed_update_gives_up_its_place():
    world, stuck, other = offer(LOG, LOG)
    world.commit(Work("colleague", **LOG))
    approve(stuck, other)
    assert (len(stuck.jobs), len(other.jobs)) == (2, 1)
    stuck.end_job(pushes=False, status=JobStatus.FAILED)
    wait(world, 1)
    assert (stuck.report.stage, len(other.jobs)) == (PullStage.PERSON, 2)


def test_a_red_base_calls_no_agent_and_its_repair_is_merged():
    world, waiting, repair = offer({}, {"repairs": "fault"})
    world.commit(Work("fault", clashes_with="fault"))
    approve(waiting)
    wait(world, 25)
    assert (waiting.report.stage, waiting.report.is_queued) == (PullStage.PERSON, False)
    assert "by itself: repair it first" in waiting.report.detail
    approve(repair)
    wait(world, 25)
    assert (world.merged, len(waiting.jobs)) == ([2, 1], 1)


def test_the_fleet_adds_no_commit_to_a_base_that_stays_red():
    world, pull = offer({})
    world.commit(Work("colleague"))
    approve(pull)
    pull.end_retest("no_worse")
    wait(world, 2)
    assert (world.merged, pull.report.stage) == ([], PullStage.PERSON)


@pytest.mark.parametrize("has_check", [True, False])
def test_those_that_must_be_up_to_date_are_updated_one_at_a_time(has_check):
    world, *pulls = offer(*[{"must_be_current": has_check}] * 4, dismisses=False, has_check=has_check)
    approve(*pulls)
    wait(world, 75)
    assert (world.merged, world.counts["CI runs"]) == ([1, 2, 3, 4], 3)


@pytest.mark.parametrize("runs_ci", [True, False])
def test_a_draft_is_updated_at_once_only_if_its_conflict_keeps_ci_from_running(runs_ci):
    world = QueueWorld()
    pull = world.offer(**LOG, runs_ci_despite_conflict=runs_ci)
    pull.runs.clear()
    world.commit(Work("colleague", **LOG))
    wait(world, 5)
    assert len(pull.jobs) == (1 if runs_ci else 2)
    wait(world, 35)
    assert (len(pull.jobs), pull.is_draft, pull.report.stage) == (2, False, PullStage.REVIEW)


def test_the_forges_own_queue_gets_each_once_and_tests_it():
    world, *pulls = offer(*[{"forge_queue": ForgeQueue()}] * 6)
    world.commit(Work("colleague"))
    approve(*pulls)
    removed = pulls[0]
    removed.forge_queue = ForgeQueue(removal="tests failed")
    wait(world, 10)
    assert (world.counts, removed.statuses) == ({"enqueued": 6}, [])
    assert [pull.report.stage for pull in pulls[:2]] == [PullStage.PERSON, PullStage.MERGE]
    assert "tests failed" in removed.replies[0]
    removed.command()
    wait(world, 7)
    assert world.counts == {"enqueued": 7}


def test_if_people_merge_three_are_tested_and_the_others_say_so_once():
    world, *pulls = offer(*[{}] * 5, merges=False)
    last = pulls[-1]
    for name in ("one", "two"):
        world.commit(Work(name))
        wait(world, 13)
    assert world.counts == {"checks": 6}
    assert [status.outcome for status in last.statuses] == [CiOutcome.SUCCEEDED, CiOutcome.RUNNING]
    assert last.report.remarks == (last.statuses[-1].text,)
    approve(*pulls[:3])
    last.command()
    wait(world, 18)
    assert (last.statuses[-1].outcome, world.counts, world.merged) == (CiOutcome.SUCCEEDED, {"checks": 7}, [])
    assert len(last.replies) == 1


def test_a_waiting_command_gets_the_base_to_merge_into_until_its_time_is_up():
    world, pull = offer({"review": ReviewState.NOT_NEEDED}, merges=False)
    acceptance = PullAcceptance(key="wish", by="ann", head=pull.head, is_command=True)
    pull.note(MergeAsked(wish=MergeWish(acceptance=acceptance, base="main", until=world.now + 90_000)), 0)
    world.wait(1, step=1)
    assert (pull.report.mergeable_base, world.merged, pull.replies) == (world.tip, [], [])
    wait(world, 2)
    assert (pull.report.mergeable_base, pull.report.place) == ("", 0)


def test_an_approval_among_many_quiet_ones_is_seen_at_once():
    world, *pulls = offer(*[{}] * 8)
    wait(world, 10)
    world.commit(Work("colleague"))
    for pull in pulls[4:]:
        pull.approve()
    world.wait(20, step=5)
    assert [pull.report.is_queued for pull in pulls] == [False] * 4 + [True] * 4


def test_each_further_edit_gets_a_new_request_with_the_whole_diff():
    world, pull = offer({"obstacle": "not yet"}, dismisses=False)
    approve(pull)
    accepted = pull.head
    for count in (1, 2):
        pull.push_edit()
        wait(world, 14)
        assert len(pull.replies) == count
        assert f"+edits from {accepted} to {pull.head}" in pull.replies[-1]


def test_weakened_tests_are_shown_and_a_later_approval_accepts_them():
    world, pull = offer({"obstacle": "not yet"}, dismisses=False)
    approve(pull)
    pull.add_job(serves=pull.record.upkeep.id)
    pull.push_edit()
    pull.end_job(pushes=False, weakens_tests=True)
    pull.obstacle = ""
    wait(world, 14)
    assert (world.merged, pull.report.stage) == ([], PullStage.PERSON)
    assert "+edits" in pull.replies[0]
    approve(pull)
    wait(world, 13)
    assert world.merged == [1]


def test_updates_follow_the_order_of_the_approvals_and_not_the_age():
    world, *pulls = offer(LOG, LOG, LOG, dismisses=False)
    approve(*reversed(pulls))
    assert [len(pull.jobs) for pull in pulls] == [1, 2, 1]
    first, second = (pull.report.memory.entry.accepted_at for pull in reversed(pulls[:2]))
    assert (first, second) == (world.now - 1000, world.now)


def test_an_updated_one_that_cannot_be_read_gives_up_its_place():
    world, lost, other = offer(LOG, LOG)
    world.commit(Work("colleague", **LOG))
    approve(lost, other)
    with patch.object(lost, "pull_request", AsyncMock(side_effect=BadInput("forge", "gone", "Look"))):
        wait(world, 2)
    assert len(other.jobs) == 2


def test_if_people_merge_nobody_is_asked_for_an_approval_that_the_forge_has_kept():
    world, pull = offer({}, merges=False, dismisses=False)
    approve(pull)
    pull.push_edit()
    wait(world, 14)
    assert (pull.replies, pull.report.stage) == ([], PullStage.MERGE)


@pytest.mark.parametrize("is_approved_before", [False, True])
def test_a_stopped_one_says_so_and_is_not_merged(is_approved_before):
    world, pull = offer({})
    world.commit(Work("colleague"))
    if is_approved_before:
        approve(pull)
    pull.note(UpkeepEnded(upkeeps=(pull.record.upkeep.id,)))
    wait(world, 1)
    assert "stopped" in pull.statuses[-1].text
    approve(pull)
    wait(world, 30)
    last = pull.statuses[-1]
    assert (world.merged, last.text.count("stopped"), last.outcome) == ([], 1, CiOutcome.SUCCEEDED)
