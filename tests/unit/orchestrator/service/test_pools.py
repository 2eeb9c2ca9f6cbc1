"""Work that needs a repository's tools goes to its pool, and all other work is shared."""

import asyncio
import json
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.actions.publishing.own_rounds import send_task
from codeconvoy.orchestrator.admin.operations.pool_health import describe_pools
from codeconvoy.orchestrator.admin.operations.rights import grants
from codeconvoy.orchestrator.fleet.presence import presence_key
from codeconvoy.orchestrator.fleet.queues import Queues
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local.job_fleet import report_pool
from codeconvoy.orchestrator.hosting.processes.components import ComponentMaker
from codeconvoy.orchestrator.service.job_metrics import JobMetrics
from codeconvoy.orchestrator.service.orchestrator import Orchestrator
from codeconvoy.orchestrator.service.output_writer import OutputWriter
from codeconvoy.orchestrator.service.spread import read_ordinals
from codeconvoy.orchestrator.service.submissions import Submissions
from codeconvoy.orchestrator.views.jobs.job_view import read_job_view, with_absent_roles
from codeconvoy.orchestrator.views.tasks.waiting import Observations, awaited_roles, standstill
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.branch.gate import gate_task
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact, JobStatus, Queued, RetestAsked, Submission
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.pull_records import Retest
from codeconvoy.schemas.submissions import answer_to
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.roles.pools import NO_POOLS
from codeconvoy.workers.roles.registry import load_roles
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from tests.support.samples.submitted import submitted
from tests.support.samples.summaries import named_rows
from tests.support.worlds.job_world import EDITS_ONLY, JOB, JobWorld, spec
from tests.support.worlds.memory_fleet import CODEC, MemoryFleet

TOPICS = Topics()
ROLES = load_roles()
API = "https://example.test/acme/api"
WEB = "https://example.test/acme/web"
POOLS = load_settings(pools=f"api={API}*, web=https://example.test/acme/*").pool_map


@pytest.fixture
def fleet(tmp_path):
    return replace(MemoryFleet({}, tmp_path).connect(), roles=ROLES)


def job_in(pool, **fields):
    job = spec(repository=API, files=(), tasks=(TaskSpec(role="codex", goal="One"),), pipeline=EDITS_ONLY)
    job = msgspec.structs.replace(job, **fields)
    world = JobWorld(job, lambda job: msgspec.structs.replace(submitted(job), pool=pool))
    world.imports()
    return world


def queues_used(facts, state=None):
    """Return the queues to which an orchestrator with `POOLS` dispatches for these facts."""
    orchestrator = Orchestrator(CODEC, TOPICS, pools=POOLS)
    state = state or JobState(job_id=JOB)
    queues = []
    for fact in facts:
        state, outputs = orchestrator.step(state, Record(TOPICS.jobs, 0, 0, JOB, CODEC.encode(fact)), 0)
        queues += filter(None, (TOPICS.queue_in(output.topic) for output in outputs))
    return queues


def submit(*repositories):
    submissions = Submissions(CODEC, TOPICS, ROLES, pools=POOLS)
    for offset, repository in enumerate(repositories):
        job = json.dumps({"repository": repository, "tasks": [{"role": "codex", "goal": "One"}]})
        yield from submissions.step(0, Record(TOPICS.submissions, 0, offset, "", job.encode()), 0)[1]


def test_a_submission_records_the_first_pool_that_matches():
    outputs = submit(f"{API}.git", WEB, "/srv/other")
    assert [CODEC.decode(output.value, JobFact).payload.pool for output in outputs] == ["api", "web", ""]


def test_the_jobs_of_another_pool_take_no_partitions_away():
    first, _, second = (read_ordinals(output.headers)["codex"] for output in submit(API, WEB, API))
    assert second == first + 1


@pytest.mark.parametrize("entry", ["api", "api=", "api=acme/api", f"A.b={API}", "https://a:secret@host/?a=b"])
def test_a_wrong_entry_is_refused_and_not_quoted(entry):
    with pytest.raises(BadInput, match="CONVOY_POOLS") as raised:
        load_settings(pools=entry)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(("pool", "suffix"), [("api", ".api"), ("former", ".former"), ("", "")])
def test_agents_and_the_gate_stay_in_the_pool_of_the_submission(pool, suffix):
    world = job_in(pool)
    world.say(Queued(task_id=world.one(EditWork)[0].task_id, round=1, proposal=7))
    assert queues_used(world.log) == ["git", f"codex{suffix}", f"runner{suffix}"]


def test_merges_are_shared():
    world = job_in("api")
    world.merges(world.one(EditWork)[0])
    world.pass_deadline()
    assert queues_used(world.log)[-1] == "merge"


def test_a_pull_request_from_before_the_pools_is_retested_in_its_pool():
    ended = msgspec.structs.replace(job_in("").state, status=JobStatus.SUCCEEDED)
    asked = RetestAsked(retest=Retest(head="a" * 40, base="b" * 40, number=1))
    fact = JobFact(fact_id="retest", job_id=JOB, timestamp=1, source="test", payload=asked)
    assert queues_used([fact], ended) == ["runner.api"]


def test_a_command_finds_the_gate_of_a_workspace_by_the_published_map(fleet):
    workspaces = Mock(view=AsyncMock(return_value=Mock(base=Mock(repository=WEB))))
    redis = Mock(get=AsyncMock(return_value=msgspec.json.encode(POOLS)))
    fleet = replace(fleet, redis=redis, workspaces_on=lambda reader: workspaces)
    task = gate_task("w", "", Queued(task_id="t", round=1, proposal=7))
    assert asyncio.run(send_task(fleet, task)) == "runner.web"


def test_the_first_task_creates_the_queue_of_a_pool(fleet):
    topic = fleet.topics.tasks("runner.api")
    asyncio.run(Queues(fleet.bus, fleet.topics, ["runner"]).create_for([Outgoing(topic, "k", b"")]))
    assert asyncio.run(fleet.bus.partition_counts([topic])) == {topic: fleet.topics.partitions}


def test_the_answer_warns_although_the_role_runs_outside_the_pool(fleet):
    present = dict.fromkeys((":worker:runner", ":worker:merger", ":worker:codex.api"), b"{}")
    writer = OutputWriter(replace(fleet, redis=Mock(get=AsyncMock(side_effect=present.get))))
    answer = answer_to(Submission(), JOB, ("codex", "merger", "runner"), pool="api")
    producer = AsyncMock()
    asyncio.run(writer.write(producer, [Outgoing(TOPICS.submission_answers, "k", answer)]))
    [written] = producer.write.call_args.args[0]
    [warning] = json.loads(written.value)["warnings"]
    assert warning.startswith("role 'runner' has no running worker in pool 'api'")


@pytest.mark.parametrize(("pools", "workers"), [(POOLS, ["codex.api"]), (NO_POOLS, [])])
def test_a_command_warns_before_it_submits_to_an_empty_pool(fleet, pools, workers):
    fleet = replace(fleet, settings=replace(fleet.settings, pools=pools))
    notes = []
    asyncio.run(report_pool(fleet, job_in("").state.spec, notes.append))
    assert [note.partition("convoy worker ")[2] for note in notes] == workers


def test_a_job_names_the_worker_that_its_pool_lacks(fleet):
    fleet = replace(fleet, workspaces_on=lambda reader: Mock(view=AsyncMock(return_value=None)))
    job = job_in("api").state
    reason = standstill(job, Observations(absent_roles=awaited_roles(job) - {"codex", "codex.web"}))
    assert reason == "No worker of role codex in pool api is running. Start one: convoy worker codex.api"
    assert "convoy worker codex.api" in str(list(named_rows(asyncio.run(read_job_view(fleet, job)), 0)))


def test_tasks_are_counted_by_pool_and_a_ceiling_pauses_all_pools():
    registry = CollectorRegistry()
    metrics = JobMetrics(registry, lambda: 0)
    asyncio.run(metrics.stored({0: {pool: (None, job_in(pool).state) for pool in POOLS.names}}))
    assert registry.get_sample_value("convoy_open_tasks", {"role": "codex.web", "status": "dispatched"}) == 1
    assert metrics.waiting_jobs({"codex"}, 1) == {"": ["api", "web"]}


def test_a_worker_may_read_only_the_queue_of_its_pool():
    worker, orchestrator = grants(TOPICS, ROLES, ["codex.api", "orchestrator"], "User:a", True, POOLS.names)
    read = {right.name for right in worker.rights if right.operation == "Read"}
    assert {name for name in read if "codex" in name} == {"convoy.tasks.codex.api", "convoy.worker.codex.api"}
    assert TOPICS.jobs in read, "a daily ceiling needs that"
    assert "convoy.tasks.runner.web" in {right.name for right in orchestrator.rights}


@pytest.mark.parametrize("queue", ["git.api", "merge.api", "merger.api", "runner.", "runner.a.b"])
def test_a_worker_that_could_get_no_task_is_refused(fleet, queue):
    with pytest.raises(BadInput, match="pool"):
        ComponentMaker(fleet, "one", CollectorRegistry()).make("worker", queue)


def test_the_doctor_names_missing_workers_and_jobs_from_before_the_pools():
    jobs = [job_in("api").state, job_in("").state]
    api, web, earlier = describe_pools(POOLS, {"runner.api", "runner.web", "codex"}, jobs)
    assert api.remedy == "Start `convoy worker codex.api`"
    assert web.says.endswith("runs: runner")
    assert "without a pool still have 1 open job" in earlier.says


def test_all_workers_that_a_job_lacks_in_its_pool_are_named_at_once(fleet):
    fleet = replace(fleet, workspaces_on=lambda reader: Mock(view=AsyncMock(return_value=None)))
    on_a_file = (TaskSpec(role="codex", path="a.py"),)  # its agent starts only after the preflight
    job = job_in("api", check="make test", preflight=True, tasks=on_a_file).state
    assert awaited_roles(job) == {"runner.api"}
    view = asyncio.run(read_job_view(fleet, job))
    api, _ = describe_pools(POOLS, (), [job])
    for text in (view.standstill, str(list(named_rows(view, 0))), api.remedy):
        assert "convoy worker codex.api" in text
        assert "convoy worker runner.api" in text
        assert "merger" not in text
    running = {presence_key(fleet.redis_prefix, "runner.api"): b"{}"}
    fleet = replace(fleet, redis=Mock(get=AsyncMock(side_effect=running.get)))
    assert not asyncio.run(with_absent_roles(fleet, view)).observed.absent_roles, "the job does not wait yet"
