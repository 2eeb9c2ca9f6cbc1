"""The debug log has a line for each decision, and no content of a file."""

import asyncio
import logging
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.parts.gate_records import (
    CheckEnded,
    CheckFailed,
    CheckOutcome,
    GateSettings,
    Stamp,
)
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.proposals import (
    ClaimKind,
    Close,
    FilesClaimed,
    FilesReleased,
    MergeTry,
    Terms,
    Unmerged,
    Void,
)
from codeconvoy.schemas.results import Checked, Worked
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck, CheckFailure
from codeconvoy.workers.consumers.detector.conflict_detector import Detector
from codeconvoy.workers.consumers.gate.memory import MAX_BATCH
from codeconvoy.workers.runtime.bus.protocol import Record
from tests.support.agents.agent_rounds import Agent, two
from tests.support.samples.git_repos import git, repository
from tests.support.samples.workspaces import WORKSPACE, ProposalLog, edit, proposed, record
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.git_world import GitWorld
from tests.support.worlds.job_world import EDITS_ONLY
from tests.support.worlds.memory_fleet import CODEC, MemoryFleet, replacing

SECRET = "hunter2"
TERMS = Terms(
    takes_turns=True, is_gated=True, strategies=(Strategy.THREE_WAY, Strategy.STRUCTURAL, Strategy.REWORK)
)
THREE_WAY = MergeTry(strategy=Strategy.THREE_WAY, number=1)
STRUCTURAL = MergeTry(strategy=Strategy.STRUCTURAL, number=2)


class ExplainedLog(ProposalLog):
    """A workspace with a gate, in which another task has changed the file f."""

    def __init__(self):
        super().__init__({"f": b"0"})
        self.propose(edit("f", b"0", b"1"), task="first")
        base = replace(self.workspace.base, gate=GateSettings(seconds=60))
        self.workspace = replace(self.workspace, base=base)

    def explain(self, payload, task="t", round_=1):
        added = record(payload, task, round_)
        read = Record("proposals", 0, len(self.records), WORKSPACE, CODEC.encode(added))
        lines = list(Detector(CODEC, Topics()).explain(self.workspace, read))
        self.add(added)
        assert SECRET not in str(lines)
        return [line.removeprefix("workspace=w").lstrip(": ") for line in lines]


def change(snapshot, **fields):
    made = proposed(edit("f", str(snapshot).encode(), SECRET.encode()), snapshot=snapshot)
    fields = {"terms": TERMS, "result": Worked(summary=SECRET), **fields}
    return replace(made, summary=SECRET, message=SECRET, **fields)


def test_a_conflict_can_be_followed_through_merges_a_claim_and_the_gate():
    log = ExplainedLog()
    assert log.explain(change(0)) == [
        "task=t round=1: proposed edits of ['f'], made on top of change 0;"
        " the strategy three_way will try to merge ['f'] with the changes [1]"
    ]
    assert log.explain(Unmerged(merge=THREE_WAY, reason=SECRET, paths=("f",))) == [
        "task=t round=1: the strategy three_way has left ['f'] unmerged;"
        " the strategy structural will try to merge ['f']"
    ]
    [line] = log.explain(Unmerged(merge=STRUCTURAL, reason=SECRET, paths=("f",)))
    assert line.endswith("the strategy structural has left ['f'] unmerged; outcome: sent_back")
    claim = FilesClaimed(paths=("f",), title=SECRET, tests=(SECRET,))
    log.explain(claim, "rival")
    [line] = log.explain(claim, round_=2)
    assert line.endswith("asked for a claim on ['f']; waits for the claim of task rival")
    assert len(log.explain(replace(claim, is_repeat=True), round_=2)) == 1, "no grant is logged again"
    assert log.explain(FilesReleased(), "rival") == ["task=t round=2: now holds the claim on ['f']"]
    [line] = log.explain(change(1), round_=2)
    assert line.endswith("; queued for the gate")
    stamp = Stamp(head=1, batch="b", position=1, size=1)
    [line] = log.explain(change(1, dequeues=9, stamp=stamp), round_=2)
    assert line.endswith("the gate admits the edits on top of change 1 (check: passed); landed as change 2")


def test_a_file_that_is_only_reserved_names_no_change():
    log = ExplainedLog()
    log.explain(FilesClaimed(paths=("f",), kind=ClaimKind.RESERVE), "rival")
    [line] = log.explain(change(1))
    assert line.endswith("will try to merge ['f']")


def test_a_failure_at_the_gate_is_logged_once_and_without_output():
    log = ExplainedLog()
    log.explain(change(1))
    ended = CheckEnded(
        run_id="r", head=1, tasks=("t",), outcome=CheckOutcome.FAILED, output=SECRET, failed_tests=(SECRET,)
    )
    assert log.explain(ended, "") == ["the check ran on change 1 plus the edits of the tasks ['t']: failed"]
    tests = FailedTests(names=(SECRET,), count=1)
    failed = CheckFailed(
        head=1, proposal=2, output=SECRET, cause=SECRET, failed_tests=tests, misses_quota=True
    )
    start = "task=t round=1: the gate rejects the edits on top of change 1; "
    assert log.explain(failed) == [start + "outcome: sent_back"]
    assert log.explain(failed) == [start + "ignored, since the record is late or repeated"]


def test_each_task_of_the_largest_batch_is_named():
    tasks = tuple(f"task-{number}" for number in range(MAX_BATCH))
    ended = CheckEnded(run_id="r", head=1, tasks=tasks, outcome=CheckOutcome.PASSED, is_recheck=True)
    [line] = ExplainedLog().explain(ended, "")
    assert line.startswith("a check that decides no landing")
    assert tasks[-1] in line


def test_the_end_of_a_job_does_not_show_in_the_search_for_its_tasks():
    assert ExplainedLog().explain(Close(number=1, tasks=("t",)), "") == []


WEAKENED = (CheckFinding(kind=FindingKind.SKIPPED, name=SECRET, reason=SECRET),)


@pytest.mark.parametrize(
    ("payload", "shown"),
    [
        (change(1, terms=replace(TERMS, protect=("f",))), "outcome: refused (protect"),
        (change(1, terms=replace(TERMS, has_failed_check=True), weakened=WEAKENED), "outcome: sent_back"),
        (CheckFailed(head=1, proposal=2, output=SECRET, is_free=True), "which costs no round"),
        (Void(reason=SECRET, check_cause=SECRET), "the round is given up"),
        (proposed(result=Checked(passed=False, executed=True, exit_code=1, detail=SECRET)), "without edits"),
    ],
)
def test_only_the_reasons_of_the_fold_are_quoted(payload, shown):
    assert shown in ExplainedLog().explain(payload)[0]


def test_the_reason_of_a_merge_is_not_quoted_if_a_proposal_ends_the_round():
    log = ExplainedLog()
    terms = Terms(strategies=(Strategy.THREE_WAY, Strategy.LAST_WRITER_WINS))
    log.explain(change(0, terms=terms))
    log.explain(Unmerged(merge=THREE_WAY, reason=SECRET))
    overwriting = MergeTry(strategy=Strategy.LAST_WRITER_WINS, number=2)
    [line] = log.explain(change(0, terms=Terms(strategies=(Strategy.THREE_WAY,)), merge=overwriting))
    assert line.endswith("the strategy last_writer_wins has merged the edits; outcome: sent_back")


@pytest.mark.extended
def test_a_turn_that_fails_the_check_is_logged_without_the_output(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "codeconvoy")
    agent = Agent(tmp_path)
    failure = CheckFailure("test", CommandOutcome(CheckOutcome.FAILED, SECRET, cause=SECRET))
    with patch.object(AgentCheck, "failure", AsyncMock(side_effect=[failure, None])):
        agent.do_round(lambda root: (root / "b.py").write_text(f"x = {SECRET!r}\n"))
    line = (
        f"task={agent.task.task_id} round=1: the edits go back to the agent before they are proposed"
        " (reason: check); the agent began on change 0, and its files are at change 0"
    )
    assert caplog.messages == [repr(line)]


@pytest.mark.extended
def test_an_overwrite_is_logged_with_the_change_that_it_would_undo(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "codeconvoy")
    agent = Agent(tmp_path)
    agent.interrupt_round(lambda root: (root / "b.py").write_text("x = 2\n"))
    agent.world.edit({"two.py": two(3, 1)})
    agent.do_round(lambda root: (root / "two.py").write_bytes(two(2, 1)))
    [line] = caplog.messages
    assert "(reason: conflict)" in line
    assert line.endswith("its files are at change 1; its two.py would undo the changes [1]'")


@pytest.mark.extended
def test_each_change_is_logged_with_its_own_commit(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "codeconvoy")
    repo = repository(tmp_path / "repo", {"a": b"0"})
    world = GitWorld(repo)
    world.imported("a")
    world.edit({"a": b"1"})
    world.edit({"a": b"2"})
    world.publish()
    world.publish()
    commits = git(repo, "rev-list", "--reverse", "main..out").split()
    assert [line.partition(": change ")[2] for line in caplog.messages] == [
        f"{number} is in commit {commit} of out'" for number, commit in enumerate(commits, 1)
    ]


@pytest.mark.extended
def test_a_fleet_logs_a_task_up_to_its_commit(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "codeconvoy")
    repo = repository(tmp_path / "repo", {"a": b"old\n"})
    tasks = (TaskSpec(role="author", path="a"),)
    job = JobSpec(repository=str(repo), workspace="w", goal=SECRET, tasks=tasks, pipeline=EDITS_ONLY)

    async def run():
        fleet = MemoryFleet({"author": replacing(b"old", SECRET.encode())}, tmp_path / "cache")
        async with asyncio.timeout(WAIT_SECONDS), fleet.running():
            return await fleet.do("job", job)

    states = asyncio.run(run()).tasks
    [task_id] = (task_id for task_id, state in states.items() if state.task.role == "author")
    landed, committed = (line for line in caplog.messages if f"task={task_id}" in line)
    assert "landed as change 1" in landed
    assert "change 1 is in commit" in committed
    assert SECRET not in caplog.text
