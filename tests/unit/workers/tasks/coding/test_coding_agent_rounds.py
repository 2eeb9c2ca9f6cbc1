"""The rounds of an agent's task: what it knows from earlier ones, and what outages leave of them."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from shutil import rmtree
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.proposals import StoredResult, Terms
from codeconvoy.schemas.tasks import EarlierProposal, EditWork
from codeconvoy.workers.agents.coding.presets import presets
from codeconvoy.workers.agents.coding.printed_events import Progress
from codeconvoy.workers.agents.coding.run import AgentRun
from codeconvoy.workers.agents.coding.turn import Ended
from codeconvoy.workers.tasks.coding import editing
from codeconvoy.workers.tasks.coding.check import AgentCheck
from codeconvoy.workers.tasks.coding.editing import EditRound
from tests.support import contexts
from tests.support.checkout_world import CheckoutWorld, as_agent

Script = Callable[[Path], object]


def two(first: int, last: int) -> bytes:
    """A file with two lines that git merges."""
    return b"first = %d\n\n\n\nlast = %d\n" % (first, last)


class Scripted(AgentRun):
    """Does what a test says, with its checkout."""

    script: Script
    told: str

    async def _run_turn(self, description, message, news) -> Ended:
        self.told = message
        self.script(self.checkout.path)
        return Ended(Progress(has_ended=True, summary="Done"))


class Agent:
    """Does a task in rounds, each with a program that does as a test says."""

    def __init__(self, root: Path) -> None:
        files = {"a.py": b"x = 1\n", "b.py": b"x = 1\n", "config.py": b"LIMIT = 10\n", "old.py": b"y = 1\n"}
        files["two.py"] = two(1, 1)
        self.place = CheckoutWorld(root, files)
        self.world, self.told = self.place.world, ""
        terms, work = Terms(consistency=Consistency.STRONG), EditWork(also=("b.py", "two.py"))
        self.task = replace(contexts.edit().task, workspace="w", round=0, terms=terms, work=work)
        self.former: StoredResult | None = None

    def do_round(self, script: Script) -> AnswerKind:
        """Do the next round. Gives the answer to its proposal."""
        work = self.begin(script)
        payload = asyncio.run(work.complete(self.former))
        self.told = work.run.told
        record = self.world.record(payload, self.task.task_id)
        record = replace(record, round=self.task.round)
        self.former = StoredResult(proposal=record, session=work.run.read_session(work._known))
        self.world.log.add(record)
        answer = self.world.log.workspace.round(self.task.task_id).answer
        assert answer is not None
        landed = EarlierProposal(proposal=0, has_landed=answer.kind is AnswerKind.LANDED)
        self.task = replace(self.task, former=landed)
        return answer.kind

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
        draft = asyncio.run(work._propose(asyncio.run(work.checkout.collect())))
        record = replace(self.world.record(draft, self.task.task_id), round=self.task.round)
        self.former = StoredResult(proposal=record, is_draft=True, session=work.run.read_session(work._known))
        self.task = replace(self.task, round=self.task.round - 1)
        rmtree(work.checkout.path)

    def begin(self, script: Script) -> EditRound:
        """Make the checkout of the next round."""
        self.task = replace(self.task, round=self.task.round + 1)
        log, none = self.world.log, None  # type: Any, Any
        newest, checkouts = log.workspace.changes, self.place.checkouts
        directory = self.place.root / f"round-{self.task.round}"
        directory.mkdir()
        session = self.place.root / "home/.claude/projects/x/s.jsonl"
        session.parent.mkdir(parents=True, exist_ok=True)
        session.touch()
        conflicts: Mapping[str, str] = {}
        if self.former is None:
            checkout = asyncio.run(checkouts.open("w", directory, newest))
        else:
            checkout, conflicts = asyncio.run(checkouts.reopen(directory, self.former, newest))
        program: Any = SimpleNamespace(preset=presets()["claude-code"])
        sandbox, calls = SimpleNamespace(home=session.parents[3]), SimpleNamespace(spent=None)
        run = Scripted(
            program, self.task, sandbox, checkout, calls, none, conflicts=conflicts, session_id="s"
        )
        run.script = script
        return EditRound(
            SimpleNamespace(instructions="", workspaces=log, agent_id="a"), run, AgentCheck("", 1, none)
        )


def follow(work):
    return asyncio.run(work._follow_workspace(asyncio.run(work.checkout.collect())))


def read(root: Path) -> None:
    for file in root.glob("*.py"):
        file.read_bytes()


@pytest.mark.parametrize("reads_again", [False, True])
def test_strong_consistency_holds_for_what_was_read_in_earlier_rounds(
    tmp_path: Path, reads_again: bool
) -> None:
    agent = Agent(tmp_path)

    def overtaken(root: Path) -> None:
        read(root)
        (root / "a.py").write_text("x = 10\n")
        agent.world.edit({"config.py": b"LIMIT = 99\n", "old.py": None})

    assert agent.do_round(overtaken) is AnswerKind.SENT_BACK
    answer = agent.do_round(read if reads_again else lambda root: None)
    assert "\n- config.py: edit config.py, old.py\n- old.py: " in agent.told
    assert answer is (AnswerKind.LANDED if reads_again else AnswerKind.SENT_BACK)


def test_an_agent_s_own_change_is_no_news_to_it(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    assert agent.do_round(lambda root: (root / "a.py").write_text("x = 10\n")) is AnswerKind.LANDED
    assert agent.do_round(lambda root: (root / "b.py").write_text("x = 10\n")) is AnswerKind.LANDED
    assert "Others" not in agent.told


def write(path: str, content: bytes) -> Script:
    return lambda root: (root / path).write_bytes(content)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_landed_file_that_is_written_from_memory_keeps_what_others_have_changed(
    tmp_path: Path, is_interrupted: bool
) -> None:
    agent = Agent(tmp_path)
    assert agent.do_round(write("two.py", two(2, 1))) is AnswerKind.LANDED
    agent.world.edit({"two.py": two(2, 2)})
    if is_interrupted:
        agent.interrupt_round(lambda root: None)
    assert agent.do_round(write("two.py", two(3, 1))) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_each_round_that_writes_a_file_from_memory_keeps_what_others_have_changed(
    tmp_path: Path, is_interrupted: bool
) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))

    def begin(root: Path) -> None:
        read(root)
        (root / "a.py").write_text("x = 10\n")

    assert agent.do_round(begin) is AnswerKind.LANDED
    agent.world.edit({"two.py": two(1, 2)})
    if is_interrupted:
        agent.interrupt_round(write("two.py", two(2, 1)))
    else:
        assert agent.do_round(write("two.py", two(2, 1))) is AnswerKind.LANDED
    for first in (3, 4):
        assert agent.do_round(write("two.py", two(first, 1))) is AnswerKind.LANDED
        assert agent.content("two.py") == two(first, 2)


def test_a_tool_that_edits_a_file_shows_its_agent_nothing_of_what_others_have_changed(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))
    assert agent.do_round(write("two.py", two(2, 1))) is AnswerKind.LANDED
    agent.world.edit({"two.py": two(2, 2)})

    def patch(root: Path) -> None:
        file = root / "two.py"
        file.write_bytes(file.read_bytes().replace(b"first = 2", b"first = 3"))

    assert agent.do_round(patch) is AnswerKind.LANDED
    assert agent.do_round(write("two.py", two(4, 1))) is AnswerKind.LANDED
    assert agent.content("two.py") == two(4, 2)


def land_merged(agent: Agent) -> None:
    """A round whose edit lands merged with what others have changed in the same file meanwhile."""

    def overtaken(root: Path) -> None:
        (root / "two.py").write_bytes(two(2, 1))
        agent.world.edit({"two.py": two(1, 2)})

    agent.task = replace(agent.task, terms=Terms(strategies=(Strategy.THREE_WAY,)))
    assert agent.do_round(overtaken) is AnswerKind.LANDED


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_an_agent_may_take_back_from_memory_what_has_landed(tmp_path: Path, is_interrupted: bool) -> None:
    agent = Agent(tmp_path)
    land_merged(agent)
    if is_interrupted:
        agent.interrupt_round(lambda root: None)
    assert agent.do_round(write("two.py", two(1, 1))) is AnswerKind.LANDED
    assert agent.content("two.py") == two(1, 2)


def test_what_others_had_changed_before_a_round_landed_is_kept_too(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))

    def overtaken(root: Path) -> None:
        read(root)
        (root / "a.py").write_text("x = 10\n")
        agent.world.edit({"two.py": two(1, 2)})

    assert agent.do_round(overtaken) is AnswerKind.LANDED
    assert agent.do_round(write("two.py", two(3, 1))) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


def test_edits_that_were_merged_with_an_agent_s_own_are_news_to_it(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    land_merged(agent)
    assert agent.content("two.py") == two(2, 2)
    agent.interrupt_round(lambda root: None)
    assert agent.do_round(write("a.py", b"x = 10\n")) is AnswerKind.LANDED
    assert agent.told.endswith("\n- two.py: edit two.py")


def test_edits_of_an_interrupted_round_are_kept_though_the_one_before_has_landed(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    assert agent.do_round(write("a.py", b"x = 10\n")) is AnswerKind.LANDED
    agent.interrupt_round(write("b.py", b"x = 7\n"))
    agent.world.edit({"config.py": b"LIMIT = 99\n"})
    assert agent.do_round(read) is AnswerKind.LANDED
    assert (agent.content("a.py"), agent.content("b.py")) == (b"x = 10\n", b"x = 7\n")


def test_a_directory_that_an_agent_has_replaced_by_a_file_stays_one(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.world.edit({"tool/main.sh": b"echo 1\n"})

    def script(root: Path) -> None:
        rmtree(root / "tool")
        (root / "tool").write_bytes(b"echo 2\n")

    agent.interrupt_round(script)
    assert agent.do_round(lambda root: None) is AnswerKind.LANDED
    assert (agent.content("tool"), agent.content("tool/main.sh")) == (b"echo 2\n", None)


def test_an_interrupted_round_is_told_of_conflicts_that_have_no_markers(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.world.edit({"logo": b"\0 1"})

    def script(root: Path) -> None:
        (root / "logo").write_bytes(b"\0 2")
        (root / "old.py").unlink()
        (root / "b.py").write_bytes(b"x = 2\n")

    agent.interrupt_round(script)
    agent.world.edit({"logo": b"\0 3", "old.py": b"y = 2\n", "b.py": None})
    assert agent.do_round(read) is AnswerKind.LANDED
    assert "conflicts, marked as git does: b.py, logo, old.py. Resolve" in agent.told


def test_an_interrupted_round_is_told_of_markers_that_it_has_not_seen(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))
    assert agent.do_round(write("two.py", two(1, 5))) is AnswerKind.LANDED
    agent.world.edit({"two.py": two(1, 6)})
    agent.interrupt_round(write("two.py", two(1, 7)))
    assert agent.do_round(write("two.py", two(1, 8))) is AnswerKind.LANDED
    assert "conflicts, marked as git does: two.py. Resolve" in agent.told


def unavailable_once(agent: Agent, call: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the next call to the workspace fail, as if Redis was away for a moment."""
    found = getattr(agent.world.log, call)

    async def fail(*asked: object) -> None:
        monkeypatch.setattr(agent.world.log, call, found)
        raise Unavailable("Redis", "it can't be reached", "See `convoy doctor`")

    monkeypatch.setattr(agent.world.log, call, fail)


def test_finished_work_is_proposed_when_redis_is_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(editing, "READ_SECONDS", (0, 0))
    agent = Agent(tmp_path)
    unavailable_once(agent, "versions", monkeypatch)
    assert agent.do_round(lambda root: (root / "a.py").write_text("x = 10\n")) is AnswerKind.LANDED


def test_an_agent_works_on_without_redis_and_gets_its_news_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = Agent(tmp_path)
    work = agent.begin(read)
    read(work.checkout.path)
    agent.world.edit({"config.py": b"LIMIT = 99\n"})
    unavailable_once(agent, "changes", monkeypatch)
    assert follow(work) == ""
    assert "config.py" in follow(work)


def test_a_round_that_can_t_begin_keeps_the_draft_of_the_one_before(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = Agent(tmp_path)
    agent.do_round(lambda root: (root / "a.py").write_text("x = 10\n"))
    work = agent.begin(read)
    unavailable_once(agent, "changes", monkeypatch)
    with pytest.raises(Unavailable):
        asyncio.run(work.complete(agent.former))
    asyncio.run(work._store_draft())  # there is no writer: it would fail


def test_a_rebased_draft_keeps_newer_edits_that_its_agent_has_not_read(tmp_path):
    agent = Agent(tmp_path)
    agent.interrupt_round(write("two.py", two(2, 1)))
    agent.world.edit({"two.py": two(1, 2)})
    agent.former, conflicts, changed = asyncio.run(agent.place.checkouts.rebase(agent.former, "w", 1))
    assert (conflicts, changed) == ({}, ["two.py"])
    assert agent.do_round(write("two.py", two(3, 1))) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


def begin_after(tmp_path, script):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    work = agent.begin(lambda root: None)
    as_agent(work.checkout, script)
    return agent, work


def test_an_agent_that_keeps_its_stash_is_sent_back_and_then_fails(tmp_path):
    _, work = begin_after(tmp_path, "echo x > half; git stash -u; c rest")
    with pytest.raises(AgentError, match=r"half \(in stash@\{0\}\).*--diff"):
        asyncio.run(work.complete(None))
    assert "git stash drop" in work.run.told


def test_a_return_to_an_outdated_branch_undoes_nothing(tmp_path):
    agent, work = begin_after(tmp_path, "c mine; git switch -c try")
    agent.world.edit({"theirs": b"1\n"})
    follow(work)
    as_agent(work.checkout, "git switch main; git branch -D try")
    agent.world.edit({"later": b"1\n"})
    follow(work)
    work.run.script = lambda root: (
        "`git merge" in work.run.told and as_agent(work.checkout, work.run.told.split("`")[1])
    )
    assert [edit.path for edit in asyncio.run(work.complete(None)).edits] == ["mine"]


def test_an_agent_resolves_a_conflict_with_what_it_had_not_read(tmp_path):
    def script(root):
        is_told = "a.py: others had changed it" in work.run.told
        if is_told:
            assert (root / "a.py").read_bytes().startswith(b"<<<<<<< yours\n")
        (root / "a.py").write_bytes(b"x = 5\n" if is_told else b"x = 3\n")

    agent = Agent(tmp_path)
    work = agent.begin(script)
    agent.world.edit({"a.py": b"x = 2\n"})
    follow(work)
    assert [edit.content for edit in asyncio.run(work.complete(None)).edits] == [b"x = 5\n"]
