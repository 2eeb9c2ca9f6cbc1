"""A group follows its user until each base has the change. The server's commits judge it."""

import json
import re

import pytest

from tests.reference.json_output import output_differences
from tests.support.processes.fleets import CORE, until
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = [pytest.mark.journey, pytest.mark.node]

EDIT = "grep -o 'NEW[A-Z]*' | xargs -r touch; git ls-files | xargs sed -i s/legacy/modern/"
"""An agent that also creates each file NEW… that its messages name."""
ROLES = f'[roles.mover]\nkind = "edit"\nprovider = "agent"\noptions.argv = {json.dumps(["sh", "-c", EDIT])}\n'
RUN = ("run", "--name", "modern", "--agent", "mover", "--each")
UNTIL = ("--until", "git grep -n legacy")
GOAL = "Use the modern name"
FILES = {"app": b"legacy\n", "convoy.toml": b'check = "true"\n'}


@pytest.fixture
def stub(tmp_path):
    with github_stub(tmp_path) as server:
        yield server


@pytest.fixture
def server(stub, tmp_path):
    bare = repository(stub.root / "acme/a", FILES, bare=True)
    git(tmp_path, "clone", "--quiet", str(bare), "a")
    git(tmp_path / "a", "remote", "set-url", "origin", f"{stub.url}/acme/a.git")
    return bare


@pytest.fixture
def fleet(stub, redis_server, tmp_path):
    environment = {**stub.environment, "no_proxy": "127.0.0.1"}
    with HostedFleet(redis_server, tmp_path, roles=ROLES, environment=environment) as hosted:
        hosted.share(*CORE, "mover")
        yield hosted


def row(fleet, *command, status=0):
    done = fleet.convoy(*command, "-o", "json")
    assert done.status == status, done.out + done.err
    return done.json()["targets"][0]


def files(repo, branch):
    return set(git(repo, "ls-tree", "--name-only", branch).split()) - set(FILES)


def test_a_target_that_is_merged_with_git_is_applied(server, fleet, tmp_path):
    first = row(fleet, *RUN, "a", *UNTIL, GOAL)
    assert (first["state"], first["problems"]) == ("ready", 1)
    git(tmp_path / "a", "merge", first["branch"])
    for command in ("status", "watch"):
        merged = row(fleet, command, "modern")
        assert (merged["state"], merged["problems"]) == ("applied", 0)


@pytest.mark.parametrize("command", [("tell", "modern"), (*RUN, "a")], ids=["rule", "goal"])
def test_a_target_that_is_merged_with_git_gets_no_more_work(server, fleet, tmp_path, command):
    first = row(fleet, *RUN, "a", GOAL)
    git(tmp_path / "a", "merge", first["branch"])
    assert row(fleet, *command, "Add NEWRULE")["state"] == "applied"
    assert row(fleet, "watch", "modern")["state"] == "applied"


def test_status_refers_to_the_group_for_a_target_that_waits(server, fleet, tmp_path):
    repository(tmp_path / "b", FILES)
    row(fleet, *RUN, "a", "b", "--pilot", "1", GOAL)
    assert re.search(r"(?m)^(next|also) .*convoy status modern$", fleet.convoy("status").out)


def test_finished_work_follows_a_changed_command_unless_it_is_dropped(stub, server, fleet):
    first = row(fleet, *RUN, "a", *UNTIL, GOAL)
    command = (*RUN, "a", *UNTIL, "--pr")
    assert row(fleet, *command, GOAL)["state"] == "open"
    stricter = (*command, "--check", "ls NEWCHECK")
    row(fleet, *stricter, GOAL)
    assert files(server, first["branch"]) == {"NEWCHECK"}

    assert "still open" in fleet.convoy("cancel", first["job_id"]).good().err
    row(fleet, "tell", "modern", "Add NEWRULE")
    assert row(fleet, *stricter, "Add NEWGOAL, too")["state"] == "dropped"
    assert files(server, first["branch"]) == {"NEWCHECK"}
    fleet.convoy("retry", first["job_id"]).good()
    assert files(server, first["branch"]) == {"NEWCHECK", "NEWRULE", "NEWGOAL"}
    assert len(stub.pulls) == 1


def test_a_target_is_done_only_when_its_base_is_clean(stub, server, fleet, tmp_path):
    def merge():
        git(server, "fetch", ".", f"{stub.pulls[-1]['head']['ref']}:main")
        stub.pulls[-1].update(state="closed", merged=True, merged_at="2026-01-01T00:00:00Z")

    command = (*RUN, "a", *UNTIL, "--pr", GOAL)
    row(fleet, *command)
    stub.pulls[0].update(state="closed")
    closed = row(fleet, "retry", "modern", status=1)
    assert (closed["state"], closed["problems"], len(stub.pulls)) == ("closed", 1, 1)
    assert row(fleet, "watch", "modern", status=1)["state"] == "closed"
    stub.pulls[0].update(state="open")
    assert row(fleet, "retry", "modern")["state"] == "open"
    stub.pulls[0].update(state="closed")  # the retry has to notice that by itself
    assert "1 goal updated" in fleet.convoy("retry", closed["job_id"]).good().out

    merge()
    git(tmp_path / "a", "pull", "--quiet", str(server), "main")
    commit(tmp_path / "a", {"later": b"legacy\n"})
    git(tmp_path / "a", "push", "--quiet", str(server), "main")
    assert row(fleet, *command)["state"] == "open"
    merge()
    git(tmp_path / "a", "pull", "--quiet", str(server), "main")
    commit(tmp_path / "a", {"convoy.toml": b'check = "false"\n'})  # a count needs no green base
    git(tmp_path / "a", "push", "--quiet", str(server), "main")
    merged = row(fleet, "update", "modern")
    assert (merged["state"], merged["problems"], len(stub.pulls)) == ("merged", 0, 3)
    assert git(server, "show", "main:app", "main:later").split() == ["modern", "modern"]


def test_a_closed_pull_request_is_replaced_only_while_its_base_needs_the_change(
    stub, server, fleet, tmp_path
):
    row(fleet, *RUN, "a", *UNTIL, "--pr", GOAL)
    table = fleet.convoy("pr", "close", "modern", "--yes", "-o", "json").good().json()
    assert not list(output_differences("pr close", table))
    commit(tmp_path / "a", {"app": b"the owner's way\n"})
    git(tmp_path / "a", "push", "--quiet", str(server), "main")
    fleet.convoy("retry", "modern:a").good()
    assert (row(fleet, "watch", "modern")["state"], len(stub.pulls)) == ("clean", 1)


def test_a_changed_goal_reaches_an_unlisted_target_which_is_done_when_it_is_applied(fleet, tmp_path):
    first, second = (repository(tmp_path / name, FILES) for name in "ab")
    row(fleet, *RUN, "a", "b", "--pilot", "1", GOAL)
    notes = fleet.convoy(*RUN, "b", "Add NEWGOAL, too").good().err
    assert f'GOAL: "{GOAL}" → "Add NEWGOAL, too"' in notes
    assert "convoy cancel modern:a" in notes
    pilot, later = fleet.convoy("approve", "modern", "-o", "json").good().json()["targets"]
    assert files(first, pilot["branch"]) == files(second, later["branch"]) == {"NEWGOAL"}
    fleet.directory = first
    fleet.convoy("apply", pilot["job_id"]).good()
    assert row(fleet, "status", "modern")["state"] == "applied"


@pytest.mark.extended
def test_a_target_names_the_operators_bound_that_it_waits_for(redis_server, tmp_path):
    for name in "ab":
        repository(tmp_path / name, FILES)
    with HostedFleet(redis_server, tmp_path, roles=ROLES, environment={"CONVOY_MAX_OPEN_JOBS": "1"}) as fleet:
        fleet.share(*CORE)  # without an agent, the first job stays open
        fleet.convoy(*RUN, "a", "b", "--detach", GOAL).good()
        until(
            lambda: "which is 1" in fleet.convoy("status", "modern", CONVOY_MAX_OPEN_JOBS="0").out,
            "the bound",
        )


def test_held_pushes_pause_the_group_until_one_command_allows_them(stub, fleet, tmp_path):
    for name in "abcd":
        bare = repository(stub.root / "acme" / name, {".github/workflows/ci.yml": b"legacy\n"}, bare=True)
        git(tmp_path, "clone", "--quiet", str(bare), name)
        git(tmp_path / name, "remote", "set-url", "origin", f"{stub.url}/acme/{bare.name}")
    command = (*RUN, *"abcd", *UNTIL, "--check", "true", "--max-targets", "1", "--pr", GOAL)
    assert "a, and likewise b: " in fleet.convoy(*command).out
    rows = fleet.convoy(*command, "-o", "json").json()["targets"]
    assert [one["state"] for one in rows] == ["failed", "failed", "waiting", "waiting"]
    assert len(fleet.ask(lambda connected: connected.jobs().summaries())) == 4
    fleet.convoy("cancel", rows[3]["job_id"]).good()
    fleet.convoy(*command, "--allow-ci-changes").good()
    fleet.convoy("retry", "modern", "--budget", "400").good()
    assert [(pull["head"]["repo"]["full_name"], pull["draft"]) for pull in stub.pulls] == [
        (f"acme/{name}", False) for name in "abc"
    ]


@pytest.fixture
def hold(tmp_path):
    """The agent of `held_fleet` waits while this folder exists."""
    folder = tmp_path / "shared" / "hold"
    folder.mkdir(parents=True)
    return folder


@pytest.fixture
def held_fleet(stub, redis_server, tmp_path, hold):
    roles = ROLES.replace(EDIT, f"while test -e '{hold}'; do sleep 0.1; done; {EDIT}")
    environment = {**stub.environment, "no_proxy": "127.0.0.1", "CONVOY_SANDBOX_PATHS": str(hold.parent)}
    with HostedFleet(redis_server, tmp_path, roles=roles, environment=environment) as hosted:
        hosted.share(*CORE, "mover")
        yield hosted


def start_goal(fleet, *options):
    """Start a group, and return the id of its goal once that has a task."""
    job_id = row(fleet, *RUN, "a", *options, "--detach", GOAL)["job_id"]

    def authors():
        job = fleet.ask(lambda connected: connected.jobs().job(job_id))
        return [task_id for unit in job.units.values() for task_id in unit.authors]

    until(authors, "the goal's task")
    return authors()[0]


@pytest.mark.parametrize(("options", "state"), [((), "ready"), (("--pr",), "open")])
def test_a_retry_of_its_stopped_goal_finishes_a_target(stub, server, held_fleet, hold, options, state):
    goal = start_goal(held_fleet, *options)
    held_fleet.convoy("cancel", goal).good()
    assert row(held_fleet, "watch", "modern", status=1)["state"] == "cancelled"
    hold.rmdir()
    held_fleet.convoy("retry", goal).good()
    assert row(held_fleet, "watch", "modern")["state"] == state
    assert not any(pull["draft"] for pull in stub.pulls)
    row(held_fleet, "tell", "modern", "Add NEWRULE")
    row(held_fleet, "watch", "modern")
    diff = held_fleet.convoy("diff", "modern:a").good().out
    assert "NEWRULE" in diff
    assert "+modern" in diff


@pytest.mark.parametrize("retried", ["modern", "modern:a"])
def test_status_omits_a_goal_that_its_group_has_replaced(server, held_fleet, hold, tmp_path, retried):
    start_goal(held_fleet)
    held_fleet.convoy("cancel", "modern").good()
    row(held_fleet, *RUN, "a", "Add NEWGOAL", status=1)
    hold.rmdir()
    held_fleet.convoy("retry", retried).good()
    held_fleet.directory = tmp_path / "a"
    held_fleet.convoy("apply").good()
    status = held_fleet.convoy("status").good().out
    assert "1 of 1 applied" in status
    assert "convoy retry" not in status
