"""The first commands of somebody who has one coding agent, a subscription, and no key."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.agents.coding_agents import installed_agents
from tests.support.samples.git_repos import repository
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.agents


@pytest.mark.parametrize(
    ("program", "step"), [("claude", "claude setup-token"), ("codex", "CONVOY_CODEX_LOGIN=true")]
)
def test_init_run_and_doctor_give_the_same_next_step(tmp_path, program, step):
    repository(tmp_path / "shop", {"a.txt": b"a"})
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / program).symlink_to(installed_agents() / program)
    environment = {"HOME": str(tmp_path), "PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}

    def convoy(*arguments):
        argv = [f"{os.path.dirname(sys.executable)}/convoy", *arguments]
        return subprocess.run(
            argv,
            cwd=tmp_path / "shop",
            env=environment,
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS,
            check=False,
        )

    init = convoy("init", "--check", "true", "--no-preflight")
    [finding] = (one for one in json.loads(convoy("doctor", "-o", "json").stdout) if one["what"] == "keys")
    assert finding["grade"] == "bad"
    assert all(words in finding["remedy"] for words in (step, "terms", "budget"))
    assert f"Next: {finding['remedy']}" in init.stdout
    assert finding["remedy"] in " ".join(convoy("run", "Add a fee").stderr.split())
