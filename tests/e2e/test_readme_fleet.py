"""The README's fleet works as printed, and so does the example that it leads to."""

import re
import shlex
import shutil

import pytest

from tests.support.dashboards import PANELS
from tests.support.page_output import pattern_of, squeezed, steps
from tests.support.pages import ROOT, block_with
from tests.support.processes.fleets import until
from tests.support.processes.readme_fleet import page_fleet, readme_fleet
from tests.support.samples.git_repos import git
from tests.support.servers.ports import reserve_port
from tests.support.servers.prometheus import RULES, alerts, started

BULK_EDITS = "docs/guides/bulk-edits.md"
WORK = """
until [ -e "$AGENT_DIRECTORY/released" ]; do sleep 0.2; done
case "$goal" in *"Round totals"*) echo "$1" > totals.txt;; *"second refund"*) echo "$1" > refunds.txt;; esac
"""


def shipped_prometheus(fleet, clone):
    """Start Prometheus with the guide's command and the shipped files. Only the ports are replaced."""
    config = "deploy/prometheus-local.yml"
    (clone / "deploy").mkdir(parents=True)
    (clone / config).write_text(fleet.localise((ROOT / config).read_text()))
    shutil.copy(RULES, clone / "deploy")
    port = reserve_port()
    command = block_with("docs/guides/deployment.md", "sh", config).replace("\\\n", "")
    argv = shlex.split(command.replace("9790", str(port)).replace("$HOME", str(clone)))
    return started(argv, clone, port, len(fleet.targets))


@pytest.mark.curl
@pytest.mark.kcat
@pytest.mark.prometheus
def test_a_job_on_the_topic_shows_in_the_metrics_and_lands(kafka, redis_server, tmp_path):
    lines = block_with("README.md", "console", "/metrics").splitlines()
    job, submit, look, *shown, watch = (line.removeprefix("$ ") for line in lines)
    with (
        readme_fleet(tmp_path, kafka, redis_server, WORK) as fleet,
        shipped_prometheus(fleet, tmp_path / "clone") as prometheus,
    ):
        [group] = prometheus.ask("rules")["groups"]
        assert {rule["name"] for rule in group["rules"]} == alerts().keys()
        submitted = fleet.run(f"{job}; {submit}")
        assert submitted.returncode == 0, submitted

        def metrics():
            return fleet.run(look).stdout

        until(lambda: metrics().splitlines() == shown, metrics)
        (tmp_path / "agent" / "released").touch()
        watched = fleet.run(watch)
        assert watched.returncode == 0, watched
        until(lambda: prometheus.values("convoy_change_wait_seconds_count") == {"": 2}, "both waits count")
        assert prometheus.values("convoy_gate_wait_seconds") == {"": 0}
        quantiles = [query for query in PANELS["the fleet"].values() if "change_wait_seconds_bucket" in query]
        assert [prometheus.values(query)[""] > 0 for query in quantiles] == [True, True]
    [branch] = git(fleet.repo, "branch", "--list", "convoy/*").split()
    assert git(fleet.repo, "show", f"{branch}:totals.txt", f"{branch}:refunds.txt").split() == [
        "claude",
        "codex",
    ]


def assert_prints(fleet, command, printed):
    ran = fleet.run(f"exec 2>&1; {command}")
    assert ran.returncode == 0, ran
    assert re.fullmatch(pattern_of(printed), squeezed(ran.stdout)), f"$ {command}\n{ran.stdout}"


@pytest.mark.curl
def test_a_generator_a_reviewer_and_a_tester_work_as_the_guide_shows(kafka, redis_server, tmp_path):
    (tmp_path / ".gitconfig").write_text("[user]\nname = Ann\nemail = ann@example.org\n")
    (repo := tmp_path / "shop").mkdir()
    with page_fleet(BULK_EDITS, repo, kafka, redis_server, {}) as fleet:
        assert_prints(fleet, block_with(BULK_EDITS, "sh", "git init"), "")
        (repo / "job.yaml").write_text(block_with(BULK_EDITS, "yaml", "# job.yaml"))
        for command, printed in steps(BULK_EDITS):
            assert_prints(fleet, command, printed)
    assert git(repo, "show", "convoy/shop:cart.py").startswith("class Cart:")
