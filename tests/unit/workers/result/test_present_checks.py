"""However a job names its result, it is held to the checks that the user's convoy.toml files have now."""

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.overrides import with_uncommitted_settings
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
OPTION = GivenSettings(names=("check",), is_complete=True)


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
    spec = replace(
        jobs.spec(goal, directory=directory, owner="ann", given=GivenSettings(is_complete=True)), **fields
    )
    return with_uncommitted_settings(spec, jobs.fleet.cache)


def run(jobs, directory, goal, **fields):
    return jobs.finish(planned(jobs, directory, goal, **fields))


def checks_for(jobs, **fields):
    return [other.check for other in run(jobs, "server", "server/a new", **fields).imported.other_checks]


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
    job = run(
        jobs,
        directory,
        "web/page worse",
        workspace="work",
        gate=gate,
        check="",
        given=OPTION,
        fresh_check=True,
    )
    if gate:
        assert texts_of(jobs.repo, job.published.branch)["web/page"] == "mended"
    else:
        assert job.status is JobStatus.FAILED
    assert not job.imported.left_out


def test_the_settings_that_an_agent_has_written_are_not_read(jobs):
    first = run(jobs, "web", 'web/convoy.toml check="true"', workspace="work")
    assert checks_for(jobs, workspace="work", ref=first.published.branch) == ["! grep bad page"]


def test_an_option_of_the_lender_is_kept(jobs):
    run(jobs, "web", "web/a new", workspace="work", given=OPTION)
    commit(jobs.repo, STRICTER)
    job = run(jobs, "server", "web/page worse", workspace="work", check="")
    assert texts_of(jobs.repo, job.published.branch)["web/page"] == "worse"


@pytest.mark.parametrize("fields", [{"directory": "server"}, {"check": ""}], ids=str)
def test_the_job_of_a_producer_is_held_to_the_present_check_of_pending_goals(jobs, fields):
    run(jobs, "web", "web/a new", workspace="work")
    commit(jobs.repo, STRICTER)
    job = jobs.run("web/page worse", workspace="work", **fields)
    assert texts_of(jobs.repo, job.published.branch)["web/page"] == "mended"


@pytest.mark.parametrize("check", ["true", ""])
def test_a_change_that_breaks_the_check_of_another_folder_returns_to_its_author(jobs, check):
    job = run(jobs, "server", "web/page bad", check=check)
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert texts_of(jobs.repo, job.published.branch)["web/page"] == "mended"
    assert jobs.update(job) is None
    assert jobs.audit().clean


def test_without_a_gate_an_uncommitted_check_of_another_folder_fails_the_job(jobs):
    (jobs.repo / "web/convoy.toml").write_bytes(STRICTER["web/convoy.toml"])
    assert run(jobs, "server", "web/page worse", gate=False).status is JobStatus.FAILED


def test_a_job_without_a_check_by_its_users_wish_runs_none(jobs):
    assert checks_for(jobs, check="", given=OPTION) == []


@pytest.mark.parametrize(
    "settings", [b'check = "false"', b'check = "no-such-program"', b'prepare = "false"\ncheck = "true"']
)
def test_a_folder_that_fails_by_itself_stops_no_job(jobs, settings):
    commit(jobs.repo, {"web/convoy.toml": settings})
    job = run(jobs, "server", "server/a new", fresh_check=True)
    status = JobStatus.SUCCEEDED if settings == b'check = "false"' else JobStatus.PARTIAL  # it can't start
    assert (job.status, len(jobs.rounds)) == (status, 1), job.reason


def test_a_folder_that_fails_by_itself_excuses_no_further_failure(jobs):
    commit(jobs.repo, {"web/convoy.toml": b'check = {old = "false", page = "! grep bad page"}'})
    job = run(jobs, "server", "web/page bad")
    assert texts_of(jobs.repo, job.published.branch)["web/page"] == "mended"


def test_an_invalid_file_of_another_folder_is_named(jobs):
    commit(jobs.repo, {"web/convoy.toml": b"check = 3"})
    assert "web/convoy.toml: check can't be 3" in run(jobs, "server", "server/a new").imported.left_out[0]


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
    assert jobs.update(first).spec.check == "! grep worse page"
    new = {"pull_request": PullRequestSpec()}
    assert checks_for(jobs, **new) == ["! grep worse page"]
    assert run(jobs, "web", "web/b new", given=OPTION, branch="typed", **new).spec.check == "! grep bad page"
    job = run(jobs, "web", "web/page worse", branch="apart", **new)
    assert "differ from yours: check" in job.imported.left_out[0]
    assert texts_of(server, "apart")["web/page"] == "mended"


@pytest.mark.node
def test_a_clone_that_is_behind_gets_the_first_settings_of_its_base(jobs, server):
    commit(jobs.repo, {"server/convoy.toml": b'prepare = ": install"\ncheck = ": first"'})
    git(jobs.repo, "push", str(server), "main")
    git(jobs.repo, "reset", "--hard", "HEAD~")
    spec = run(jobs, "server", "server/a new", check="", pull_request=PullRequestSpec()).spec
    assert (spec.prepare, spec.check) == (": install", ": first")
    (jobs.repo / "server/convoy.toml").write_text('check = ": untracked"')
    job = run(jobs, "server", "server/b new", pull_request=PullRequestSpec(), branch="apart")
    assert job.spec.check == ": untracked"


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


@pytest.mark.node
@pytest.mark.parametrize("named", [{}, {"workspace": "work"}], ids=str)
def test_a_new_goal_brings_the_changed_check_to_its_pull_request(jobs, server, named):
    first = run(jobs, "web", "web/a new", pull_request=PullRequestSpec(), **named)
    commit(jobs.repo, STRICTER)
    git(jobs.repo, "push", str(server), "main")
    job = run(jobs, "web", "web/page worse", pull_request=PullRequestSpec(), **named)
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert texts_of(server, first.published.branch)["web/page"] == "mended"
    assert jobs.audit().clean


@pytest.mark.node
def test_a_new_goal_does_not_replace_a_check_that_the_user_has_given(jobs, server):
    named = {"pull_request": PullRequestSpec(), "workspace": "work"}
    run(jobs, "web", "web/a new", given=OPTION, check="true", **named)
    assert "differs from 'true'" in run(jobs, "web", "web/b new", **named).reason
