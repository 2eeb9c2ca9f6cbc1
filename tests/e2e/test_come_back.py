"""A user without `convoy up`, Java, Maven, Docker or Redis: runs jobs, stops them, and comes back."""

import json
import os
import signal

import pytest

from codeconvoy.orchestrator.fleet.file_locks import is_locked
from codeconvoy.orchestrator.local.jars import KAFKA_LOCK, kafka_jars, read_lock
from tests.support.command_line import Command
from tests.support.fleets import until
from tests.support.git_repos import git
from tests.support.maven_mirror import maven_mirror
from tests.support.services import jar_cache

AGENT = """#!/bin/sh
# An agent that finds its draft finishes it. Any other runs its goal.
if [ -e draft.txt ]; then exec mv draft.txt two.txt; fi
exec sh -c "$(sed -n 's/^RUN //p' | head -1)"
"""
ENDLESS = "RUN echo 2 > draft.txt; sleep 500"


class User:
    def __init__(self, home, mirror):
        self.mirror, self.commands = mirror, []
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
            "MVNW_REPOURL": mirror.url,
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
        wanted = ("one.txt: done", "sleep 500: 1 file edited")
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

    def has_fleet(self):
        return is_locked(self.repository / ".convoy" / "up.lock")


@pytest.fixture
def user(tmp_path):
    jars = kafka_jars(jar_cache())
    with maven_mirror({jar.path: (jars / jar.name).read_bytes() for jar in read_lock(KAFKA_LOCK)}) as mirror:
        user = User(tmp_path, mirror)
        yield user
    for command in user.commands:
        command.kill()
    until(lambda: not user.has_fleet(), "the fleet has stopped")


def test_ctrl_c_publishes_and_the_printed_command_continues(user):
    running = user.start_two_goals()
    running.signal(signal.SIGINT)
    stopped = running.end()
    assert (stopped.returncode, user.published(), user.has_fleet()) == (130, {"one.txt"}, False)

    user.run(*stopped.stderr.rpartition("convoy ")[2].split())
    assert user.published() == {"one.txt", "two.txt"}
    audit = user.start("audit")  # only one of the two starts the fleet
    assert "echo 1 > one.txt" in user.run("why", "one.txt:1").stdout
    assert "Clean" in audit.end().stdout
    assert not user.has_fleet() and len(user.mirror.requests) == len(user.mirror.files)


def test_the_job_of_a_killed_command_resumes_only_after_an_announcement(user):
    user.start_two_goals().kill()
    until(lambda: not user.has_fleet(), "the fleet has stopped")
    later = user.run("run", "--agent", "script", "RUN echo 3 > three.txt")
    assert "was interrupted. It resumes" in later.stderr


def test_runs_share_a_fleet_that_stops_after_the_last_and_a_mock_is_announced(user):
    user.mirror.files.clear()
    del user.environment["CONVOY_PARTITIONS"]  # the mock has a count of its own
    first = user.start_two_goals()
    assert (
        first.errors().index("HTTP 404") < first.errors().index("mock broker") < first.errors().index("Job ")
    )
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
