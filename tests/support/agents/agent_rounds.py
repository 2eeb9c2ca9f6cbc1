"""A scripted coding agent that does the rounds of one task, on real checkouts of a workspace in memory."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from shutil import rmtree
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Consistency
from codeconvoy.schemas.proposals import Proposed, StoredResult, Terms
from codeconvoy.schemas.tasks import EarlierProposal, EditWork
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck
from codeconvoy.workers.coding.rounds.agent_setup import merges_by_all_rules
from codeconvoy.workers.coding.rounds.editing import EditRound
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.presets.presets import presets
from tests.support.agents import contexts
from tests.support.fakes.host_git import HostGit
from tests.support.worlds.checkout_world import CheckoutWorld, collect, move

Script = Callable[[Path], object]


def two(first: int, last: int) -> bytes:
    """A file with two lines that git merges."""
    return b"first = %d\n\n\n\nlast = %d\n" % (first, last)


class Scripted(AgentRun):
    """Does what a test says, with its checkout."""

    script: Script
    told: str = ""

    async def _run_turn(self, description, message, news) -> Ended:
        self.told = message
        self.script(self.checkout.path)
        return Ended(Progress(has_ended=True, summary="Done"))


class Agent:
    """Does a task in rounds, each with a program that does as a test says."""

    def __init__(self, root: Path, more: Mapping[str, bytes] | None = None) -> None:
        files = {"a.py": b"x = 1\n", "b.py": b"x = 1\n", "config.py": b"LIMIT = 10\n", "old.py": b"y = 1\n"}
        files["two.py"] = two(1, 1)
        self.place = CheckoutWorld(root, files | dict(more or {}))
        self.world = self.place.world
        self.told = ""
        self.library: dict[str, bytes] = {}
        terms = Terms(consistency=Consistency.STRONG)
        work = EditWork(also=("b.py", "two.py"))
        self.task = replace(contexts.edit().task, workspace="w", round=0, terms=terms, work=work)
        self.former: StoredResult | None = None

    def do_round(self, script: Script) -> AnswerKind:
        """Do the next round. Gives the answer to its proposal."""
        work = self.begin(script)
        payload = asyncio.run(work.complete(self.former))
        self.told = work.run.told
        record = self.world.record(payload, self.task.task_id)
        record = replace(record, round=self.task.round)
        self.former = StoredResult(proposal=record, session=work.run.conversation.read(work.others.known))
        self.world.log.add(record)
        answer = self.world.log.workspace.round(self.task.task_id).answer
        assert answer is not None
        landed = EarlierProposal(proposal=0, has_landed=answer.kind is AnswerKind.LANDED)
        self.task = replace(self.task, former=landed)
        return answer.kind

    def _add_to_library(self, name: str, content: bytes, mode: int = 0o644) -> str:
        self.library[f"/library/{name}"] = content
        return f"/library/{name}"

    def content(self, path: str) -> bytes | None:
        """What the workspace holds."""
        return self.world.log.content(self.world.log.held[path][-1])

    def interrupt_round(self, script: Script) -> None:
        """Begin the next round, whose worker is then stopped: it goes on as the same round."""

        def stop(root: Path) -> None:
            script(root)
            raise AgentError("stopped")

        work = self.begin(stop)
        with pytest.raises(AgentError, match="stopped"):
            asyncio.run(work.complete(self.former))
        reconciled = asyncio.run(work.others.reconcile(collect(work.checkout)))
        draft = asyncio.run(work._proposer.propose(reconciled))
        self.store_draft(work, draft, reconciled.notice.stored if reconciled.questions else "")

    def store_draft(self, work: EditRound, draft: Proposed, objection: str = "") -> None:
        record = replace(self.world.record(draft, self.task.task_id), round=self.task.round)
        self.former = StoredResult(
            proposal=record,
            is_draft=True,
            session=work.run.conversation.read(work.others.known),
            objection=objection,
        )
        self.task = replace(self.task, round=self.task.round - 1)
        rmtree(work.checkout.path)

    def begin(self, script: Script) -> EditRound:
        """Make the checkout of the next round."""
        self.task = replace(self.task, round=self.task.round + 1)
        log, none = self.world.log, None  # type: Any, Any
        newest = log.workspace.changes
        checkouts = self.place.checkouts
        directory = self.place.root / f"round-{self.task.round}"
        directory.mkdir()
        session = self.place.root / "home/.claude/projects/x/s.jsonl"
        session.parent.mkdir(parents=True, exist_ok=True)
        session.touch()
        conflicts: Mapping[str, str] = {}
        if self.former is None:
            checkout = asyncio.run(checkouts.open("w", directory, newest, git=HostGit(directory)))
        else:
            checkout, conflicts = asyncio.run(
                checkouts.reopen(
                    directory,
                    self.former,
                    newest,
                    None,
                    HostGit(directory),
                    merges_by_all_rules(self.task),
                    follows_moves=may_follow_moves(self.task.terms),
                )
            )
        program: Any = SimpleNamespace(
            preset=presets()["claude-code"], starts_over=False, can_resume=True, subscription=None
        )
        sandbox = SimpleNamespace(
            home=session.parents[3],
            checkout_inside=str(directory),
            add_to_library=self._add_to_library,
            in_thread=asyncio.to_thread,
        )
        calls = SimpleNamespace(spent=None)
        run = Scripted(
            program=program,
            task=self.task,
            sandbox=sandbox,
            checkout=checkout,
            calls=calls,
            activities=AsyncMock(),
            conflicts=conflicts,
        )
        run.conversation.session_id = "s"
        run.script = script

        async def read_proposal(_, offset):
            return log.records[offset]

        records = SimpleNamespace(draft=AsyncMock(return_value=None), proposal=read_proposal)
        return EditRound(
            SimpleNamespace(
                instructions="",
                workspaces=log,
                checkouts=checkouts,
                agent_id="a",
                records=records,
                queued_base=None,
            ),
            run,
            self.task.work,
            AgentCheck(SnapshotCommands(none), 1),
        )


def look(work):
    """Inspect a running agent once. Return the message that it gets at once."""
    return asyncio.run(work._updates.follow_workspace(collect(work.checkout)))


def follow(work):
    """Bring a checkout to the newest snapshot, as for a resumed conversation, which remembers older files."""
    move(work.checkout, work.tools.workspaces.workspace.changes)


def offered(work):
    """Return the offer that a running agent gets with its next step."""
    work.run.sync.install()
    assert not look(work)
    return work.run.sync.take_offer()


def sync(work):
    """Ask for the work of others, as `convoy-sync` does. Return its output."""
    work.run.sync.install()
    work.run.write_to_home(".convoy-sync/request", "")
    assert not look(work)
    return (work.run.sandbox.home / ".convoy-sync/answer").read_text()
