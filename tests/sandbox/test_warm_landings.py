"""A job installs from scratch once. What passes only with an outdated install is never applied or pushed."""

import asyncio

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, checking_here
from codeconvoy.orchestrator.actions.publishing.publish import publish_work_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.pages import job as job_page
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.orchestrator.views.results.summary import CheckVerdict, summarize_result
from codeconvoy.schemas.errors import AgentError, BadInput, OverBudget
from codeconvoy.schemas.job_facts import CancelRequested, JobStatus
from codeconvoy.schemas.job_spec import PullRequestSpec, TaskSpec
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.samples.git_repos import git, repository
from tests.support.servers.github_stub import github_stub
from tests.support.worlds import goal_jobs as world
from tests.support.worlds.board_visits import visit
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import ROLE, goal_ids, goal_jobs

pytestmark = pytest.mark.journey

FILES = {"lib": b"good\n", "lock": b"1\n", ".gitignore": b"installed\n"}
SETTINGS = {
    "prepare": "cp lib installed",
    "prepare_inputs": ("lock",),
    "fresh_check": True,
    "preflight": True,
}
"""`prepare` also reads `lib`, so the stored install hides each edit of that file."""
CHECK = "! grep bad installed"


def agent(task, request, files):
    """Write the file that a goal names. `lib` is spoilt, until its author gets the check's output."""
    if request == "overspend":
        raise OverBudget("the budget is used up")
    if request == "fail":
        raise AgentError("it is beyond me")
    if request == "spoil":  # only the job of an update gets it right
        return {"lib": "mended\n" if task.carried and task.carried.job_id != task.job_id else "bad\n"}
    if request != "lib":
        return {request: "new\n"}
    return {"lib": "mended\n" if any("bad" in text for text in task.feedback) else "bad\n"}


@pytest.fixture
def jobs(tmp_path):
    repo = repository(tmp_path / "shop", FILES)
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, CHECK) as running:
        yield running


@pytest.fixture
def installs(monkeypatch):
    """Whether each run of `prepare` was one from scratch."""
    made = []
    make = Preparations._make

    async def counting(self, run, older):
        made.append(run.is_fresh)
        return await make(self, run, older)

    monkeypatch.setattr(Preparations, "_make", counting)
    return made


@pytest.fixture
def server(jobs, tmp_path, monkeypatch):
    """The repository on a forge that the user's one has as `origin`."""
    with github_stub(tmp_path) as forge:
        for name, value in {**forge.environment, "no_proxy": "127.0.0.1"}.items():
            monkeypatch.setenv(name, value)
        forge.log_git_in(monkeypatch, tmp_path)
        bare = forge.root / "acme" / "shop.git"
        git(tmp_path, "clone", "--bare", str(jobs.repo), str(bare))
        git(jobs.repo, "remote", "add", "origin", f"{forge.url}/acme/shop.git")
        yield bare


def steps(jobs, *goals, **fields):
    """Return a job in which each goal needs the one before."""
    tasks = (
        TaskSpec(role=ROLE, goal=goal, id=goal, needs=goals[:number][-1:])
        for number, goal in enumerate(goals)
    )
    return replace(jobs.spec(**SETTINGS, **fields), tasks=tuple(tasks))


def apply(jobs, wanted=None):
    jobs.apply(wanted, check=ApplyCheck(checking_here(Settings(cache=jobs.fleet.cache), CommandLog())))
    return texts_of(jobs.repo, "main")


def gate_of(jobs, job):
    return jobs.wait(jobs.fleet.workspaces().view(job.spec.workspace)).gate


def pushed_libs(server):
    return {texts_of(server, commit)["lib"] for commit in git(server, "rev-list", "--all").split()}


def start_until_last_goal(jobs, monkeypatch, *goals, **fields):
    """Start steps whose last agent never ends. Return the job's id once the others have been published."""
    execute = world._Coder.execute
    has_begun = asyncio.Event()

    async def hang(self, task):
        if task.goal == "hang":
            has_begun.set()
            await asyncio.Event().wait()
        return await execute(self, task)

    async def is_published():
        job = await jobs.fleet.jobs().job(job_id)
        return has_begun.is_set() and job.open_tasks == 1 and job.published and not job.gate.is_publish_due

    monkeypatch.setattr(world._Coder, "execute", hang)
    job_id = jobs.submit(steps(jobs, *goals, "hang", **fields))
    jobs.wait(jobs.memory.until(is_published))
    return job_id


def cancel(jobs, job_id):
    jobs.wait(jobs.memory.tell(job_id, CancelRequested(requested_by="ann")))
    job = jobs.wait(jobs.memory.end_of(job_id))
    assert job.status is JobStatus.CANCELLED, job.reason
    return job


@pytest.mark.smoke
def test_dependent_steps_install_from_scratch_once(jobs, installs):
    job = jobs.finish(steps(jobs, "a", "b", "c"))
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert apply(jobs).keys() >= {"a", "b", "c"}
    assert installs == [False, True]  # the stored install, and the last batch
    assert gate_of(jobs, job).runs == 3


def test_an_edit_of_an_input_is_installed_from_scratch_at_once(jobs, installs):
    job = jobs.finish(steps(jobs, "lock", "b"))
    assert (job.status, gate_of(jobs, job).first_warm) == (JobStatus.SUCCEEDED, None)
    assert installs.count(True) == 2


@pytest.mark.parametrize("place", [{}, {"workspace": "named"}, {"branch": "named"}], ids=str)
def test_if_only_the_last_run_fails_the_goal_at_fault_repairs_it(jobs, place):
    job = jobs.finish(steps(jobs, "a", "lib", "c", **place))
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert [task.goal for task in jobs.rounds] == ["a", "lib", "c", "lib"]
    assert "in a fresh clone" in jobs.rounds[-1].feedback[-1]
    changes = jobs.wait(jobs.fleet.workspaces().changes(job.spec.workspace))
    assert [change.summary for change in changes[-3:]] == ["a", "lib", "c"]
    assert gate_of(jobs, job).distrusts_caches
    assert apply(jobs, job.job_id).items() >= {"a": "new\n", "lib": "mended\n", "c": "new\n"}.items()
    assert jobs.audit().clean


def test_if_the_repair_fails_the_goals_that_need_it_are_left_out(jobs):
    job = jobs.finish(steps(jobs, "a", "spoil", "c", "d"))
    assert job.status is not JobStatus.SUCCEEDED
    assert all(f"“{goal}”" in job.reason for goal in ("spoil", "c", "d")), job.reason
    assert texts_of(jobs.repo, job.published.branch).keys() & {"a", "c", "d"} == {"a"}
    assert jobs.update(job).status is JobStatus.SUCCEEDED
    assert apply(jobs).items() >= {"a": "new\n", "lib": "mended\n", "c": "new\n", "d": "new\n"}.items()
    assert jobs.audit().clean


@pytest.mark.node
def test_a_pull_request_gets_only_the_repaired_goal(jobs, server):
    job = jobs.finish(steps(jobs, "lib", "b", pull_request=PullRequestSpec()))
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert pushed_libs(server) == {"good\n", "mended\n"}

    more = steps(jobs, "c", "d", pull_request=PullRequestSpec(), workspace=job.spec.workspace)
    assert gate_of(jobs, jobs.finish(more)).first_warm is None


@pytest.mark.node
def test_an_open_pull_request_is_repaired_on_its_own_branch(jobs, server):
    first = jobs.finish(steps(jobs, "a", pull_request=PullRequestSpec()))
    job = jobs.finish(steps(jobs, "lib", "b", pull_request=PullRequestSpec(), workspace=first.spec.workspace))
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert texts_of(server, first.published.branch).items() >= {"a": "new\n", "lib": "mended\n"}.items()


@pytest.mark.node
def test_a_repository_at_a_url_gets_no_warm_tip(jobs, server):
    url = git(jobs.repo, "remote", "get-url", "origin").strip()
    job = jobs.finish(replace(steps(jobs, "lib", "b"), repository=url))
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert pushed_libs(server) == {"good\n", "mended\n"}


@pytest.mark.node
def test_a_later_pull_request_does_not_bypass_the_users_pre_push_hook(jobs, server):
    job = jobs.finish(steps(jobs, "a"))
    hook = jobs.repo / ".git/hooks/pre-push"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\nscan\n")
    hook.chmod(0o755)
    with pytest.raises(BadInput, match="pre-push"):
        jobs.wait(publish_work_of(jobs.fleet, job, PullRequestSpec()))
    assert git(server, "branch", "--format=%(refname:short)").split() == ["main"]


def test_a_job_whose_last_goal_fails_still_repairs_the_earlier_ones(jobs):
    job = jobs.finish(steps(jobs, "a", "lib", "fail"))
    assert job.status is JobStatus.PARTIAL, job.reason
    assert (texts_of(jobs.repo, job.published.branch)["lib"], job.published.is_warm) == ("mended\n", False)


def test_a_job_without_money_still_has_its_run_from_scratch(jobs, installs):
    job = jobs.finish(steps(jobs, "a", "overspend"))
    assert job.status is JobStatus.BUDGET_EXHAUSTED, job.reason
    assert (installs, job.published.is_warm) == ([False, True], False)


@pytest.mark.node
def test_a_warm_tip_is_marked_and_neither_applied_nor_pushed(jobs, server, installs, monkeypatch):
    job_id = start_until_last_goal(jobs, monkeypatch, "a", "lib")
    goals = goal_ids(jobs.wait(jobs.fleet.jobs().job(job_id)))
    with pytest.raises(BadInput, match="fail the check"):
        apply(jobs, goals["lib"])
    installs.clear()
    job = cancel(jobs, job_id)
    assert (installs, texts_of(jobs.repo, job.published.branch)["lib"]) == ([], "bad\n")
    assert summarize_result(jobs.wait(read_inbox(jobs.fleet, jobs.repo)), 0).check is CheckVerdict.WARM
    assert "passes with caches" in Renderer(str, is_read_only=False).page(visit(jobs, job, job_page.show))
    for wanted in (None, job_id, goals["lib"]):
        with pytest.raises(BadInput, match="fail the check"):
            apply(jobs, wanted)

    refused = jobs.wait(publish_work_of(jobs.fleet, job, PullRequestSpec()))
    assert (refused.has_failed, pushed_libs(server)) == (True, {"good\n"})
    assert "convoy update" in refused.phrase
    assert jobs.update(job).status is JobStatus.SUCCEEDED
    assert apply(jobs)["lib"] == "mended\n"


@pytest.mark.node
@pytest.mark.parametrize("fields", [{}, {"pull_request": PullRequestSpec()}], ids=["local", "pull request"])
def test_sound_work_of_a_cancelled_job_is_pushed_after_its_run(jobs, server, installs, monkeypatch, fields):
    job = cancel(jobs, start_until_last_goal(jobs, monkeypatch, "a", **fields))
    assert (git(server, "branch", "--list", "convoy/*"), installs) == ("", [False])
    published = jobs.wait(publish_work_of(jobs.fleet, job, PullRequestSpec()))
    assert not published.has_failed, published.phrase
    assert ("a" in texts_of(server, job.published.branch), installs) == (True, [False, True])


@pytest.mark.parametrize("first", [("one", "lib"), ("lib", "one")], ids=" and ".join)
def test_a_false_pass_costs_at_most_ten_installs_for_five_goals(jobs, installs, monkeypatch, first):
    execute = world._Coder.execute

    async def in_order(self, task):
        """The goals are searched in the order in which they have landed."""

        async def has_first_arrived():
            view = await jobs.fleet.workspaces().view(task.workspace)
            return view.gate.queue or view.changes

        if task.goal == first[1]:
            await jobs.memory.until(has_first_arrived)
        return await execute(self, task)

    monkeypatch.setattr(world._Coder, "execute", in_order)
    needs = dict.fromkeys(first, ()) | {"after": ("lib",), "two": ("one",), "three": ("two", "after")}
    tasks = tuple(TaskSpec(role=ROLE, goal=goal, id=goal, needs=needs[goal]) for goal in needs)
    job = jobs.finish(replace(jobs.spec(**SETTINGS), tasks=tasks))
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert [task.goal for task in jobs.rounds].count("lib") == 2
    assert len(installs) <= 10
