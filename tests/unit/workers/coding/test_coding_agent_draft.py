"""What a coding agent has made is stored before its checkout goes, and never at the cost of its result."""

import asyncio
import logging
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.hosting.local.data_directory import create_data
from codeconvoy.orchestrator.hosting.local.log_files import reporting_lost_drafts
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.proposals import Proposed, StoredResult
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.coding.rounds import drafts
from codeconvoy.workers.coding.rounds.editing import EditRound
from codeconvoy.workers.coding.turns.agent_conversation import MAX_SESSION_BYTES
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.presets.presets import presets
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.projection.draft_parts import join_draft
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.run_while import run_while
from tests.support.agents import contexts
from tests.support.models.scripted_provider import clock, virtually
from tests.support.samples.workspaces import edit

CODEC = Codec.create()


class Results:
    """The log of results, whose broker is unavailable for the first writes."""

    def __init__(self, failures: int = 0) -> None:
        self.failures = failures
        self.stored = list[StoredResult]()

    async def write(self, outputs: Sequence[Outgoing]) -> None:
        if self.failures:
            self.failures -= 1
            raise Unavailable("Kafka", "not acknowledged in 10 s", "See `convoy doctor`")
        self.stored += [CODEC.decode(output.value, StoredResult) for output in outputs]

    async def close(self) -> None: ...


class Done(EditRound):
    """The work of an agent that has ended."""

    error: Exception | None = None

    async def complete(self, former: StoredResult | None) -> Proposed:
        if self.error is not None:
            raise self.error
        assert self._proposed is not None
        return self._proposed


def done(home: Path, results: Results, proposed: Proposed, conversation: int = 10) -> Done:
    session = home / ".claude/projects/x/s1.jsonl"
    session.parent.mkdir(parents=True)
    session.write_bytes(b"y" * conversation)
    writer = ProposalWriter(None, results, CODEC.encode, "p", "r", "j", "w", lambda: 1)  # type: ignore[arg-type]
    program: Any = SimpleNamespace(
        preset=presets()["claude-code"], starts_over=False, can_resume=True, subscription=None
    )
    none: Any = None
    agent = AgentRun(
        program=program,
        task=contexts.edit().task,
        sandbox=SimpleNamespace(home=home),
        checkout=SimpleNamespace(snapshot=1, secrets=SimpleNamespace(holds_secret=lambda content: "")),
        calls=none,
        activities=none,
    )
    agent.conversation.session_id = "s1"
    work = Done(
        SimpleNamespace(program=program, writer=writer, redact=PATTERN_REDACTOR, checkouts=None),
        agent,
        agent.task.work,
        none,
    )
    work._proposed = proposed
    return work


def made(size: int = 10, summary: str = "done") -> Proposed:
    return Proposed(snapshot=1, edits=(edit("a", None, b"x" * size),), result=Worked(), summary=summary)


def run(work: EditRound, seconds: float = 60) -> Proposed:
    async def until_done() -> Proposed:
        return await work.complete_and_store(None, asyncio.get_running_loop().time() + seconds)

    return virtually(until_done)


def test_a_draft_that_is_too_large_for_one_record_is_stored_whole(tmp_path: Path) -> None:
    results = Results()
    proposed = made(5_000_000)
    assert run(done(tmp_path, results, proposed, 3_900_000)) == proposed
    draft = join_draft(results.stored)
    assert len(results.stored) > 1
    assert draft.is_draft
    assert draft.proposal.payload == proposed
    assert len(draft.session.content) == 3_900_000


def test_a_draft_waits_for_the_broker(tmp_path: Path) -> None:
    results = Results(failures=5)
    proposed = made()
    assert run(done(tmp_path, results, proposed)) == proposed
    assert [draft.session is not None for draft in results.stored] == [True]


def test_a_draft_holds_no_secret_and_no_half_character(tmp_path: Path) -> None:
    results = Results()
    run(done(tmp_path, results, made(summary=f"Done \ud83d with sk-ant-api03-{'aB3' * 30}")))
    payload = results.stored[0].proposal.payload
    assert isinstance(payload, Proposed)
    assert payload.summary == "Done ? with [secret]"


@pytest.mark.parametrize("agent_seconds", [95, 1_000], ids=["fails before the deadline", "is cancelled"])
def test_a_busy_machine_does_not_lose_the_draft_of_a_round_at_its_deadline(agent_seconds):
    stored = []
    briefly_down = Results(failures=1)

    async def store_slowly():
        await briefly_down.write([])
        await asyncio.sleep(30)
        stored.append("draft")

    async def go():
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(100), drafts.storing_draft(store_slowly, "t", clock() + 100):
                await asyncio.sleep(agent_seconds)
                raise AgentError("out of luck")
        assert stored == ["draft"]

    virtually(go)


@pytest.mark.parametrize("error", [None, AgentError("final"), Unavailable("package index", "down", "Wait")])
def test_the_outcome_of_a_round_counts_though_its_deadline_passes_while_its_draft_is_stored(error):
    async def work():
        async with drafts.storing_draft(asyncio.Event().wait, "t", clock() + 100):
            await asyncio.sleep(99)
            if error:
                raise error
            return "result"

    async def go():
        return await asyncio.gather(run_while(AsyncMock(), work(), 100), return_exceptions=True)

    assert virtually(go) == [error or "result"]


def test_a_slow_draft_does_not_make_a_result_miss_its_deadline():
    async def go():
        ends = clock() + 20
        async with drafts.storing_draft(asyncio.Event().wait, "t", ends):
            pass
        assert clock() < ends

    virtually(go)


@pytest.mark.parametrize("agent_seconds", [0, 1_000], ids=["while it stores", "while its agent works"])
def test_a_cancelled_round_waits_only_briefly_for_a_broker_that_is_down(agent_seconds):
    results = Results(failures=1_000_000)

    async def go():
        began = clock()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1), drafts.storing_draft(lambda: results.write([]), "t", began + 900):
                await asyncio.sleep(agent_seconds)
        assert drafts.CANCELLED_SECONDS <= clock() - began < 15

    virtually(go)


def test_a_shutdown_names_the_drafts_that_it_has_lost(tmp_path):
    async def lose(task_id):
        async with drafts.storing_draft(asyncio.Event().wait, task_id, clock()):
            pass

    create_data(tmp_path)
    notes = []
    with (tmp_path / "logs/workers-0.log").open("w") as log:
        drafts.logger.addHandler(handler := logging.StreamHandler(log))
        try:
            virtually(lambda: lose("0000000a-earlier"))
            with reporting_lost_drafts(tmp_path, notes.append):
                virtually(lambda: lose("5f0c81aa-now"))
        finally:
            drafts.logger.removeHandler(handler)
    assert [note.partition(" were not stored")[0][-8:] for note in notes] == ["5f0c81aa"]


def test_a_result_counts_though_its_draft_can_t_be_stored(tmp_path):
    results = Results(failures=1_000_000)
    proposed = made()
    assert run(done(tmp_path, results, proposed), seconds=0) == proposed
    assert not results.stored


def test_an_error_counts_though_its_draft_can_t_be_stored(tmp_path):
    work = done(tmp_path, Results(failures=1_000_000), made())
    work.error = AgentError("out of luck")
    with pytest.raises(AgentError, match="out of luck"):
        run(work, seconds=0)


@pytest.mark.parametrize("round_", [1, 2])
def test_a_restarted_worker_goes_on_from_edits_without_their_conversation(
    tmp_path: Path, round_: int
) -> None:
    results = Results()
    work = done(tmp_path, results, made(), conversation=MAX_SESSION_BYTES + 1)
    run(work)

    async def draft(task_id: str) -> StoredResult:
        return results.stored[0]

    work.tools.records = SimpleNamespace(draft=draft)
    work.tools.jobs = None
    task = replace(work.task, round=round_)
    assert results.stored[0].session is None
    assert asyncio.run(drafts.load_draft(work.tools, task)) == results.stored[0]
