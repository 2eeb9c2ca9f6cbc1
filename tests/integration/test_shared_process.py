"""One process with all components of a fleet: one that can't start names its cause, and the others work."""

import json
import sys
from pathlib import Path

from tests.support.processes.fleets import CORE, ProcessFleet, until
from tests.support.samples.git_repos import repository

ROLES = """
[roles.late]
kind = "edit"
provider = "command"
options = {{ argv = {argv} }}
"""


def test_a_component_that_cannot_start_leaves_the_others_working(
    kafka: str, redis_url: str, prefix: str, tmp_path: Path
) -> None:
    program = tmp_path / "agent"
    roles = ROLES.format(argv=json.dumps([str(program)]))
    repo = repository(tmp_path / "repo", {"a.py": b"import os\nimport abc\n\nprint(os, abc)\n"})
    with ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", roles=roles) as fleet:
        fleet.launch_shared(*CORE, "isort", "late")
        shared = fleet["late"]
        until(lambda: shared.health()[0] == 503, "it serves its health")
        [problem] = shared.health()[1]["problems"]
        assert problem.startswith("late: failed: roles.late.options.argv")
        assert str(program) in problem
        job = fleet.run_job(
            {
                "repository": str(repo),
                "goal": "sort imports",
                "files": ["a.py"],
                "pipeline": {"generate": ["isort"], "review": [], "test": []},
            }
        )
        assert (job["status"], job["commits"]) == ("succeeded", 1), job
        program.write_text(f"#!{sys.executable}\n")
        program.chmod(0o755)
        shared.wait_ready()
        text = shared.read("metrics")
        for name in ("orchestrator", "projector", "detector", "git", "merge", "runner", "isort", "late"):
            assert text.count(f'convoy_healthy{{component="{name}"}} 1.0\n') == 1
        assert shared.terminate() == 0
        assert (
            " ERROR late codeconvoy.orchestrator.hosting.processes.host late failed, restarting in "
            in shared.log()
        )
        assert "has drained" in shared.log().splitlines()[-1]
