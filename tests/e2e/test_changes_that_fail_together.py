"""Changes that are green alone and red together: one is mended, one is rescued, and no tip is ever red."""

import pytest

from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from tests.support.processes.fleets import CORE, ProcessFleet, until
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.daily_jobs import texts_of

AGENT = """#!/bin/sh
message=$(cat)
name=$(echo "$message" | sed -n 's/^Create //p' | head -1)
case "$name $message" in
  polite*CLASH*) rm "$name"; echo "$message" > message.txt ;;
  *) echo > "$name" ;;
esac
"""
CHECK = b"""for pair in polite stubborn; do
  if [ -e $pair.1 ] && [ -e $pair.2 ]; then seq 500000; echo "CLASH of $pair"; exit 1; fi
done
"""
NAMES = ("polite.1", "polite.2", "stubborn.1", "stubborn.2", "innocent")


@pytest.mark.smoke
def test_changes_that_are_red_together(kafka, redis_url, prefix, tmp_path):
    repo = repository(tmp_path / "shop", {"check.sh": CHECK})
    agent = tmp_path / "agent" / "run"
    agent.parent.mkdir()
    agent.write_text(AGENT)
    agent.chmod(0o755)
    roles = f'[roles.script]\nkind = "edit"\nprovider = "agent"\noptions = {{ argv = ["{agent}"] }}'
    job = {
        "repository": str(repo),
        "branch": "result",
        "check": "sh check.sh",
        "preflight": False,
        "max_rounds": 2,
        "tasks": [{"role": "script", "goal": f"Create {name}"} for name in NAMES],
        "pipeline": {"generate": [], "review": [], "test": []},
    }

    with ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", roles=roles) as fleet:
        # Without a runner nothing lands, so no agent sees the work of another.
        fleet.share(*(part for part in CORE if part != "runner"), "script")
        job_id = fleet.submit(job)

        def tasks(status):
            found = fleet.job(job_id)
            if found:
                return [state.task for state in found.tasks.values() if state.status is status]
            return []

        until(lambda: len(tasks(TaskStatus.QUEUED)) == len(NAMES), fleet.logs)
        assert not git(repo, "branch", "--list", "result")
        fleet.start("runner")
        until(lambda: fleet.job(job_id).ended, fleet.logs)
        assert fleet.job(job_id).status is JobStatus.PARTIAL

        files = texts_of(repo, "result")
        (polite,), (stubborn,) = (files.keys() & pair for pair in (NAMES[:2], NAMES[2:4]))
        assert "innocent" in files
        assert "500000\nCLASH of polite" in files["message.txt"]
        assert f"- Create {polite}\n  new: {polite}" in files["message.txt"]

        (failed,) = tasks(TaskStatus.FAILED)
        refused = fleet.convoy("task", "rescue", failed.task_id)
        assert refused.status == 1
        assert "CLASH of stubborn" in refused.out
        assert failed.rescue_id[:8] not in fleet.convoy("conflicts", "list").good().out
        fleet.convoy("undo", job_id, "--file", stubborn).good()
        assert "published on result" in fleet.convoy("task", "rescue", failed.task_id).good().out
        assert texts_of(repo, "result").keys() ^ files.keys() == {"stubborn.1", "stubborn.2"}

        for commit in git(repo, "rev-list", "result").split():
            pairs = [name.partition(".")[0] for name in texts_of(repo, commit)]
            assert len(set(pairs)) == len(pairs)
        report = fleet.audit()
        assert report.clean, report.kept
