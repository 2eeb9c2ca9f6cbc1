"""The README's fleet works as printed: its workers, its job and its metric."""

import pytest

from tests.support.processes.fleets import until
from tests.support.processes.readme_fleet import readme_block, readme_fleet
from tests.support.samples.git_repos import git

WORK = """
until [ -e "$AGENT_DIRECTORY/released" ]; do sleep 0.2; done
case "$goal" in *"Round totals"*) echo "$1" > totals.txt;; *"second refund"*) echo "$1" > refunds.txt;; esac
"""


@pytest.mark.curl
@pytest.mark.kcat
def test_a_job_on_the_topic_shows_in_the_metrics_and_lands(kafka, redis_server, tmp_path):
    lines = readme_block("console", "/metrics").splitlines()
    job, submit, look, *shown, watch = (line.removeprefix("$ ") for line in lines)
    with readme_fleet(tmp_path, kafka, redis_server, WORK) as fleet:
        submitted = fleet.run(f"{job}; {submit}")
        assert submitted.returncode == 0, submitted

        def metrics():
            return fleet.run(look).stdout

        until(lambda: metrics().splitlines() == shown, metrics)
        (fleet.agent_directory / "released").touch()
        watched = fleet.run(watch)
        assert watched.returncode == 0, watched
    [branch] = git(fleet.repo, "branch", "--list", "convoy/*").split()
    assert git(fleet.repo, "show", f"{branch}:totals.txt", f"{branch}:refunds.txt").split() == [
        "claude",
        "codex",
    ]
