"""The ordinary day in a clone with an ssh remote, on a fleet that allows only that server's http URLs."""

import os
import re
from unittest.mock import MagicMock, patch

import pytest

from codeconvoy.orchestrator.admin.operations import doctor
from codeconvoy.orchestrator.client import Client
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.lookup import NO_JOB_IN_CLONE
from codeconvoy.orchestrator.views.tasks.waiting import awaited_roles
from tests.support.agents.agent_roles import SED_ROLE
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import commit, git
from tests.support.servers.private_git_server import serve_privately
from tests.support.worlds.hosted_fleet import HostedFleet
from tests.support.worlds.laptop import Laptop, fleet_login, goal

pytestmark = pytest.mark.journey


@pytest.fixture(scope="module")
def fleet(redis_server, tmp_path_factory):
    directory = tmp_path_factory.mktemp("fleet")
    with serve_privately(directory / "server") as address:
        environment = fleet_login(directory) | {"CONVOY_ALLOW_REPOSITORIES": f"http://{address}/*"}
        environment["CONVOY_CEILING_JOB_USD"] = "10"
        with HostedFleet(redis_server, directory, roles=SED_ROLE, environment=environment) as hosted:
            hosted.share(*CORE, "sed")
            yield hosted


@pytest.fixture
def laptop(fleet, tmp_path):
    made = Laptop(fleet, tmp_path, fleet.directory / "server" / tmp_path.name)
    made.use_ssh()
    return made


def advice_in(done):
    return re.search(r"(?m): (git p.*)$", done.err)[1]


def test_jobs_build_on_each_other_before_and_after_apply_and_push(laptop):
    laptop.convoy("run", goal("echo a > a")).good()
    laptop.convoy("run", goal("cp a b")).good()
    laptop.convoy("apply", "--squash").good()
    assert laptop.result()["next"] == ""
    laptop.convoy("run", goal("cp b c")).good()
    assert laptop.convoy("diff", "-o", "json").json()["files"] == ["c"]
    laptop.convoy("apply").good()
    assert laptop.read("c") == "a\n"

    laptop.git("reset", "company/main")
    commit(laptop.root, {"a": None, "b": b"tidied\n"})
    laptop.git("push")
    assert "unpushed" not in laptop.convoy("run", goal("echo ? > seen")).good().err
    laptop.convoy("apply").good()
    assert laptop.read("seen") == "b c\n"


def test_a_conflict_with_an_unpushed_commit_leads_to_a_push(laptop):
    laptop.convoy("run", goal("echo agent > api/app.txt")).good()
    commit(laptop.root, {"api/app.txt": b"mine\n"})
    assert laptop.result()["next"] == "git push company main"
    laptop.colleague_pushes({"theirs": b"x\n"})
    refused = laptop.convoy("update")
    assert refused.status == 2
    laptop.follow(advice_in(refused))
    assert laptop.result()["next"] == "convoy update"
    laptop.convoy("update").good()
    laptop.convoy("apply").good()
    assert laptop.read("api/app.txt") == "agent\n"


def test_a_clone_that_is_behind_gets_only_the_result(laptop):
    laptop.colleague_pushes({"api/theirs": b"x\n"})
    ran = laptop.convoy("run", goal("cp theirs copy"), folder="api").good()
    assert laptop.result()["next"] == "git pull company main"
    assert "Work of a colleague" in str(laptop.convoy("apply", folder="api").good())
    assert laptop.read("api/copy") == "x\n"
    assert advice_in(ran) == "git pull company main"
    assert laptop.result()["next"] == ""


def test_a_fetched_push_of_a_colleague_leads_to_a_pull_and_apply_names_it(laptop):
    laptop.convoy("run", goal("touch a")).good()
    commit(laptop.root, {"mine": b"x\n"})
    laptop.colleague_pushes({"theirs": b"x\n"})
    laptop.git("fetch")
    assert laptop.result()["next"] == "git pull --no-rebase company main"
    assert "not checked with 1 commit (“Work of a colleague”)" in str(laptop.convoy("apply").good())


def test_no_pull_is_advised_for_a_commit_that_a_forced_push_has_removed(laptop):
    commit(laptop.root, {"mistake": b"x\n"})
    laptop.git("push")
    laptop.convoy("run", goal("touch a")).good()
    laptop.git("reset", "--hard", "HEAD~")
    laptop.git("push", "--force")
    assert laptop.result()["next"] == "convoy apply"


def update_after_a_rejected_push(laptop):
    laptop.convoy("run", goal("echo agent $(cat c) > a"), goal("echo other > b")).good()
    laptop.convoy("apply").good()
    laptop.colleague_pushes({"a": b"theirs\n", "c": b"adapted\n"})
    laptop.convoy("update").good()


@pytest.mark.parametrize("fast_forward", ["true", "false"])
def test_updated_goals_replace_their_unpushed_version(laptop, fast_forward):
    laptop.git("config", "merge.ff", fast_forward)
    update_after_a_rejected_push(laptop)
    reset = "git fetch company && git reset --keep company/main"
    assert reset in laptop.convoy("update").err
    assert reset in str(laptop.convoy("apply"))
    laptop.git("reset", "--merge")
    (laptop.root / "api/app.txt").write_text("draft\n")
    for step in (reset, "convoy apply"):
        assert laptop.result()["next"] == step
        laptop.follow(step)
    laptop.git("push")
    assert [*map(laptop.read, ("a", "b", "api/app.txt"))] == ["agent adapted\n", "other\n", "draft\n"]
    assert laptop.result()["next"] == ""


def test_no_reset_is_advised_over_the_users_own_work(laptop):
    laptop.git("config", "merge.ff", "false")
    update_after_a_rejected_push(laptop)
    merge = laptop.git("rev-parse", "HEAD")
    for start, option in ((merge, "--message=Mine"), (merge, "--amend"), (f"{merge}^2", "--amend")):
        laptop.git("reset", "--hard", start)
        (laptop.root / "api/app.txt").write_text("mine\n")
        laptop.git("commit", "--all", "--no-edit", option)
        result = laptop.result()
        assert "resolve its conflicts in a yourself" in result["before_next"]
        assert result["next"] == "git push company main"


def test_a_role_that_the_fleet_runs_need_not_run_here(laptop, tmp_path):
    laptop.convoy("run", goal("touch a")).good()
    task = laptop.result()["goals"][0]["id"]
    roles = tmp_path / "roles.toml"
    roles.write_text("")
    laptop.environment["CONVOY_ROLES"] = str(roles)
    assert "CONVOY_ROLES" in laptop.convoy("run", goal("touch b")).err
    roles.write_text(SED_ROLE.replace("'sh'", "'only-on-the-fleet'"))
    login = fleet_login(tmp_path)
    told = laptop.convoy("tell", task, goal("touch b"), folder="..", **login).good()
    assert "can't run" not in told.err
    with patch.object(doctor, "diagnose_broker", MagicMock()):  # this fleet's bus is in memory
        findings = laptop.convoy("doctor").out
    assert "the fleet's workers run: sed" in findings
    assert "only-on-the-fleet" not in findings


def test_a_new_branch_is_pushed_by_the_user_and_has_its_own_result(laptop):
    laptop.git("switch", "-c", "feature", "company/main")
    refused = laptop.convoy("run", goal("touch a"))
    assert refused.status == 2
    assert git(laptop.server, "branch", "--list", "feature") == ""
    laptop.follow(advice_in(refused))
    laptop.convoy("run", goal("touch a")).good()
    assert laptop.result()["branch"] == "feature"
    laptop.git("switch", "main")
    assert laptop.result() is None


def test_what_the_fleet_can_not_see_is_refused(laptop):
    commit(laptop.root, {"web/index.html": b"x\n"})
    assert advice_in(laptop.convoy("run", goal("touch a"), folder="web")) == "git push company main"
    (laptop.root / "draft").touch()
    assert "Commit and push" in laptop.convoy("run", "--include-uncommitted", goal("touch a")).err
    laptop.git("remote", "set-url", "company", "http://ann:secret@127.0.0.1:1/shop")
    assert "does not allow 'http://127.0.0.1:1/shop'" in laptop.convoy("run", goal("touch a")).err


def test_undo_takes_out_work_that_was_applied_and_not_pushed(laptop):
    laptop.convoy("run", goal("touch a")).good()
    laptop.convoy("apply").good()
    laptop.convoy("undo").good()
    laptop.follow(laptop.result()["next"])
    assert not (laptop.root / "a").exists()


def test_deleting_the_result_on_the_remote_drops_its_goals(laptop):
    laptop.convoy("run", goal("touch a")).good()
    laptop.git("push", "company", "--delete", laptop.result()["result_branch"])
    assert "dropped with their branch" in laptop.convoy("apply").err


def test_another_owners_job_is_applied_only_by_its_id(laptop):
    job = laptop.convoy("run", goal("touch a"), "-o", "json", CONVOY_OWNER="triage").good().json()
    assert laptop.result() is None
    assert "belongs to 'triage'" in laptop.convoy("apply").err
    laptop.convoy("apply", job["job_id"]).good()
    assert (laptop.root / "a").exists()


@pytest.mark.parametrize("is_committed", [False, True])
def test_the_clones_settings_count_before_they_are_pushed(laptop, is_committed):
    (laptop.root / "convoy.toml").write_text('agent = "sed"\ncheck = "test -d api"\n')
    if is_committed:
        commit(laptop.root, {})
    with patch.dict(os.environ, laptop.environment):
        client = Client(laptop.root)
        assert client.wait(client.start(goal("touch broken"))).status == "succeeded"
        (laptop.root / "convoy.toml").write_text('agent = "sed"\ncheck = "test -e api"\n')
        task = laptop.result()["goals"][0]["id"]
        follow_up = client.tell(task, goal("touch more"))
        assert client.wait(follow_up).status == "succeeded"
    assert laptop.fleet.ask(lambda fleet: fleet.jobs().job(follow_up)).spec.check == "test -e api"
    laptop.convoy("apply").good()
    assert (laptop.root / "more").exists()


def test_a_job_that_the_fleet_can_not_do_is_explained_only_in_its_own_clone(laptop, fleet, tmp_path):
    (laptop.root / "convoy.toml").write_text('agent = "codex"\nbudget = 200\n')
    ran = laptop.convoy("run", "Add paging", "--detach", CONVOY_CEILING_JOB_USD="").good()
    assert ran.err.count("the fleet stops each job at $10") == 1
    fleet.wait_job(ran.out.strip(), lambda job: "codex" in awaited_roles(job), "the goal is dispatched")
    status = " ".join(laptop.convoy("status").good().out.split())
    for words in ("no worker of role codex", "convoy worker codex", "convoy cancel", "another --agent"):
        assert words in status
    with patch.dict(os.environ, laptop.environment):
        report = Client(laptop.root).status(ran.out.strip())
    assert "convoy worker codex" in report.next_step.before
    assert report.next_step.before in ToolResults(str).job(report)["next"]

    (tmp_path / "other").mkdir()
    other = Laptop(fleet, tmp_path / "other", fleet.directory / "server/blog")
    other.use_ssh()
    assert NO_JOB_IN_CLONE in other.convoy("status").good().out
    for command in (["tell", "Also sort"], ["cancel"], ["diff"], ["apply"]):
        assert NO_JOB_IN_CLONE in other.convoy(*command).err
    laptop.convoy("cancel").good()
