"""Kept changes are carried onto the user's branch by git and, only if that fails, by their authors."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind, Refusal
from codeconvoy.schemas.job.branch.carrying import has_all_goals, is_stacking
from codeconvoy.schemas.job.work_kinds import lane_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import AcceptSpec, RetriedTask, Retry, TaskSpec
from codeconvoy.schemas.parts.carried import NO_CHANGE, CarriedResolution
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import CarryWork, EditWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from tests.support.worlds.begun_jobs import (
    NEXT_WORKSPACE,
    UPDATE,
    answer_import,
    begun,
    goal_spec,
    kept_change,
    task_state,
)

FIRST = kept_change("first", 1, "a")
MESSAGE = UserMessage(number=3, text="Keep the old name")
REPORT = AgentReport()


def carrying(*changes, **fields):
    return begun(goal_spec(**fields), carried=changes)


def refuse_versions(world):
    """Fail each round of git, and return the versions of the change that it has tried."""
    versions = []
    while world.doing() == ["CarryWork"]:
        task, work = world.one(CarryWork)
        versions.append(work.carried)
        assert len(versions) < 10
        world.void(task, "it conflicts")
    return versions


@pytest.mark.parametrize(
    ("goal", "path", "wave"), [("second", "b", [1, 2, 3]), ("second", "a", [1]), ("first", "b", [1])]
)
def test_a_wave_ends_before_a_repeated_goal_or_file(goal, path, wave):
    world = carrying(FIRST, kept_change(goal, 2, path), kept_change("third", 3, "c"))
    assert [task.carried.change for task in world.waiting()] == wave
    assert world.state.imported.carried == (), "the changes are stored only once"


def test_the_changes_of_a_wave_share_a_lane_so_that_they_reach_the_gate_in_their_order():
    first, second = carrying(FIRST, kept_change("second", 2, "b")).waiting()
    assert lane_of(first) == lane_of(second)


def test_nothing_is_carried_before_the_preflight():
    assert carrying(FIRST, preflight=True, check="make").doing() == ["CheckWork"]


def test_git_tries_a_change_with_each_revision_before_its_author_gets_it_alone():
    revised = kept_change("first", 2, "a", earlier=(1,), revisions=(3, 6))
    unrelated = kept_change("other", 6, "a", workspace="elsewhere"), kept_change("other", 4, "a")
    world = carrying(revised, *unrelated, kept_change("first", 3, "a"), kept_change("first", 6, "a"))
    assert [version.numbers for version in refuse_versions(world)] == [
        (1, 2),
        (1, 2, 3),
        (1, 2, 3, 6),
        (1, 2),
    ]
    assert world.one(EditWork)[1].carried == replace(revised, revisions=())


@pytest.mark.parametrize("fits_alone", [True, False])
def test_a_revision_is_carried_unless_it_has_landed_with_its_change(fits_alone):
    world = carrying(replace(FIRST, revisions=(2,)), kept_change("first", 2, "a"))
    if not fits_alone:
        world.void(world.one(CarryWork)[0])
    world.writes(world.one(CarryWork), "a")
    assert [task.goal for task in world.waiting()] == (["first"] if fits_alone else ["own 0"])
    assert world.state.following.wave


def test_git_tries_a_persons_whole_resolution_once():
    resolution = CarriedResolution(commit="c", onto="tip", files=(), may_join=True)
    versions = refuse_versions(carrying(replace(FIRST, resolution=resolution)))
    assert [version.resolution.is_whole for version in versions] == [False, True, False]


def test_a_goals_next_change_continues_the_task_that_carried_the_one_before():
    world = carrying(replace(FIRST, report=REPORT), kept_change("first", 2, "a"))
    before, _ = world.one(CarryWork)
    world.answer(before, result=Worked(), changed=["a"])
    task, _ = world.one(CarryWork)
    assert (task.continues, task.report) == ((before.task_id, "first"), REPORT)


def test_an_author_gets_its_scope_the_failure_and_all_its_rounds():
    author = TaskSpec(role="former", goal="first", path="a", reads=("b",))
    change = replace(FIRST, author=author, messages=(MESSAGE,), cause="COMMITS")
    world = carrying(change, max_rounds=2, accept=AcceptSpec(reviewers=("critic",)))
    world.delay(world.one(CarryWork)[0], "git is slow")
    world.answer(
        world.one(CarryWork)[0], AnswerKind.SENT_BACK, check_output="OUTPUT" + "." * MAX_REASON_CHARS
    )
    task, work = world.one(EditWork)
    assert (task.role, task.path, task.reads, task.watches_ref) == ("former", "a", ("b",), False)
    assert (task.terms.hold, task.terms.has_failed_check, task.terms.is_last_round) == (True, True, False)
    assert (task_state(world, task).unread, task_state(world, task).troubles) == ((), ())
    assert "COMMITS" in work.feedback[0]
    assert "OUTPUT" in work.feedback[0]


@pytest.mark.parametrize(("job_id", "protected"), [("earlier", ("c",)), ("", ("a", "c"))])
def test_an_author_may_edit_the_protected_files_of_a_change_unless_a_person_made_it(job_id, protected):
    world = carrying(kept_change("first", 1, "a", "b", job_id=job_id), protect=("a", "c"))
    world.void(world.one(CarryWork)[0])
    assert world.one(EditWork)[0].terms.protect == protected


def test_an_author_that_resumes_may_edit_its_protected_files_in_the_first_round():
    interrupted = RetriedTask(index=0, continues=("draft", "first"), is_carrying=True)
    world = carrying(FIRST, protect=("a", "c"), retry=Retry(tasks=(interrupted,)))
    task, _ = world.one(EditWork)
    assert (task.round, task.terms.protect) == (1, ("c",))


def test_work_that_is_in_place_goes_straight_to_its_author():
    world = carrying(kept_change("first", NO_CHANGE, "a", cause="COMMITS", messages=(MESSAGE,)))
    task, work = world.one(EditWork)
    assert (task.role, work.feedback, task_state(world, task).unread) == ("former", ("COMMITS",), ())


@pytest.mark.parametrize(
    ("role", "failure", "next_role"),
    [
        ("former", {}, "former"),
        ("", {}, "coder"),
        ("former", {"is_retryable": True}, "git"),
        ("former", {"refusal": Refusal(field="repository", reason="gone", remedy="")}, "coder"),
    ],
)
def test_an_author_is_called_only_for_a_failure_that_it_can_remove(role, failure, next_role):
    world = carrying(replace(FIRST, author=TaskSpec(role=role)))
    world.void(world.one(CarryWork)[0], **failure)
    assert [task.role for task in world.waiting()] == [next_role]


def test_a_conflict_goes_to_its_author_without_waiting_for_earlier_changes():
    world = carrying(FIRST, kept_change("second", 2, "b"))
    world.void(world.waiting()[1])
    assert [task.role for task in world.waiting()] == ["git", "former"]


def test_an_interrupted_author_goes_on_with_its_draft_and_is_not_called_twice():
    earlier = RetriedTask(
        index=0, is_carrying=True, continues=("draft", "first"), messages=(MESSAGE,), report=REPORT
    )
    world = carrying(FIRST, retry=Retry(job="earlier", tasks=(earlier,)))
    _, work = world.one(EditWork)
    assert (work.carried, work.continues, work.messages, work.report) == (
        FIRST,
        earlier.continues,
        (MESSAGE,),
        REPORT,
    )
    world.answer(world.one(EditWork)[0], result=Worked(delivered=MESSAGE.number), changed=["a"])
    world.ends(JobStatus.SUCCEEDED)


@pytest.mark.parametrize(("drafts", "report"), [((), REPORT), (("draft",), None)])
def test_a_continued_goal_knows_the_task_that_carried_it_and_keeps_its_own_later_work(drafts, report):
    retry = Retry(job="earlier", tasks=(RetriedTask(index=0, continues=(*drafts, "first")),))
    world = carrying(replace(FIRST, report=REPORT), retry=retry)
    carrier, _ = world.one(CarryWork)
    world.answer(carrier, result=Worked(), changed=["a"])
    _, work = world.one(EditWork)
    assert (work.continues, work.report) == ((*drafts, carrier.task_id, "first"), report)


@pytest.mark.parametrize(
    ("unlisted", "status", "named"), [(0, JobStatus.SUCCEEDED, ""), (77, JobStatus.PARTIAL, "77")]
)
def test_an_update_is_partial_if_its_import_could_not_list_all_changes(unlisted, status, named):
    world = begun(goal_spec(**UPDATE), carried=(FIRST,), unlisted=unlisted)
    assert not has_all_goals(world.state)
    world.answer(world.one(CarryWork)[0], result=Worked())
    assert has_all_goals(world.state) is (not unlisted)
    world.ends(status, named)


def test_a_goal_that_failed_in_an_earlier_workspace_is_not_missed_once_it_is_carried():
    world = carrying(FIRST)
    for _ in ("git", "its author"):
        world.void(world.waiting()[0])
    world.writes(world.one(EditWork), "b")
    answer_import(world, carried=(FIRST,), choice=NEXT_WORKSPACE)
    world.writes(world.one(CarryWork), "a")
    world.ends(JobStatus.SUCCEEDED)


@pytest.mark.parametrize("path", ["a", "b"])
def test_nothing_is_published_until_all_kept_goals_are_carried(path):
    world = begun(goal_spec(), has_gate=True, carried=(FIRST, kept_change("second", 2, path)))
    world.writes(world.one(CarryWork), "a")
    assert world.doing() == ["CarryWork"]
    world.writes(world.one(CarryWork), path)
    assert world.doing() == ["EditWork", "PublishWork"]


def test_a_change_that_waits_for_an_earlier_one_is_tried_again_in_a_new_round():
    world = carrying(FIRST, kept_change("second", 2, "b"))
    world.answer(world.waiting()[1], AnswerKind.SENT_BACK, check_output="undefined")
    world.writes(world.one(CarryWork), "a")
    assert [(task.role, task.round, task.after) for task in world.waiting()] == [("git", 2, 1)]


def stacking(**fields):
    """Return a job that has queued the first of three changes of a file. `fields` are the second's."""
    second = kept_change("second", 2, "a", **{"may_stack": True, **fields})
    changes = (FIRST, second, kept_change("third", 3, "a", may_stack=True))
    world = begun(goal_spec(), carried=changes, has_gate=True)
    world.queues(wave_of(world)[0], 1)
    return world


def wave_of(world):
    return [world.state.tasks[task_id].task for task_id in world.state.following.wave]


def statuses(world):
    return [task_state(world, task).status for task in wave_of(world)]


def test_changes_of_one_file_are_stacked_in_their_order_while_the_gate_waits():
    world = stacking()
    assert is_stacking(world.state, world.state.following.wave)
    world.queues(wave_of(world)[1], 2)
    world.queues(wave_of(world)[2], 3)
    assert [task.work.stacked_on for task in wave_of(world)] == [(), (1,), (1, 2)]
    assert is_stacking(world.state, world.state.following.wave[:2])
    assert not is_stacking(world.state, world.state.following.wave)


@pytest.mark.parametrize("fields", [{"may_stack": False}, {"is_first": True}, {"continues": ("first",)}])
def test_a_change_of_an_old_log_or_one_that_needs_its_own_run_is_not_stacked(fields):
    world = stacking(**fields)
    assert statuses(world) == ["queued"]
    assert not is_stacking(world.state, world.state.following.wave)


@pytest.mark.parametrize("role", ["former", ""])
def test_if_the_first_change_fails_git_stacks_the_others_again_after_its_repair(role):
    world = stacking(author=TaskSpec(role=role, goal="second"))
    world.queues(wave_of(world)[1], 2)
    world.queues(wave_of(world)[2], 3)
    for task, output in zip(wave_of(world), ("red", "", ""), strict=True):
        world.answer(task, AnswerKind.SENT_BACK, check_output=output)
    assert [task.role for task in wave_of(world)] == ["former", "git", "git"]
    world.queues(wave_of(world)[0], 4)
    assert statuses(world) == ["queued", "waiting", "waiting"]
    world.answer(wave_of(world)[0], result=Worked(), changed=["a"])
    world.queues(wave_of(world)[1], 5)
    assert statuses(world) == ["done", "queued", "dispatched"]
    assert [task.work.stacked_on for task in wave_of(world)[1:]] == [(), (5,)]
