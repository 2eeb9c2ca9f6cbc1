"""What commands read of a stopped fleet, when they start one instead, and what its next start restores."""

import asyncio
from collections import defaultdict
from unittest.mock import Mock

import pytest
from msgspec.structs import replace
from typer.testing import CliRunner

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.fleet import projection_copy
from codeconvoy.orchestrator.fleet.fleet import state_name
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local import fingerprints, left_copy
from codeconvoy.orchestrator.hosting.local.data_directory import COPY, locked_data
from codeconvoy.orchestrator.hosting.local.left_copy import CopyWriter
from codeconvoy.orchestrator.ui.cli import commands_for, connecting, make_app
from codeconvoy.orchestrator.views.jobs.as_json import inbox_json
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.orchestrator.views.tasks.drafts import read_draft_diff
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.workers.runtime.bus.forgotten import ForgetMark
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.store.partition_state import LIVE, OFFSET, MemoryStore
from tests.support.samples.git_repos import repository
from tests.support.servers.ports import CLOSED
from tests.support.worlds.goal_jobs import goal_jobs

STARTED = "a fleet was started"
CONTENT = "made-up-canary\n"


class Stopped:
    """A fleet whose processes have ended after one job."""

    def __init__(self, root):
        self.repo = repository(root / "shop", {"a.txt": b"1\n"})
        with goal_jobs(self.repo, lambda *_: {"a.txt": CONTENT}, "") as jobs:
            self.job = jobs.run("Add coupons")
            self.seen = jobs.wait(self.look(jobs.fleet))
        self.fleet = jobs.memory.connect()
        self.stores = jobs.memory.stores
        self.topics = self.fleet.topics
        self.data = load_settings().data
        self.grow(self.topics.proposals)
        self.writer = CopyWriter(load_settings(), self.fleet)

    async def look(self, fleet):
        inbox = await read_inbox(fleet, self.repo)
        return inbox_json(inbox), (await read_diff(fleet, None, self.repo)).patch

    def leave_copy(self):
        asyncio.run(self.writer.write())

    def append(self, record):
        asyncio.run(self.fleet.bus.producer("test").write([record]))

    def grow(self, topic):
        """Do to the broker's files what a new record does."""
        folder = self.data / "kafka" / "logs" / f"{topic}-0"
        folder.mkdir(parents=True, exist_ok=True)
        with (folder / "0.log").open("ab") as segment:
            segment.write(b"record")


@pytest.fixture
def stopped(tmp_path, monkeypatch):
    monkeypatch.setenv("CONVOY_DATA", str(tmp_path / "data"))
    monkeypatch.setenv("CONVOY_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("CONVOY_PARTITIONS", "2")
    monkeypatch.setattr(connecting, "with_fleet", lambda *_, **__: STARTED)
    return Stopped(tmp_path)


def test_a_copy_answers_as_the_fleet_did_until_it_may_be_outdated(stopped, monkeypatch):
    assert connecting.read_fleet(stopped.look) == STARTED
    stopped.leave_copy()
    with locked_data(stopped.data):
        assert connecting.read_fleet(stopped.look) == STARTED
    with monkeypatch.context() as upgraded:
        upgraded.setattr(fingerprints, "_version", lambda: "another")
        assert connecting.read_fleet(stopped.look) == STARTED
    assert connecting.read_fleet(stopped.look) == stopped.seen
    assert CONTENT.encode() in stopped.seen[1]
    stopped.grow(stopped.topics.proposals)
    assert connecting.read_fleet(stopped.look) == STARTED


@pytest.mark.extended
def test_commands_that_only_look_start_no_fleet(stopped, monkeypatch):
    stopped.leave_copy()
    monkeypatch.chdir(stopped.repo)
    monkeypatch.setattr(connecting, "reserve_stored", Mock(side_effect=AssertionError(STARTED)))
    for command, shown in {
        "tasks": "Add coupons",
        "state a.txt": CONTENT,
        "conflicts list": "No conflict",
        f"status {stopped.job.job_id}": "1 of 1 ready",
    }.items():
        arguments = command.split()
        done = CliRunner().invoke(make_app(commands_for(arguments)), arguments, catch_exceptions=False)
        assert shown in done.output


def test_a_damaged_copy_is_not_believed(stopped):
    stopped.leave_copy()
    whole = (stopped.data / COPY).read_bytes()
    for damaged in (whole[:-100], whole.replace(b"coupons", b"coupins")):
        (stopped.data / COPY).write_bytes(damaged)
        assert connecting.read_fleet(stopped.look) == STARTED


@pytest.mark.parametrize("limit", ["TAIL_BYTES", "TAIL_RECORDS"])
def test_only_what_the_copy_lacks_starts_a_fleet(stopped, monkeypatch, limit):
    monkeypatch.setattr(projection_copy, limit, 1)
    stopped.leave_copy()
    assert list(connecting.read_fleet(lambda fleet: fleet.jobs().summaries())) == [stopped.job.job_id]
    assert connecting.read_fleet(stopped.look) == STARTED
    assert connecting.read_fleet(lambda fleet: fleet.redis.get("key")) == STARTED
    assert connecting.read_fleet(lambda fleet: fleet.prepare()) == STARTED


def test_the_agent_of_an_open_task_is_known_not_to_run(stopped):
    stopped.leave_copy()
    [author] = (state for state in stopped.job.tasks.values() if state.unit)
    interrupted = replace(author, status=next(status for status in TaskStatus if status.is_open))
    assert connecting.read_fleet(lambda fleet: read_draft_diff(fleet, interrupted, ())) is None


def test_no_copy_is_left_if_the_projector_has_missed_a_record(stopped):
    stopped.append(Outgoing(stopped.topics.proposals, "shop", b"late"))
    stopped.leave_copy()
    assert not list(stopped.data.glob("kafka/projection.*"))


def test_forgotten_contents_are_in_no_copy(stopped):
    topics = stopped.topics
    for topic, keys in {
        topics.proposals: [stopped.job.spec.workspace],
        topics.results: list(stopped.job.tasks),
    }.items():
        mark = ForgetMark(topic, keys, {topic: {0: 1_000, 1: 1_000}}, is_final=True)
        stopped.append(mark.outgoing(topics.dead_letters))
    stopped.grow(topics.dead_letters)
    stopped.leave_copy()
    assert not (stopped.data / COPY).exists()

    asyncio.run(CopyWriter(load_settings(), stopped.fleet).write())  # as the next fleet does
    assert CONTENT.encode() not in (stopped.data / COPY).read_bytes()


@pytest.fixture
def restore(monkeypatch):
    """A function that fills a new Redis, and returns the fields of each fold that has got any."""

    def fill():
        stores = defaultdict(MemoryStore)
        monkeypatch.setattr(left_copy, "RedisStore", lambda redis, prefix, name: stores[name])
        asyncio.run(left_copy.restore_states(load_settings(), f"redis://{CLOSED}/0"))
        return {name: store.snapshot() for name, store in stores.items() if store.snapshot()}

    return fill


def test_the_next_start_gets_the_states_of_all_folds_but_readers_wait_for_their_engines(stopped, restore):
    stopped.leave_copy()
    restored = restore()
    for name in ("orchestrator", "detector", "jobs", "workspaces", "results"):
        assert restored[state_name(name)] == {
            number: {field: value for field, value in fields.items() if field != LIVE}
            for number, fields in stopped.stores[name].snapshot().items()
            if int(fields.get(OFFSET, 0))
        }


def test_a_fold_that_has_not_run_starts_at_the_beginning_of_its_log(stopped, restore):
    stopped.stores["orchestrator"].lose()
    stopped.leave_copy()
    restored = restore()
    assert state_name("jobs") in restored
    assert state_name("orchestrator") not in restored


@pytest.mark.parametrize("topic", ["submissions", "jobs", "proposals", "results"])
@pytest.mark.parametrize("content", [b"rec", b"record and another", None], ids=["cut", "grown", "removed"])
def test_no_states_are_restored_beside_another_log(stopped, restore, topic, content):
    name = getattr(stopped.topics, topic)
    stopped.grow(name)
    stopped.leave_copy()
    segment = stopped.data / "kafka" / "logs" / f"{name}-0" / "0.log"
    segment.unlink()
    if content is not None:
        segment.write_bytes(content)
    assert not restore()


def test_no_states_are_restored_for_other_code_or_from_a_damaged_copy(stopped, restore, monkeypatch):
    assert not restore()
    stopped.leave_copy()
    with monkeypatch.context() as upgraded:
        upgraded.setattr(fingerprints, "_version", lambda: "another")
        assert not restore()
    whole = (stopped.data / COPY).read_bytes()
    (stopped.data / COPY).write_bytes(whole.replace(b"@offset", b"@offsit"))
    assert not restore()


def test_a_fleet_starts_although_redis_refuses_the_states(stopped, restore, monkeypatch):
    async def refuse(*arguments):
        raise Unavailable("Redis", "it is full", "Make room")

    stopped.leave_copy()
    monkeypatch.setattr(MemoryStore, "take", refuse)
    assert not restore()


def test_the_states_are_kept_if_the_logs_take_too_long_to_copy(stopped, restore, monkeypatch):
    monkeypatch.setattr(projection_copy, "TAILS_SECONDS", 0)
    monkeypatch.setattr(projection_copy, "_read_tail", lambda *_: asyncio.Event().wait())
    stopped.leave_copy()
    assert state_name("jobs") in restore()
    assert connecting.read_fleet(stopped.look) == STARTED
