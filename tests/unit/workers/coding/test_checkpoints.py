"""Checkpoints restore a running agent's work, cost the log only what is new, and undo nobody's work."""

import asyncio
import random
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.proposals import GIT_HEAD, AgentSession, LeftOut, StoredResult, Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.coding.rounds.checkpoints import (
    CHECKPOINT_SECONDS,
    EDITED_SECONDS,
    MAX_SKIPPED,
    Checkpoints,
)
from codeconvoy.workers.coding.rounds.editing import EditRound
from codeconvoy.workers.coding.turns.run_reporter import RunReporter
from codeconvoy.workers.coding.turns.turn import MAX_LOOK_SECONDS
from codeconvoy.workers.consumers.projector import ResultIndex
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.runtime.projection import draft_parts
from codeconvoy.workers.runtime.projection.draft_parts import join_draft
from codeconvoy.workers.runtime.projection.fields import Stored
from tests.support.agents import contexts
from tests.support.agents.agent_rounds import Agent, follow, two
from tests.support.samples.workspaces import edit, proposed, record
from tests.support.worlds.checkout_world import as_agent

CODEC = Codec.create()


class ResultsLog:
    """The log of results of one task, with its index."""

    def __init__(self):
        self.values = []
        self.index = Stored()
        self.failure = None

    def checkpoints(self, deadline_seconds=3_600):
        return Checkpoints(replace(contexts.edit().task, deadline_seconds=deadline_seconds), self.write)

    async def write(self, parts):
        for part in parts:
            written = SimpleNamespace(key="t", value=CODEC.encode(part), offset=len(self.values))
            self.values.append(written.value)
            self.index, _ = ResultIndex(CODEC, Topics("p", 1)).step(self.index, written, 0)
            if self.failure:
                raise self.failure

    def draft(self):
        assert not self.index.offsets, "a checkpoint is no result"
        return join_draft([CODEC.decode(self.values[offset], StoredResult) for offset in self.index.draft])


def draft_of(conversation, timestamp=0, **files):
    payload = proposed(*(edit(path, None, content) for path, content in files.items()))
    session = AgentSession(session_id="s", path="s.jsonl", content=conversation)
    proposal = replace(record(payload, "t", 1), timestamp=timestamp)
    return StoredResult(proposal=proposal, is_draft=True, session=session)


def store(checkpoints, *drafts):
    for draft in drafts:
        asyncio.run(checkpoints.store(draft))


def test_an_agent_that_starts_over_gets_a_checkpoint_only_on_request():
    log = ResultsLog()
    checkpoints = Checkpoints(
        replace(contexts.edit().task, deadline_seconds=0), log.write, is_periodic=lambda: False
    )

    async def collect():
        return draft_of(b"", a=b"1")

    assert not asyncio.run(checkpoints.store_if_due(collect, {}, False))
    assert asyncio.run(checkpoints.store_if_due(collect, {}, True))
    assert log.draft() == draft_of(b"", a=b"1")


def test_a_checkpoint_is_stored_early_on_request_and_a_failure_is_not_confirmed():
    log = ResultsLog()
    draft = draft_of(b"talk", a=b"1")
    checkpoints = log.checkpoints()

    async def collect():
        return draft

    assert not asyncio.run(checkpoints.store_if_due(collect, {}, False))
    assert not log.values
    assert asyncio.run(checkpoints.store_if_due(collect, {}, True))
    assert log.draft() == draft
    draft, log.failure = draft_of(b"talk", a=b"2"), OSError()
    assert not asyncio.run(checkpoints.store_if_due(collect, {}, True))


@pytest.mark.extended
def test_the_log_grows_with_the_work(monkeypatch):
    monkeypatch.setattr(draft_parts, "PART_BYTES", 15_000)
    log = ResultsLog()
    noise = random.Random(1).randbytes
    checkpoints = log.checkpoints()
    conversation = b""
    files = {"lock": noise(300_000)}
    files["copy"] = files["lock"]
    for step in range(60):
        conversation += noise(20_000)
        files[f"file{step % 7}"] = noise(1_000)
        draft = draft_of(conversation, step, **dict(sorted(files.items())))
        store(checkpoints, draft)
        assert log.draft() == draft
    assert sum(map(len, log.values)) < 2 * (len(conversation) + 600_000)


def test_unchanged_work_and_an_old_commit_are_not_stored():
    log = ResultsLog()
    draft = draft_of(b"one", a=b"1")
    bisecting = replace(draft_of(b"one two", a=b"0"), left_out=(LeftOut(path=GIT_HEAD, reason="older"),))
    store(log.checkpoints(), draft, draft_of(b"one", 1, a=b"1"), bisecting)
    assert len(log.values) == 1
    assert log.draft() == draft


def test_edits_that_are_stashed_for_a_while_stay_in_the_checkpoint():
    log = ResultsLog()
    draft = draft_of(b"one", a=b"1")
    checkpoints = log.checkpoints()
    stashed = replace(draft_of(b"one two"), left_out=(LeftOut(path="a", reason="in stash@{0}"),))
    store(checkpoints, draft, *[stashed] * MAX_SKIPPED)
    assert log.draft() == draft
    store(checkpoints, stashed)
    assert log.draft() == stashed


def test_deltas_of_a_former_worker_are_skipped():
    log = ResultsLog()
    text = bytes(range(256)) * 20
    former = log.checkpoints()
    present = log.checkpoints()
    store(former, draft_of(text))
    store(present, draft_of(text + b"present"))
    store(former, draft_of(text + b"former"))
    assert log.draft() == draft_of(text + b"present")
    store(present, draft_of(text + b"present, later"))
    assert log.draft() == draft_of(text + b"present, later")


@pytest.mark.parametrize("records_of", [lambda draft: [draft], draft_parts.split_draft])
def test_a_late_draft_of_a_former_worker_replaces_no_checkpoint(records_of):
    log = ResultsLog()
    present = log.checkpoints()
    first, second = (replace(draft_of(b"talk", a=content), began_at=2) for content in (b"1", b"2"))
    late = replace(draft_of(b"former"), began_at=1)
    store(present, first)
    asyncio.run(log.write(records_of(late)))
    assert log.draft() == first
    store(present, second)
    assert log.draft() == second


@pytest.mark.parametrize(("round_", "began_at"), [(1, 0), (1, 3), (2, 1)])
def test_a_draft_of_a_person_or_of_a_later_worker_or_round_replaces_a_checkpoint(round_, began_at):
    log = ResultsLog()
    newer = StoredResult(proposal=record(proposed(), "t", round_), is_draft=True, began_at=began_at)
    store(log.checkpoints(), replace(draft_of(b"talk"), began_at=2))
    asyncio.run(log.write([newer]))
    assert log.draft() == newer


def test_a_failed_write_stops_no_agent_and_breaks_no_later_checkpoint():
    log = ResultsLog()
    text = bytes(range(256)) * 20
    checkpoints = log.checkpoints(deadline_seconds=0)
    store(checkpoints, draft_of(text))
    log.failure = Unavailable("Kafka", "written, but not acknowledged", "Wait")
    asyncio.run(checkpoints.store_if_due(lambda: asyncio.sleep(0, draft_of(text + b"1")), {}, False))
    assert len(log.values) == 2
    log.failure = None
    store(checkpoints, draft_of(text + b"12"))
    assert log.draft() == draft_of(text + b"12")


class WatchedAgent:
    """An agent whose checkpoints are due by the clock."""

    def __init__(self, clock):
        self.clock = clock
        self.log = ResultsLog()
        self.files = {}
        self.collections = 0
        activities = AsyncMock(**{"is_draft_requested.return_value": False})
        self.reporter = RunReporter(
            "t", activities, (), partial(self.log.checkpoints().store_if_due, self.collect)
        )

    async def collect(self):
        self.collections += 1
        return draft_of(b"talk", **self.files)

    def look_after(self, seconds):
        self.clock.advance(seconds)
        asyncio.run(self.reporter.store_checkpoint(dict(self.files)))


def test_an_edit_is_stored_within_half_a_minute_at_the_slowest_looks(clock):
    agent = WatchedAgent(clock)
    for content in (b"1", b"2"):
        agent.files["a"] = content
        agent.look_after(MAX_LOOK_SECONDS)
        assert not agent.log.values or agent.log.draft() != draft_of(b"talk", a=content)
        agent.look_after(MAX_LOOK_SECONDS)
        assert agent.log.draft() == draft_of(b"talk", a=content)


def test_an_idle_agent_costs_no_record_and_rarely_a_collection(clock):
    agent = WatchedAgent(clock)
    agent.look_after(CHECKPOINT_SECONDS / 2)
    assert not agent.collections
    agent.files["a"] = b"1"
    agent.look_after(0)
    for _ in range(10):
        agent.look_after(CHECKPOINT_SECONDS / 2)
    assert (len(agent.log.values), agent.collections) == (1, 1 + 5)


def test_edits_that_could_not_be_stored_are_soon_tried_again(clock):
    agent = WatchedAgent(clock)
    agent.files["a"] = b"1"
    agent.log.failure = OSError()
    for tries in (1, 2):
        agent.look_after(EDITED_SECONDS)
        agent.look_after(0)
        assert agent.collections == tries


def test_the_last_edits_of_a_turn_are_stored_once_during_a_long_check(clock):
    agent = WatchedAgent(clock)
    agent.files["a"] = b"1"
    for _ in range(3):
        clock.advance(EDITED_SECONDS)
        asyncio.run(agent.reporter.show_check(("make test",), 0))
    assert (agent.log.draft(), agent.collections) == (draft_of(b"talk", a=b"1"), 1)


def checkpoint_after_overwrite(root, content):
    """Others change the last line. The agent then writes the file from memory, and its worker is killed."""
    agent = Agent(root)
    agent.task = replace(agent.task, path="", work=EditWork(), terms=Terms())
    work = agent.begin(lambda root: None)
    work.tools.redact = PATTERN_REDACTOR
    work.tools.writer = SimpleNamespace(
        record=lambda task, payload: record(payload, task.task_id, task.round)
    )
    agent.world.edit({"two.py": two(1, 2)}, summary="Their purpose")
    follow(work)
    (work.checkout.path / "two.py").write_bytes(content)
    agent.former = asyncio.run(work.collect_draft())
    assert (work.checkout.path / "two.py").read_bytes() == content, "the agent may be running"
    return agent, work


@pytest.mark.parametrize(
    ("has_started", "starts_over", "is_stored"),
    [(True, False, True), (False, False, False), (True, True, False)],
)
def test_only_a_turn_that_can_be_continued_gets_checkpoints(has_started, starts_over, is_stored):
    run = SimpleNamespace(has_started=has_started, program=SimpleNamespace(starts_over=starts_over))
    assert EditRound._is_resumable(SimpleNamespace(run=run)) is is_stored


def test_a_continued_checkpoint_asks_for_the_work_of_others(tmp_path):
    agent, _ = checkpoint_after_overwrite(tmp_path, two(3, 1))
    agent.do_round(lambda root: (root / "two.py").write_bytes(two(4, 2)))
    assert "Their purpose" in agent.told


@pytest.mark.parametrize("is_killed", [True, False])
def test_a_checkpoint_hides_no_conflict(tmp_path, is_killed):
    agent, work = checkpoint_after_overwrite(tmp_path, two(1, 3))
    if is_killed:
        work = agent.begin(lambda root: None)
    messages = []

    def resolve(root):
        messages.append(work.run.told)
        if "Their purpose" in work.run.told:
            as_agent(work.checkout, "sed -i '/^[<=>|]/d; /^last = [12]/d' two.py")

    work.run.script = resolve
    payload = asyncio.run(work.complete(agent.former if is_killed else None))
    assert "Their purpose" in messages[-1]
    assert [edit.content for edit in payload.edits] == [two(1, 3)]
    assert [overlap.is_undone for overlap in payload.result.overlaps] == [True]
