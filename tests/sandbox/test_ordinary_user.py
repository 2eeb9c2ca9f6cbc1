"""What is different for a user without any privilege. If root runs the tests, they become such a user."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from codeconvoy.workers.sandbox.limits import Limits
from tests.support.runner.ordinary_user import UID
from tests.support.samples.git_repos import repository
from tests.support.worlds.sandboxed import run_sandboxed

IS_ROOT = os.geteuid() == 0
ORDINARY = (sys.executable, "-m", "tests.support.runner.ordinary_user") if IS_ROOT else ()
"""The prefix of a command that runs without privileges."""


def assert_pass(prefix, names, *options):
    """Run the tests of some files of this folder behind a prefix. pytest fails if it selects none."""
    files = [str(Path(__file__).with_name(name)) for name in names]
    argv = [*prefix, sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *options, *files]
    done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_ordinary_user_has_no_privileges():
    status = subprocess.check_output([*ORDINARY, "cat", "/proc/self/status"], text=True)
    assert "\nUid:\t0\t" not in status
    assert "\nCapEff:\t0000000000000000\n" in status


def test_the_sandbox_holds_for_an_ordinary_user_too():
    names = (
        "test_attacks.py",
        "test_agents.py",
        "test_overlays.py",
        "test_preparation.py",
        "test_toolchains.py",
    )
    assert_pass(ORDINARY, names)


@pytest.mark.postgres
def test_services_run_for_an_ordinary_user_too():
    """Such a user has no cgroup, so the sandbox refuses most shared memory and watches the limits itself."""
    assert_pass(ORDINARY, ["test_services.py"], "-k", "postgres or memory or writes")


def test_the_git_configuration_may_be_unreadable() -> None:
    """As in a container that runs as another user than its image was made for."""
    with TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o755)  # pytest's own may be entered only by its user
        (directory / "home").mkdir(mode=0)
        repo = repository(directory / "repo", {"a.py": b"a = 1\n"}, bare=True)
        job = directory / "job.yaml"
        job.write_text(f"repository: {repo}\nfiles: ['*.py']\ngoal: Annotate it\n")
        argv = ["env", f"HOME={directory}/home", sys.executable, "-m", "codeconvoy.orchestrator", "submit"]
        if IS_ROOT:
            subprocess.run(["chown", "-R", str(UID), str(repo)], check=True)
        done = subprocess.run([*ORDINARY, *argv, str(job), "--dry-run"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "a.py" in done.stdout


def test_a_worker_needs_no_capabilities():
    without = ["setpriv", "--bounding-set=-all,+setfcap"] if IS_ROOT else []
    assert_pass(without, ["test_preparation.py", "test_toolchains.py"], "-k", "its_own or hosts_proc")


def test_an_unsandboxed_worker_runs_commands_where_keyctl_is_refused() -> None:
    """A sandbox stands for the container: like Docker's default filter, it refuses keyctl and namespaces."""
    worker = """
import asyncio
import sys
sys.path.append(sys.argv[1])
from codeconvoy.workers.sandbox import limits, policy
from tests.support.worlds.sandboxed import run_sandboxed
lenient = policy.SandboxPolicy(unsandboxed=True)
outcome = asyncio.run(run_sandboxed("echo ran", str, limits.Limits(), policy=lenient))
print(outcome.isolation.is_sandboxed, outcome.output)
"""
    source = [str(Path(__file__).parents[2])]
    outcome = asyncio.run(
        run_sandboxed([sys.executable, "-c", worker, *source], str, Limits(), read_only=source)
    )
    assert outcome.output.split() == ["False", "ran"]
