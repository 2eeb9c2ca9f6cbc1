"""The manual's program, on the local fleet that it starts."""

import subprocess
import sys

from tests.support.pages import blocks
from tests.support.processes.handed_work import DEFAULTS, script_roles
from tests.support.processes.own_fleet import WAIT_SECONDS, own_fleet


def test_the_ten_lines_of_the_manual(tmp_path):
    program, *_ = [block.text for block in blocks("python") if block.page == "docs/guides/python.md"]
    assert len(program.splitlines()) <= 10
    with own_fleet(tmp_path, HOME=str(tmp_path)) as fleet:
        (tmp_path / "roles.toml").write_text(script_roles(tmp_path / "agent"))
        (fleet.repo / "convoy.toml").write_text(DEFAULTS)
        try:
            done = subprocess.run(
                [sys.executable, "-c", program],
                cwd=tmp_path,
                env=fleet.environment,
                capture_output=True,
                text=True,
                timeout=WAIT_SECONDS,
            )
        finally:
            fleet.convoy("down")
        assert (done.returncode, done.stderr) == (0, "")
        [branch] = fleet.git("branch", "--list", "convoy/*").split()
        assert "Fix test_retry: landed, 1 file\n" in done.stdout
        assert "job succeeded" in done.stdout
        assert f"succeeded {branch} $0.00\n" in done.stdout
        assert done.stdout.count("\n+done\n") == fleet.git("diff", "main", branch).count("\n+done\n") == 2
        assert not (tmp_path / ".convoy").exists()
