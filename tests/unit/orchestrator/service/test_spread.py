"""Where the tasks without a path go, from their submission to their queue."""

import json
from collections import Counter

import pytest

from codeconvoy.orchestrator.service.orchestrator import Orchestrator
from codeconvoy.orchestrator.service.spread import ORDINALS_HEADER
from codeconvoy.orchestrator.service.submissions import Submissions
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import ORDINAL_HEADER, Topics
from codeconvoy.workers.roles.registry import load_roles
from codeconvoy.workers.runtime.bus.protocol import Record
from tests.support.worlds.job_world import JOB, JobWorld

CODEC = Codec.create()
ROLES = load_roles()


class Dispatched(JobWorld):
    """A job whose facts the orchestrator folds, after its import."""

    def __init__(self, submissions, topics, tasks, headers=None):
        super().__init__()
        job = {"repository": "/repo", "workspace": "w", "goal": "work", "tasks": tasks, "preflight": False}
        job["budget"] = 0  # else only as many goals start as the default budget is likely to pay
        job["pipeline"] = {"generate": [], "review": [], "test": []}
        _, (submitted,) = submissions.step(
            0, Record(topics.submissions, 0, 0, "", json.dumps(job).encode()), 0
        )
        self.topics = topics
        self.headers = submitted.headers if headers is None else headers
        self.placed = []
        self.ordinals = []
        self.say(CODEC.decode(submitted.value, JobFact).payload)
        self.imports("a.py")

    def _fold(self, payload):
        fact = JobFact(fact_id="f", job_id=JOB, timestamp=self.now, source="test", payload=payload)
        record = Record(self.topics.jobs, 0, 0, JOB, CODEC.encode(fact), self.headers)
        self.state, outputs = Orchestrator(CODEC, self.topics).step(self.state, record, self.now)
        for output in outputs:
            if ".tasks." in output.topic:
                self.queue.append(CODEC.decode(output.value, Task))
                self.placed.append((self.queue[-1], output.partition))
                self.ordinals.append(int(output.headers.get(ORDINAL_HEADER, 0)))

    def partitions(self, role="codex"):
        return [partition for task, partition in self.placed if task.role == role]


def jobs(partitions, *tasks_of_jobs, headers=None):
    topics = Topics(partitions=partitions)
    submissions = Submissions(CODEC, topics, ROLES)
    return [Dispatched(submissions, topics, tasks, headers) for tasks in tasks_of_jobs]


def goals(count, *roles):
    return [{"role": role, "goal": f"goal {n}"} for n in range(count) for role in roles or ("codex",)]


@pytest.mark.parametrize("partitions", [1, 2, 6, 12, 16, 25])
def test_every_partition_gets_its_share_of_each_role(partitions):
    (job,) = jobs(partitions, goals(2 * partitions, "codex", "claude-code"))
    for role in ("codex", "claude-code"):
        assert Counter(job.partitions(role)) == dict.fromkeys(range(partitions), 2)


def test_small_jobs_continue_each_others_ordinals():
    small = jobs(12, *(goals(count) for count in (1, 1, 4, 1, 3, 1, 1)))
    assert sorted(partition for job in small for partition in job.partitions()) == list(range(12))


def test_a_task_that_is_dispatched_again_keeps_its_partition():
    (job,) = jobs(12, goals(3))
    first = {task.task_id: partition for task, partition in job.placed if task.role == "codex"}
    job.pass_deadline()
    assert {task.task_id: partition for task, partition in job.placed if task.is_last_call} == first


def test_the_key_decides_for_a_task_with_a_path():
    (job,) = jobs(12, [{"role": "codex", "path": "a.py"}])
    assert job.partitions() == [None]


@pytest.mark.parametrize("headers", [{}, {ORDINALS_HEADER: b"\xff"}, {ORDINALS_HEADER: b'{"codex": "x"}'}])
def test_the_key_decides_in_a_job_without_ordinals(headers):
    (job,) = jobs(12, goals(2), headers=headers)
    assert job.partitions() == [None, None]


def test_the_records_of_goals_are_numbered_for_their_worker():
    [job] = jobs(4, [{"role": "codex", "goal": f"Goal {number}"} for number in range(6)])
    first, *others = job.ordinals[-6:]
    assert others == list(range(first + 1, first + 6))
