"""A user without `convoy up`, Java, Maven, Docker or Redis: runs jobs, stops them, and comes back."""

import json
import os
import re
import signal
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from codeconvoy.orchestrator.fleet.file_locks import is_locked
from codeconvoy.orchestrator.hosting.local.jars import KAFKA_LOCK, kafka_jars, read_lock
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import until
from tests.support.processes.own_fleet import link_jars
from tests.support.samples.git_repos import git
from tests.support.servers.maven_mirror import maven_mirror
from tests.support.servers.ports import CLOSED
from tests.support.servers.services import jar_cache

AGENT = """#!/bin/sh
# An agent that finds its draft finishes it. Any other runs its goal.
if [ -e draft.txt ]; then exec mv draft.txt two.txt; fi
exec sh -c "$(sed -n 's/^RUN //p' | head -1)"
"""
TOKEN = "ghp_" + "Zk3q9XbW7tLm2VpR" * 2 + "a1B2"
ENDLESS = "RUN echo 2 > draft.txt; sleep 500"


class User:
    def __init__(self, home):
        self.commands = []
        self.repository = home / ("a long päth " * 9).strip()
        for directory in (self.repository, home / "agent"):
            directory.mkdir()
        (agent := home / "agent" / "script").write_text(AGENT)
        agent.chmod(0o755)
        (home / "roles.toml").write_text(
            f'[roles.script]\nkind = "edit"\nprovider = "agent"\noptions.argv = ["{agent}"]\n'
        )
        # The fleet must not import this in place of the library.
        (self.repository / "msgspec.py").write_text("import sys\nimport os\n\nsys.exit(os.name)\n")
        git(self.repository, "init")
        git(self.repository, "add", ".")
        git(self.repository, "commit", "-m", "First commit")
        self.environment = {
            "HOME": str(home),
            "LANG": "C.UTF-8",
            "PATH": os.environ["PATH"],  # it has no Java, Maven, Docker or Redis
            "CONVOY_ROLES": str(home / "roles.toml"),
            "CONVOY_PARTITIONS": "2",
        }

    def start(self, *arguments):
        self.commands.append(Command(self.repository, arguments, self.environment))
        return self.commands[-1]

    def run(self, *arguments):
        done = self.start(*arguments).end()
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def start_two_goals(self):
        """Return the command when one goal is done, and the other has a draft."""
        running = self.start("run", "--agent", "script", "RUN echo 1 > one.txt", ENDLESS)
        wanted = ("one.txt · ready", "sleep 500 · 1 file edited")
        until(
            lambda: running.has_ended() or all(line in running.output() for line in wanted),
            running.output,
            180,
        )
        assert not running.has_ended(), running.output() + running.errors()
        return running

    def published(self):
        branches = git(self.repository, "for-each-ref", "--format=%(refname)", "refs/heads/convoy").split()
        return {
            name
            for branch in branches
            for name in git(self.repository, "ls-tree", "--name-only", branch).split()
        } - {"msgspec.py"}

    def files_with(self, text):
        """The files of the fleet and its caches that hold a text, also in git's packs."""
        cache = self.repository.parent / ".cache"
        found = []
        for root in (self.repository / ".convoy", cache):
            # A running fleet renames and removes files. Unlike rglob, os.walk skips a folder that is gone.
            for file in (Path(folder, name) for folder, _, names in os.walk(root) for name in names):
                with suppress(FileNotFoundError):
                    if file.is_file() and text.encode() in file.read_bytes():
                        found.append(file)
        return found + [
            copy
            for copy in cache.glob("codeconvoy/history/*")
            if text in git(copy, "--git-dir=.", "cat-file", "--batch", "--batch-all-objects")
        ]

    def has_fleet(self):
        return is_locked(self.repository / ".convoy" / "up.lock")


@pytest.fixture
def newcomer(tmp_path):
    """A user with an empty cache."""
    user = User(tmp_path)
    yield user
    for command in user.commands:
        command.kill()
    if user.has_fleet():
        user.run("down")
    until(lambda: not user.has_fleet(), "the fleet has stopped")


@pytest.fixture
def user(newcomer, tmp_path):
    """A user who has run a fleet before. The first start takes twice the CPU time."""
    link_jars(tmp_path / ".cache" / "codeconvoy")
    newcomer.environment["MVNW_REPOURL"] = f"http://{CLOSED}"
    return newcomer


@pytest.fixture
def mirror(newcomer):
    jars = kafka_jars(jar_cache())
    with maven_mirror({jar.path: (jars / jar.name).read_bytes() for jar in read_lock(KAFKA_LOCK)}) as mirror:
        newcomer.environment["MVNW_REPOURL"] = mirror.url
        yield mirror


def test_ctrl_c_publishes_and_the_printed_command_continues(newcomer, mirror):
    user = newcomer
    running = user.start_two_goals()
    running.signal(signal.SIGINT)
    stopped = running.end()
    assert (stopped.returncode, user.published(), user.has_fleet()) == (130, {"one.txt"}, False)
    events = re.findall(r"^\d\d:\d\d:\d\d (.+)", stopped.stdout, re.MULTILINE)
    assert events
    assert events.count(events[0]) == 1, "the summary's watch has printed the events again"

    user.run(*stopped.stderr.rpartition("convoy ")[2].split())
    assert user.published() == {"one.txt", "two.txt"}
    log = (user.repository / ".convoy" / "logs" / "core-0.log").read_text()
    assert re.search(r"assigned convoy.proposals/\d from [1-9]", log), "the second start has rebuilt Redis"
    audit = user.start("audit")  # only one of the two starts the fleet
    assert "echo 1 > one.txt" in user.run("why", "one.txt:1").stdout
    assert "Clean" in audit.end().stdout
    assert not user.has_fleet()
    assert len(mirror.requests) == len(mirror.files)


@pytest.mark.parametrize("numbers", [[signal.SIGTERM], [signal.SIGHUP, signal.SIGTERM]])
def test_a_shutdown_loses_no_edit_and_the_printed_command_continues(user, numbers):
    running = user.start_two_goals()
    command = psutil.Process(running.pid)
    for process in (command, *command.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            for number in numbers:
                process.send_signal(number)
    stopped = running.end()
    assert stopped.returncode - 128 in numbers
    assert not re.search("Error|Restarting", stopped.stderr)
    until(lambda: not user.has_fleet(), "the fleet has stopped")

    user.run(*stopped.stderr.rpartition("convoy ")[2].split())
    assert user.published() == {"one.txt", "two.txt"}


def test_the_job_of_a_killed_command_resumes_only_after_an_announcement(user):
    user.start_two_goals().kill()
    until(lambda: not user.has_fleet(), "the fleet has stopped")
    later = user.run("run", "--agent", "script", "RUN echo 3 > three.txt")
    assert "was interrupted. It resumes" in later.stderr


@pytest.mark.parametrize("command", [("run", "--agent", "script", "RUN echo 1 > one.txt"), ("up",)])
def test_nothing_starts_on_a_mock_if_kafka_cannot_be_downloaded(newcomer, mirror, command):
    mirror.files.clear()
    refused = newcomer.start(*command).end()
    assert (refused.returncode > 0, "HTTP 404" in refused.stderr, newcomer.has_fleet()) == (True, True, False)


def test_runs_share_a_fleet_that_stops_after_the_last(user):
    first = user.start_two_goals()
    second = user.start("run", "--agent", "script", ENDLESS)
    until(lambda: "Job " in second.errors(), "the second job is submitted")
    first.signal(signal.SIGTERM)
    assert (first.end().returncode, user.published(), user.has_fleet()) == (143, {"one.txt"}, True)

    job = "repository: .\ngoal: Sort\nfiles: ['*.py']\npipeline: {generate: [isort], review: [], test: []}\n"
    (user.repository / "job.yaml").write_text(job)
    assert "Starting one" not in user.run("run", "job.yaml").stderr
    jobs = json.loads(user.run("jobs", "-o", "json").stdout)
    assert [job["status"] for job in jobs] == ["succeeded", "running", "cancelled"]
    user.run("cancel", jobs[1]["job_id"])
    assert (second.end().returncode, user.has_fleet()) == (1, False)


def test_down_stops_a_fleet_whose_addresses_are_damaged_or_removed(user):
    addresses = user.repository / ".convoy" / "fleet.json"
    for spoil in (lambda: addresses.write_text("{"), addresses.unlink):
        user.run("run", "--detach", "--agent", "script", ENDLESS)
        spoil()
        for command in (["status"], ["run", "--agent", "script", "RUN true"]):
            assert "convoy down" in user.start(*command).end().stderr
        assert "The fleet has stopped" in user.run("down").stderr
        assert not user.has_fleet()


def test_a_detached_job_outlives_its_command_until_down_and_the_user_is_notified(user):
    events = user.repository.parent / "events"
    user.environment["CONVOY_NOTIFY"] = "cat >> events"
    leak = f"RUN echo 2 > draft.txt; echo gh''{TOKEN[2:]} > key.txt; sleep 500"
    job = user.run("run", "--detach", "--agent", "script", "RUN echo 1 > one.txt", leak).stdout.strip()
    watching = user.start("watch", job)
    until(
        lambda: "one.txt · ready" in watching.output() and "1 file edited" in watching.output(),
        watching.output,
    )
    status = json.loads(user.run("status", "-o", "json").stdout)
    assert (status["fleet"], [one["job_id"] for one in status["jobs"]]) == ("on_demand", [job])
    assert (user.repository / ".convoy").stat().st_mode & 0o777 == 0o700
    assert "Kept" in user.run("clean").stderr
    assert user.files_with("sys.exit(os.name)")
    watching.signal(signal.SIGINT)
    assert "is still running" in watching.end().stderr

    assert f"convoy retry {job}" in user.run("down").stderr
    assert (user.published(), user.has_fleet()) == ({"one.txt"}, False)
    [event] = map(json.loads, events.read_text().splitlines())
    assert (event["event"], event["job"]["status"]) == ("ended", "cancelled")
    assert f"convoy retry {job[:8]}" in event["commands"]
    assert "convoy task rescue" in user.start("watch", job).end().stdout
    assert not user.files_with(TOKEN)
    assert len(events.read_text().splitlines()) == 1


def test_a_fleet_stops_after_a_submitted_job_and_its_secret_can_be_erased(user):
    (user.repository / "settings.env").write_text("TOKEN=made-up-canary\nDEBUG=0\n")
    git(user.repository, "add", ".")
    git(user.repository, "commit", "-m", "Settings")
    task = {"role": "script", "goal": "RUN sed -i s/DEBUG=0/DEBUG=1/ settings.env"}
    job = {"repository": ".", "workspace": "shop", "goal": "Debug", "prepare": "cp settings.env ~/copy"}
    job |= {"tasks": [task], "pipeline": {"review": [], "test": []}}
    (user.repository / "job.yaml").write_text(json.dumps(job))
    user.run("submit", "job.yaml")
    until(lambda: not user.has_fleet(), "the fleet has stopped")
    assert "DEBUG=1" in git(user.repository, "show", "convoy/shop:settings.env")
    assert user.files_with("made-up-canary")

    user.run("forget", "shop", "--topics", "--yes")
    assert not user.files_with("made-up-canary")
    assert not user.has_fleet()
    # Kafka compresses its records, so a search would miss them.
    assert not list(user.repository.glob(".convoy/kafka/logs/convoy.*"))
