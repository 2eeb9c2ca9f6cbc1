"""Two runners share the pieces of a check, although they share only Kafka, Redis and the git remote."""

import os
import re
from contextlib import ExitStack, closing
from dataclasses import dataclass
from urllib.parse import urlsplit

import pytest

from codeconvoy.schemas.parts.gate_records import CheckEnded, CheckFailed, CheckOutcome, CheckProgress
from tests.bench.timeline import Timeline
from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.cluster import git_remote
from tests.support.processes.fleets import CORE, Member, ProcessFleet, until
from tests.support.processes.separate_host import SeparateHost
from tests.support.samples.git_repos import commit, git

# A suite is split only if each shard takes five seconds, so each of the four tests sleeps for three.
SUITE = b"""[ $# != 0 ] || set -- $(seq -f test_%g "$CONVOY_SHARD" "$CONVOY_SHARDS" 4)
while [ -e late ] && [ -e "$SHOWN/hold" ]; do "$SHOWN/record" held sleep 1; done
{
    echo '<testsuite>'
    for test; do
        sleep 3
        failure=; grep -qs broken "$test" && failure='<failure/>' && echo "$test has failed" >&2
        echo "<testcase name='$test'>$failure</testcase>"
    done
    echo '</testsuite>'
} > report.xml
! grep -q '<failure' report.xml
"""
CHECK = {
    "check": '"$SHOWN/record" "$CONVOY_SHARD/$CONVOY_SHARDS" sh suite.sh',
    "check_report": "report.xml",
    "recheck": "sh suite.sh",
}
CULPRIT = "if [ -e test_2 ]; then echo mended; else echo broken; fi > next; mv next test_2"


@dataclass(frozen=True)
class Runner:
    host: SeparateHost
    member: Member
    timeline: Timeline

    def passed_shards(self):
        return [run.kind for run in self.timeline.runs() if run.status == 0 and run.kind.endswith("/2")]


@pytest.fixture
def remote(tmp_path):
    with git_remote(tmp_path / "origin") as url:
        commit(tmp_path / "origin" / "project", {"suite.sh": SUITE, ".gitignore": b"report.xml\n"})
        git(tmp_path / "origin" / "project", "push", "../project.git", "main")
        yield url


@pytest.fixture
def fleet(kafka, redis_url, prefix, tmp_path):
    # With one partition, one runner gets all tasks. Whatever the other one runs is a piece.
    settings = {"roles": SED_ROLE, "environment": {"CONVOY_PARTITIONS": "1"}}
    with (
        ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", **settings) as fleet,
        closing(follow_commands(fleet, tmp_path / "fleet" / "shown")),
    ):
        yield fleet


@pytest.fixture
def runners(fleet, remote, kafka, redis_url, tmp_path):
    """The runner that has the gate, and the one that helps it."""
    ports = [urlsplit(url).port for url in (f"//{kafka}", redis_url, remote)]
    cores = sorted(os.sched_getaffinity(0))
    started = {}
    with ExitStack() as stack:
        fleet.launch_shared(*(name for name in CORE if name != "runner"), "sed")
        for number, core in ((1, cores[0]), (2, cores[-1])):
            host = stack.enter_context(
                closing(SeparateHost(tmp_path / f"host-{number}", ports, tmp_path.parent, core))
            )
            timeline = stack.enter_context(closing(follow_commands(host, host.home / "shown")))
            fleet.launch_with(host.start, name := f"runner/{number}")
            started[name] = Runner(host, fleet[name], timeline)
        for member in fleet.members.values():
            member.wait_ready()
        shares = until(lambda: len(found := fleet.shares("runner")) == 2 and found, fleet.logs)
        yield [started[name] for name in sorted(shares, key=lambda name: not shares[name])]


def follow_commands(machine, shown):
    machine.environment["CONVOY_SANDBOX_VARIABLES"] = f"SHOWN={shown}"
    return Timeline(machine, shown)


def submit(fleet, remote, *scripts):
    job = {"repository": remote, "workspace": "shop", "tasks": [sed(script) for script in scripts], **CHECK}
    return fleet.submit({**job, "pipeline": {"generate": [], "review": [], "test": []}})


def wait_for_success(fleet, job_id):
    job = fleet.ended(job_id)
    assert job.status == "succeeded", f"{job.reason}\n{fleet.logs()}"
    return job


def test_two_runners_on_separate_hosts_share_a_suite_and_survive_the_loss_of_one(
    fleet, remote, runners, tmp_path
):
    gate, helper = runners
    origin = tmp_path / "origin" / "project.git"
    assert len({os.readlink("/proc/self/ns/net"), gate.host.network(), helper.host.network()}) == 3
    for runner in runners:
        folders = (gate.host.home, helper.host.home, origin, fleet.directory)
        assert [folder for folder in folders if runner.host.sees(folder)] == [runner.host.home]

    job = wait_for_success(fleet, submit(fleet, remote, "echo fine > test_1", CULPRIT))
    records = fleet.proposals("shop")
    blamed = {job.tasks[one.task_id].task.goal for one in records if isinstance(one.payload, CheckFailed)}
    assert blamed == {f"RUN {CULPRIT}"}
    assert git(origin, "show", "convoy/shop:test_1", "convoy/shop:test_2").split() == ["fine", "mended"]
    progress = [one.payload.commands for one in records if isinstance(one.payload, CheckProgress)]
    assert re.search(r"\b[01] of 2 shards", str(progress))
    for runner in runners:
        assert runner.passed_shards(), fleet.logs()
        assert runner.member.metric("convoy_check_seconds_total") > 0

    (helper.host.home / "shown" / "hold").touch()
    job_id = submit(fleet, remote, "touch late")
    until(lambda: helper.timeline.runs("held"), fleet.logs)
    helper.member.kill()
    wait_for_success(fleet, job_id)
    later = [one.payload for one in fleet.proposals("shop")[len(records) :]]
    assert not [one for one in later if isinstance(one, CheckFailed)]
    assert CheckOutcome.FAILED not in {one.outcome for one in later if isinstance(one, CheckEnded)}
    assert gate.passed_shards()[-2:] == ["1/2", "2/2"]
    assert "has not finished a piece of workspace shop" in gate.member.log()
    assert "has lost a piece" in str([one.commands for one in later if isinstance(one, CheckProgress)])
    assert "has not finished this piece, so it runs again" in fleet.convoy("output", job_id).good().out
    assert "late" in git(origin, "ls-tree", "--name-only", "convoy/shop").split()
