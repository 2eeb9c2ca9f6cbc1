"""Three agents edit one line. The third redoes its edit on top of the second's, which is still queued."""

import json
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck
from codeconvoy.workers.coding.rounds.editing import EditRound
from codeconvoy.workers.consumers.gate.gate import Gate
from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE
from tests.support.worlds.hosted_fleet import HostedFleet

ADD = "echo $(git show HEAD:line) {0} > line; echo turn >> turns-{0}"
BREAK = '; rm -f red-{0}; if [ "$(wc -w < line) $(wc -l < turns-{0})" = "{1} 2" ]; then touch red-{0}; fi'


@pytest.fixture(scope="module")
def fleet(redis_server, tmp_path_factory):
    with HostedFleet(redis_server, tmp_path_factory.mktemp("fleet"), roles=SED_ROLE) as fleet:
        fleet.share(*CORE, "sed")
        yield fleet


@pytest.fixture(autouse=True)
def slow_check(monkeypatch):
    monkeypatch.setattr("codeconvoy.schemas.workspace.stacked_reworks.SLOW_CHECK_SECONDS", 0)


class StackedJob:
    """A job whose gate is held, with the rework `upper` queued on top of the rework `lower`."""

    def __init__(self, fleet, directory, monkeypatch, breaks=0):
        """The rework that makes the line `breaks` words long fails the check."""
        self.fleet = fleet
        self.place = Place(fleet, None, directory)
        self._has_all = False
        self._is_held = True
        monkeypatch.setattr(AgentCheck, "failure", AsyncMock(return_value=None))
        monkeypatch.setattr(Gate, "_expects_more", self._holds_gate)
        goals = [sed((ADD + BREAK).format(name, breaks)) for name in "abc"]
        self.job_id = fleet.submit(self.place.job(*goals, check="! ls red-*"))
        fleet.wait_job(self.job_id, lambda job: len(list_queued_reworks(job)) == 2, "both reworks are queued")
        self.lower, self.upper = list_queued_reworks(fleet.job(self.job_id))
        assert self.upper.task.stacked_on == (self.lower.queued.proposal,)

    async def _holds_gate(self, head, chosen, memory):
        self._has_all |= len(chosen) == 3
        return self._is_held and (not self._has_all or chosen[0].round == 2)

    def finish(self):
        self._is_held = False
        return self.count_turns(self.fleet.ended(self.job_id).published.branch)

    def count_turns(self, branch):
        """Return the turns of each goal, in the order of their words on the line."""
        files = self.place.files(branch)
        names = files["line"].decode().split()
        assert {path for path in files if path.startswith("turns-")} == {f"turns-{name}" for name in names}
        self.fleet.convoy("audit").good()
        return [len(files[f"turns-{name}"].split()) for name in names]

    def stop(self, state):
        task_id = state.task.task_id
        self.fleet.convoy("cancel", task_id).good()
        self.fleet.wait_job(self.job_id, lambda job: not job.tasks[task_id].status.is_open, "it is stopped")


def list_queued_reworks(job):
    states = (one for one in job.tasks.values() if one.status is TaskStatus.QUEUED and one.task.round == 2)
    return sorted(states, key=lambda state: state.queued.proposal)


def test_both_reworks_land_after_one_run(fleet, tmp_path, monkeypatch):
    job = StackedJob(fleet, tmp_path, monkeypatch)
    assert job.finish() == [1, 2, 2]
    changes = fleet.ask(lambda parts: parts.workspaces().changes(job.upper.task.workspace))
    assert [(change.snapshot, change.stamp.size) for change in changes[1:]] == [(1, 2), (2, 2)]


@pytest.mark.parametrize(("breaks", "turns"), [(2, [1, 3, 2]), (3, [1, 2, 3])], ids=["lower", "upper"])
def test_a_faulty_rework_is_repaired(fleet, tmp_path, monkeypatch, breaks, turns):
    assert StackedJob(fleet, tmp_path, monkeypatch, breaks).finish() == turns


def test_nothing_of_a_stopped_goal_lands_with_the_rework_on_top_of_it(fleet, tmp_path, monkeypatch):
    job = StackedJob(fleet, tmp_path, monkeypatch)
    job.stop(job.lower)
    assert job.finish() == [1, 3]


def test_a_stopped_rework_has_only_its_own_edits_and_is_retried_without_a_turn(fleet, tmp_path, monkeypatch):
    job = StackedJob(fleet, tmp_path, monkeypatch)
    job.stop(job.upper)
    assert job.finish() == [1, 2]
    task_id = job.upper.task.task_id
    assert fleet.convoy("task", "show", task_id, "--diff").good().out.count("diff --git") == 2
    ended = json.loads(fleet.convoy("retry", task_id, "-o", "json").good().out.splitlines()[-1])
    assert job.count_turns(ended["branch"]) == [1, 2, 2]


def test_a_stopped_rework_is_rescued_after_the_one_below_it_has_landed(fleet, tmp_path, monkeypatch):
    job = StackedJob(fleet, tmp_path, monkeypatch)
    job.stop(job.upper)
    job.finish()
    fleet.convoy("task", "rescue", job.upper.task.task_id).good()
    assert job.count_turns(fleet.job(job.job_id).published.branch) == [1, 2, 2]


def test_the_rescue_of_a_rework_names_its_conflict_if_the_one_below_it_is_gone(fleet, tmp_path, monkeypatch):
    job = StackedJob(fleet, tmp_path, monkeypatch)
    job.stop(job.upper)
    job.stop(job.lower)
    assert job.finish() == [1]
    refusal = fleet.convoy("task", "rescue", job.upper.task.task_id).err
    assert "open conflicts in line" in refusal
    assert "convoy retry" in refusal


def test_a_stacked_round_that_is_delivered_again_continues_its_draft(fleet, tmp_path, monkeypatch):
    complete = EditRound.complete
    outages = [Unavailable("log", "it is away", "Wait")]

    async def fail_once(self, draft):
        proposed = await complete(self, draft)
        if proposed.stacked_on and outages:
            raise outages.pop()
        return proposed

    monkeypatch.setattr(EditRound, "complete", fail_once)
    assert StackedJob(fleet, tmp_path, monkeypatch).finish() == [1, 2, 3]
