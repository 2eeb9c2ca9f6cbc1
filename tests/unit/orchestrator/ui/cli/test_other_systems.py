"""The command line as macOS and Windows would run it."""

import os
import subprocess
import sys

import pytest

from tests.support.fakes.other_systems import PRETEND
from tests.support.waits import WAIT_SECONDS


def convoy(system, directory, *arguments):
    environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "COLUMNS": "200"}
    argv = [sys.executable, "-c", PRETEND, system, *arguments]
    return subprocess.run(
        argv, cwd=directory, env=environment, capture_output=True, text=True, timeout=WAIT_SECONDS
    )


@pytest.mark.extended
@pytest.mark.parametrize("system", ["darwin", "win32"])
def test_every_command_loads(system, tmp_path):
    done = convoy(system, tmp_path, "help", "all")
    assert done.returncode == 0, done.stderr
    assert "submit" in done.stdout, done.stderr


@pytest.mark.extended
@pytest.mark.parametrize(
    ("system", "arguments"),
    [
        ("darwin", "run job.yaml"),
        ("darwin", "shell true"),
        ("darwin", "tasks"),
        ("win32", "up --roles isort"),
    ],
)
def test_what_needs_linux_names_the_container(system, arguments, tmp_path):
    (tmp_path / "a.py").write_text("import os\n")
    job = "repository: .\ngoal: Sort\nfiles: [a.py]\npipeline: {generate: [isort], review: [], test: []}\n"
    (tmp_path / "job.yaml").write_text(job)
    commit = "git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -qm a"
    subprocess.run(commit, shell=True, cwd=tmp_path, check=True)
    done = convoy(system, tmp_path, *arguments.split())
    assert done.returncode == 3, done.stderr
    assert "convoy container" in done.stderr, done.stderr
    assert "apt-get" not in done.stderr
