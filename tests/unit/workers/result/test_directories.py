"""The gate runs the check of each directory in which a result has goals."""

import pytest

from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, checking_here
from codeconvoy.orchestrator.actions.project.overrides import with_uncommitted_settings
from codeconvoy.orchestrator.actions.submit import preview
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.job_fleet import submit_job
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GivenSettings
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = [pytest.mark.slow, pytest.mark.journey]

CHECK = "! grep bad page"
REPORTING = """{ echo '<testsuite><testcase name="base"/><testcase name="page">'
grep -q bad page && echo '<failure/>'; echo '</testcase></testsuite>'; } > report.xml; ! grep bad page"""
BY_TEST = {"check": REPORTING, "check_report": "report.xml"}


def agent(task, request, files):
    """The goal `PATH TEXT` writes a file. If that comes back, the agent writes `mended`."""
    path, text = request.split()
    if path == "rewrite-web":
        return {"web/page": None, "web/convoy.toml": None, "site/convoy.toml": text}
    if task.round > 1 or task.carried:
        text = "mended"
    if path == "move-web":
        moved = {name: content for name, content in files.items() if name.startswith("web/")}
        renamed = {name.replace("web/", "site/"): content for name, content in moved.items()}
        return {**dict.fromkeys(moved), **renamed, "server/api": text}
    return {path: text}


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"web/page": b"good", "server/page": b"good"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, CHECK) as running:
        yield running


def run(jobs, directory, goal, **fields):
    return jobs.run(goal, directory=directory, owner=current_owner(), has_default_owner=True, **fields)


def result_of(jobs, job):
    assert job.status is JobStatus.SUCCEEDED, job.reason
    return texts_of(jobs.repo, job.published.branch)


@pytest.mark.parametrize(
    ("first", "second"),
    [({}, {"preflight": True}), ({}, {"check": ""}), (BY_TEST, {}), ({"branch": "work"}, {"branch": "work"})],
)
def test_a_change_that_breaks_another_directory_goes_back_to_its_author(jobs, first, second):
    run(jobs, "web", "web/a new", **first)
    run(jobs, "server", "server/a new", **second)
    assert result_of(jobs, run(jobs, "server", "web/page bad", **second))["web/page"] == "mended"
    assert "[web failed]" in jobs.rounds[-1].feedback[-1]
    assert jobs.audit().clean


@pytest.mark.parametrize("fields", [{}, BY_TEST], ids=["command", "test"])
def test_a_failure_does_not_excuse_one_of_the_same_name_in_another_directory(jobs, fields):
    commit(jobs.repo, {"server/page": b"bad"})
    run(jobs, "web", "web/a new", **fields)
    run(jobs, "server", "web/page bad", **fields)
    assert [task.goal for task in jobs.rounds].count("web/page bad") == 2


def test_a_directory_whose_goals_were_applied_is_not_checked(jobs):
    run(jobs, "web", "web/a new")
    run(jobs, "server", "server/a new")
    jobs.apply()
    assert result_of(jobs, run(jobs, "server", "web/page bad"))["web/page"] == "bad"


def test_an_update_of_a_named_branch_without_a_gate_runs_the_present_checks(jobs):
    run(jobs, "web", "web/a new", given=GivenSettings(is_complete=True), gate=False, branch="work")
    job = run(jobs, "server", "server/a new", gate=False, branch="work")
    (jobs.repo / "web/convoy.toml").write_text('check = "! grep -sH new ../web/a"')
    assert result_of(jobs, jobs.update(job))["web/a"] == "mended"


@pytest.mark.parametrize("fields", [{}, {"gate": False}, {"check": ""}], ids=str)
def test_an_update_runs_the_check_that_another_directory_has_now(jobs, fields):
    run(jobs, "web", "web/a new", given=GivenSettings(is_complete=True))
    job = run(jobs, "server", "server/a new", **fields)
    (jobs.repo / "web/convoy.toml").write_text('check = "! grep -s new a"')
    updated = jobs.update(job)
    files = result_of(jobs, updated)
    assert (files["web/a"], files["server/a"]) == ("mended", "new")
    assert jobs.update(updated) is None


def test_the_check_of_another_directory_follows_its_rename(jobs):
    run(jobs, "web", "web/a new")
    run(jobs, "server", "server/a new")
    git(jobs.repo, "mv", "web", "site")
    git(jobs.repo, "commit", "-m", "Rename")
    assert result_of(jobs, run(jobs, "server", "site/page bad"))["site/page"] == "mended"


@pytest.mark.parametrize(
    ("both", "second"), [({}, {}), ({}, {"check": ""}), ({"branch": "work"}, {})], ids=str
)
def test_without_a_gate_the_last_check_covers_each_directory_and_an_update_repairs_it(jobs, both, second):
    run(jobs, "web", "web/a new", gate=False, **both)
    job = run(jobs, "server", "web/page bad", gate=False, **both, **second)
    assert job.status is JobStatus.FAILED
    updated = jobs.update(job)
    assert result_of(jobs, updated)["web/page"] == "mended"
    assert jobs.update(updated) is None


@pytest.mark.parametrize("gate", [True, False])
def test_a_new_job_runs_the_check_that_another_directory_has_now(jobs, gate):
    run(jobs, "web", "web/a new", given=GivenSettings(is_complete=True), gate=gate)
    (jobs.repo / "web/convoy.toml").write_text('check = "! grep worse page"')
    spec = jobs.spec(
        "web/page worse",
        directory="server",
        owner=current_owner(),
        gate=gate,
        given=GivenSettings(is_complete=True),
    )
    spec = with_uncommitted_settings(spec, jobs.fleet.cache)
    planned = preview(spec, jobs.memory.roles, jobs.fleet.cache)

    def submit():
        return jobs.wait(submit_job(jobs.fleet, planned, print, is_starting=True, key="once"))

    job = jobs.wait(jobs.memory.end_of(submit()))
    if gate:
        assert result_of(jobs, job)["web/page"] == "mended"
    else:
        assert job.status is JobStatus.FAILED
    (jobs.repo / "web/convoy.toml").write_text('check = "true"')
    assert submit() == job.job_id


@pytest.mark.parametrize("gate", [True, False])
def test_a_directory_whose_goals_were_undone_is_not_checked(jobs, gate):
    first = run(jobs, "web", "web/a new", gate=gate)
    run(jobs, "server", "server/a new", gate=gate)
    jobs.undo(first.job_id)
    job = run(jobs, "server", "web/page bad", gate=gate)
    assert result_of(jobs, job)["web/page"] == "bad"
    updated = jobs.update(job)  # it leaves the undone commits out
    assert result_of(jobs, updated)["web/page"] == "bad"
    assert jobs.update(updated) is None
    jobs.apply(check=ApplyCheck(check_page))
    assert "web/a" not in texts_of(jobs.repo, "main")


def check_page(spec, root, commit_id, trust):
    if texts_of(root, commit_id)[f"{spec.directory}/page"] == "bad":
        return CommandOutcome(CheckOutcome.FAILED, cause="bad page")
    return CommandOutcome(CheckOutcome.PASSED)


@pytest.mark.parametrize("named", [{"branch": "work"}, {"workspace": "work"}], ids=str)
def test_apply_checks_each_directory_of_a_named_result(jobs, named):
    run(jobs, "web", "web/a new", gate=False, **named)
    job = run(jobs, "server", "web/page bad", gate=False, **named)
    with pytest.raises(BadInput, match=r"In web.*bad page"):
        jobs.apply_as_advised(check=ApplyCheck(check_page))
    jobs.update(job)
    jobs.apply_as_advised(check=ApplyCheck(check_page))
    assert texts_of(jobs.repo, "main")["web/page"] == "mended"


@pytest.mark.parametrize(
    "apart",
    [
        {"directory": "server", "check": ""},
        {"directory": "server", "branch": "apart"},
        {"directory": "web", "branch": "apart", "check": ""},
    ],
    ids=str,
)
def test_a_part_of_a_result_must_pass_the_checks_of_those_before_it(jobs, apart):
    jobs.run("web/a new", directory="web")
    job = jobs.run("web/page bad", **apart)
    with pytest.raises(BadInput, match=r"bad page.*convoy tell"):
        jobs.apply(check=ApplyCheck(check_page))
    assert "web/a" not in texts_of(jobs.repo, "main")
    jobs.tell(goal_ids(job)["web/page bad"], "web/page better")
    jobs.apply(check=ApplyCheck(check_page))
    assert texts_of(jobs.repo, "main").items() >= {"web/a": "new", "web/page": "better"}.items()


def apply_checked(jobs, job):
    check = ApplyCheck(checking_here(Settings(cache=jobs.fleet.cache), CommandLog()))
    return jobs.apply(job.job_id, check=check)


@pytest.mark.parametrize(
    ("state", "fields"),
    [
        ("committed", {"directory": "server"}),
        ("ignored", {"directory": "server", "workspace": "apart"}),
        ("sparse", {"directory": "server"}),
        ("sparse with a leftover", {"directory": "server"}),
        ("committed", {"directory": "web", "check": "", "given": GivenSettings(names=("check",))}),
        ("committed", {"check": "true"}),
    ],
    ids=str,
)
def test_apply_runs_the_check_of_a_convoy_toml_that_the_job_has_not_used(jobs, state, fields):
    job = jobs.run("server/api bad", **fields)  # before the file exists, or the gate would find the fault
    settings = b'check = "! grep -s bad ../server/api"'
    if state == "ignored":
        commit(jobs.repo, {".gitignore": b"convoy.toml"})
        (jobs.repo / "web/convoy.toml").write_bytes(settings)
    else:
        commit(jobs.repo, {"web/convoy.toml": settings})
    if state == "sparse with a leftover":
        (jobs.repo / "web/notes").write_text("untracked")
    if state.startswith("sparse"):
        git(jobs.repo, "sparse-checkout", "set", "server")
    advice = "update" if job.spec.check else "tell"
    with pytest.raises(BadInput, match=rf"In web.*would make main fail.*convoy {advice}"):
        apply_checked(jobs, job)
    assert "server/api" not in texts_of(jobs.repo, "main")
    if advice == "update":
        job = jobs.update(job)
    else:
        jobs.tell(goal_ids(job)["server/api bad"], "server/api mended")
    assert "In web: The check has passed on exactly these files" in apply_checked(jobs, job).notes
    assert texts_of(jobs.repo, "main")["server/api"] == "mended"


def test_a_linked_convoy_toml_counts_outside_a_sparse_checkout(jobs):
    job = jobs.run("server/a new", directory="server")
    (jobs.repo / "web/convoy.toml").symlink_to("../shared.toml")
    git(jobs.repo, "add", "web")
    commit(jobs.repo, {"shared.toml": b'check = "test ! -e ../server/a"'})
    git(jobs.repo, "sparse-checkout", "set", "server")
    with pytest.raises(BadInput, match=r"In web.*would make main fail"):
        apply_checked(jobs, job)


def test_the_check_of_a_job_stands_only_for_the_nearest_convoy_toml(jobs):
    commit(jobs.repo, {"convoy.toml": b'check = "test ! -e server/a"'})
    job = jobs.run("server/a new", directory="server")
    (jobs.repo / "server/convoy.toml").write_text("")
    with pytest.raises(BadInput, match="In the top directory"):
        apply_checked(jobs, job)
    (jobs.repo / "server/convoy.toml").unlink()
    assert apply_checked(jobs, job).notes == ()


def test_a_directory_that_fails_by_itself_is_named_and_stops_no_merge(jobs):
    commit(jobs.repo, {"web/convoy.toml": b'check = "false"'})
    notes = apply_checked(jobs, jobs.run("web/a new", directory="server")).notes
    assert notes[-1].startswith("In web: main failed the check by itself")


@pytest.mark.parametrize("settings", [b"check = 3", b'check = "no-such-program"'])
def test_a_check_that_cannot_run_stops_the_merge_after_all_others_have_run(jobs, settings):
    job = jobs.run("server/a bad", directory="server")
    commit(
        jobs.repo, {"app/convoy.toml": settings, "web/convoy.toml": b'check = "! grep -s bad ../server/a"'}
    )
    with pytest.raises(BadInput, match=r"In web.*would make main fail"):
        apply_checked(jobs, job)
    jobs.tell(goal_ids(job)["server/a bad"], "server/a better")
    with pytest.raises((BadInput, Unavailable), match=r"no verdict for app/convoy.toml;.*--no-check"):
        apply_checked(jobs, job)
    assert "server/a" not in texts_of(jobs.repo, "main")
    (jobs.repo / "app/convoy.toml").write_text("")
    apply_checked(jobs, job)
    assert texts_of(jobs.repo, "main")["server/a"] == "better"


@pytest.mark.parametrize(
    ("goal", "path"),
    [("rewrite-web", "site/convoy.toml"), ("web/convoy.toml",) * 2, ("server/convoy.toml",) * 2],
)
def test_a_check_that_the_merge_writes_must_pass(jobs, goal, path):
    commit(jobs.repo, {"web/convoy.toml": b'check = "test -e page"'})
    job = jobs.run(f"{goal} check='false'", directory="server")
    with pytest.raises(BadInput, match=rf"would bring a check that fails.*{path}.*convoy tell"):
        apply_checked(jobs, job)
    jobs.tell(*goal_ids(job).values(), f"{path} check='true'")
    assert apply_checked(jobs, job).notes[-1].endswith("The new check has passed on exactly these files")


def test_a_merge_that_keeps_the_check_of_a_file_leaves_it_overridden(jobs):
    commit(jobs.repo, {"server/convoy.toml": b'check = "false"\nbudget = 3'})
    assert apply_checked(jobs, jobs.run("server/convoy.toml check='false'", directory="server")).notes == ()


def test_the_check_of_a_convoy_toml_follows_a_folder_that_the_merge_renames(jobs):
    commit(jobs.repo, {"web/convoy.toml": b'check = "test -e page"'})
    job = jobs.run("move-web bad", directory="server")
    commit(jobs.repo, {"web/convoy.toml": b'check = "test -e page && ! grep -s bad ../server/api"'})
    with pytest.raises(BadInput, match=r"In web.*would make main fail"):
        apply_checked(jobs, job)
    jobs.tell(goal_ids(job)["move-web bad"], "server/api better")
    assert "In web: The check has passed on exactly these files" in apply_checked(jobs, job).notes


@pytest.mark.parametrize("is_updated", [False, True])
def test_apply_and_update_run_a_borrowed_check_with_its_own_prepare(jobs, is_updated):
    commit(jobs.repo, {".gitignore": b"built"})
    shared = {"workspace": "shared", "gate": False}
    jobs.run("web/a new", directory="web", prepare="touch built", check="test -e built", **shared)
    job = jobs.run("server/a new", check="", **shared)
    commit(jobs.repo, {"mine": b"new"})
    if is_updated:
        job = jobs.update(job)
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert not any("failed" in note for note in apply_checked(jobs, job).notes)
    assert "server/a" in texts_of(jobs.repo, "main")


@pytest.mark.parametrize("directory", ["", "web"])
def test_a_named_workspace_lends_its_check_after_its_goals_are_applied(jobs, directory):
    commit(jobs.repo, {".gitignore": b"built"})
    shared = {"workspace": "shared", "gate": False}
    check = "test -e built && ! grep bad page"
    apply_checked(jobs, jobs.run("web/a new", directory="web", prepare="touch built", check=check, **shared))
    assert jobs.run("web/b new", check="", directory=directory, **shared).status is JobStatus.SUCCEEDED
    job = jobs.run("web/page bad", check="", directory=directory, **shared)
    assert job.status is not JobStatus.SUCCEEDED
    with pytest.raises(BadInput, match="would make main fail"):
        apply_checked(jobs, job)


@pytest.mark.parametrize("gate", [True, False])
def test_apply_and_update_read_the_convoy_toml_of_a_borrowed_check_again(jobs, gate):
    shared = {"workspace": "shared", "gate": gate, "given": GivenSettings(is_complete=True)}
    apply_checked(jobs, jobs.run("web/a new", directory="web", **shared))
    job = jobs.run("web/page worse", check="", **shared)
    commit(jobs.repo, {"web/convoy.toml": b'check = "! grep -H worse ../web/page"'})
    with pytest.raises(BadInput, match="would make main fail"):
        apply_checked(jobs, job)
    apply_checked(jobs, jobs.update(job))
    assert texts_of(jobs.repo, "main")["web/page"] == "mended"


def test_a_borrowed_check_does_not_stand_for_convoy_toml(jobs):
    commit(jobs.repo, {"web/convoy.toml": b'check = "test ! -e b"'})
    apply_checked(jobs, jobs.run("web/a new", directory="web", workspace="shared"))
    job = jobs.run("web/b new", directory="server", workspace="shared", check="")
    with pytest.raises(BadInput, match=r"would make main fail.*web/convoy.toml"):
        apply_checked(jobs, job)
