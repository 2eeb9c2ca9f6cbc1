"""A job follows its ref: the order of carried changes, and what happens if something comes in between."""

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.orchestrator.views.tasks.waiting import Observations, awaited_roles, standstill
from codeconvoy.orchestrator.views.titles import reason_of
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.carrying import lacking_goals
from codeconvoy.schemas.job.life_cycle.following import can_take_commit
from codeconvoy.schemas.job_facts import (
    CommandSubmitted,
    GoalAdded,
    JobStatus,
    RefMoved,
    RoleUnavailable,
    Submission,
)
from codeconvoy.schemas.job_spec import PullRequestSpec, TaskSpec
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.results import Checked, Imported, Worked, WorkspaceChoice
from codeconvoy.schemas.tasks import CarryWork, CheckWork, EditWork, FollowWork, ImportWork, PublishWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


def change(goal, number, *paths):
    author = TaskSpec(role="coder", goal=goal)
    return CarriedChange(
        workspace="old", change=number, paths=paths, job_id="earlier", author=author, continues=(goal,)
    )


def answer_import(world, *carried, workspace=""):
    choice = WorkspaceChoice(workspace=workspace, ref="main", change=0) if workspace else None
    world.answer(
        world.one(ImportWork)[0], result=Imported(commit="c", files=(), carried=carried, choice=choice)
    )


def waiting(world):
    return {task.goal: task for task in world.waiting()}


@pytest.fixture
def world():
    return JobWorld(spec(files=(), tasks=(TaskSpec(role="coder", goal="own"),), pipeline=EDITS_ONLY))


def test_a_change_that_fails_the_check_waits_for_earlier_ones_before_its_author_is_paid(world):
    answer_import(world, change("define", 1, "a"), change("call", 2, "b"))
    world.answer(waiting(world)["define"], AnswerKind.VOID, reason="it conflicts in a")
    world.answer(waiting(world)["call"], AnswerKind.SENT_BACK, check_output="undefined")
    assert waiting(world)["define"].role == "coder"
    assert [task.round for task in world.queue if task.goal == "call"] == [1]
    world.answer(waiting(world)["define"], result=Worked(), changed=["a"])
    assert isinstance(waiting(world)["call"].work, CarryWork)
    world.answer(waiting(world)["call"], AnswerKind.SENT_BACK, check_output="undefined")
    assert waiting(world)["call"].role == "coder"


def test_the_later_changes_of_a_failed_goal_are_left_out_and_the_goal_is_named(world):
    answer_import(world, change("first", 1, "a"), change("first", 2, "b"))
    for _ in ("git", "its author"):
        world.answer(waiting(world)["first"], AnswerKind.VOID, reason="it conflicts in a")
    assert waiting(world).keys() == {"own"}
    assert [lacking.change for lacking in lacking_goals(world.state)] == [1]
    world.answer(waiting(world)["own"], result=Worked())
    world.ends(JobStatus.PARTIAL, "not carried onto HEAD: first")
    assert reason_of(world.state, count="1 ready").startswith("1 ready; not carried onto HEAD: first")


@pytest.mark.parametrize("is_known_first", [True, False])
def test_a_job_goes_on_without_an_author_whose_role_cannot_run(world, is_known_first):
    unavailable = RoleUnavailable(role="former", reason="it has no key")
    answer_import(world, replace(change("first", 1, "a"), author=TaskSpec(role="former", goal="first")))
    if is_known_first:
        world.say(unavailable)
    world.answer(waiting(world)["first"], AnswerKind.VOID, reason="it conflicts in a")
    if not is_known_first:
        world.say(unavailable)
    world.answer_voids()
    world.answer(waiting(world)["own"], result=Worked())
    world.ends(JobStatus.PARTIAL, "role former can't run: it has no key")


@pytest.mark.parametrize("is_known_first", [True, False])
def test_a_job_ends_if_the_role_of_its_own_goals_cannot_run(is_known_first):
    tasks = tuple(TaskSpec(role="coder", goal=goal) for goal in "ab")
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, parallel=1))
    unavailable = RoleUnavailable(role="coder", reason="it has no key")
    if is_known_first:
        world.say(unavailable)
    answer_import(world)
    if not is_known_first:
        world.say(unavailable)
    for _ in tasks:
        world.answer_voids()
    assert "coder" not in awaited_roles(world.state)
    world.ends(JobStatus.FAILED, "role coder can't run: it has no key")


def test_the_wait_for_an_author_without_a_worker_names_the_role_and_ends(world):
    answer_import(world, replace(change("first", 1, "a"), author=TaskSpec(role="former", goal="first")))
    world.answer(waiting(world)["first"], AnswerKind.VOID, reason="it conflicts in a")
    observed = Observations(absent_roles=awaited_roles(world.state) - {"coder"})
    assert "None was found for former" in standstill(world.state, observed)
    for _ in range(20):
        if "former" not in awaited_roles(world.state):
            break
        world.pass_deadline()
        world.answer_voids()
    world.answer(waiting(world)["own"], result=Worked())
    world.ends(JobStatus.PARTIAL, "no worker of role former has answered")


def test_the_goals_of_later_waves_are_counted_once(world):
    later = change("second", 2, "a"), change("first", 3, "a"), change("second", 4, "a")
    answer_import(world, change("first", 1, "a"), *later)
    view = JobView(world.state)
    assert [goal.title for goal in goals_now(view)] == ["first", "own", "second"]
    in_result = [followed.title for followed in follow_goals([view], {}, "main")]
    assert in_result == ["first", "own"], "the result has the second goal from its earlier job"


def test_a_cancelled_job_names_the_goals_that_it_has_not_begun_to_carry(world):
    answer_import(world, change("first", 1, "a"), change("second", 2, "a"))
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED, "first “first”, second “second”")
    assert reason_of(world.state) == world.state.reason


def test_a_job_leaves_its_workspace_only_when_nothing_works_there(world):
    answer_import(world)
    world.answer(world.one(EditWork)[0], result=Worked(), changed=["a"])
    world.say(
        CommandSubmitted(submission=Submission(key=b"k"), action=GoalAdded(text="late", by="ann"), digest="d")
    )
    answer_import(world, change("own", 1, "a"), workspace="next")
    assert world.state.spec.workspace == "w"
    world.answer(waiting(world)["late"], result=Worked())
    answer_import(world, change("own", 1, "a"), workspace="next")
    assert waiting(world)["own"].workspace == "next"


def test_commits_that_come_during_a_check_are_taken_in_but_not_for_ever(world):
    answer_import(world)
    world.answer(world.one(EditWork)[0], result=Worked(), changed=["a"])
    for _ in range(3):
        world.answer(world.one(ImportWork)[0], result=Imported(commit="c", files=(), needs_check=True))
        world.answer(
            world.one(CheckWork)[0], result=Checked(executed=True, passed=True, exit_code=0, detail="")
        )
    world.ends(JobStatus.SUCCEEDED, "1 of 1")


@pytest.mark.parametrize(("submit", "follows"), [(submitted, True), (old_log(without="follows_ref"), False)])
def test_a_job_reads_its_ref_again_after_its_work_unless_its_log_is_old(submit, follows):
    world = JobWorld(spec(pipeline=EDITS_ONLY), submit)
    assert world.one(ImportWork)[1].follows_ref is follows
    world.imports("a.py")
    world.writes(world.one(EditWork))
    assert world.doing() == (["ImportWork"] if follows else [])
    world.ends(JobStatus.SUCCEEDED)


@pytest.mark.parametrize(
    ("submit", "chooses"), [(submitted, True), (old_log(without="chooses_workspace"), False)]
)
def test_the_git_worker_chooses_an_unnamed_workspace_unless_the_log_is_old(submit, chooses):
    task, work = JobWorld(spec(workspace=""), submit).one(ImportWork)
    assert work.chooses_workspace is chooses
    assert task.workspace


GOAL = {"files": (), "tasks": (TaskSpec(role="coder", goal="own"),), "pipeline": EDITS_ONLY}


@pytest.mark.parametrize(
    ("submit", "fields", "watches"),
    [
        (submitted, {}, True),
        (old_log(without="watches_ref"), {}, False),
        (submitted, {"pull_request": PullRequestSpec()}, False),
        (submitted, {"strategies": (Strategy.THREE_WAY, Strategy.HUMAN)}, False),
        (submitted, {"strategies": (Strategy.LAST_WRITER_WINS, Strategy.REWORK)}, False),
        (submitted, {"prepare": "make", "preflight": False}, False),
    ],
)
def test_a_job_takes_commits_in_during_its_work_only_if_that_is_safe(submit, fields, watches):
    world = JobWorld(spec(**GOAL, **fields), submit)
    answer_import(world)
    assert world.one(EditWork)[0].watches_ref is watches
    assert can_take_commit(world.state) is watches
    world.say(RefMoved(commit="new"))
    assert (world.queue[-1].work == FollowWork(commit="new")) is watches


def test_a_campaign_takes_no_commit_in():
    assert not JobWorld(spec(**GOAL, until="lint")).state.switches.watches_ref


def update_with_one_goal_carried():
    world = JobWorld()
    job = spec(files=(), pipeline=EDITS_ONLY, retry=replace(spec().retry, is_update=True))
    world.say(submitted(job))
    answer_import(world, change("first", 1, "a"))
    world.answer(waiting(world)["first"], result=Worked(), changed=["a"])
    answer_import(world)
    return world


def test_an_update_keeps_its_recorded_reason_and_is_not_shown_as_applied():
    world = update_with_one_goal_carried()
    world.ends(JobStatus.SUCCEEDED, "1 goal carried onto HEAD")
    assert reason_of(world.state) == "1 goal updated on the result branch to fit HEAD"


def test_an_update_that_is_not_published_does_not_claim_to_be_on_the_result_branch():
    world = update_with_one_goal_carried()
    world.closes()
    assert reason_of(world.state) == "1 goal carried onto HEAD"
    world.void(world.one(PublishWork)[0], "no disk")
    world.ended(JobStatus.FAILED)
    assert reason_of(world.state) == "1 goal carried onto HEAD; not published: no disk"


@pytest.mark.parametrize(
    ("submit", "title"), [(submitted, "Paging"), (old_log(without="titles_commits"), "")]
)
def test_commits_get_the_title_of_their_pull_request(submit, title):
    world = JobWorld(spec(**GOAL, pull_request=PullRequestSpec(title="Paging")), submit)
    answer_import(world)
    assert world.one(EditWork)[0].commit_title == title


def test_views_name_a_lacking_goal_by_its_title_and_the_log_keeps_its_words(world):
    goal = "**Title**: Add tax"
    answer_import(world, change(goal, 1, "a"))
    for _ in ("git", "its author"):
        world.answer(waiting(world)[goal], AnswerKind.VOID, reason="it conflicts in a")
    world.answer(waiting(world)["own"], result=Worked())
    world.ends(JobStatus.PARTIAL, f"“{goal}”")
    assert "“Add tax”" in reason_of(world.state)
