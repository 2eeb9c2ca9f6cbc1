"""An agent writes a project's settings, for `convoy init` and for a group. Its trial decides."""

import json
import tomllib
from unittest.mock import patch

import pytest

from codeconvoy.workers.coding.rounds import project_setup
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import git, repository
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.hosted_fleet import HostedFleet

AGENT = """
message=$(cat)
case $message in
*"Find out how this project"*)
    echo x >> ~/turns
    turn=$(wc -l < ~/turns)
    test ! -f expected$turn || echo "$message" | grep -qFf expected$turn || exit 1
    test ! -f answer$turn || cp answer$turn ~/convoy.toml
    echo spoiled > app;;
*) sed -i s/legacy/modern/ notes;;
esac
"""
"""Writes the file `answerN` in turn N, and fails unless it has been told what is in `expectedN`."""
ROLES = (
    f'[roles.reader]\nkind = "edit"\nprovider = "agent"\noptions.argv = {json.dumps(["sh", "-c", AGENT])}\n'
)
SUITE = b"""
result='<skipped/>'
if [ "$DATABASE" ]; then result=; grep -q right ${1:-app} || result='<failure/>'; fi
echo "<testsuite><testcase name='sum'>$result</testcase></testsuite>" > report.xml
"""
FILES = {"app": b"right\n", "notes": b"legacy\n", "tests/run": SUITE}
CHECK = "DATABASE=1 sh tests/run"
INIT = ("init", "--agent", "reader")
GROUP = ("run", "--agent", "reader", "--each")
GOAL = "Use the modern name"


def answer(check=CHECK, more="", file="app"):
    trial = f'bug = {{ file = "{file}", old = "right", new = "wrong" }}\nnot_covered = ["the browser tests"]'
    return f'check = "{check}"\ncheck_report = "report.xml"\n{more}\n[trial]\n{trial}\n'.encode()


@pytest.fixture
def environment():
    return {}


@pytest.fixture
def fleet(redis_server, tmp_path, environment):
    with HostedFleet(redis_server, tmp_path, roles=ROLES, environment=environment) as hosted:
        hosted.share(*CORE, "reader")
        yield hosted


def enter(fleet, **files):
    fleet.directory = repository(fleet.directory / "shop", FILES | files)
    return fleet.directory / "convoy.toml"


@pytest.fixture
def setups():
    """Records each start of an agent that is to write settings."""
    with patch.object(project_setup, "settings_message", wraps=project_setup.settings_message) as spy:
        yield spy


def test_each_failed_trial_goes_back_until_the_check_notices_a_bug(fleet, setups):
    installed_copy = 'prepare = "cp app copy"\nprepare_inputs = ["notes"]'
    refused = [
        (answer("true"), b"wrote no report"),
        (answer("sh tests/run"), b"runs no test: 0 passed, 1 skipped"),
        (answer(more='prepare = "echo no such package; false"'), b"no such package"),
        (answer(f"{CHECK} copy", installed_copy), b"still passes with the planted bug"),
        (answer(f"grep right app && {CHECK}"), b"none of the tests that passed before"),
    ]
    files = {"expected1": b"no committed manifest", "answer6": answer()}
    for turn, (written, told) in enumerate(refused, 1):
        files |= {f"answer{turn}": written, f"expected{turn + 1}": told}
    path = enter(fleet, **files)
    assert "--agent-setup" in fleet.convoy(*INIT).err
    assert setups.call_count == 0

    shown = fleet.convoy(*INIT, "--agent-setup", "--budget", "3").good().out
    wanted = {"agent": "reader", "budget": 3, "check": CHECK, "check_report": "report.xml"}
    assert tomllib.loads(path.read_text()) == wanted
    for text in (CHECK, "1 passed, 0 skipped", "the browser tests", "--pr --ci"):
        assert text in shown.partition("Wrote convoy.toml")[0]
    assert git(path.parent, "status", "--short").split() == ["??", "convoy.toml"]
    assert git(path.parent, "branch").split() == ["*", "main"]
    fleet.convoy("run", GOAL).good()
    fleet.convoy("apply").good()
    assert git(path.parent, "show", "HEAD:app", "HEAD:notes").split() == ["right", "modern"]


def test_a_terminal_is_asked_twice_and_declined_settings_are_not_paid_for_again(fleet, setups):
    path = enter(fleet, answer1=answer())
    with (
        patch("codeconvoy.orchestrator.ui.cli.commands.init.is_interactive"),
        patch("typer.confirm", side_effect=[False, True, False]) as confirm,
    ):
        assert (fleet.convoy(*INIT).status, setups.call_count) == (2, 0)
        assert "$20" in confirm.call_args.args[0]
        assert (fleet.convoy(*INIT).status, path.exists()) == (1, False)
    fleet.convoy(*INIT, "--agent-setup").good()
    assert (setups.call_count, path.exists()) == (1, True)
    fleet.convoy(*INIT, "--agent-setup", "--force").good()
    assert setups.call_count == 2


@pytest.mark.parametrize(
    ("written", "message"),
    [
        (b'[trial]\nnot_covered = []\nmissing_programs = ["elixir"]', "the machine lacks elixir"),
        (answer(more="budget = 900"), "unknown field `budget`"),
        (answer(file="tests/run"), "belongs to the tests"),
    ],
)
def test_nothing_is_written_without_a_passed_trial(fleet, written, message):
    path = enter(fleet, answer1=written)
    done = fleet.convoy(*INIT, "--agent-setup")
    assert (done.status, path.exists()) == (1, False)
    assert message in done.out


@pytest.mark.node
class TestGroups:
    @pytest.fixture
    def stub(self, tmp_path):
        with github_stub(tmp_path) as server:
            yield server

    @pytest.fixture
    def environment(self, stub):
        return {**stub.environment, "no_proxy": "127.0.0.1"}

    def test_the_settings_serve_later_jobs_and_stay_out_of_the_pull_request(self, fleet, setups, stub):
        server = repository(stub.root / "acme/a", FILES | {"answer1": answer()}, bare=True)
        git(fleet.directory, "clone", "--quiet", str(server), "a")
        git(fleet.directory / "a", "remote", "set-url", "origin", f"{stub.url}/acme/a.git")
        command = (*GROUP, "a", "--pr", "--until", "git grep -n legacy", GOAL, "--name")
        assert "--agent-setup" in fleet.convoy(*command, "first").err
        table = fleet.convoy(*command, "first", "--agent-setup", "-o", "json").good().json()
        (row,) = table["targets"]
        assert git(server, "diff", "--name-only", "main", stub.pulls[0]["head"]["ref"]).split() == ["notes"]
        assert fleet.ask(lambda connected: connected.jobs().spec(row["job_id"])).check == CHECK
        (again,) = fleet.convoy(*command, "first", "-o", "json").good().json()["targets"]
        assert again["job_id"] == row["job_id"]
        fleet.convoy(*command, "second", "--agent-setup").good()
        assert (setups.call_count, len(stub.pulls)) == (1, 2)

    def test_no_agent_sets_up_a_target_that_is_detected_or_clean(self, fleet, setups, tmp_path):
        repository(tmp_path / "clean", FILES | {"notes": b"modern\n"})
        repository(tmp_path / "detected", FILES | {"Makefile": b"test:\n\tgrep right app\n"})
        repository(tmp_path / "red", FILES | {"Makefile": b"test:\n\tfalse\n", "answer1": answer()})
        options = ("--name", "modern", "--agent-setup", "--until", "git grep -n legacy", "-o", "json")
        table = fleet.convoy(*GROUP, "clean", "detected", "red", *options, GOAL).good().json()
        assert [row["state"] for row in table["targets"]] == ["clean", "ready", "ready"]
        assert setups.call_count == 1
