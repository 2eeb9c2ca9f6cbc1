"""Archived jobs and workspaces: a fleet on the bus in memory, with its states in a real Redis."""

import asyncio
import json

import msgspec
import pytest

from codeconvoy.orchestrator.actions.continuing import retry as retrying
from codeconvoy.orchestrator.admin.operations import forget
from codeconvoy.orchestrator.admin.operations.forget import erase_states, look
from codeconvoy.orchestrator.admin.operations.rebuild import rebuild
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.ui.cli import connecting
from codeconvoy.orchestrator.ui.cli.commands import jobs as jobs_command
from codeconvoy.orchestrator.ui.cli.common import Output
from codeconvoy.orchestrator.views.history.history import locate
from codeconvoy.orchestrator.views.lookup import find_job, find_task
from codeconvoy.orchestrator.views.results.job_result import read_job_diff
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import AgentError, BadInput, ReadDenied, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.agents.contract import Edits, FileEdit
from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition
from codeconvoy.workers.runtime.bus.ranges import read_range
from codeconvoy.workers.runtime.engine import archive, archiver
from codeconvoy.workers.runtime.projection import archive_reader, stored_fields
from codeconvoy.workers.runtime.store.partition_state import RedisStore
from tests.support.samples.git_repos import git, repository
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.memory_fleet import MemoryFleet

FOLDS = ("jobs", "orchestrator", "workspaces", "detector")


class Tickets(MemoryFleet):
    """Its agent appends its goal to a file."""

    def __init__(self, root, redis, prefix):
        super().__init__({"writer": self._append}, root / "cache", Topics(partitions=1))
        self.redis = redis
        self.redis_prefix = prefix
        self.repo = repository(root / "repo", {"notes": b""})
        self.other_repo = repository(root / "other", {"notes": b""})
        self.goals = []
        self.is_broken = False

    def store(self, name):
        return self.stores.setdefault(name, RedisStore(self.redis, self.redis_prefix, name))

    def _append(self, context):
        self.goals.append(context.task.goal)
        if self.is_broken:
            raise AgentError("it is too hard")
        return Edits((FileEdit("notes", context.file.content + context.task.goal.encode()),))

    async def submit(self, key, spec):
        await self.write(Outgoing(self.topics.submissions, key, msgspec.json.encode(spec)))
        job = await self.end_of(ids.job_id(key.encode(), 0, 0))
        await self.settle()
        return await self.jobs().job(job.job_id)

    async def ticket(self, key, **fields):
        spec = JobSpec(
            tasks=(TaskSpec(role="writer", path="notes", goal=key, id=f"goal-{key}"),),
            pipeline=Pipeline(generate=(), review=(), test=()),
            preflight=False,
            fresh_check=False,
            **{"repository": str(self.repo), "workspace": key, **fields},
        )
        return await self.submit(key, spec)

    async def hot_fields(self, job):
        names = [name for fold in FOLDS async for name, _ in self.store(fold).scan(0, "")]
        names = [name for name in names if not name.startswith("forgotten:")]
        return [name for name in names if job.job_id in name or f":{job.spec.workspace}" in name]

    async def age(self, job):
        """Run other jobs until the hashes hold nothing of this one."""
        for _ in range(10):
            if not await self.hot_fields(job):
                return
            await self.ticket(f"later-{len(self.goals)}", repository=str(self.other_repo))
        raise AssertionError(await self.hot_fields(job))

    async def ends(self):
        topics = self.topics
        names = (topics.events, topics.submission_updates, topics.tasks("writer"), topics.tasks("git"))
        return await self.bus.reader().ends([TopicPartition(name, 0) for name in names])


@pytest.fixture
def runner():
    with asyncio.Runner() as running:
        yield running


@pytest.fixture
def fleet(tmp_path, redis_url, prefix, monkeypatch, runner):
    monkeypatch.setenv("CONVOY_OWNER", "ann")
    monkeypatch.setattr(forget, "SETTLE_SECONDS", 0)  # a write to the bus in memory takes no time
    monkeypatch.setattr(archive, "IDLE_STATES", 1)
    monkeypatch.setattr(archive, "MIN_IDLE_STATES", 1)
    redis = open_redis(redis_url)
    yield Tickets(tmp_path, redis, prefix)
    runner.run(redis.aclose())


@pytest.fixture
def without_rows(monkeypatch):
    """Treats each state as too large to keep its final row."""
    monkeypatch.setattr(archiver, "MAX_ROW_BYTES", 0)


@pytest.fixture
def old(fleet, runner):
    """An archived job of a fleet that has stopped."""

    async def run():
        async with fleet.running():
            job = await fleet.ticket("old", owner="ann", labels={"team": "a=b", "kind": "bug"})
            await fleet.age(job)
            return job

    return runner.run(run())


@pytest.mark.smoke
def test_an_old_job_is_found_and_shown_without_returning_to_redis(fleet, old, runner):
    async def story():
        assert await find_job(fleet.jobs(), old.job_id[:6]) == old
        _, goal = await find_task(fleet.jobs(), "goal-old")
        assert await find_task(fleet.jobs(), goal.task.task_id[:12]) == (old, goal)
        assert (await read_whole_result(fleet, fleet.repo)).parts[0].changes.latest == old
        assert b"+old" in (await read_job_diff(fleet, old)).patch
        assert "old" in await fleet.workspaces().names()
        assert old not in await fleet.jobs().recent()
        assert await fleet.jobs().refreshed(old) is old
        assert await fleet.jobs().refreshed(JobState(job_id=old.job_id)) == old
        assert not await fleet.hot_fields(old)

    runner.run(story())


def test_an_old_key_and_late_records_start_nothing_and_the_workspace_continues(fleet, runner):
    async def story():
        async with fleet.running():
            old = await fleet.ticket("old")
            await fleet.age(old)
            before = await fleet.ends()
            await fleet.ticket("old")
            log = reader_of(fleet.connect())
            for topic, key in ((fleet.topics.proposals, "old"), (fleet.topics.jobs, old.job_id)):
                records = log.records(TopicPartition(topic, 0), 0, (await log.ends(topic))[0])
                await fleet.write(
                    *[Outgoing(topic, key, one.value) async for one in records if one.key == key]
                )
            await fleet.settle()
            assert await fleet.ends() == before
            assert (await fleet.jobs().job(old.job_id)).tasks == old.tasks
            await fleet.age(old)
            new = await fleet.ticket("new", workspace="old")
        assert texts_of(fleet.repo, new.published.branch) == {"notes": "oldnew"}
        assert not any(each.differences for each in await rebuild(fleet.connect(), lambda passed: None))

    runner.run(story())


def test_an_old_job_is_retried_once(fleet, runner):
    async def story():
        async with fleet.running():
            fleet.is_broken = True
            old = await fleet.ticket("old")
            fleet.is_broken = False
            await fleet.age(old)
            second = await fleet.submit("again", (await retrying.retry(fleet, old.job_id[:8])).successor)
            assert second.status is JobStatus.SUCCEEDED
            await fleet.age(second)
            assert (await retrying.retry(fleet, old.job_id[:8])).job == second

    runner.run(story())


@pytest.mark.parametrize("by", ["the folds", "the command"])
def test_a_rebuild_archives_too_even_if_only_the_index_was_lost(fleet, old, runner, by):
    async def is_archived():
        return not await fleet.hot_fields(old)

    async def story():
        await fleet.redis.delete(*(f"{fleet.store(name).key(0)}:index" for name in FOLDS))
        if by == "the command":
            await rebuild(fleet.connect(), lambda passed: None)
            assert await is_archived()
        else:
            async with fleet.running():
                await fleet.until(lambda: fleet.store("jobs").find(0, [archive.ARCHIVED]))
                await fleet.until(is_archived)
        assert (await find_job(fleet.jobs(), old.job_id[:8])).tasks == old.tasks

    runner.run(story())


@pytest.mark.usefixtures("without_rows")
def test_the_workspaces_that_have_changed_a_file_are_found_without_the_log(fleet, old, runner, monkeypatch):
    (change,) = runner.run(fleet.workspaces().changes("old"))
    monkeypatch.delattr(archive_reader, "read_range")
    assert runner.run(fleet.workspaces().changed_at("old", ["notes", "other"])) == [change.timestamp, None]
    with pytest.raises(BadInput, match="there are several"):
        runner.run(locate(fleet.workspaces(), None, "notes"))


def test_a_forgotten_workspace_is_not_read_from_the_log(fleet, old, runner):
    async def story():
        await erase_states(fleet.connect(), await look(fleet.connect(), "old"))
        names = [name for fold in FOLDS for name in await fleet.store(fold).fields(0)]
        assert {name for name in names if "old" in name or old.job_id in name} == {"forgotten:old"}
        assert await fleet.jobs().job(old.job_id) is None
        git(fleet.repo, "branch", "-D", "convoy/old")
        async with fleet.running():
            again = await fleet.ticket("old")
            await fleet.age(again)
            assert await fleet.jobs().job(old.job_id) == again
            assert len(await fleet.workspaces().changes("old")) == 1
        assert not any(part.differences for part in await rebuild(fleet.connect(), lambda passed: None))

    runner.run(story())


@pytest.mark.usefixtures("without_rows")
def test_a_worker_that_may_not_read_the_log_gets_an_old_job_from_the_projector(
    fleet, old, runner, monkeypatch
):
    def deny(*arguments):
        raise ReadDenied("TOPIC_AUTHORIZATION_FAILED")

    async def story():
        async with fleet.running():
            assert (await fleet.jobs().job(old.job_id)).tasks == old.tasks

    monkeypatch.setattr(archive_reader, "read_range", deny)
    runner.run(story())


def test_the_list_of_jobs_is_filtered_by_owner_and_labels(fleet, old, runner, monkeypatch, capsys):
    monkeypatch.setattr(jobs_command, "read_fleet", lambda work: runner.run(work(fleet.connect())))

    def listed(**filters):
        jobs_command.jobs(Output.JSON, **filters)
        return [job["job_id"] for job in json.loads(capsys.readouterr().out)]

    assert len(listed()) == len(fleet.goals)
    assert listed(owner="ann") == [old.job_id]
    assert listed(label=["team=a=b", "kind=bug"]) == [old.job_id]
    assert listed(owner="ann", label=["team=a=b", "kind=chore"]) == []
    jobs_command.jobs(owner="ann")
    assert "team=a=b" in capsys.readouterr().out
    with pytest.raises(BadInput, match="--label"):
        listed(label=["team"])

    monkeypatch.setattr(jobs_command, "RECENT_JOBS", 1)
    jobs_command.jobs()
    table = capsys.readouterr()
    assert old.job_id[:8] not in table.out
    assert f"1 of {len(fleet.goals)} jobs" in table.err
    assert old.job_id in listed()


def test_final_rows_give_the_same_list_as_the_log_also_after_a_merge(fleet, old, runner, monkeypatch, capsys):
    monkeypatch.setattr(jobs_command, "read_fleet", lambda work: runner.run(work(fleet.connect())))

    def listed():
        jobs_command.jobs(Output.JSON)
        return json.loads(capsys.readouterr().out)

    def state_of_oldest():
        with monkeypatch.context() as patch:
            patch.setattr(archive.ArchivingFold, "keeps", lambda *_, has_row: False)
            folded = listed()
        with monkeypatch.context() as patch:
            patch.delattr(archive_reader, "read_range")
            assert listed() == folded
        return folded[-1]["goals"][0]["state"]

    assert state_of_oldest() == "ready"
    git(fleet.repo, "merge", old.published.branch)
    assert state_of_oldest() == "applied"


def test_a_long_list_is_the_same_with_one_request_for_an_old_state(fleet, old, runner, monkeypatch, capsys):
    monkeypatch.setattr(jobs_command, "read_fleet", lambda work: runner.run(work(fleet.connect())))
    jobs_command.jobs(Output.JSON)
    expected = json.loads(capsys.readouterr().out)
    asked = []
    load = RedisStore.load

    async def noting(store, partition, names):
        asked.extend(names)
        return await load(store, partition, names)

    monkeypatch.setattr(RedisStore, "load", noting)
    monkeypatch.setattr(stored_fields, "MANY_STATES", 2)
    jobs_command.jobs(Output.JSON)
    assert json.loads(capsys.readouterr().out) == expected
    assert [asked.count(archive.RESIDENT + key) for key in (old.job_id, "old")] == [1, 1]


@pytest.mark.usefixtures("without_rows")
def test_an_old_job_whose_records_are_lost_is_an_error_and_no_wrong_state(fleet, old, runner, monkeypatch):
    def without_first(reader, at, start, end):
        return read_range(reader, at, start + 1, end)

    monkeypatch.setattr(archive_reader, "read_range", without_first)
    with pytest.raises(Unavailable, match=f"lacks records of '{old.job_id}'"):
        runner.run(fleet.jobs().job(old.job_id))


@pytest.mark.usefixtures("without_rows")
def test_a_command_says_that_it_waits_for_old_jobs(clock, fleet, old, runner, monkeypatch):
    notes = asyncio.Queue()

    async def after_the_note(*arguments):
        clock.advance(connecting.SILENT_SECONDS)
        async with asyncio.timeout(WAIT_SECONDS):
            assert "Reading old jobs" in await notes.get()
        async for record in read_range(*arguments):
            yield record

    async def story():
        client = fleet.connect()
        with connecting.noting_archive_reads(client):
            assert await client.jobs().job(old.job_id) == old

    monkeypatch.setattr(archive_reader, "read_range", after_the_note)
    monkeypatch.setattr(connecting, "print_note", notes.put_nowait)
    runner.run(story())


def test_an_old_job_is_the_default_after_the_recent_ones_were_forgotten(fleet, old, runner, monkeypatch):
    async def story():
        for job in await fleet.jobs().recent():
            await erase_states(fleet.connect(), await look(fleet.connect(), job.spec.workspace))
        assert await find_job(fleet.jobs(), None) == old

    monkeypatch.chdir(fleet.repo)
    runner.run(story())
