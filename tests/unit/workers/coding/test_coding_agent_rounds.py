"""The rounds of an agent's task: what it knows from earlier ones, and what outages leave of them."""

import asyncio
import subprocess
from pathlib import Path
from shutil import rmtree
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds import editing
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck, CheckFailure
from codeconvoy.workers.coding.wording.messages import hook_message
from tests.support.agents.agent_rounds import Agent, Script, offered, two
from tests.support.worlds.checkout_world import as_agent, shell


def from_memory(first: int) -> Script:
    """Write `two.py` without the change of others, and with it only in a further turn."""
    versions = [two(first, 1), two(first, 2)]
    return lambda root: (root / "two.py").write_bytes(versions.pop(0))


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
    assert "Read again those of their files" in agent.told
    assert "\n- edit config.py, old.py\n  changed: config.py; deleted: old.py" in agent.told
    assert answer is (AnswerKind.LANDED if reads_again else AnswerKind.SENT_BACK)


def test_an_agent_s_own_change_is_no_news_to_it(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    assert agent.do_round(lambda root: (root / "a.py").write_text("x = 10\n")) is AnswerKind.LANDED
    assert agent.do_round(lambda root: (root / "b.py").write_text("x = 10\n")) is AnswerKind.LANDED
    assert "of others" not in agent.told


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
    assert agent.do_round(from_memory(3)) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


def test_a_tool_that_edits_a_file_shows_its_agent_nothing_of_what_others_have_changed(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))
    assert agent.do_round(write("two.py", two(2, 1))) is AnswerKind.LANDED
    agent.world.edit({"two.py": two(2, 2)})

    def patch(root: Path) -> None:
        file = root / "two.py"
        file.write_bytes(file.read_bytes().replace(b"first = 2", b"first = 3"))

    assert agent.do_round(patch) is AnswerKind.LANDED
    assert agent.do_round(from_memory(4)) is AnswerKind.LANDED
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
    assert agent.do_round(from_memory(1)) is AnswerKind.LANDED
    assert agent.content("two.py") == two(1, 2)


def test_what_others_had_changed_before_a_round_landed_is_kept_too(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))

    def overtaken(root: Path) -> None:
        read(root)
        (root / "a.py").write_text("x = 10\n")
        agent.world.edit({"two.py": two(1, 2)})

    assert agent.do_round(overtaken) is AnswerKind.LANDED
    assert agent.do_round(from_memory(3)) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


def test_edits_that_were_merged_with_an_agent_s_own_are_news_to_it(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    land_merged(agent)
    assert agent.content("two.py") == two(2, 2)
    agent.interrupt_round(lambda root: None)
    assert agent.do_round(write("a.py", b"x = 10\n")) is AnswerKind.LANDED
    assert "\n- edit two.py\n  two.py\n" in agent.told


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


def test_conflicts_without_markers_undo_nothing_until_the_agent_decides(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork(), terms=Terms())
    agent.world.edit({"logo": b"\0 1"})

    def script(root: Path) -> None:
        (root / "logo").write_bytes(b"\0 2")
        (root / "old.py").unlink()
        (root / "b.py").write_bytes(b"x = 2\n")

    agent.interrupt_round(script)
    agent.world.edit({"logo": b"\0 3", "old.py": b"y = 2\n", "b.py": None})
    with pytest.raises(AgentError, match=r"it left b\.py~yours, logo~yours"):
        agent.do_round(read)
    assert agent.do_round(lambda root: shell(root, "mv logo~yours logo; rm b.py~yours")) is AnswerKind.LANDED
    assert all(path in agent.told.partition("These changes")[0] for path in ("b.py", "logo", "old.py"))
    assert [agent.content(path) for path in ("logo", "old.py", "b.py")] == [b"\0 2", b"y = 2\n", None]
    assert [(one.path, one.is_undone) for one in agent.former.proposal.payload.result.overlaps] == [
        ("logo", True)
    ]


def test_an_interrupted_round_is_asked_the_question_that_it_has_not_seen(tmp_path: Path) -> None:
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, terms=Terms(consistency=Consistency.EVENTUAL))
    assert agent.do_round(write("two.py", two(1, 5))) is AnswerKind.LANDED
    agent.world.edit({"two.py": two(1, 6)})
    agent.interrupt_round(write("two.py", two(1, 7)))
    assert agent.do_round(write("two.py", two(1, 8))) is AnswerKind.LANDED
    assert "+last = 6" in agent.told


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
    assert offered(work) == ""
    assert "config.py" in offered(work)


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


def test_a_draft_of_another_workspace_keeps_what_is_new_in_this_one(tmp_path):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(write("two.py", two(2, 1)))
    agent.world.edit({"two.py": two(1, 2), "new.py": b"n = 1\n"})
    # The log in memory answers for every name.
    agent.former = replace(agent.former, proposal=replace(agent.former.proposal, workspace="merged"))
    agent.former, conflicts, changed = asyncio.run(agent.place.checkouts.rebase(agent.former, "w", 1))
    assert (conflicts, changed, agent.former.proposal.payload.began) == ({}, ["two.py"], 1)
    assert agent.do_round(from_memory(3)) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


def move_draft(agent):
    agent.former = replace(agent.former, proposal=replace(agent.former.proposal, workspace="merged"))
    newest = agent.world.log.workspace.changes
    agent.former = asyncio.run(agent.place.checkouts.rebase(agent.former, "w", newest)).draft
    agent.task = replace(agent.task, task_id="follow-up", work=EditWork(continues=(agent.task.task_id,)))


def test_a_follow_up_in_another_workspace_keeps_the_work_of_others_in_its_own_files(tmp_path):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(write("two.py", two(2, 1)))
    agent.world.edit({"two.py": two(1, 2)})
    assert agent.do_round(lambda root: None) is AnswerKind.LANDED
    move_draft(agent)
    assert agent.do_round(from_memory(3)) is AnswerKind.LANDED
    assert agent.content("two.py") == two(3, 2)


def test_a_second_follow_up_in_another_workspace_may_rewrite_the_work_of_the_first_job(tmp_path):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.do_round(write("two.py", two(2, 1)))
    agent.task = replace(agent.task, task_id="second", work=EditWork(continues=(agent.task.task_id,)))
    agent.do_round(write("a.py", b"x = 2\n"))
    move_draft(agent)
    assert agent.do_round(write("two.py", two(3, 1))) is AnswerKind.LANDED
    assert (agent.content("two.py"), agent.former.proposal.payload.result.overlaps) == (two(3, 1), ())


def begin_after(tmp_path, script):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    work = agent.begin(lambda root: None)
    as_agent(work.checkout, script)
    return agent, work


@pytest.mark.extended
def test_an_agent_that_keeps_its_stash_is_sent_back_and_then_fails(tmp_path):
    _, work = begin_after(tmp_path, "echo x > half; git stash -u; c rest")
    with pytest.raises(AgentError, match=r"half \(in stash@\{0\}\).*--diff"):
        asyncio.run(work.complete(None))
    assert "git stash drop" in work.run.told


@pytest.mark.extended
@pytest.mark.parametrize("make", ["git worktree add", "git clone ."])
@pytest.mark.parametrize("applies", [True, False])
def test_work_elsewhere_is_named_once_and_a_retry_applies_or_reports_it(tmp_path, make, applies):
    agent, work = begin_after(
        tmp_path, f"{make} ../outside/w; printf '\\351\\n' > ../outside/w/code; touch plan"
    )
    turns = []
    work.run.script = turns.append
    with pytest.raises(AgentError, match=r"outside its checkout: code \(in \w+ /.*/w\).*--diff") as raised:
        asyncio.run(work.complete(None))
    assert (len(turns), raised.value.retryable) == (2, False)
    assert f"git -C {work.checkout.path} apply /library/your-edits.patch\n" in work.run.told
    work.tools.redact = str
    work.tools.writer = SimpleNamespace(
        record=lambda task, payload: agent.world.record(payload, task.task_id)
    )
    agent.former = asyncio.run(work.collect_draft(is_last=True))
    rmtree(tmp_path / "outside")
    agent.library.clear()

    def apply(root):
        subprocess.run(
            ["git", "apply"], input=agent.library["/library/your-edits.patch"], cwd=root, check=True
        )

    if not applies:  # a second failure must not drop the patch
        again = agent.begin(lambda root: None)
        again.tools.redact = str
        again.tools.writer = work.tools.writer
        asyncio.run(again.complete(agent.former))
        agent.former = asyncio.run(again.collect_draft(is_last=True))
    assert agent.do_round(apply if applies else lambda root: None) is AnswerKind.LANDED
    assert "lacks your edits of these files: code (in " in agent.told
    caveats = agent.former.proposal.payload.result.report.caveats
    if applies:
        assert (agent.content("code"), agent.content("plan")) == (b"\351\n", b"")
        assert caveats == ()
    else:
        assert caveats == ("Earlier edits of code are left out: the agent did not apply them.",)


@pytest.mark.parametrize(
    ("session", "confirmed", "confirms"), [("s", 7, True), ("s", 8, True), ("", 0, False)]
)
def test_only_a_conversation_confirms_merges_however_many(tmp_path, session, confirmed, confirms):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, work=replace(agent.task.work, confirmations=(0,) * confirmed))
    editing = agent.begin(lambda root: (root / "b.py").write_text("x = 2\n"))
    editing.run.conversation.session_id = session
    assert asyncio.run(editing.complete(None)).confirms_merges is confirms


def test_an_agent_learns_why_a_clean_merge_was_refused(tmp_path):
    function = b"def total():\n    return %d\n"
    agent = Agent(tmp_path)
    agent.interrupt_round(write("two.py", two(1, 1) + function % 1))
    agent.world.edit({"two.py": function % 2 + two(1, 1)})
    agent.do_round(write("two.py", function % 3 + two(1, 1)))
    assert "would break two.py (both sides add" in agent.told


def test_a_draft_keeps_the_flaw_of_a_merge_without_markers(tmp_path):
    body = b"x = 1\ny = 2\n"
    agent = Agent(tmp_path, {"b.py": b"import math\n" + body})
    agent.interrupt_round(write("b.py", b"import math\n" + body + b"z = math.pi\n"))
    agent.world.edit({"b.py": body})
    editing = agent.begin(print)
    request = "Correct b.py (F821: Undefined name `math`)"
    assert asyncio.run(editing._opening.resume(agent.former)).count(request) == 1
    editing.tools.redact, editing.tools.writer = str, SimpleNamespace(record=lambda *_: agent.former.proposal)
    assert asyncio.run(editing.collect_draft()).objection.count(request) == 1


def test_a_merge_is_still_to_be_read_after_its_confirmation_was_stopped(tmp_path):
    source = b"def greet(name, title=None%s):\n    return name\n"
    agent = Agent(tmp_path, {"b.py": source % b""})
    agent.interrupt_round(write("b.py", source % b", loud=False"))
    agent.world.edit({"b.py": source % b", formal=False"})
    agent.task = replace(agent.task, work=replace(agent.task.work, confirmations=(1,)))
    editing = agent.begin(print)
    asyncio.run(editing._opening.resume(agent.former))
    editing.tools.redact, editing.tools.writer = str, SimpleNamespace(record=lambda *_: agent.former.proposal)
    assert "have both changed `greet` in b.py" in asyncio.run(editing.collect_draft()).objection


def test_a_long_refusal_of_a_hook_keeps_its_first_error():
    output = "ruff....Failed\n- hook id: ruff\n\na.py:1:1: F401 unused\n" + "other....Passed\n" * 1000
    assert "- hook id: ruff\na.py:1:1: F401 unused" in hook_message(output, ())


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_checkout_is_not_updated_under_a_program_that_has_ended(tmp_path, has_ended):
    agent = Agent(tmp_path)
    editing = agent.begin(lambda root: None)
    editing.run.calls = SimpleNamespace(failure=None, spent=None, waiting=None)
    editing.run.sync.install()
    editing.run.write_to_home(".convoy-sync/request", "")
    agent.world.edit({"b.py": b"x = 2\n"})
    asyncio.run(
        editing.run._pending_messages(editing._updates.follow_workspace, Progress(has_ended=has_ended))
    )
    assert editing.checkout.snapshot == (0 if has_ended else 1)


def test_a_round_reports_only_its_own_turns_that_failed_the_check(tmp_path):
    agent = Agent(tmp_path)
    failure = CheckFailure("test", CommandOutcome(CheckOutcome.FAILED))
    with patch.object(AgentCheck, "failure", AsyncMock(side_effect=[failure, failure, None, None])):
        agent.do_round(lambda root: (root / "b.py").write_text("x = 2\n"))
        assert agent.former.proposal.payload.result.failed_turns == 2
        agent.do_round(lambda root: (root / "b.py").write_text("x = 3\n"))
        assert agent.former.proposal.payload.result.failed_turns == 0


SIDE_EDIT = "git worktree add ../outside/w; echo side >> ../outside/w/a.py"
LEFT_OUT = "Earlier edits of a.py are left out: the agent did not apply them."


def draft_of(agent, work, **options):
    work.tools.redact = str
    work.tools.writer = SimpleNamespace(
        record=lambda task, payload: agent.world.record(payload, task.task_id)
    )
    return asyncio.run(work.collect_draft(**options))


def answer_reminder(work, script):
    scripts = iter(["true", script])
    work.run.script = lambda root: shell(root, next(scripts, "true"))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("before", "after", "caveats"),
    [
        ("true", "echo refined >> a.py", ()),
        ("echo first >> a.py", "echo refined >> a.py", ()),
        ("echo refined >> a.py", "true", (LEFT_OUT,)),
    ],
)
def test_a_leftover_worktree_fails_no_goal_whose_checkout_edits_its_files(tmp_path, before, after, caveats):
    agent, work = begin_after(tmp_path, f"{SIDE_EDIT}; {before}")
    answer_reminder(work, after)
    report = asyncio.run(work.complete(None)).result.report
    assert "The task fails if you leave" in work.run.told
    assert (report.caveats if report else ()) == caveats
    assert len(draft_of(agent, work, is_last=True).left_out) == len(caveats)


@pytest.mark.extended
def test_a_goal_with_a_file_only_in_a_worktree_fails_and_its_draft_has_no_file_twice(tmp_path):
    agent, work = begin_after(tmp_path, f"{SIDE_EDIT}; echo code > ../outside/w/new")
    answer_reminder(work, "echo refined >> a.py")
    with pytest.raises(AgentError, match=r"outside its checkout: new \("):
        asyncio.run(work.complete(None))
    assert [file.path for file in draft_of(agent, work, is_last=True).left_out] == ["new"]


@pytest.mark.extended
def test_a_checkpoint_looks_for_a_clone_if_the_conversation_has_grown_and_then_keeps_it(tmp_path):
    agent, work = begin_after(tmp_path, "true")
    draft_of(agent, work)
    as_agent(work.checkout, "git clone . ../outside/c; echo code > ../outside/c/new")
    assert not draft_of(agent, work).left_out, "an idle agent costs no search"
    (tmp_path / "home/.claude/projects/x/s.jsonl").write_text("{}\n")
    for _ in range(2):
        assert [file.path for file in draft_of(agent, work).left_out] == ["new"]


@pytest.mark.parametrize("has_copies", [True, False])
def test_a_model_call_counts_as_an_edit_only_beside_a_worktree_or_clone(tmp_path, has_copies):
    work = Agent(tmp_path).begin(lambda root: None)
    work.checkout.commits.has_copies = has_copies
    work.run.reporter = AsyncMock()
    work.run.calls.failure = None
    work.run._activity_of = lambda progress, collected: None
    work.run.reporter.store_checkpoint.side_effect = InterruptedError
    for tokens in (1, 2):
        work.run.calls.spent = SimpleNamespace(tokens_in=tokens)
        with pytest.raises(InterruptedError):
            asyncio.run(work.run._pending_messages(None, Progress(step="editing")))
    first, second = work.run.reporter.store_checkpoint.call_args_list
    assert (first != second) is has_copies


@pytest.mark.extended
def test_a_retry_that_changes_nothing_names_the_work_that_is_left_out(tmp_path):
    agent, work = begin_after(tmp_path, SIDE_EDIT)
    draft = draft_of(agent, work, is_last=True)
    rmtree(tmp_path / "outside")
    question = asyncio.run(agent.begin(lambda root: None).complete(draft)).result.question
    assert question.startswith("It changed nothing")
    assert f"{LEFT_OUT} Get its edits as a patch: convoy task show" in question


@pytest.mark.parametrize("is_rule", [True, False])
def test_only_a_rule_needs_neither_an_edit_nor_an_answer_once_the_work_has_landed(tmp_path, is_rule):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.do_round(write("a.py", b"x = 2\n"))
    message = UserMessage(number=1, text="Use cents", is_rule=is_rule)
    work = agent.begin(lambda root: work.run.inbox.take())
    work.run.inbox.messages = (message,)
    proposed = asyncio.run(work.complete(agent.former))
    assert ("You have changed no file" not in work.run.told) == is_rule
    assert not is_rule or proposed.result.summary == ""
