"""The result of a branch, judged by what the user has done with plain git."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from codeconvoy.orchestrator.actions.applying.apply import prepare_changes
from codeconvoy.orchestrator.actions.continuing import retry as retrying
from codeconvoy.orchestrator.actions.continuing.retry import plan_retry, retry_task
from codeconvoy.orchestrator.actions.continuing.tell import tell
from codeconvoy.orchestrator.actions.publishing.undo import undo
from codeconvoy.orchestrator.actions.submit import write_submission
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.ui.cli.terminal.inbox import next_rows_of_job
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.job_report import report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.lookup import find_job, find_job_or_task
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now, read_inbox, read_inboxes
from codeconvoy.orchestrator.views.results.job_result import read_job_changes
from codeconvoy.orchestrator.views.results.job_step import step_of
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.workers.agents.contract import Edits, FileEdit
from codeconvoy.workers.result import observing
from tests.support.agents.shop_agent import FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import status_screen
from tests.support.worlds.daily_jobs import DailyJobs, daily_jobs
from tests.support.worlds.goal_jobs import goal_jobs

pytestmark = pytest.mark.slow


@pytest.fixture
def jobs(tmp_path: Path) -> Iterator[DailyJobs]:
    repo = repository(tmp_path / "repo", {"a.txt": b"one\n", "b.txt": b"two\n"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with daily_jobs(repo) as running:
        yield running


def inbox_of(jobs: DailyJobs) -> BranchInbox:
    jobs.wait(jobs.fleet.settle())
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


def states(jobs: DailyJobs) -> dict[str, str]:
    return {goal.title: goal.status for goal in inbox_of(jobs).kept_goals}


def drop(jobs: DailyJobs, title: str) -> None:
    (goal,) = (goal for goal in inbox_of(jobs).goals if goal.title == title)
    job, state = jobs.wait(find_job_or_task(jobs.fleet.jobs(), goal.drop_id))
    jobs.wait(undo(jobs.fleet, job, (), state))


@pytest.mark.parametrize("way", ["merge", "squash", "cherry-pick"])
def test_the_goals_of_several_jobs_are_one_result_until_git_has_them(jobs, way):
    jobs.run("a.txt", "1\n")
    branch, _ = jobs.run("b.txt", "2\n")
    assert states(jobs) == {"a.txt": "ready", "b.txt": "ready"}
    assert inbox_of(jobs).next_step.command == "convoy apply"
    assert len(jobs.wait(read_whole_result(jobs.fleet, jobs.repo)).parts[0].changes.own) == 2
    commit(jobs.repo, {"mine.txt": b"mine\n"})
    if way == "cherry-pick":
        git(jobs.repo, "cherry-pick", f"{branch}~1")
        assert inbox_of(jobs).progress == "1 of 2 ready, 1 applied"
        git(jobs.repo, "cherry-pick", branch)
    else:
        git(jobs.repo, "merge", "--no-commit", "--squash" if way == "squash" else "--no-ff", branch)
        git(jobs.repo, "commit", "-m", "In my own words")
    assert states(jobs) == {"a.txt": "applied", "b.txt": "applied"}
    assert inbox_of(jobs).next_step.command == ""
    jobs.run("c.txt", "3\n")
    inbox = inbox_of(jobs)
    assert states(jobs) == {"c.txt": "ready"}
    assert [goal.status for goal in inbox.goals_of_job(inbox.views[0].job.job_id)] == ["applied"]


def test_each_look_reads_the_reflogs_once_for_all_workspaces(jobs, monkeypatch):
    branch, _ = jobs.run("a.txt", "1\n")
    git(jobs.repo, "merge", branch)
    branch, _ = jobs.run("b.txt", "2\n")
    assert len(inbox_of(jobs).workspaces) == 2
    git(jobs.repo, "merge", branch)
    git(jobs.repo, "reset", "--hard", "HEAD~1")  # only the reflogs show the merge now
    read = Mock(wraps=observing.read_reflog)
    monkeypatch.setattr(observing, "read_reflog", read)
    assert states(jobs) == {"a.txt": "applied", "b.txt": "applied"}
    assert [call.args[1] for call in read.call_args_list] == ["refs/heads/main", "HEAD"]


@pytest.mark.smoke
def test_only_the_goal_that_conflicts_with_a_commit_says_so(jobs):
    jobs.run("a.txt", "1\n")
    jobs.run("b.txt", "2\n")
    commit(jobs.repo, {"b.txt": b"mine\n"})
    inbox = inbox_of(jobs)
    assert [goal.phrase for goal in inbox.goals] == ["ready, 1 file", "conflicts with main in b.txt"]
    assert inbox.next_step.command == "convoy update"


@pytest.mark.smoke
def test_each_branch_has_its_own_result_and_a_deleted_one_is_not_advertised(jobs, monkeypatch):
    monkeypatch.chdir(jobs.repo)
    branch, _ = jobs.run("a.txt", "1\n")
    git(jobs.repo, "switch", "-c", "feature")
    assert inbox_of(jobs) is None
    jobs.run("b.txt", "2\n")
    assert states(jobs) == {"b.txt": "ready"}
    both = jobs.wait(read_inboxes(jobs.fleet, jobs.wait(jobs.fleet.jobs().jobs()), jobs.repo))
    assert [inbox.next_step.command for inbox in both] == ["convoy apply", "git switch main"]
    git(jobs.repo, "switch", "main")
    assert states(jobs) == {"a.txt": "ready"}
    assert jobs.wait(find_job(jobs.fleet.jobs(), None)).published.branch == branch
    git(jobs.repo, "branch", "-D", branch)
    assert states(jobs) == {}
    assert inbox_of(jobs).next_step.command == ""


def test_an_undone_goal_is_shown_for_as_long_as_the_branch_has_it(jobs):
    branch, _ = jobs.run("a.txt", "1\n")
    git(jobs.repo, "merge", branch)
    drop(jobs, "a.txt")
    assert [goal.phrase for goal in inbox_of(jobs).goals] == ["dropped, but still on main"]
    assert inbox_of(jobs).next_step.command == "convoy apply"
    git(jobs.repo, "merge", branch)
    inbox = inbox_of(jobs)
    assert [goal.phrase for goal in inbox.goals] == ["dropped"]
    assert [(goal.label, goal.phrase) for goal in goals_now(inbox.views[0])] == [("dropped", "dropped")]
    assert "dropped   “a.txt”" in map(str, status_screen(inbox, 0, 80, 24))
    assert states(jobs) == {}


def finish(jobs: DailyJobs, spec: JobSpec, key: str) -> JobState:
    return jobs.end_of(jobs.wait(write_submission(jobs.fleet.connect(), spec, key)))


def run_with_failures(jobs: DailyJobs, failing: set[str], workspace: str = "w") -> JobState:
    """Run a job on three files, whose agents fail while their files are in `failing`."""

    def write(context):
        if context.task.path in failing:
            raise AgentError("it is too hard")
        return Edits((FileEdit(context.task.path, b"new\n"),))

    jobs.write = write
    tasks = tuple(TaskSpec(role="writer", path=path, goal="Edit") for path in ("a.txt", "b.txt", "c.txt"))
    pipeline = Pipeline(generate=(), review=(), test=())
    spec = JobSpec(repository=str(jobs.repo), workspace=workspace, tasks=tasks, pipeline=pipeline)
    if not workspace:
        return finish(jobs, spec, "first")
    return jobs.wait(jobs.fleet.do("first", spec))


def test_a_dropped_goal_is_neither_advertised_nor_retried_with_its_job(jobs):
    job = run_with_failures(jobs, {"b.txt", "c.txt"})
    assert inbox_of(jobs).progress == "1 of 3 ready"
    assert inbox_of(jobs).next_step.command == "convoy retry first"
    drop(jobs, "b.txt")
    assert states(jobs) == {"a.txt": "ready", "c.txt": "failed"}
    job = jobs.end_of(job.job_id)
    assert [task.path for task in jobs.wait(plan_retry(jobs.fleet, job)).tasks] == ["c.txt"]
    drop(jobs, "c.txt")
    assert inbox_of(jobs).progress == "1 of 1 ready"
    assert inbox_of(jobs).next_step.command == "convoy apply first"
    assert job_json(JobView(jobs.end_of(job.job_id)), 0, inbox_of(jobs))["commands"] == []
    assert jobs.wait(read_whole_result(jobs.fleet, jobs.repo)).parts[0].changes.notes == []
    assert jobs.audit().clean


@pytest.fixture
def without_redis(jobs, monkeypatch):
    monkeypatch.setattr(retrying, "forget_usage_limits", lambda redis, prefix: asyncio.sleep(0))
    monkeypatch.setattr(type(jobs.fleet), "redis", None, raising=False)
    monkeypatch.setattr(type(jobs.fleet), "redis_prefix", None, raising=False)


@pytest.mark.usefixtures("without_redis")
@pytest.mark.parametrize("is_merged", [False, True])
def test_a_job_is_not_retried_once_retries_have_finished_each_goal(jobs, is_merged):
    failing = {"b.txt", "c.txt"}
    job = run_with_failures(jobs, failing, workspace="")
    failing.clear()
    if is_merged:
        git(jobs.repo, "merge", job.published.branch)
    for goal in inbox_of(jobs).goals[1:]:
        assert jobs.wait(retrying.retry(jobs.fleet, job.job_id)).successor
        assert "has not finished" in jobs.wait(read_job_changes(jobs.fleet, job)).notes[0]
        last = finish(jobs, jobs.wait(retry_task(jobs.fleet, goal.goal_id)).successor, goal.title)
    assert jobs.wait(read_job_changes(jobs.fleet, job)).notes == []
    again = jobs.wait(retrying.retry(jobs.fleet, job.job_id))
    assert (again.job_id, again.successor) == (last.job_id, None)


def type_again(jobs: DailyJobs, job: JobState, *paths: str) -> JobState:
    tasks = tuple(task for task in job.spec.tasks if task.path in paths)
    spec = JobSpec(repository=str(jobs.repo), tasks=tasks, pipeline=job.spec.pipeline)
    return finish(jobs, spec, " ".join(paths))


@pytest.mark.usefixtures("without_redis")
def test_a_goal_that_was_typed_again_is_not_left_to_do(jobs):
    failing = {"a.txt", "b.txt", "c.txt"}
    job = run_with_failures(jobs, failing, workspace="")
    failing.clear()
    type_again(jobs, job, "a.txt", "b.txt")
    assert [task.path for task in jobs.wait(plan_retry(jobs.fleet, job)).tasks] == ["c.txt"]
    assert inbox_of(jobs).facts_left_by(job).needs_retry
    last = type_again(jobs, job, "c.txt")
    assert not inbox_of(jobs).facts_left_by(job).needs_retry
    with pytest.raises(BadInput, match="taken up by later jobs"):
        jobs.wait(retrying.retry(jobs.fleet, job.job_id))
    changes = jobs.wait(read_whole_result(jobs.fleet, jobs.repo)).parts[0].changes
    applied = jobs.wait(prepare_changes(jobs.fleet, changes, jobs.repo)).apply()
    assert applied.job_id == last.job_id
    assert len(applied.other_jobs) == 1
    assert job.job_id[:8] not in " ".join(applied.notes)


def test_the_second_author_of_a_goal_is_no_repetition(jobs):
    def write(context):
        raise AgentError("it is too hard")

    jobs.write = write
    tasks = (
        TaskSpec(role="writer", path="a.txt", goal="One"),
        TaskSpec(role="writer", path="a.txt", goal="Two"),
    )
    pipeline = Pipeline(generate=(), review=(), test=())
    job = finish(jobs, JobSpec(repository=str(jobs.repo), tasks=tasks, pipeline=pipeline), "first")
    assert len(jobs.wait(plan_retry(jobs.fleet, job)).tasks) == 2


@pytest.mark.usefixtures("without_redis")
def test_a_retry_warns_of_uncommitted_changes(jobs, tmp_path):
    job = run_with_failures(jobs, {"b.txt"}, workspace="")
    (jobs.repo / "b.txt").write_text("mine")
    notes = []
    jobs.wait(Steering(jobs.fleet, load_settings(data=tmp_path), notes.append).retry(job.job_id))
    assert notes == [
        "Warning: uncommitted changes in 1 file are left out: b.txt",
        "Commit them if the agents need them",
    ]


def test_a_refused_undo_names_only_the_goal_that_has_built_on_its_lines(jobs):
    for text in ("one\n\n\n\nx\n", "1\n\n\n\nx\n", "1\n\n\n\ny\n", "2\n\n\n\ny\n", "2\n\n\n\nz\n"):
        jobs.run("a.txt", text)
    _, goal, _, builder, _ = inbox_of(jobs).goals
    for state in (goal.authors[0].state, None):
        with pytest.raises(BadInput, match=f"the later work is {builder.goal_id[:8]} “[^“]*$"):
            jobs.wait(undo(jobs.fleet, goal.job, (), state))


def test_status_names_the_checked_out_branch_that_delays_publishing(jobs):
    branch, _ = jobs.run("a.txt")
    git(jobs.repo, "switch", branch)
    job_id = jobs.submit("b.txt", ref="main")

    async def delayed():
        job = await jobs.fleet.jobs().job(job_id)
        return job and any(state.troubles for state in job.tasks.values()) and job

    job = jobs.wait(jobs.fleet.until(delayed))
    [inbox] = jobs.wait(read_inboxes(jobs.fleet.connect(), [job]))
    git(jobs.repo, "switch", "main")
    lines = status_screen(inbox, job.updated_at, 80, 24)
    assert any(f"{branch!r} is checked out in" in line.plain for line in lines)


@pytest.mark.usefixtures("without_redis")
def test_a_dropped_goal_comes_back_under_its_id_if_it_is_retried(jobs):
    failing = {"b.txt"}
    run_with_failures(jobs, failing)
    ids = [goal.goal_id for goal in inbox_of(jobs).goals]
    drop(jobs, "b.txt")
    failing.clear()
    jobs.wait(jobs.fleet.do("second", jobs.wait(retry_task(jobs.fleet, ids[1])).successor))
    assert [goal.goal_id for goal in inbox_of(jobs).kept_goals] == ids
    assert inbox_of(jobs).progress == "3 of 3 ready"


def test_dropping_a_stopped_follow_up_spares_the_earlier_work_of_its_goal(jobs):
    failing = set()
    job = run_with_failures(jobs, failing)
    goal_id = inbox_of(jobs).goals[0].goal_id
    failing.add("a.txt")
    jobs.wait(jobs.fleet.do("second", jobs.wait(tell(jobs.fleet, goal_id, "More")).successor))
    detail = inbox_of(jobs).goals[0].phrase
    assert detail.startswith("follow-up failed")
    assert detail.endswith("; earlier work ready")
    drop(jobs, "a.txt")
    assert inbox_of(jobs).progress == "3 of 3 ready"
    assert inbox_of(jobs).next_step.command == "convoy apply second"
    assert git(jobs.repo, "show", f"{job.published.branch}:a.txt") == "new"


def test_a_goal_counts_the_files_of_all_its_jobs_once(jobs):
    jobs.write = lambda context: Edits(
        tuple(FileEdit(path, b"new\n") for path in ("a.txt", "b.txt", "c.txt"))
    )
    task = TaskSpec(role="writer", path="a.txt", also=("b.txt", "c.txt"), goal="Edit")
    pipeline = Pipeline(generate=(), review=(), test=())
    spec = JobSpec(repository=str(jobs.repo), workspace="w", tasks=(task,), pipeline=pipeline)
    jobs.wait(jobs.fleet.do("first", spec))
    jobs.write = lambda context: Edits((FileEdit("a.txt", b"newer\n"),))
    follow_up = jobs.wait(tell(jobs.fleet, inbox_of(jobs).goals[0].goal_id, "More")).successor
    second = jobs.wait(jobs.fleet.do("second", follow_up))
    assert [goal.phrase for goal in goals_now(JobView(second))] == ["ready, 1 file in this job"]
    assert [goal.phrase for goal in inbox_of(jobs).goals] == ["ready, 3 files"]
    jobs.write = lambda context: Edits(())
    question = jobs.wait(tell(jobs.fleet, inbox_of(jobs).goals[0].goal_id, "Why?")).successor
    jobs.wait(jobs.fleet.do("third", question))
    [goal] = inbox_of(jobs).goals
    assert goal.with_moves([("a.txt", "b.txt")]).phrase == "ready, 2 files"


def test_a_follow_up_does_not_hide_that_its_goal_has_weakened_tests(jobs):
    commit(jobs.repo, {"test_a.py": b"def test_a():\n    assert 1 + 1 == 2\n"})
    jobs.run("test_a.py", "A = 1\n")
    (goal,) = inbox_of(jobs).goals
    assert goal.phrase == "ready, with weakened tests"
    jobs.write = lambda context: Edits((FileEdit("test_a.py", b"A = 2\n"),))
    finish(jobs, jobs.wait(tell(jobs.fleet, goal.goal_id, "More")).successor, "second")
    assert [goal.phrase for goal in inbox_of(jobs).goals] == ["ready, with weakened tests in an earlier job"]


def test_status_names_no_result_branch_until_git_has_one(tmp_path):
    repo = repository(tmp_path / "shop", FILES)
    edits = {"Explain it": {}, "Write it": {"b.py": "B = 1\n"}, "Explain that": {}}
    with goal_jobs(repo, lambda task, request, files: edits[request], "") as jobs:
        for goal in edits:
            jobs.run(goal)
            named = jobs.wait(read_inbox(jobs.fleet, repo)).holding_branches
            assert named == git(repo, "branch", "--list", "convoy/*").split()


def test_mcp_shows_the_same_result_and_stops_advising_an_apply(jobs):
    results = ToolResults(str)
    branch, _ = jobs.run("a.txt", "1\n")
    listed = results.jobs([], [], 0, inbox_of(jobs))
    assert listed["next_command"] == "convoy apply"
    assert listed["data"]["result"]["count"] == "1 of 1 ready"
    git(jobs.repo, "merge", branch)
    inbox = inbox_of(jobs)
    shown = results.job(report_of(inbox.views[0], 0, inbox.next_step), inbox=inbox)
    assert "convoy apply" not in shown["next"]
    assert [(goal["state"], goal["now"]) for goal in shown["data"]["goals"]] == [
        ("landed, 1 file", "applied")
    ]


def test_an_applied_goal_that_the_user_has_reset_away_is_not_ready_again(jobs):
    branch, _ = jobs.run("a.txt", "1\n")
    git(jobs.repo, "merge", "--ff-only", branch)
    jobs.run("b.txt", "2\n")
    git(jobs.repo, "reset", "--hard", "HEAD~")
    assert states(jobs) == {"b.txt": "ready"}


def test_the_step_of_a_job_in_a_named_workspace_applies_that_job(tmp_path):
    repo = repository(tmp_path / "shop", FILES)
    with goal_jobs(repo, ShopAgent(), "") as jobs:
        plain = jobs.run("write b")
        named = jobs.run("write c", workspace="apart")
        inbox = jobs.wait(read_inbox(jobs.fleet, repo))
    for job, command in ((plain, "convoy apply"), (named, f"convoy apply {named.job_id[:8]}")):
        assert step_of(JobView(job), inbox).command == command
        assert ("next", command) in next_rows_of_job(JobView(job), inbox)


def test_a_refused_job_does_not_hold_back_the_result(tmp_path):
    repo = repository(tmp_path / "shop", FILES)
    commit(repo, {"mine": b"first\n"})
    with goal_jobs(repo, ShopAgent(), "") as jobs:
        ready = jobs.run("write b", workspace="shared")
        git(repo, "commit", "--amend", "-m", "In other words")
        assert jobs.run("write c", workspace="shared").refusal is not None
        inbox = jobs.wait(read_inbox(jobs.fleet, repo))
    assert inbox.problem
    assert inbox.next_step.command == f"convoy apply {ready.job_id[:8]}"
