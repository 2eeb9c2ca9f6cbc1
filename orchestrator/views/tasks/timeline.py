"""Replays the records of a job to find out what each task did when, and why it waited."""

from dataclasses import dataclass, field, replace
from enum import StrEnum

from codeconvoy.orchestrator.views.tasks.waiting import Phase, wait_of
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job_facts import JobFact, RoundAnswered
lazy from codeconvoy.schemas.job.fold import fold

SHORTEST_WAIT_MS = 1_000
"""A shorter time between the dispatch of a round and its start is not shown as a wait."""


class MarkKind(StrEnum):
    """How a round has ended."""

    LANDED = "landed"
    SENT_BACK = "sent back"
    FAILED = "failed"
    STOPPED = "stopped"


@dataclass(frozen=True, slots=True)
class PhaseSpan:
    """A time in which a task was in one phase. Times are in milliseconds since the epoch."""

    phase: Phase
    why: str
    round: int
    start: int
    end: int | None = None
    """None: the task is still in this phase."""

    def started_at(self, began: int) -> tuple[PhaseSpan, ...]:
        """Split this span at `began` into the wait for a worker and the work itself.

        A wait below `SHORTEST_WAIT_MS` is not split off.
        """
        if began - self.start < SHORTEST_WAIT_MS:
            return (self,)
        wait = replace(self, phase=Phase.WAITING, why=self.why or "until its agent started", end=began)
        return wait, replace(self, why="", start=began)


@dataclass(frozen=True, slots=True)
class RoundMark:
    """The end of a round that has landed a change, was sent back, has failed, or was stopped."""

    kind: MarkKind
    at: int
    text: str
    change: int = 0


@dataclass(slots=True)
class TaskHistory:
    spans: list[PhaseSpan] = field(default_factory=list)
    marks: list[RoundMark] = field(default_factory=list)
    was_merged: bool = False
    """One of its changes has landed through a merge with other work."""


_NEW_TRY = (TaskStatus.DISPATCHED, TaskStatus.WAITING, TaskStatus.HUMAN)


class Timeline:
    """Replays the records of one job, and keeps each task's phases and the ends of its rounds.

    All times come from the records: it reads no clock.
    """

    def __init__(self, job_id: str) -> None:
        self.job = JobState(job_id=job_id)
        self.tasks: dict[str, TaskHistory] = {}

    def add(self, fact: JobFact) -> None:
        before = self.job
        self.job = fold(self.job, fact)[0]
        for task_id, (old, new) in self.job.tasks.changed_since(before.tasks).items():
            assert new is not None, "no task is ever removed"
            history = self.tasks.setdefault(task_id, TaskHistory())
            self._move(history, old, new)
            answer = fact.payload
            if isinstance(answer, RoundAnswered) and answer.task_id == task_id and old is not None:
                self._note_answer(history, answer)

    def _move(self, history: TaskHistory, old: TaskState | None, new: TaskState) -> None:
        at = self.job.updated_at
        spans = history.spans
        is_same = old is not None and (old.status, old.task.round) == (new.status, new.task.round)
        wait = wait_of(self.job, new)
        why = wait.reason if wait else ""
        if is_same:
            if new.status is TaskStatus.DISPATCHED and why:
                spans[-1] = replace(spans[-1], why=why)
            return
        if spans and spans[-1].end is None:
            spans[-1] = replace(spans[-1], end=at)
        if new.status.is_open:
            # The answer to a round has the time at which its wait for a worker ended.
            phase = wait.phase if wait and new.status is not TaskStatus.DISPATCHED else Phase.WORKING
            spans.append(PhaseSpan(phase, why, new.task.round, at))
        if new.status in (TaskStatus.FAILED, TaskStatus.CANCELLED):
            kind = MarkKind.FAILED if new.status is TaskStatus.FAILED else MarkKind.STOPPED
            history.marks.append(RoundMark(kind, at, new.reason))
        elif old is not None and was_sent_back(old, new):
            history.marks.append(RoundMark(MarkKind.SENT_BACK, at, new.reason))

    def _note_answer(self, history: TaskHistory, fact: RoundAnswered) -> None:
        if fact.changed:
            landed = RoundMark(MarkKind.LANDED, self.job.updated_at, fact.summary, fact.answer.change)
            history.marks.append(landed)
            if fact.merged_by is not None:
                history.was_merged = True
        for index, span in enumerate(history.spans if fact.seconds else ()):
            if span.phase is Phase.WORKING and span.round == fact.round and span.end is not None:
                history.spans[index : index + 1] = span.started_at(span.end - round(1000 * fact.seconds))
                break


def was_sent_back(old: TaskState, new: TaskState) -> bool:
    has_ended = old.status is TaskStatus.HELD or new.task.round > old.task.round
    return old.status.is_open and has_ended and new.status in _NEW_TRY and bool(new.reason)
