"""A user's project from `convoy init` to `convoy output`, with a fleet and a scripted agent."""

import json
import re

import pytest

from tests.support.processes.command_line import Command
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix
from tests.support.samples.git_repos import git, repository
from tests.support.servers.services import erase_prefix

KEY = "made-up-key-0123456789abcdef"
ROLES = r"""
[roles.script]
kind = "edit"
provider = "agent"
options = { argv = ['sh', '-c', 'eval "$(grep "^RUN " | cut -c5-)"'] }
"""


@pytest.fixture(scope="module")
def fleet(kafka, redis_server, tmp_path_factory):
    prefix = unique_prefix()
    directory = tmp_path_factory.mktemp("fleet")
    with ProcessFleet(
        kafka, redis_server, prefix, directory, roles=ROLES, environment={"OPENAI_API_KEY": KEY}
    ) as started:
        started.share(*CORE, "script")
        yield started
    erase_prefix(redis_server, prefix)


@pytest.fixture
def web(tmp_path):
    files = {".gitignore": b"deps/\n", "web/a.txt": b"old\n", "web/key": KEY.encode()}
    return repository(tmp_path / "repo", files) / "web"


@pytest.fixture
def convoy(fleet, web):
    return lambda *arguments: fleet.end(Command(web, arguments, fleet.environment))


def test_after_init_goals_are_enough_in_a_subfolder_with_uncommitted_changes(convoy, web):
    commands = ("--prepare", "mkdir -p deps; echo made > deps/x", "--check", "cat deps/x b.txt")
    convoy("init", "--agent", "script", "--budget", "0", "--parallel", "1", *commands).good()
    (web / "a.txt").write_text("uncommitted\n")
    status = git(web, "status", "--short")
    # The second agent finds the file of the first only if it starts later.
    goals = ("RUN cat a.txt deps/x > b.txt", "RUN cat b.txt > c.txt; true")
    done = convoy("run", "--include-uncommitted", *goals).good()
    assert "start in web/" in done.err
    assert "trial run: the check fails before any change" in done.out
    branch = convoy("jobs", "-o", "json").json()[0]["branch"]
    assert git(web, "show", f"{branch}:web/c.txt") == "uncommitted\nmade"
    assert git(web, "status", "--short") == status


@pytest.mark.parametrize("option", ["--check", "--prepare"])
def test_a_command_that_cannot_start_ends_the_job_before_any_agent(convoy, option):
    job = convoy(
        "run", "--agent", "script", option, "seq 9000; no-such-tool", "RUN touch b", "-o", "json"
    ).json()
    assert (job["status"], job["reason"].partition(",")[0]) == ("failed", "no agent was started")
    assert "CONVOY_SANDBOX_PATHS" in job["reason"]
    assert "".join(f"{number}\n" for number in range(1, 9001)) in convoy("output", job["job_id"]).good().out


def test_without_a_preflight_an_agent_can_write_the_check(convoy):
    convoy(
        "run", "--agent", "script", "--check", "sh new.sh", "--no-preflight", "RUN echo true > new.sh"
    ).good()


def test_an_agent_gets_the_bases_result_if_a_landed_change_has_broken_prepare(convoy, web):
    # The first edit lands because the check fails without it, too, and there is no gate.
    prepare = "grep old a.txt && mkdir deps && cp a.txt deps"
    commands = ("--no-gate", "--prepare", prepare, "--check", "test -f b.txt")
    goals = ("RUN echo broken > a.txt", "RUN cat a.txt deps/a.txt > b.txt")
    job = convoy("run", "--agent", "script", "--parallel", "1", *commands, *goals, "-o", "json").json()
    assert git(web, "show", f"{job['branch']}:web/b.txt") == "broken\nold"
    assert job["status"] == "failed"
    assert "grep old a.txt" in job["reason"]
    assert "the result of the base commit" in convoy("output", job["job_id"]).good().out


def test_output_larger_than_a_record_is_whole_and_without_secrets(convoy):
    check = "cat key; echo; test -f b || seq -f %099.0f 90000"
    job = convoy("run", "--agent", "script", "--check", check, "RUN touch b", "-o", "json").good().json()
    printed = convoy("output", job["job_id"], "-o", "json").good().out
    rounds = [json.loads(line) for line in printed.splitlines()]
    assert [one["about"] for one in rounds] == ["preflight", "RUN touch b", "check"]
    assert sum(line.isdigit() for line in rounds[0]["output"].splitlines()) == 90000
    assert "cat key" in rounds[1]["output"].partition("[gate: snapshot 0")[2]
    assert printed.count(KEY) == 0
    assert convoy("output", "--task", rounds[2]["task_id"], "-o", "json").json() == rounds[2]


def test_a_job_reports_each_run_of_prepare_with_its_reason(convoy):
    commands = ("--prepare", "mkdir deps; cp a.txt deps", "--check", "cmp a.txt deps/a.txt")
    done = convoy("run", "--agent", "script", *commands, "RUN echo 1 > new.py", "RUN echo 2 > a.txt").good()
    first, *later = re.findall("running `prepare`: (.*)", done.out + done.err)
    assert "no result" in first
    assert any(re.fullmatch("it depends on .*'web/a.txt'.*, which changed", reason) for reason in later)
