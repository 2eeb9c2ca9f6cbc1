"""The gate's queue, its batches, and the results of its checks, as the workspace's fold keeps them."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.parts.gate_records import (
    Basis,
    CacheMisled,
    CheckBegun,
    CheckEnded,
    CheckFailed,
    CheckOutcome,
    CheckProgress,
    GateConfigured,
    GateSettings,
    HeadChecked,
    Stamp,
)
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.proposals import Close, Terms, Void
from codeconvoy.schemas.workspace.gate import MAX_MISLED_JOBS
from codeconvoy.schemas.workspace.landing import IGNORED, MAX_MERGES, Verdict
from codeconvoy.schemas.workspace.state import GateState, QueueEntry, Round
from tests.support.samples.workspaces import ProposalLog, edit, proposed, record

SETTINGS = GateSettings(seconds=60)
GATED = Terms(is_gated=True, strategies=(Strategy.THREE_WAY, Strategy.REWORK))


class GatedLog(ProposalLog):
    """A workspace with a gate. Each task edits the file of its name."""

    def __init__(self, *payloads, changes=0):
        super().__init__({"a": b"0", "b": b"0"})
        self.workspace = replace(
            self.workspace, base=replace(self.workspace.base, gate=SETTINGS), changes=changes
        )
        for payload in payloads:
            self.add(record(payload))

    @property
    def gate(self):
        return self.workspace.gate

    def offer(self, task, base=b"0", job="j", **fields):
        return self.add(
            record(replace(proposed(edit(task, base, b"new")), terms=GATED, **fields), task, job=job)
        )

    def dequeue(self, task, **fields):
        return self.offer(task, dequeues=self.workspace.round(task).queued, **fields)


def stamp(position=1, size=1, head=0, batch="batch", **fields):
    return Stamp(head=head, batch=batch, position=position, size=size, **fields)


def passed(head, **fields):
    return HeadChecked(head=head, passed=True, **fields)


def failed(head, **fields):
    return HeadChecked(head=head, passed=False, output="output", cause="cause", **fields)


def begun(run_id, **fields):
    return CheckBegun(run_id=run_id, head=0, **fields)


def test_a_proposal_joins_the_queue_once():
    log = GatedLog()
    waiting = Round(job_id="j", number=1, queued=1)
    assert log.offer("a") == Verdict(queued=waiting)
    assert log.offer("a") == Verdict(queued=waiting, is_repeat=True)
    assert log.dequeue("a") == IGNORED
    assert log.gate.queue == (QueueEntry(job_id="j", task_id="a", round=1, proposal=1, since=0),)


def test_only_an_agents_change_in_a_workspace_with_a_gate_is_queued():
    assert GatedLog().offer("a", commit="c").changed
    assert GatedLog().add(record(replace(proposed(), terms=GATED))).answer.kind is AnswerKind.LANDED
    assert ProposalLog().add(record(replace(proposed(edit("a", None, b"0")), terms=GATED))).changed


def test_a_taken_name_is_refused_before_it_costs_a_check():
    assert GatedLog().offer("A", base=None).answer.kind is AnswerKind.REFUSED


def test_a_batch_lands_in_its_order_and_only_its_end_is_green():
    log = GatedLog()
    log.offer("a")
    log.offer("b")
    assert log.dequeue("b", stamp=stamp(2, 2)) == IGNORED
    assert log.dequeue("a", stamp=stamp(1, 2)).changed
    assert log.gate.green is None
    assert log.dequeue("b", stamp=stamp(2, 2, batch="other")) == IGNORED
    assert log.dequeue("b", stamp=stamp()) == IGNORED
    assert log.dequeue("b", stamp=stamp(2, 2, is_fresh=True)).changed
    assert log.gate == GateState(green=2, fresh=2)


def test_a_verdict_counts_only_for_the_queued_proposal_and_the_present_head():
    log = GatedLog()
    log.offer("a")
    assert log.offer("b", stamp=stamp()) == IGNORED
    assert log.offer("a", stamp=stamp(), dequeues=7) == IGNORED
    for head, proposal in ((1, 1), (0, 7)):
        assert log.add(record(CheckFailed(head=head, proposal=proposal, output=""), "a")) == IGNORED


@pytest.mark.parametrize(
    ("basis", "kind"), [(Basis.PASSED, AnswerKind.LANDED), (Basis.UNCHECKED, AnswerKind.REFUSED)]
)
def test_a_risky_merge_never_lands_unchecked(basis, kind):
    log = GatedLog()
    assert log.offer("a", rules=("parameters",)).queued
    assert log.dequeue("a", rules=("parameters",), stamp=stamp(basis=basis)).answer.kind is kind


@pytest.mark.parametrize(
    ("details", "is_cause_the_reason"),
    [
        ({"is_overdue": True, "is_free": True, "is_early": True}, False),
        ({"failed_tests": FailedTests(names=("test_a",), count=1)}, False),
        ({"is_head_red": True}, True),
        ({"misses_quota": True, "has_revealed": True}, True),
    ],
)
def test_a_failed_check_sends_a_merged_proposal_back_with_its_details(details, is_cause_the_reason):
    log = GatedLog()
    log.propose(edit("a", b"0", b"1"))
    offset = log.offer("a", base=b"1", merge=log.offer("a").conflict.merge).queued.queued
    verdict = log.add(
        record(CheckFailed(head=1, proposal=offset, output="output", cause="cause", **details), "a")
    )
    reason = verdict.answer.reason
    assert verdict == Verdict(
        Answer(
            kind=AnswerKind.SENT_BACK,
            change=1,
            reason=reason,
            check_output="output",
            check_cause="cause",
            **details,
        )
    )
    assert (reason == "cause", log.gate.queue) == (is_cause_the_reason, ())


def test_a_proposal_that_others_pass_in_the_queue_is_merged_again_but_not_for_ever():
    log = GatedLog()
    log.offer("a")
    for number in range(1, MAX_MERGES + 1):
        old = b"%d" % (number - 1)
        new = b"%d" % number
        log.propose(edit("a", old, new), round_=number)
        conflict = log.dequeue("a", base=old).conflict
        assert (conflict.proposal, conflict.merge.number, log.gate.queue) == (1, number, ())
        assert log.offer("a", base=new, merge=conflict.merge).queued
    log.propose(edit("a", new, b"last"), task="last")
    verdict = log.dequeue("a", base=new)
    assert verdict.answer.strategies == verdict.conflict.next == (Strategy.REWORK,)


@pytest.mark.parametrize("end", [Void(reason="stopped"), Close(number=1)])
def test_a_proposal_leaves_the_queue_with_the_runs_that_contain_it(end):
    log = GatedLog(begun("both", tasks=("a", "b")), begun("other", tasks=("b",)))
    log.offer("a")
    log.offer("b", job="other")
    log.add(record(end, "a"))
    assert [entry.task_id for entry in log.gate.queue] == ["b"]
    assert [run.run_id for run in log.gate.running] == ["other"]


def red(head, **fields):
    return GateState(red=head, red_output="output", red_cause="cause", **fields)


@pytest.mark.parametrize(
    ("checks", "expected"),
    [
        ([passed(-1), passed(3)], GateState()),
        ([passed(0, is_fresh=True)], GateState(green=0, fresh=0)),
        ([passed(2, is_fresh=True), passed(1, is_fresh=True)], GateState(green=2, fresh=2)),
        ([failed(0)], red(0)),
        ([failed(1), passed(1)], GateState(green=1)),
        ([passed(1), failed(1)], red(1, green=1)),
        ([failed(2), passed(1)], red(2, green=1)),
        ([passed(2), failed(1)], GateState(green=2)),
        ([failed(2, is_excused=True), failed(1, is_excused=True)], red(2, excused=2)),
    ],
)
def test_a_check_of_an_earlier_head_overrules_no_later_one(checks, expected):
    assert GatedLog(*checks, changes=2).gate == expected


@pytest.mark.parametrize(
    ("gate", "publishable", "is_green"),
    [
        (GateState(excused=1), None, False),
        (GateState(green=1), 1, True),
        (red(1, green=1), 1, False),
        (red(2, green=1, excused=2), 2, True),
    ],
)
def test_the_branch_gets_green_and_excused_changes(gate, publishable, is_green):
    assert (gate.publishable, gate.is_green_at(1)) == (publishable, is_green)


@pytest.mark.parametrize(
    ("replaces_check", "commands", "fresh"), [(True, ("test", "install"), None), (False, ("", None), 0)]
)
def test_new_settings_forget_a_failure_and_a_new_check_also_the_fresh_pass(replaces_check, commands, fresh):
    settings = GateSettings(seconds=5, prepare="install")
    log = GatedLog(
        passed(0, is_fresh=True),
        failed(0),
        GateConfigured(settings=settings, replaces_check=replaces_check, check="test"),
    )
    base = log.workspace.base
    assert (base.gate, (base.check, base.prepare), log.gate) == (
        settings,
        commands,
        GateState(green=0, fresh=fresh),
    )


def test_a_new_check_gives_a_workspace_no_gate():
    log = ProposalLog()
    log.add(record(GateConfigured(settings=SETTINGS, replaces_check=True, check="test")))
    assert (log.workspace.base.check, log.workspace.base.gate) == ("test", None)


def test_the_latest_jobs_that_caches_have_misled_are_kept_once():
    jobs = tuple(map(str, range(MAX_MISLED_JOBS + 1)))
    assert GatedLog(*(CacheMisled(job_id=job) for job in (*jobs, jobs[-1]))).gate.misled_jobs == jobs[1:]


def test_only_the_runs_of_the_latest_step_are_running_each_with_its_commands():
    log = GatedLog(
        begun("dead", step="earlier"),
        begun("a"),
        begun("b"),
        begun("b"),
        CheckProgress(run_id="a", commands=("lint",)),
    )
    assert [(run.run_id, run.commands) for run in log.gate.running] == [("a", ("lint",)), ("b", ())]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, GateState(runs=1, usual_seconds=9, latest_seconds=9)),
        ({"is_recheck": True}, GateState(runs=1)),
        ({"outcome": CheckOutcome.FAILED}, GateState(runs=1)),
        ({"outcome": CheckOutcome.CANCELLED}, GateState()),
        ({"is_remembered": True}, GateState(reused_passes=1)),
        (
            {"is_flaky": True, "failed_tests": ("t",)},
            GateState(runs=1, usual_seconds=9, latest_seconds=9, flaky=1, flaky_tests=("t",)),
        ),
    ],
)
def test_the_end_of_a_run_is_counted_once(fields, expected):
    ended = replace(CheckEnded(run_id="a", head=0, outcome=CheckOutcome.PASSED, seconds=9), **fields)
    assert GatedLog(begun("a"), ended).gate == GatedLog(begun("a"), ended, ended).gate == expected


def test_a_quicker_pass_lowers_the_latest_time_but_not_the_time_that_answers_depend_on():
    slow = CheckEnded(run_id="a", head=0, outcome=CheckOutcome.PASSED, seconds=108)
    gate = GatedLog(begun("a"), slow, begun("b"), replace(slow, run_id="b", seconds=30)).gate
    assert (gate.usual_seconds, gate.latest_seconds) == (108, 30)
