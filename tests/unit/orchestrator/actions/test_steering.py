"""Stopping, continuing and escalating tasks, and rules, through the commands of a fleet in memory."""

import asyncio
from collections import Counter
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import msgspec
import pytest

from codeconvoy.orchestrator.actions.cancel import cancel_task
from codeconvoy.orchestrator.actions.continuing import retry as retrying
from codeconvoy.orchestrator.actions.continuing.retry import retry_task
from codeconvoy.orchestrator.actions.continuing.tell import add_rule
from codeconvoy.orchestrator.client import steering as steering_module
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.job_file.loading import check, roles_asked, spec_of_goals
from codeconvoy.orchestrator.job_file.task_commands import read_command
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.results.job_result import read_job_diff
from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, CancelRequested, JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.workers.agents.contract import Edits, FileEdit
from codeconvoy.workers.roles.registry import load_roles
from tests.support.samples.git_repos import repository
from tests.support.samples.submitted import submitted
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.memory_fleet import MemoryFleet


class Steered(MemoryFleet):
    """Its agents write their goals into their files. `slow` waits for `released`, and `weak` fails."""

    def __init__(self, root: Path) -> None:
        super().__init__({"slow": self._slow, "weak": self._weak, "strong": self._write}, root / "cache")
        self.repo = repository(root / "repo", {"readme": b""})
        self.released = asyncio.Event()
        self.runs: Counter[str] = Counter()

    def _write(self, context):
        return Edits((FileEdit(context.task.path, context.task.goal.encode()),))

    async def _slow(self, context):
        self.runs[context.task.path] += 1
        await self.released.wait()
        return self._write(context)

    def _weak(self, context):
        raise AgentError("it is too hard")

    async def start(self, *tasks: TaskSpec, **fields):
        pipeline = Pipeline(generate=(), review=(), test=())
        spec = JobSpec(
            repository=str(self.repo),
            workspace="w",
            branch="out",
            goal="Go",
            tasks=tasks,
            pipeline=pipeline,
            **fields,
        )
        await self.tell("job", submitted(spec))
        return await self.until(self._with_tasks)

    async def _with_tasks(self):
        job = await self.jobs().job("job")
        if job and job.units:
            return job
        return None


@pytest.fixture
def play(tmp_path, monkeypatch):
    monkeypatch.setattr(retrying, "forget_usage_limits", lambda redis, prefix: asyncio.sleep(0))

    def run(story):
        async def on_fleet():
            async with Steered(tmp_path).running() as fleet:
                await story(fleet)

        asyncio.run(on_fleet())

    return run


def slow(name: str, *needs: str) -> TaskSpec:
    return TaskSpec(role="slow", path=name, id=name, needs=needs)


@pytest.mark.extended
def test_tasks_are_stopped_and_continued_in_their_job_and_after_it(play):
    async def story(fleet):
        job = await fleet.start(slow("one"), slow("two"), slow("three"), slow("last", "two"), slow("rest"))
        assert (await find_job_or_task(fleet.jobs(), "one"))[1].name == "one"
        assert (await find_job_or_task(fleet.jobs(), "jo"))[1] is None
        for name in ("last", "one", "two", "three", "three"):
            assert (await cancel_task(fleet, name, "too slow")).is_stopped
        await add_rule(fleet, job, "Be brief")
        assert (await retry_task(fleet, "one")).successor is None
        fleet.released.set()
        job = await fleet.end_of("job")
        assert job.status is JobStatus.SUCCEEDED
        assert set(texts_of(fleet.repo, "out")) == {
            "readme",
            "one",
            "rest",
        }
        assert [goal.reason.endswith(" (too slow)") for goal in goals_now(JobView(job))] == [0, 1, 1, 1, 0]
        assert "had finished" in (await cancel_task(fleet, "one")).summary
        for name, reason in (("one", "is done"), ("last", "it needs 'two'")):
            with pytest.raises(BadInput, match=reason):
                await retry_task(fleet, name)
        for name in ("two", "last", "three"):
            assert (await read_job_diff(fleet, job)).notes, "a stopped task is still left out"
            await fleet.do(f"retry-{name}", (await retry_task(fleet, name)).successor)
        diff = await read_job_diff(fleet, job)
        assert (diff.files, diff.notes) == (("last", "one", "rest", "three", "two"), ())
        assert all(texts_of(fleet.repo, "out")[path].count("Be brief") == 1 for path in diff.files)

    play(story)


@pytest.mark.extended
def test_a_rule_repeats_only_the_work_that_had_begun_and_reaches_the_stronger_role(play):
    async def story(fleet):
        second = TaskSpec(role="slow", path="first", also=("second",))  # it is queued behind the first
        weak = TaskSpec(role="weak", path="hard", needs=("first",))
        job = await fleet.start(slow("first"), second, weak, escalate="strong")
        await fleet.until(lambda: asyncio.sleep(0, fleet.runs["first"]))
        await add_rule(fleet, job, "Be brief")
        await fleet.settle()
        fleet.released.set()
        job = await fleet.end_of("job")
        assert job.status is JobStatus.SUCCEEDED
        assert fleet.runs["first"] == 3
        assert all(texts_of(fleet.repo, "out")[path].endswith("Be brief") for path in ("first", "hard"))
        with pytest.raises(BadInput, match="has ended"):
            await add_rule(fleet, job, "Too late")

    play(story)


@pytest.mark.parametrize(
    ("role", "reason"),
    [
        ("codx", "unknown role"),
        ("reviewer", "not edit"),
        ("generator", "are named"),
        ("claude-code", "already"),
    ],
)
def test_the_stronger_role_is_checked_before_the_job_starts(tmp_path, role, reason):
    spec = spec_of_goals(tmp_path, ["Fix it"], ["claude-code"])
    roles = load_roles(None)
    with pytest.raises(BadInput, match=f"escalate: .*{reason}"):
        check(msgspec.structs.replace(spec, escalate=role), roles)
    check(good := msgspec.structs.replace(spec, escalate="codex"), roles)
    assert roles_asked(good) == ("claude-code", "codex")


@pytest.mark.parametrize(
    "fields",
    [
        {"command": "rule", "text": " "},
        {"command": "rule", "text": "x", "task_id": "t"},
        {"command": "cancel", "task_id": ""},
    ],
)
def test_a_command_that_could_be_taken_for_another_is_refused(fields):
    with pytest.raises(BadInput):
        read_command({"job_id": "j", **fields})


@pytest.mark.extended
@pytest.mark.parametrize("action", ["retry the job", "retry the task", "tell"])
def test_the_client_waits_for_a_job_that_is_ending_and_then_continues_it(play, action):
    async def story(fleet):
        ending = msgspec.structs.replace(await fleet.start(slow("one")), ends_as=JobStatus.PARTIAL)
        projection = fleet.jobs()
        is_waited_for = asyncio.Event()

        class Lagging(type(projection)):
            """Shows the job as ending, until the client reports that it waits."""

            async def job(self, job_id):
                if is_waited_for.is_set():
                    return await projection.job(job_id)
                return ending

        if action == "tell":  # a cancelled task takes no message
            fleet.released.set()
        else:
            await fleet.tell("job", CancelRequested(requested_by="ann", reason=""))
        await fleet.end_of("job")
        fleet.jobs = lambda: Lagging(projection.fields, projection.partitions)
        steering = Steering(fleet, load_settings(), lambda note: is_waited_for.set())
        if action == "tell":
            continuation = await steering.tell("one", "Be brief")
        else:
            continuation = await steering.retry("job" if action == "retry the job" else "one")
        assert is_waited_for.is_set()
        assert continuation.job.ended
        assert continuation.successor is not None

    play(story)


def test_an_interrupt_waits_until_the_calls_that_were_cut_off_are_booked(play):
    async def story(fleet):
        await fleet.start(slow("one"))
        await fleet.tell("job", CallBegun(call_id="c", task_id="", round=1, worst=Amounts(nano_usd=900)))
        read = fleet.jobs().job
        reads_after_end = Counter()

        class SlowWorker:
            async def job(self, job_id):
                job = await read(job_id)
                reads_after_end[job.ended] += 1
                if reads_after_end[True] == 2:
                    await fleet.tell("job", CallEnded(call_id="c", spent=Amounts(nano_usd=7)))
                return job

        connected = SimpleNamespace(jobs=SlowWorker)
        await fleet.tell("job", CancelRequested(requested_by="ann", reason=""))
        with patch.object(steering_module, "cancel", AsyncMock()):
            assert await Steering(connected, load_settings(), print).interrupt("job")
        assert (await read("job")).ledger.total.nano_usd == 7

    play(story)
