"""A user at a terminal, without `convoy up`. The fleet is judged by its processes, and the jobs by git."""

import json
import os
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import psutil
import pytest

from codeconvoy.orchestrator.hosting.local.data_directory import fleet_process
from codeconvoy.orchestrator.hosting.local.reservations import socket_address
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import until
from tests.support.processes.own_fleet import link_jars
from tests.support.processes.terminal_command import TerminalCommand
from tests.support.processes.tmux import terminal
from tests.support.samples.git_repos import commit, git, repository, tree_of
from tests.support.servers.github_stub import github_stub
from tests.support.servers.ports import CLOSED
from tests.support.waits import WAIT_SECONDS

AGENT = """#!/bin/sh
exec sh -c "$(sed -n 's/^RUN //p' | head -1)"
"""
CLIENT = """
import sys
from codeconvoy.orchestrator.client import Client

Client("~/shop").start("RUN sleep 2; echo 1 > one.txt", agent="script")
assert not [name for name in sys.modules if ".ui." in name]
"""


class User:
    def __init__(self, home):
        self.repository = repository(home / "shop", {"README": b"Shop\n"})
        self.commands = []
        self.data = self.repository / ".convoy"
        self.fleets = set()
        (self.data / "kafka" / "logs").mkdir(parents=True)  # so that Docker is not chosen
        (home / "agent").mkdir()
        (agent := home / "agent" / "script").write_text(AGENT)
        agent.chmod(0o755)
        self.script_role = f'[roles.script]\nkind = "edit"\nprovider = "agent"\noptions.argv = ["{agent}"]\n'
        self.roles = home / "roles.toml"
        self.roles.write_text(self.script_role)
        link_jars(home / "cache")
        self.environment = {
            "HOME": str(home),
            "LANG": "C.UTF-8",
            "PATH": os.environ["PATH"],
            "CONVOY_CACHE": str(home / "cache"),
            "CONVOY_ROLES": str(self.roles),
            "CONVOY_PARTITIONS": "2",
            "CONVOY_SANDBOX_VARIABLES": "COLOUR",
        }

    @property
    def shown(self):
        """What the latest command has written to its terminal."""
        return self.commands[-1].shown

    def type(self, *arguments, **variables):
        """Start a command on a pseudo-terminal."""
        self.commands.append(TerminalCommand(self.repository, arguments, self.environment | variables))
        return self.commands[-1]

    def sees(self, text):
        """Wait for a text of the latest command. The terminal may be read after the command has ended."""
        until(lambda: text.encode() in b" ".join(self.shown.split()), lambda: repr(self.shown))

    def run_goal(self, line, **variables):
        assert self.type("run", "--agent", "script", f"RUN {line}", **variables).wait(300) == 0, self.shown

    def script(self, *arguments, **variables):
        """Run a command without a terminal, and return its output."""
        done = Command(self.repository, arguments, self.environment | variables).end()
        assert done.returncode == 0, done.stderr
        return done.stdout

    def fleet(self):
        if process := fleet_process(self.data):
            self.fleets.add(process)
        return process

    def processes(self, word):
        """The fleet's processes with a word on their command line."""
        found = set()
        for process in fleet.children(recursive=True) if (fleet := self.fleet()) else ():
            with suppress(psutil.Error):
                title, *arguments = process.cmdline() or [""]  # a fork has all its words in its title
                found |= {process} if word in (*title.split(), *arguments) else set()
        return found

    def published(self, path):
        [branch] = git(self.repository, "for-each-ref", "--format=%(refname)", "refs/heads/convoy").split()
        return git(self.repository, "show", f"{branch}:{path}").strip()


def is_fork_of(parent, child):
    """Whether two processes have the same addresses, which the kernel draws anew for each program."""
    return len({Path(f"/proc/{process.pid}/auxv").read_bytes() for process in (parent, child)}) == 1


def has_ended(process):
    with suppress(psutil.NoSuchProcess):
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    return True


@contextmanager
def at_home(home):
    user = User(home)
    yield user
    user.fleet()
    for command in user.commands:
        command.kill()
    for fleet in user.fleets:
        with suppress(psutil.NoSuchProcess):
            fleet.terminate()
        until(lambda fleet=fleet: has_ended(fleet), "the fleet has stopped")


@pytest.fixture
def user(tmp_path):
    """A user whose first command starts a fleet."""
    with at_home(tmp_path) as user:
        yield user


@pytest.fixture(scope="module")
def owner_of_shared_fleet(tmp_path_factory):
    with at_home(tmp_path_factory.mktemp("home")) as user:
        user.environment["CONVOY_DATA"] = str(user.data)
        yield user


@pytest.fixture
def returning_user(owner_of_shared_fleet, tmp_path):
    """A user in a new repository, whose fleet may linger from an earlier test."""
    user = owner_of_shared_fleet
    user.repository = repository(tmp_path / "shop", {"README": b"Shop\n"})
    user.roles.write_text(user.script_role)
    user.environment["PATH"] = os.environ["PATH"]  # it has the programs that this test has declared
    return user


def test_a_fleet_lingers_with_current_workers_and_never_spends_by_itself(user):
    user.run_goal("echo $COLOUR > first.txt", COLOUR="red")
    fleet = user.fleet()
    workers = user.processes("script")
    status = json.loads(user.script("status", "-o", "json"))
    assert workers
    assert all(is_fork_of(fleet, process) for process in workers | user.processes("orchestrator"))
    assert status["pid"] == fleet.pid
    assert 0 < status["stops_in_seconds"] <= 600

    user.run_goal("echo $COLOUR > second.txt", COLOUR="red")
    assert user.processes("script") == workers
    user.run_goal("echo $COLOUR > third.txt", COLOUR="blue")
    assert [user.published(f"{name}.txt") for name in ("first", "second", "third")] == ["red", "red", "blue"]
    assert user.fleet() == fleet
    assert all(map(has_ended, workers))
    assert not any(is_fork_of(fleet, process) for process in user.processes("script"))

    killed = user.type("run", "--agent", "script", "RUN sleep 54321", COLOUR="blue")
    [agent] = until(lambda: user.processes("54321"), lambda: repr(user.shown))
    killed.kill()
    until(lambda: has_ended(agent) and not user.processes("script"), "the workers have stopped")
    assert user.type("watch").wait(WAIT_SECONDS) == 3
    assert user.fleet() == fleet
    assert not user.processes("script")

    # As after an upgrade. Like any script, this one leaves no fleet that it has started.
    upgraded = {"CONVOY_KAFKA_OPTIONS": '{"acks": -1}'}
    with socket.socket(socket.AF_UNIX) as starting_too, socket_address(user.data) as address:
        starting_too.connect(address)
        assert "paused" in user.script("jobs", **upgraded)
    assert has_ended(fleet)
    assert user.fleet() is None

    log = user.data / "logs" / "own-fleet.log"
    log.unlink()
    assert "paused" in user.script("jobs", **upgraded)
    assert not log.exists(), "looking starts no fleet"


def test_convoy_up_keeps_its_workers_and_after_its_end_looking_starts_no_fleet(user):
    def look():
        status, *others = (json.loads(user.script(name, "-o", "json")) for name in ("status", "jobs", "diff"))
        return status["result"], status["jobs"], *others

    up = user.type("up", "--no-view", "--roles", "script", STAGE="red", ONLY_THERE="1")
    user.sees("The fleet is up")
    workers = user.processes("script")
    user.run_goal("echo coupons > one.txt", STAGE="blue", ONLY_HERE="1")
    user.sees("their values of: STAGE.")
    assert user.processes("script") == workers
    assert up.poll() is None
    with_fleet = look()
    user.script("down")
    assert up.wait(WAIT_SECONDS) == 0
    assert not (user.data / "fleet.sock").exists()

    log = user.data / "logs" / "own-fleet.log"
    assert look() == with_fleet
    [job] = with_fleet[1]
    git(user.repository, "merge", job["branch"])
    assert "applied" in user.script("status")
    assert not log.exists()

    forgotten = Command(user.repository, ("forget", job["workspace"], "--yes"), user.environment).end()
    assert (forgotten.returncode, forgotten.stderr.count("Starting one")) == (0, 1), forgotten.stderr
    assert log.exists(), "a command that starts a fleet leaves this log"
    assert not list(user.data.glob("kafka/projection.*"))


def test_a_job_outlives_the_program_that_started_it_and_then_the_fleet_stops(user, tmp_path):
    environment = user.environment | {"CONVOY_LINGER_SECONDS": "2"}
    argv = (sys.executable, "-c", CLIENT)
    done = subprocess.run(argv, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300)
    assert (done.returncode, done.stderr) == (0, "")
    assert not (tmp_path / ".convoy").exists()
    until(lambda: user.fleet() is None and all(map(has_ended, user.fleets)), "the fleet has stopped", 300)
    assert user.published("one.txt") == "1"


def test_a_lingering_fleet_of_readers_ends_with_its_directory(user):
    assert user.type("jobs").wait(300) == 0
    assert user.processes("projector")
    assert not user.processes("orchestrator") | user.processes("runner")
    processes = {user.fleet(), *user.fleet().children(recursive=True)}
    old = user.repository
    user.repository = user.repository.rename(user.repository.with_name("renamed"))
    user.data = user.repository / ".convoy"
    until(lambda: all(map(has_ended, processes)), "the fleet has stopped")
    assert not old.exists()

    assert user.type("jobs").wait(300) == 0, user.shown
    processes = {user.fleet(), *user.fleet().children(recursive=True)}
    # rm fails if the broker writes a checkpoint, as it does every five seconds, into a folder just emptied.
    until(lambda: subprocess.call(("rm", "-rf", user.data)) == 0, "the directory is removed")
    until(lambda: all(map(has_ended, processes)), "the fleet has stopped")
    assert not user.data.exists()


def test_busy_workers_warn_a_job_of_their_values_and_refuse_it_only_if_its_own_role_differs(returning_user):
    user = returning_user
    paid = user.script_role.replace("roles.script", "roles.paid")
    paid += f'options.key = "shop"\noptions.base_url = "http://{CLOSED}/v1"\n'
    user.roles.write_text(paid)

    def run_paid(line, **changed):
        variables = {"COLOUR": "red", "TMUX_PANE": "%1", "SHOP_API_KEY": "first-key"} | changed
        # The live screen would stay for as long as the busy job works.
        return user.type("run", "--verbose", "--agent", "paid", f"RUN {line}", **variables)

    busy = run_paid("sleep 54323")
    [agent] = until(lambda: user.processes("54323"), lambda: repr(user.shown), 300)
    assert run_paid("echo $COLOUR > one.txt", COLOUR="blue", TMUX_PANE="%2").wait(300) == 0, user.shown
    user.sees("their values of: toolchains and shared files, COLOUR.")
    assert "+red" in git(user.repository, "log", "--all", "-p", "--", "one.txt")

    assert run_paid("echo 2 > two.txt", SHOP_API_KEY="second-key").wait(300) == 3
    user.sees("another key or server of role paid")
    assert b"-key" not in user.shown

    user.roles.write_text(paid + user.script_role)
    # This shell has no key, and its new role needs none.
    assert user.type("run", "--verbose", "--agent", "script", "RUN echo 3 > three.txt").wait(300) == 0
    assert run_paid("echo 2 > two.txt").wait(300) == 0, user.shown
    user.roles.write_text(paid.replace("/v1", "/v2") + user.script_role)
    assert run_paid("echo 2 > two.txt").wait(300) == 3
    user.sees("another definition of role paid")
    assert not has_ended(agent)
    [job] = (job for job in json.loads(user.script("jobs", "-o", "json")) if job["status"] == "running")
    user.script("cancel", job["job_id"])
    assert busy.wait(WAIT_SECONDS) == 1


@pytest.mark.tmux
def test_one_terminal_is_enough(returning_user):
    user = returning_user
    convoy = f"{sys.executable} -m codeconvoy.orchestrator"
    slow = "RUN echo searching; sleep 54321"
    with terminal(user.repository, user.environment) as shell:
        shell.run(f"{convoy} run --agent script '{slow}'")
        screen = shell.shows("● RUN echo", "q quit", seconds=300)
        job, board, headline = screen.splitlines()[:3]
        assert job.startswith("Job ")
        assert board.startswith("Board: http")
        assert "0 of 1 ready" in headline
        shell.press("+")
        shell.enter("RUN echo hello > banner.txt")
        shell.shows("1 of 2 ready")
        shell.resize(40, 12)
        shell.press("Enter")
        shell.shows("+ add goal", "1 of 2 ready")
        shell.resize(80, 24)
        shell.press("t")
        shell.shows("\nsearching\n", "Esc back")
        shell.press("C-c", "C-z")
        shell.shows("Stopped")
        shell.enter("fg")
        shell.shows("q quit")
        shell.press("q")
        shell.returns("Come back: convoy watch")
        assert " ready" not in shell.screen(with_scrollback=True)

        shell.run(f"{convoy} watch")
        shell.shows("● RUN echo", "q quit")
        shell.press("C-c")
        shell.returns("Work on 1 goal goes on")
        assert user.processes("54321")

        shell.run(f"{convoy} watch")
        shell.shows("s stop")
        shell.press("s", "y")
        shell.shows("■ RUN echo", "r retry")
        shell.press("q")
        shell.returns("succeeded", "1 of 2 ready", "convoy status --review")
        assert shell.screen().count("1 of 2 ready") == 1

        shell.run(f"{convoy} status --review")
        shell.shows("1 of 2 ready", "r retry")
        shell.press("x", "y")
        shell.shows("1 of 1 ready", "Dropped", "A apply")
        shell.press("Down")
        shell.shows("+hello")
        shell.press("q")
        shell.returns()
    assert user.published("banner.txt") == "hello"


def test_a_user_takes_over_a_task_hands_it_back_and_applies_it_on_the_board(returning_user):
    user = returning_user
    for key, value in (("user.name", "Ann"), ("user.email", "ann@example.org")):
        git(user.repository, "config", key, value)
    goal = "RUN echo run >> draft; echo {} > .mcp.json; sleep 54322"
    run = user.type("run", "--agent", "script", "--check", "test ! -e draft || test -e mine", goal)
    until(lambda: user.processes("54322"), lambda: repr(user.shown), 300)
    board = json.loads(user.script("status", "-o", "json"))["board"]
    shown = user.shown
    assert board.partition("?")[0].encode() in shown
    tasks = json.loads(user.script("tasks", "-o", "json"))
    [task] = [task["task_id"][:8] for task in tasks if task["role"] == "script"]

    worktree = Path(user.script("open", task).strip())
    assert run.wait(WAIT_SECONDS) == 1
    assert not user.processes("54322")
    assert git(worktree, "status", "--porcelain").split() == ["A", "draft"]
    (worktree / "mine").write_text("by hand\n")
    assert user.script("open", task).strip() == str(worktree)
    assert user.type("retry", task).wait(300) == 0, user.shown

    job = json.loads(user.script("status", "-o", "json"))["jobs"][0]["job_id"]
    address, token = board.split("?token=")
    apply = Request(f"{address}jobs/{job}/apply", b"branch=main", {"Authorization": f"Bearer {token}"})
    apply.add_header("Accept", "application/json")
    build_opener(ProxyHandler({})).open(apply, timeout=WAIT_SECONDS).close()
    files = {path: content for path, (_, content) in tree_of(user.repository, "main").items()}
    assert files == {"README": b"Shop\n", "draft": b"run\n", ".mcp.json": b"{}\n", "mine": b"by hand\n"}

    result = Path(user.script("open").strip())
    (result / "unsaved").touch()
    fleet = user.fleet()
    clean = user.type("clean")
    user.sees("Delete them? [y/N]")
    clean.enter("n")
    assert clean.wait(300) == 0, user.shown
    assert has_ended(fleet)
    assert user.fleet() is None
    assert (result / "mine").exists()
    assert not worktree.exists()


@pytest.mark.node
def test_a_fleet_stays_for_ci_and_catches_up_with_a_pull_request_at_its_next_start(user, tmp_path):
    def report(state, description=""):
        tip = git(bare, "rev-parse", github.pulls[0]["head"]["ref"])
        github.statuses[tip] = [{"context": "test", "state": state, "description": description}]

    (tmp_path / "agent" / "script").write_text(AGENT.replace("head", "tail"))
    with github_stub(tmp_path / "github") as github:
        user.environment |= github.environment
        bare = github.root / "acme" / "shop.git"
        user.roles.write_text(user.script_role + user.script_role.replace("roles.script", "roles.former"))
        commit(user.repository, {"convoy.toml": b'agent = "former"'})
        commit(user.repository, {"convoy.toml": b'agent = "script"'})
        git(user.repository, "clone", "--quiet", "--bare", ".", str(bare))
        git(user.repository, "remote", "add", "origin", f"{github.url}/acme/shop.git")
        # The clone is behind, so only the recorded settings name the worker that the job needs.
        git(user.repository, "reset", "--hard", "HEAD~")
        job_id = user.script("run", "--pr", "--ci-check", "test", "--detach", "RUN echo 1 > one.txt").strip()
        git(user.repository, "reset", "--hard", "ORIG_HEAD")
        fleet = user.fleet()
        until(lambda: github.pulls, "the pull request is open")
        report("failure", "It fails\nRUN echo 2 > one.txt")
        until(lambda: github.comments, "the red check has its reply")
        report("success")
        until(lambda: has_ended(fleet), "the fleet has stopped after the verdict")
        assert user.published("one.txt") == "2"

        # This command starts a git worker, asks for no agent, and ends at once.
        github.comment_on_line("ann", "RUN echo 3 > one.txt", "one.txt", 1)
        user.script("publish", job_id)
        until(lambda: not user.fleet(), "the fleet has caught up")
        assert user.published("one.txt") == "3"
        assert len(github.line_comments) == 2

        # A fix ends if its own role is broken, and can be repeated after the repair.
        github.comment_on_line("ann", "RUN echo 4 > one.txt", "one.txt", 1)
        user.roles.write_text(user.script_role.replace("agent/script", "agent/missing"))
        user.script("publish", job_id)
        until(lambda: not user.fleet(), "the fleet has given the fix up")
        assert "agent/missing" in user.script("jobs", "-o", "json")
        user.roles.write_text(user.script_role)
        retry = user.type("retry", CONVOY_LINGER_SECONDS="0")
        until(lambda: git(bare, "show", f"{github.pulls[0]['head']['ref']}:one.txt") == "4", "it is pushed")
        report("success")
        assert retry.wait(WAIT_SECONDS) == 0, user.shown
        until(lambda: not user.fleet(), "the fleet has stopped after the fix")

        # No command submits the job that resolves a conflict, and the author's role is gone.
        commit(user.repository, {"one.txt": b"user\n"})
        git(user.repository, "push", "--quiet", str(bare), "main")
        github.pulls[0] |= {"mergeable": False, "mergeable_state": "dirty"}
        user.roles.write_text(user.script_role.replace("roles.script", "roles.other"))
        user.script("publish", job_id)
        until(lambda: not user.fleet(), "the fleet has given the conflict up")
        assert "unknown role 'script'" in user.script("jobs", "-o", "json")


def test_the_fleet_starts_the_author_of_a_conflict_or_reports_that_it_cannot_run(returning_user, tmp_path):
    user = returning_user
    agent = tmp_path / "agent" / "former"
    agent.parent.mkdir()
    agent.write_text("#!/bin/sh\necho agent > README\n")
    agent.chmod(0o755)
    user.roles.write_text(f'[roles.former]\nkind = "edit"\nprovider = "agent"\noptions.argv = ["{agent}"]\n')
    assert user.type("run", "--agent", "former", "Rewrite it").wait(300) == 0, user.shown
    commit(user.repository, {"README": b"user\n"})

    hidden = agent.rename(agent.with_name("hidden"))
    assert user.type("update", COLOUR="restarts the workers").wait(300) == 1, user.shown
    user.sees("role former can't run")

    hidden.rename(agent)
    assert user.type("update", COLOUR="restarts the workers").wait(300) == 0, user.shown
    assert "-user\n+agent" in user.script("diff")
