"""The conflict detector: what follows from each record of `proposals`, by its fold alone."""

from dataclasses import dataclass, field

import msgspec
import pytest

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.events import (
    ConflictDetected,
    ConflictResolved,
    ContextStale,
    Event,
    EventType,
    ResolutionFailed,
    ReviewSubmitted,
    Strategy,
)
from codeconvoy.schemas.job_facts import CloseAnswered, FactPayload, JobFact, MergeBegun, RoundAnswered
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.proposals import (
    Close,
    Judged,
    MergeTry,
    ProposalPayload,
    Proposed,
    Terms,
    Unmerged,
    Void,
)
from codeconvoy.schemas.results import Planned, Reviewed, Worked
from codeconvoy.schemas.tasks import MergeWork, Task
from codeconvoy.schemas.topics import Topics, file_key
from codeconvoy.schemas.workspace.landing import Verdict
from codeconvoy.workers.consumers.detector.answers import fact_of
from codeconvoy.workers.consumers.detector.conflict_detector import Detector
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from tests.support.samples.workspaces import WORKSPACE, ProposalLog, edit, entry, proposed, record

CODEC = Codec.create()
TOPICS = Topics()
THREE_WAY = MergeTry(strategy=Strategy.THREE_WAY, number=1)


@dataclass
class Loop:
    """The detector on the log of a workspace that begins with three files."""

    detector: Detector = field(default_factory=lambda: Detector(CODEC, TOPICS))
    offset: int = 0
    outputs: list[Outgoing] = field(default_factory=list)
    """Of the last record."""

    def __post_init__(self) -> None:
        self.state = self.detector.empty(WORKSPACE)
        self.add(*(one.payload for one in ProposalLog({"a": b"0", "b": b"0", "c": b"0"}).records), job="")

    def add(self, *payloads: ProposalPayload, task: str = "t", round_: int = 1, job: str = "j") -> None:
        for payload in payloads:
            value = CODEC.encode(record(payload, task, round_, job))
            read = Record(TOPICS.proposals, 0, self.offset, WORKSPACE, value)
            self.state, outputs = self.detector.step(self.state, read, 0)
            self.outputs, self.offset = list(outputs), self.offset + 1

    @property
    def events(self) -> list[Event]:
        found = [one for one in self.outputs if one.topic == TOPICS.events]
        events = [CODEC.decode(one.value, Event) for one in found]
        assert [one.key for one in found] == [file_key(WORKSPACE, event.file_path) for event in events]
        return events

    @property
    def facts(self) -> list[FactPayload]:
        return [fact.payload for fact in self.whole_facts]

    @property
    def whole_facts(self) -> list[JobFact]:
        return [CODEC.decode(one.value, JobFact) for one in self.outputs if one.topic == TOPICS.jobs]

    @property
    def tasks(self) -> dict[str, Task]:
        """By topic."""
        return {
            one.topic: CODEC.decode(one.value, Task)
            for one in self.outputs
            if one.topic.startswith("convoy.tasks.")
        }

    def answered(self) -> RoundAnswered:
        (fact,) = self.facts
        assert isinstance(fact, RoundAnswered)
        return fact


def test_a_change_is_an_event_of_each_file_and_one_answer() -> None:
    loop = Loop()
    loop.add(proposed(edit("a", b"0", b"1"), edit("b", b"0", None), edit("d", None, b"1"), reads=("c",)))
    changed, deleted, added = loop.events
    assert [event.event_type for event in loop.events] == [
        EventType.CODE_MODIFIED,
        EventType.FILE_DELETED,
        EventType.CODE_GENERATED,
    ]
    assert {event.change for event in loop.events} == {1}
    assert {event.proposal for event in loop.events} == {1}
    assert changed.event_id == ids.change_id(WORKSPACE, "a", 1)
    assert changed.causes == deleted.causes == added.causes == ()
    answered = loop.answered()
    assert (answered.answer.kind, answered.answer.change) == (AnswerKind.LANDED, 1)
    assert (answered.changed, answered.result, answered.proposal) == (("a", "b", "d"), Worked(), 1)
    assert not loop.tasks
    loop.add(proposed(edit("a", b"1", b"2"), snapshot=1), task="u")
    assert [event.causes for event in loop.events] == [(changed.event_id,)]


def test_the_kind_of_work_names_the_event() -> None:
    loop = Loop()
    kinds = list[EventType]()
    for number, made in enumerate((Worked(is_test=True), Worked(reverts="k"), Worked()), 1):
        content = b"%d" % number
        work = proposed(edit("a", b"%d" % (number - 1), content), snapshot=number - 1, result=made)
        loop.add(msgspec.structs.replace(work, commit="c" if number == 3 else ""), task=f"t{number}")
        kinds += [event.event_type for event in loop.events]
    assert kinds == [EventType.TEST_WRITTEN, EventType.CODE_REVERTED, EventType.FILE_IMPORTED]


def in_conflict(*strategies: Strategy, merger: str = "") -> tuple[Loop, Proposed]:
    """Two proposals of the same snapshot edit the same file: the second one, which is task t's."""
    loop = Loop()
    loop.add(proposed(edit("a", b"0", b"1")), task="other")
    terms = Terms(strategies=strategies, merger=merger, goal="Do it", deadline_seconds=7)
    late = msgspec.structs.replace(proposed(edit("a", b"0", b"2"), edit("b", b"0", b"2")), terms=terms)
    loop.add(late)
    return loop, late


def test_a_conflict_is_reported_and_merged_in_a_worker() -> None:
    loop, late = in_conflict(Strategy.THREE_WAY)
    (event,) = loop.events
    assert event.payload == ConflictDetected(strategy=Strategy.THREE_WAY, number=1)
    assert event.causes == (ids.change_id(WORKSPACE, "a", 1),)
    assert loop.facts == [
        MergeBegun(task_id="t", round=1, proposal=2, after=1, merge=THREE_WAY, files=("a",))
    ]
    task = loop.tasks["convoy.tasks.merge"]
    assert task.work == MergeWork(proposal=2, merge=THREE_WAY, files=("a",))
    assert (task.task_id, task.round, task.path, task.after) == ("t", 1, "a", 1)
    assert (task.goal, task.terms, task.deadline_seconds) == ("Do it", late.terms, 7)

    first = loop.whole_facts
    outputs = loop.outputs[1:]
    loop.add(late)
    assert loop.whole_facts == first, "whoever asks again is answered again"
    assert loop.outputs == outputs, "and the merge's task is sent again, but no event"

    merged = msgspec.structs.replace(late, edits=(edit("a", b"1", b"12"), *late.edits[1:]), merge=THREE_WAY)
    loop.add(merged)
    resolved, changed = loop.events
    assert resolved.payload == ConflictResolved(
        before=entry(b"1"), after=entry(b"12"), strategy=Strategy.THREE_WAY
    )
    assert changed.event_type is EventType.CODE_MODIFIED
    answered = loop.answered()
    assert (answered.merged_by, answered.proposal, answered.changed) == (Strategy.THREE_WAY, 4, ("a", "b"))


def test_the_job_learns_when_the_agent_of_a_merged_or_queued_proposal_ended() -> None:
    loop, late = in_conflict(Strategy.THREE_WAY)
    late = msgspec.structs.replace(late, result=Worked(agent_ended_at=7))
    loop.add(late, task="later")
    queued = fact_of(record(late), Verdict(queued=loop.state.round("later")), 0)
    assert [fact.agent_ended_at for fact in (*loop.facts, queued.payload)] == [7, 7]


def test_a_semantic_merge_goes_to_the_jobs_merger() -> None:
    loop, _ = in_conflict(Strategy.THREE_WAY, Strategy.SEMANTIC, merger="merger")
    loop.add(Unmerged(merge=THREE_WAY, reason="no"))
    work = loop.tasks["convoy.tasks.merger"].work
    assert isinstance(work, MergeWork)
    assert (work.merge.number, [tried.reason for tried in work.tried]) == (2, ["no"])


def test_what_could_not_be_merged_is_reported_with_its_proposal() -> None:
    loop, _ = in_conflict(Strategy.THREE_WAY, Strategy.REWORK)
    loop.add(Unmerged(merge=THREE_WAY, reason="no"))
    (event,) = loop.events
    assert isinstance(event.payload, ResolutionFailed)
    assert (event.file_path, event.payload.reason, len(event.payload.tried)) == ("a", "no", 1)
    answered = loop.answered()
    assert (answered.answer.kind, answered.proposal, answered.result) == (AnswerKind.SENT_BACK, 2, None)


def test_a_proposal_that_no_worker_may_merge_is_sent_back_at_once() -> None:
    loop, _ = in_conflict(Strategy.REWORK)
    assert [type(event.payload) for event in loop.events] == [ResolutionFailed]
    assert (loop.answered().answer.kind, loop.answered().proposal) == (AnswerKind.SENT_BACK, 2)
    assert not loop.tasks


def test_a_void_is_answered_as_often_as_it_comes() -> None:
    loop = Loop()
    loop.add(Void(reason="late"))
    first = loop.whole_facts
    loop.add(Void(reason="late"))
    assert loop.whole_facts == first
    assert loop.answered().answer.kind is AnswerKind.VOID
    assert not loop.events


def test_reviews_and_stale_reads_are_events() -> None:
    loop = Loop()
    vote = Reviewed(approved=True, lens="all", comments=("fine",))
    loop.add(proposed(reads=("a", "b"), result=vote))
    (event,) = loop.events
    assert event.payload == ReviewSubmitted(approved=True, lens="all", comments=("fine",))
    assert event.file_path == "a"
    loop.add(proposed(edit("b", b"0", b"1")), task="u")
    loop.add(proposed(edit("c", b"0", b"1"), reads=("b",)), task="v")
    changed, stale = loop.events
    assert stale.payload == ContextStale(reader=changed.change)
    assert stale.file_path == "b"


def test_the_end_of_a_job_is_answered() -> None:
    loop = Loop()
    loop.add(proposed(edit("a", b"0", b"1")))
    loop.add(Close(number=1, judged=(Judged(path="a", snapshot=0),)), task="", round_=0)
    (fact,) = loop.facts
    assert isinstance(fact, CloseAnswered)
    assert (fact.number, fact.answer.kind) == (1, AnswerKind.SENT_BACK)
    loop.add(Close(number=2), task="", round_=0)
    (fact,) = loop.facts
    assert isinstance(fact, CloseAnswered)
    assert (fact.number, fact.answer.kind) == (2, AnswerKind.CLOSED)


def test_people_are_not_answered_on_the_log_of_jobs() -> None:
    loop = Loop()
    loop.add(proposed(edit("a", b"0", b"1")), job="")
    assert len(loop.events) == 1
    assert not loop.facts


def test_an_answer_that_fits_into_no_record_is_given_in_short() -> None:
    loop = Loop()
    plan = Planned(tasks=tuple(TaskSpec(role="r", path=f"{i}", goal="x" * 1000) for i in range(2_000)))
    loop.add(proposed(result=plan))
    answered = loop.answered()
    assert (answered.answer.kind, answered.result) == (AnswerKind.LANDED, None)
    assert "too large" in answered.answer.reason


LONG = [f"{number:04}/" + "/".join(["x" * 254] * 4) for number in range(3_000)]
"""The longest paths that there may be."""


@pytest.mark.extended
def test_a_job_ends_also_if_more_files_have_changed_than_a_record_can_name() -> None:
    loop = Loop()
    for at in range(0, len(LONG), 1_000):
        made = proposed(*(edit(path, None, b"1") for path in LONG[at : at + 1_000]))
        loop.add(made, task=f"t{at}")
    loop.add(Close(number=1, judged=tuple(Judged(path=path, snapshot=0) for path in LONG)), task="", round_=0)
    (fact,) = loop.facts
    assert isinstance(fact, CloseAnswered)
    assert fact.answer.kind is AnswerKind.SENT_BACK
    assert set(fact.answer.stale) < set(LONG)


@pytest.mark.extended
def test_a_merge_is_reported_also_if_it_has_more_files_than_a_record_can_name() -> None:
    loop = Loop()
    loop.add(proposed(*(edit(path, None, b"1") for path in LONG[:1_000])), task="other")
    edits = [edit(path, None, b"2") for path in LONG[:1_000]]
    tries = (Strategy.THREE_WAY, Strategy.STRUCTURAL, Strategy.SEMANTIC, Strategy.LAST_WRITER_WINS)
    loop.add(proposed(*edits, strategies=tries))
    for number, strategy in enumerate(tries[:-1], 1):
        merge = MergeTry(strategy=strategy, number=number)
        loop.add(Unmerged(merge=merge, reason="\N{GRINNING FACE}" * 10_000))
    (fact,) = loop.facts
    assert isinstance(fact, MergeBegun)
    assert fact.merge.number == len(tries)
