"""A command that uses `CONVOY_SHARD` runs in shards, each in a sandbox of its own."""

import asyncio

import pytest

from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.running import RunningCommands
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.spread import Split, Spread
from codeconvoy.workers.checks.whole_check import run_check
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.preparing import Project

# The third shard has no test, and so writes no report.
SUITE = b"""
test "$1" = 3 && exit
echo "<testsuite><testcase name='test $1 of $2'/></testsuite>" > junit.xml
"""
SETUP = CheckSetup(check="sh suite.sh $CONVOY_SHARD $CONVOY_SHARDS", check_report="junit.xml")


@pytest.mark.smoke
def test_each_shard_gets_its_number_and_their_reports_are_joined(tmp_path):
    project = Project(tmp_path, {"suite.sh": SUITE})
    shown = []

    async def show(labels):
        shown.extend(labels)

    def list_passed(spread):
        commands = SnapshotCommands(project.preparations, SETUP, running=RunningCommands(show), spread=spread)
        outcome = asyncio.run(run_check(commands, project.tree(), WAIT_SECONDS, Reuse.NONE))
        assert outcome.has_passed, outcome.output
        return sorted(test.name for test in outcome.junit.passed)

    assert list_passed(Spread(split=Split({":": 3}))) == ["test 1 of 3", "test 2 of 3"]
    assert shown[0] == "0 of 3 shards"
    assert set(shown) <= {"0 of 3 shards", "1 of 3 shards", "2 of 3 shards"}
    assert len(set(shown)) > 1
    assert list_passed(None) == ["test 1 of 1"]
