"""The manual's program. test_lingering_fleet.py has a program that starts its own fleet."""

import subprocess
import sys

from tests.support.pages import blocks
from tests.support.processes.handed_work import git, project, script_fleet
from tests.support.waits import WAIT_SECONDS


def test_the_ten_lines_of_the_manual(kafka, redis_server, tmp_path, tmp_path_factory):
    program, *_ = [block.text for block in blocks("python") if block.page == "docs/guides/submitting.md"]
    assert len(program.splitlines()) <= 10
    repo = project(tmp_path / "shop")
    with script_fleet(kafka, redis_server, tmp_path_factory) as fleet:
        done = subprocess.run(
            [sys.executable, "-c", program],
            cwd=tmp_path,
            env=fleet.environment | {"HOME": str(tmp_path)},
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS,
        )
    assert (done.returncode, done.stderr) == (0, "")
    [branch] = git(repo, "branch", "--list", "convoy/*").split()
    assert "Fix test_retry: landed, 1 file\n" in done.stdout
    assert "job succeeded" in done.stdout
    assert f"succeeded {branch} $0.00\n" in done.stdout
    assert done.stdout.count("\n+done\n") == git(repo, "diff", "main", branch).count("\n+done\n") == 2
