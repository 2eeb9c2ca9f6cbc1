"""What is different for a user without any privilege, if it is root who runs the tests."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from codeconvoy.workers.isolation.sandbox.limits import Limits
from tests.support.runner.ordinary_user import UID
from tests.support.samples.git_repos import repository
from tests.support.worlds.sandboxed import run_sandboxed

ORDINARY = (sys.executable, "-m", "tests.support.runner.ordinary_user")


@pytest.mark.extended
def test_the_sandbox_holds_for_an_ordinary_user_too(tmp_path: Path) -> None:
    if os.geteuid() != 0:
        return  # every other test of the suite shows it
    names = (
        "test_attacks.py",
        "test_agents.py",
        "test_overlays.py",
        "test_preparation.py",
        "test_toolchains.py",
    )
    suites = [str(Path(__file__).with_name(name)) for name in names]
    again = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *suites]
    done = subprocess.run(
        [*ORDINARY, *again],
        capture_output=True,
        text=True,
        cwd=Path.cwd(),
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert " passed" in done.stdout


@pytest.mark.postgres
def test_services_run_for_an_ordinary_user_too() -> None:
    """Such a user has no cgroup, so the sandbox refuses most shared memory and watches the limits itself."""
    if os.geteuid() != 0:
        return  # test_services.py shows it
    suite = str(Path(__file__).with_name("test_services.py"))
    again = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-k", "postgres or memory or writes"]
    done = subprocess.run([*ORDINARY, *again, suite], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " passed" in done.stdout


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
        if os.geteuid() == 0:
            subprocess.run(["chown", "-R", str(UID), str(repo)], check=True)
            argv = [*ORDINARY, *argv]
        done = subprocess.run([*argv, str(job), "--dry-run"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "a.py" in done.stdout


@pytest.mark.extended
def test_a_root_worker_needs_no_capabilities() -> None:
    without = ["setpriv", "--bounding-set=-all,+setfcap"] if os.geteuid() == 0 else []
    suites = [str(Path(__file__).with_name(name)) for name in ("test_preparation.py", "test_toolchains.py")]
    again = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-k", "its_own or hosts_proc", *suites]
    done = subprocess.run([*without, *again], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_an_unsandboxed_worker_runs_commands_where_keyctl_is_refused() -> None:
    """A sandbox stands for the container: like Docker's default filter, it refuses keyctl and namespaces."""
    worker = """
import asyncio
import sys
sys.path.append(sys.argv[1])
from codeconvoy.workers.isolation.sandbox import limits, policy
from tests.support.worlds.sandboxed import run_sandboxed
lenient = policy.SandboxPolicy(unsandboxed=True)
outcome = asyncio.run(run_sandboxed("echo ran", str, limits.Limits(), policy=lenient))
print(outcome.is_sandboxed, outcome.output)
"""
    source = [str(Path(__file__).parents[2])]
    outcome = asyncio.run(
        run_sandboxed([sys.executable, "-c", worker, *source], str, Limits(), read_only=source)
    )
    assert outcome.output.split() == ["False", "ran"]
