"""Which jobs of a group may start, and how a job waits for that."""

import pytest

from codeconvoy.schemas.budget import NANO, Amounts, Ledger
from codeconvoy.schemas.group.life import AdmitJob, Limit, plan_group
from codeconvoy.schemas.group.record import (
    GroupMember,
    JobGroup,
    MemberPull,
    member_of,
)
from codeconvoy.schemas.job.timing.waits import next_wait
from codeconvoy.schemas.job_facts import GroupChanged, JobAdmitted, JobStatus
from codeconvoy.schemas.job_spec import GroupSpec, Retry, TaskSpec
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.llm.provider import Origin
from tests.support.samples.group_pulls import PULLS
from tests.support.worlds.job_world import JobWorld, spec

WAITS = {"is_waiting": True}
WORKS = {}
CLEAN = {"status": JobStatus.SUCCEEDED}
RED = {"status": JobStatus.FAILED}
DONE = {**CLEAN, "ledger": Ledger(spent=Amounts(nano_usd=10 * NANO)), "pull": MemberPull("open")}
MERGED = {**DONE, "pull": MemberPull("merged")}
RETRY = {**WAITS, "target": "0"}


@pytest.mark.parametrize(
    ("limits", "jobs", "expected"),
    [
        ({"max_targets": 2}, [DONE, WORKS, WAITS, WAITS], [None, Limit.TARGETS]),
        ({"max_targets": 1}, [DONE, WAITS, RETRY], [Limit.TARGETS, None]),
        ({"pilot": 2}, [CLEAN, RED, DONE, WAITS, WAITS], [None, Limit.PILOT]),
        ({"pilot": 1}, [DONE, WAITS, {**WAITS, "is_approved": True}], [None, None]),
        ({"pilot": 1, "max_pull_requests": 1}, [DONE, WAITS, RETRY], [Limit.PILOT, None]),
        ({"max_pull_requests": 3}, [DONE, MERGED, WORKS, WAITS, WAITS], [None, Limit.PULL_REQUESTS]),
        ({"usd": 1_000}, [CLEAN, WAITS, WAITS], [None, Limit.BUDGET]),
        ({"usd": 60}, [DONE, WAITS, WAITS, WAITS], [None, None, Limit.BUDGET]),
        ({"usd": 21}, [DONE, WAITS, WAITS], [None, Limit.BUDGET]),
        ({"usd": 19}, [DONE, WAITS], [Limit.BUDGET]),
    ],
)
def test_a_job_starts_only_within_all_limits(limits, jobs, expected):
    group = GroupSpec(name="types", **limits)
    members = [
        GroupMember(job_id=str(number), group=group, wants_pull=True, **{"target": str(number), **fields})
        for number, fields in enumerate(jobs)
    ]
    steps = plan_group(JobGroup(members), PULLS)
    for job, limit in zip((job for job in members if job.is_waiting), expected, strict=True):
        assert steps[job.target].limit is limit
        assert steps[job.target].action == (None if limit else AdmitJob(job.job_id))


def waiting_job(usd=0, **fields):
    tasks = (TaskSpec(role="agent", goal="Add types"),)
    return JobWorld(spec(files=(), tasks=tasks, group=GroupSpec(name="types", usd=usd), **fields))


def test_a_job_has_no_task_and_no_deadline_until_it_is_admitted():
    world = waiting_job(directory="services/cart")
    assert world.queue == []
    assert next_wait(world.state) is None
    world.now += 10**9
    world.say(*[JobAdmitted(usd=7, rules=("Be brief",))] * 2)
    assert len(world.queue) == 1
    assert world.state.deadline == world.now + 1000 * world.state.spec.deadline_seconds
    world.imports()
    task, work = world.one(EditWork)
    assert work.writes == ("/services/cart/",)
    assert [message.text for message in task.messages] == ["Be brief"]
    assert Origin.of(task).group_usd == 7


def test_a_cancelled_job_ignores_its_admission():
    world = waiting_job()
    world.cancel()
    world.say(JobAdmitted())
    world.closes()
    assert world.state.status is JobStatus.CANCELLED
    assert world.queue == []


def test_neither_a_retry_nor_a_job_without_a_budget_undoes_a_change():
    first = waiting_job(usd=5)
    first.say(GroupChanged(group=GroupSpec(name="types", usd=9), at=first.now + 1))
    later = waiting_job()
    later.say(GroupChanged(group=GroupSpec(name="types", pilot=2), at=first.now + 2))
    worlds = (first, later, waiting_job(usd=5, retry=Retry(job="first")))
    assert JobGroup([member_of(world.state) for world in worlds]).spec == GroupSpec(
        name="types", usd=9, pilot=2
    )
