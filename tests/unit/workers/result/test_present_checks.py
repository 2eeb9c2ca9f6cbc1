"""However a job names its result, it is held to the checks that the user's convoy.toml files have now."""

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.other_checks import with_present_checks
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.actions.continuing.update import plan_update
from codeconvoy.orchestrator.actions.submit import submit
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GivenSettings, PullRequestSpec
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_jobs

pytestmark = pytest.mark.slow

STRICTER = {"web/convoy.toml": b'check = "! grep worse page"'}
WARNING = "former check of web/convoy.toml"


def agent(task, request, files):
    """The goal `PATH TEXT` writes a file. If that comes back, the agent writes `mended`."""
    path, text = request.split()
    return {path: "mended" if task.round > 1 else text}


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    files = {"web/page": b"good", "web/convoy.toml": b'check = "! grep bad page"', "server/page": b"good"}
    with goal_jobs(repository(tmp_path / "shop", files), agent, "! grep bad page") as running:
        yield running


def planned(jobs, directory, goal, **fields):
    spec = replace(jobs.spec(goal, directory=directory, owner="ann", given=GivenSettings()), **fields)
    return jobs.wait(with_present_checks(jobs.fleet, spec))


def run(jobs, directory, goal, **fields):
    return jobs.finish(planned(jobs, directory, goal, **fields))


def checks_for(jobs, **fields):
    return [other.check for other in planned(jobs, "server", "server/a new", **fields).retry.other_checks]


@pytest.mark.parametrize("field", ["ref", "workspace", "branch", "repository"])
def test_a_job_gets_the_present_check_of_another_directory(jobs, tmp_path, field):
    server = tmp_path / "server.git"
    git(tmp_path, "clone", "--bare", str(jobs.repo), str(server))
    git(jobs.repo, "remote", "add", "origin", server.as_uri())
    values = {"ref": "main", "repository": server.as_uri()}
    named = {field: values.get(field, "work")}
    first = run(jobs, "web", "web/a new", **named)
    assert first.status is JobStatus.SUCCEEDED, first.reason
    commit(jobs.repo, STRICTER)
    git(jobs.repo, "push", "origin", "main")
    assert checks_for(jobs, **named) == ["! grep worse page"]


@pytest.mark.parametrize("gate", [True, False])
@pytest.mark.parametrize("directory", ["web", "server"])
def test_a_job_borrows_the_present_check(jobs, directory, gate):
    run(jobs, "web", "web/a new", workspace="work", gate=gate)
    commit(jobs.repo, STRICTER)
    job = run(jobs, directory, "web/page worse", workspace="work", gate=gate, check="")
    if gate:
        assert texts_of(jobs.repo, job.published.branch)["web/page"] == "mended"
    else:
        assert job.status is JobStatus.FAILED
    assert not job.imported.left_out


def test_the_settings_that_an_agent_has_written_are_not_read(jobs):
    first = run(jobs, "web", 'web/convoy.toml check="true"', workspace="work")
    assert checks_for(jobs, workspace="work", ref=first.published.branch) == ["! grep bad page"]


def test_an_option_of_the_lender_is_kept(jobs):
    run(jobs, "web", "web/a new", workspace="work", given=GivenSettings(names=("check",)))
    commit(jobs.repo, STRICTER)
    assert checks_for(jobs, workspace="work", check="") == ["! grep bad page"]


@pytest.mark.parametrize("fields", [{"directory": "web"}, {"check": "", "gate": False}], ids=str)
def test_a_job_reports_a_change_that_only_the_workers_have_seen(jobs, fields):
    run(jobs, "web", "web/a new", workspace="work", gate=fields.get("gate", True))
    commit(jobs.repo, STRICTER)
    assert WARNING in jobs.run("web/b new", workspace="work", **fields).imported.left_out[0]


@pytest.fixture
def server(jobs, tmp_path, monkeypatch):
    with github_stub(tmp_path) as github:
        for name, value in {**github.environment, "no_proxy": "127.0.0.1"}.items():
            monkeypatch.setenv(name, value)
        server = github.root / "acme" / "shop.git"
        git(tmp_path, "clone", "--bare", str(jobs.repo), str(server))
        git(jobs.repo, "remote", "add", "origin", f"{github.url}/acme/shop.git")
        yield server


@pytest.mark.node
def test_the_base_of_a_pull_request_changes_a_check(jobs, server):
    first = run(jobs, "web", "web/a new", pull_request=PullRequestSpec())
    assert first.status is JobStatus.SUCCEEDED, first.reason
    commit(jobs.repo, STRICTER)
    git(jobs.repo, "push", str(server), "main")
    git(jobs.repo, "reset", "--hard", "HEAD~")
    assert checks_for(jobs, pull_request=PullRequestSpec()) == ["! grep worse page"]
    view = jobs.wait(jobs.fleet.workspaces().view(first.spec.workspace))
    without_fetch = plan_update(view, [first], [first])
    warned = jobs.finish(without_fetch)
    assert WARNING in warned.imported.left_out[0]
    advised = plan_successor(jobs.fleet, warned, plan_update(view, [warned], [warned]))
    assert jobs.wait(advised).check == "! grep worse page"
    new = {"pull_request": PullRequestSpec(), "branch": "apart"}
    option = GivenSettings(names=("check",))
    assert planned(jobs, "web", "web/b new", given=option, **new).check == "! grep bad page"
    assert planned(jobs, "web", "web/b new", check="uncommitted", **new).check == "uncommitted"
    run(jobs, "web", "web/page worse", **new)
    assert texts_of(server, "apart")["web/page"] == "mended"


@pytest.mark.node
def test_a_clone_that_is_behind_gets_the_first_settings_of_its_base(jobs, server):
    commit(jobs.repo, {"server/convoy.toml": b'prepare = "install"\ncheck = "first"'})
    git(jobs.repo, "push", str(server), "main")
    git(jobs.repo, "reset", "--hard", "HEAD~")
    spec = planned(jobs, "server", "server/a new", check="", pull_request=PullRequestSpec())
    assert (spec.prepare, spec.check) == ("install", "first")
    spec = planned(jobs, "server", "server/a new", check="untracked", pull_request=PullRequestSpec())
    assert spec.check == "untracked"


@pytest.mark.node
def test_a_repeated_key_returns_its_job_after_the_base_has_changed_the_check(jobs, server):
    def submit_once():
        spec = planned(jobs, "web", "web/a new", pull_request=PullRequestSpec())
        return jobs.wait(submit(jobs.fleet, spec, is_starting=True, key="once"))

    first = jobs.wait(jobs.memory.end_of(submit_once()))
    commit(jobs.repo, STRICTER)
    git(jobs.repo, "push", str(server), "main")
    git(jobs.repo, "reset", "--hard", "HEAD~")
    assert submit_once() == first.job_id


def test_a_borrowed_check_follows_its_renamed_directory(jobs):
    run(jobs, "web", "web/a new", workspace="work")
    git(jobs.repo, "mv", "web", "site")
    commit(jobs.repo, {"site/convoy.toml": STRICTER["web/convoy.toml"]})
    job = run(jobs, "", "site/page worse", workspace="work", check="")
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert texts_of(jobs.repo, job.published.branch)["site/page"] == "mended"


def test_no_agent_is_paid_if_the_directory_of_a_borrowed_check_is_gone(jobs):
    run(jobs, "web", "server/a new", workspace="work")
    git(jobs.repo, "rm", "-r", "web")
    git(jobs.repo, "commit", "-m", "Remove web")
    job = run(jobs, "", "server/b new", workspace="work", check="")
    assert job.imported is None
    assert "no longer exists" in job.reason


def test_the_warning_allows_for_an_option_that_chooses_the_former_check(jobs):
    run(jobs, "web", "web/a new")
    commit(jobs.repo, STRICTER)
    job = run(jobs, "web", "web/b new", given=GivenSettings(names=("check",)))
    assert "Unless you have chosen it" in job.imported.left_out[0]
