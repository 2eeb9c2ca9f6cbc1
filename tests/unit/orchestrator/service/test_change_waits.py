"""The metrics of changes that wait for a gate: the age of the oldest, and the wait of each that lands."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_facts import MergeBegun, MessageSent, Queued, StopRequested
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.proposals import MergeTry
from codeconvoy.schemas.results import Imported, Worked
from codeconvoy.schemas.tasks import ImportWork, JoinWork
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, cast, spec
from tests.support.worlds.watched_job import PARTITION, Watched


class Gated(JobWorld):
    """A job with the goals a and b, and its metrics."""

    def __init__(self, *, has_gate=True, together=""):
        tasks = tuple(TaskSpec(role="coder", goal=name, id=name, together=together) for name in "ab")
        super().__init__(spec(files=(), tasks=tasks, check="make", pipeline=EDITS_ONLY))
        self.answer(self.one(ImportWork)[0], result=Imported(commit="c0ffee", files=(), has_gate=has_gate))
        self.passes_preflight()
        self.watched = Watched(self)

    def __getitem__(self, name):
        return next(state.task for state in self.state.tasks.values() if state.name == name)

    def passes(self, seconds):
        self.watched.store()
        self.now += 1_000 * seconds

    def lands(self, name):
        self.answer(self[name], result=Worked(), changed=[name])

    @property
    def age(self):
        self.watched.store()
        return self.watched("gate_wait_seconds", pool="")

    @property
    def waits(self):
        """The number of waits in the histogram, and their sum."""
        self.watched.store()
        return tuple(self.watched(f"change_wait_seconds_{part}", pool="") for part in ("count", "sum"))


def test_the_age_grows_until_the_oldest_change_itself_leaves():
    job = Gated()
    assert (job.age, job.waits) == (0, (0, 0))
    job.queues(job["a"])
    job.passes(100)
    job.queues(job["b"])
    job.passes(57)
    assert job.age == 157
    job.lands("b")
    job.passes(23)
    assert (job.age, job.waits) == (180, (1, 57))
    job.lands("a")
    job.passes(5)
    assert (job.age, job.waits) == (0, (2, 237))


def test_merges_count_for_the_wait_and_for_the_age():
    job = Gated()
    job.merges(job["a"])
    job.passes(10)
    assert job.age == 0
    job.queues(job["a"], merges=1)
    job.passes(60)
    job.merges(job["a"], 2)
    job.passes(5)
    assert job.age == 75
    job.queues(job["a"], merges=2)
    job.passes(60)
    assert job.age == 135
    job.lands("a")
    assert job.waits == (1, 135)


@pytest.mark.parametrize("is_merged", [False, True])
def test_the_time_before_a_proposal_counts_from_its_agents_end(is_merged):
    job = Gated()
    round_ = {"task_id": job["a"].task_id, "round": 1, "proposal": 1}
    ended_at = job.now
    job.passes(60)  # its worker waits for the trial run
    if is_merged:
        merge = MergeTry(strategy=Strategy.THREE_WAY, number=1)
        job.say(MergeBegun(**round_, after=0, merge=merge, files=("a",), agent_ended_at=ended_at))
        job.queues(job["a"], merges=1)
    else:
        job.say(Queued(**round_, agent_ended_at=ended_at))
    job.passes(30)
    assert job.age == 90
    job.lands("a")
    assert job.waits == (1, 90)


def test_another_orchestrator_continues_the_age_and_repeats_no_wait():
    job = Gated()
    job.queues(job["a"])
    job.queues(job["b"])
    job.passes(100)
    job.lands("b")
    job.passes(80)
    job.watched.metrics.revoked(PARTITION)
    assert job.watched("gate_wait_seconds", pool="") == 0
    job.watched = Watched(job)
    job.watched.take(job.state)
    assert (job.age, job.waits) == (180, (0, 0))
    job.lands("a")
    assert job.waits == (1, 180)


def test_a_change_that_returns_to_its_agent_waits_from_the_next_end():
    job = Gated()
    job.queues(job["a"])
    job.passes(100)
    job.answer(job["a"], AnswerKind.SENT_BACK, check_output="E: 1 != 2", check_cause="test_x")
    job.passes(50)
    assert (job.age, job.waits) == (0, (0, 0))
    job.queues(job["a"])
    job.passes(7)
    assert job.age == 7
    job.lands("a")
    assert job.waits == (1, 7)


def test_a_landing_counts_also_if_the_next_round_begins_at_once():
    job = Gated()
    job.queues(job["a"])
    job.passes(30)
    cast(job, MessageSent(task_id=job["a"].task_id, text="more", by="ann"))
    job.lands("a")
    assert (job["a"].round, job.waits) == (2, (1, 30))
    job.queues(job["a"])
    job.passes(4)
    job.lands("a")
    assert job.waits == (2, 34)


def test_a_held_change_waits_from_its_agents_end_but_is_not_queued_yet():
    job = Gated(together="port")
    job.answer(job["a"], AnswerKind.HELD, Worked(agent_ended_at=job.now - 5_000), held=1)
    job.passes(100)
    job.answer(job["b"], AnswerKind.HELD, Worked(), held=2)
    assert job.age == 0
    join, _ = job.one(JoinWork)
    job.queues(join)
    job.passes(20)
    assert job.age == 20
    job.answer(join, result=Worked(), changed=["a", "b"])
    assert job.waits == (2, 125 + 20)


def test_a_stopped_change_is_not_queued_but_counts_if_it_had_landed():
    job = Gated()
    job.queues(job["a"])
    job.passes(30)
    cast(job, StopRequested(task_id=job["a"].task_id, by="ann"))
    assert job.age == 0
    job.lands("a")
    assert job.waits == (1, 30)


def test_a_goal_without_edits_has_no_wait():
    job = Gated()
    job.answer(job["a"], result=Worked(agent_ended_at=job.now))
    assert job.waits == (0, 0)


def test_a_change_without_a_gate_has_no_wait():
    job = Gated(has_gate=False)
    job.merges(job["a"])
    job.lands("a")
    assert job.waits == (0, 0)


def test_the_clock_of_another_machine_makes_no_time_negative():
    job = Gated()
    job.queues(job["a"])
    job.passes(-3)
    assert job.age == 0
    job.lands("a")
    assert job.waits == (1, 0)


def test_each_pool_has_its_own_series_from_its_first_job_on():
    job = Gated()
    job.state = replace(job.state, pool="api")
    job.passes(0)
    assert job.watched("change_wait_seconds_count", pool="api") == 0
    job.queues(job["a"])
    job.passes(9)
    assert (job.watched("gate_wait_seconds", pool="api"), job.age) == (9, 0)
    job.lands("a")
    assert job.waits == (0, 0)
    assert job.watched("change_wait_seconds_sum", pool="api") == 9
    assert job.watched("gate_wait_seconds", pool="api") == 0
