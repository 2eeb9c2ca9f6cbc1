"""Single decisions of a workspace's fold, each on a log of a few records."""

import msgspec
import pytest

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.proposals import (
    IN_GIT,
    UNKNOWN_START,
    Carried,
    Edit,
    Judged,
    MergeTry,
    Proposed,
    Terms,
    Unmerged,
)
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.workspace.landing import MAX_OVERTAKEN
from tests.support.samples.workspaces import ProposalLog, edit, entry, proposed, record

LAST = (Strategy.LAST_WRITER_WINS,)
MERGE = (Strategy.THREE_WAY,)


@pytest.mark.parametrize(
    ("of_job", "of_a", "of_b", "tried"),
    [
        (LAST, (), (), None),
        (LAST, MERGE, (), Strategy.THREE_WAY),
        (LAST, (), MERGE, Strategy.THREE_WAY),
        (MERGE, LAST, LAST, None),
        (MERGE, LAST, (), Strategy.THREE_WAY),
        (MERGE, LAST, (*MERGE, *LAST), Strategy.THREE_WAY),
    ],
)
def test_a_file_is_overwritten_only_if_its_own_strategies_say_so(
    of_job: tuple[Strategy, ...],
    of_a: tuple[Strategy, ...],
    of_b: tuple[Strategy, ...],
    tried: Strategy | None,
) -> None:
    log = ProposalLog({"a": b"0", "b": b"0"})
    log.propose(edit("a", b"0", b"1"), edit("b", b"0", b"1"), task="other")
    late = [
        msgspec.structs.replace(edit(path, b"0", b"2"), strategies=own)
        for path, own in (("a", of_a), ("b", of_b))
    ]
    verdict = log.propose(*late, strategies=of_job)
    if tried is None:
        assert verdict.answer is not None
        assert verdict.answer.kind is AnswerKind.LANDED
    else:
        assert verdict.conflict is not None
        assert verdict.conflict.merge.strategy is tried


@pytest.mark.parametrize(("began", "is_merged"), [(0, True), (UNKNOWN_START, False)])
def test_two_renames_of_one_file_are_merged_unless_the_log_is_older(began: int, is_merged: bool) -> None:
    log = ProposalLog({"a": b"0"})
    log.propose(edit("a", b"0", None), edit("b", None, b"0"), task="other")
    late = proposed(edit("a", b"0", None), edit("c", None, b"0"))
    verdict = log.add(record(msgspec.structs.replace(late, began=began)))
    assert (verdict.conflict is not None, "c" in log.holds) == (is_merged, not is_merged)


def test_a_content_that_only_git_has_is_not_looked_for_where_the_old_one_was() -> None:
    """It comes onto the log as soon as a job uses the file: not all workers can read the repository."""
    log = ProposalLog({"a": b"0"})
    log.propose(edit("a", b"0", b"1"))
    taken_in = Edit(path="a", base=entry(b"1"), result=entry(b"2"), found_at=1)
    log.add(record(Proposed(snapshot=1, edits=(taken_in,), commit="c", result=Worked()), "commit", job=""))
    assert log.workspace.file("a").entry == entry(b"2")
    assert log.workspace.file("a").offset == IN_GIT
    carried = (Carried(path="a", content=b"2"),)
    log.add(record(Proposed(snapshot=2, carried=carried, result=Worked()), "carry", job="k"))
    assert log.workspace.file("a").offset == 3


def test_a_merge_that_was_overtaken_waits_for_the_file_that_was_faster() -> None:
    """Merges of one file are made one after the other: in another file's line it would be overtaken again."""
    log = ProposalLog({"a": b"0", "b": b"0"})
    log.propose(edit("a", b"0", b"1"), task="one")
    log.propose(edit("a", b"0", b"2"), edit("b", b"0", b"2"))
    log.propose(edit("b", b"0", b"1"), task="two")
    merge = MergeTry(strategy=Strategy.THREE_WAY, number=1)
    overtaken = log.propose(edit("a", b"1", b"12"), edit("b", b"0", b"2"), merge=merge).conflict
    assert overtaken is not None
    assert (overtaken.merge.number, overtaken.files) == (2, ("b", "a"))


@pytest.mark.parametrize(("read_in", "is_stale"), [(0, True), (1, False)])
def test_a_file_that_was_read_before_it_moved_under_a_running_agent_is_stale(
    read_in: int, is_stale: bool
) -> None:
    log = ProposalLog({"a": b"0", "b": b"0"})
    log.propose(edit("a", b"0", b"1"), task="other")
    made = proposed(edit("b", b"0", b"1"), snapshot=1, consistency=Consistency.STRONG)
    read = Judged(path="a", snapshot=read_in)
    verdict = log.add(record(msgspec.structs.replace(made, earlier=(read,))))
    assert verdict.answer is not None
    assert verdict.answer.stale == (("a",) if is_stale else ())
    assert verdict.answer.kind is (AnswerKind.SENT_BACK if is_stale else AnswerKind.LANDED)


@pytest.mark.parametrize(
    ("after_rework", "is_last_round", "expected"),
    [
        ((Strategy.LAST_WRITER_WINS,), False, AnswerKind.SENT_BACK),
        ((Strategy.LAST_WRITER_WINS,), True, Strategy.LAST_WRITER_WINS),
        ((Strategy.THREE_WAY,), True, Strategy.THREE_WAY),
        ((Strategy.FIRST_WRITER_WINS,), True, AnswerKind.REFUSED),
        ((Strategy.HUMAN,), True, AnswerKind.SENT_BACK),
        ((), True, AnswerKind.SENT_BACK),
    ],
)
def test_what_is_listed_after_rework_is_tried_in_the_last_round(
    after_rework: tuple[Strategy, ...], is_last_round: bool, expected: AnswerKind | Strategy
) -> None:
    log = ProposalLog({"a": b"0"})
    log.propose(edit("a", b"0", b"1"), task="other")
    terms = Terms(strategies=(Strategy.REWORK, *after_rework), is_last_round=is_last_round)
    late = Proposed(snapshot=0, edits=(edit("a", b"0", b"2"),), terms=terms, result=Worked())
    verdict = log.add(record(late))
    if verdict.answer is not None:
        assert verdict.answer.kind is expected
    else:
        assert verdict.conflict is not None
        assert verdict.conflict.merge.strategy is expected


def test_a_strategy_whose_merges_come_too_late_makes_room_for_the_next_one() -> None:
    log = ProposalLog({"a": b"0"})
    log.propose(edit("a", b"0", b"0 0"), task="other")
    conflict = log.propose(edit("a", b"0", b"2"), strategies=(*MERGE, *LAST)).conflict
    for number in range(1, MAX_OVERTAKEN + 1):
        assert conflict is not None
        assert conflict.merge == MergeTry(strategy=Strategy.THREE_WAY, number=number)
        log.propose(edit("a", b"0 %d" % (number - 1), b"0 %d" % number), task=f"faster {number}")
        conflict = log.propose(edit("a", b"0 %d" % (number - 1), b"2"), merge=conflict.merge).conflict
    assert conflict is not None
    assert conflict.merge.strategy is Strategy.LAST_WRITER_WINS
    assert [one.reason for one in conflict.tried] == ["5 merges were overtaken by other changes"]


def test_a_file_that_changed_while_another_was_merged_is_not_overwritten() -> None:
    log = ProposalLog({"a": b"0", "b": b"0"})
    log.propose(edit("a", b"0", b"1"), task="other")
    in_a = msgspec.structs.replace(edit("a", b"0", b"2"), strategies=(*MERGE, *LAST))
    mine = proposed(in_a, edit("b", b"0", b"2"), strategies=(*MERGE, Strategy.HUMAN))
    log.add(record(mine))
    log.propose(edit("b", b"0", b"1"), task="third")
    conflict = log.add(record(Unmerged(merge=MergeTry(strategy=MERGE[0], number=1), reason="clash"))).conflict
    assert conflict is not None
    assert conflict.merge.strategy is Strategy.LAST_WRITER_WINS
    answer = log.add(record(msgspec.structs.replace(mine, merge=conflict.merge))).answer
    assert answer is not None
    assert (answer.kind, answer.strategies) == (AnswerKind.SENT_BACK, (Strategy.HUMAN,))
    assert log.holds["b"] == entry(b"1")


def test_what_is_left_to_try_is_told_by_the_file_in_conflict() -> None:
    log = ProposalLog({"a": b"0"})
    log.propose(edit("a", b"0", b"1"), task="other")
    own = msgspec.structs.replace(edit("a", b"0", b"2"), strategies=(Strategy.REWORK, Strategy.HUMAN))
    answer = log.propose(own, strategies=(Strategy.FIRST_WRITER_WINS,)).answer
    assert answer is not None
    assert answer.strategies == (Strategy.REWORK, Strategy.HUMAN)
