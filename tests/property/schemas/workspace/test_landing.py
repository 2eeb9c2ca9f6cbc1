"""The fold of a workspace on random logs, and on a network that repeats, delays and reorders records."""

import random
from collections import Counter
from collections.abc import Iterator

import msgspec
import pytest
from hypothesis import given

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.proposals import Close, MergeTry, ProposalRecord, Proposed, Unmerged, Void
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.workspace.landing import Verdict, fold, required_keys
from codeconvoy.schemas.workspace.state import Workspace
from tests.support.samples.proposal_logs import JOBS, logs
from tests.support.samples.workspaces import ProposalLog, edit, live_names, names_of, proposed, record
from tests.support.seeds import seeds


@pytest.mark.extended
@given(logs())
def test_changes_are_numbered_without_gaps_and_land_whole(log: ProposalLog) -> None:
    holds = {
        path: file.entry
        for path, file in ProposalLog({"a": b"1", "d/a": b"1", "d/A": b"2"}).workspace.files.items()
    }
    number = 0
    for added, verdict in zip(log.records, log.verdicts, strict=True):
        if not verdict.changed:
            continue
        payload = added.payload
        assert isinstance(payload, Proposed)
        assert verdict.answer is not None
        assert verdict.answer.kind is AnswerKind.LANDED
        number += 1
        assert verdict.answer.change == number
        wins = Strategy.LAST_WRITER_WINS in (
            payload.merge.strategy if payload.merge else None,
            *payload.terms.strategies[:1],
        )
        for one in payload.edits:
            assert wins or holds.get(one.path) in (one.base, one.result)
        for path, before, after in verdict.changed:
            assert holds.get(path) == before != after
            holds[path] = after
        assert all(holds.get(one.path) == one.result for one in payload.edits), "a part did not land"
    assert number == log.workspace.changes
    assert {path: entry for path, entry in holds.items() if entry is not None} == log.holds


def is_void(verdict: Verdict) -> bool:
    return verdict.answer is not None and verdict.answer.kind is AnswerKind.VOID


def is_last_result(added: ProposalRecord) -> bool:
    """Whether it tells how a job was checked or published, which comes after its end."""
    payload = added.payload
    return isinstance(payload, Proposed) and not payload.edits and isinstance(payload.result, Checked)


@pytest.mark.extended
@given(logs())
def test_a_round_has_one_answer_and_nothing_lands_after_its_job_has_ended(log: ProposalLog) -> None:
    answers: dict[tuple[str, int], object] = {}
    closed: set[str] = set()
    for added, verdict in zip(log.records, log.verdicts, strict=True):
        if isinstance(added.payload, Close) and verdict.answer and verdict.answer.kind is AnswerKind.CLOSED:
            closed.add(added.job_id)
        elif added.job_id in closed:
            assert not verdict.changed
            assert isinstance(added.payload, Close) or is_void(verdict) or is_last_result(added)
        elif added.task_id in JOBS and verdict.answer is not None:
            assert answers.setdefault((added.task_id, added.round), verdict.answer) == verdict.answer


@pytest.mark.extended
@given(logs())
def test_names_follow_from_files_and_no_path_is_both_file_and_directory(log: ProposalLog) -> None:
    assert live_names(log.workspace) == names_of(log.workspace)
    holds = log.holds
    assert not any(f"{path}/" == other[: len(path) + 1] for path in holds for other in holds)
    assert len({path.lower() for path in holds}) >= len(holds) - 1, "only what clashed in the base tree may"


@pytest.mark.extended
@given(logs())
def test_a_record_that_repeats_changes_nothing_and_folding_again_gives_the_same(log: ProposalLog) -> None:
    again = Workspace(name=log.workspace.name)
    for offset, (added, before) in enumerate(zip(log.records, log.verdicts, strict=True)):
        was = again
        again, verdict = fold(again, added, offset)
        assert verdict == before
        if verdict.is_repeat:
            assert again is was
    assert again == log.workspace


@pytest.mark.extended
@given(logs())
def test_a_record_names_all_that_deciding_it_looks_at(log: ProposalLog) -> None:
    whole = Workspace(name=log.workspace.name)
    for offset, added in enumerate(log.records):
        wanted = required_keys(added)
        part = msgspec.structs.replace(
            whole,
            files=PersistentMap({path: file for path, file in whole.files.items() if path in wanted.files}),
            names=PersistentMap({key: name for key, name in whole.names.items() if key in wanted.names}),
            rounds=PersistentMap({key: one for key, one in whole.rounds.items() if key in wanted.rounds}),
            jobs=PersistentMap({key: one for key, one in whole.jobs.items() if key in wanted.jobs}),
        )
        after, verdict = fold(whole, added, offset)
        after_part, verdict_of_part = fold(part, added, offset)
        assert verdict_of_part == verdict
        assert set(after_part.files) <= wanted.files
        assert all(after.file(path) == after_part.file(path) for path in wanted.files)
        assert all(after.round(task) == after_part.round(task) for task in wanted.rounds)
        whole = after


# The protocol around the fold -----------------------------------------------------------------------

TASKS_OF = {"A": "J", "B": "J", "C": "K"}
ROUNDS = 3


class RacingTasks:
    """Three tasks of two jobs that edit one file, with a worker, a merger and an orchestrator around the
    fold. Every record may be repeated, late, or overtaken by others."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.log = ProposalLog({"f": b"0"})
        self.net: list[ProposalRecord] = []
        self.content = {self.log.holds["f"].blob: b"0"}
        self.round = dict.fromkeys(TASKS_OF, 1)
        self.done: dict[str, AnswerKind] = {}
        self.landed: Counter[str] = Counter()
        self.cancelled: set[str] = set()
        self.closed: set[str] = set()
        self.faults: set[str] = set()
        for task in TASKS_OF:
            self._work(task)

    def run(self) -> set[str]:
        for _ in range(2_000):
            if self.closed == {"J", "K"} and not self.net:
                return self.faults
            if self.net and self.random.random() < 0.8:
                at = self.random.randrange(len(self.net)) if self.random.random() < 0.5 else 0
                self._decide(self.net.pop(at))
            else:
                self._look_around()
        return self.faults | {"stands still"}

    def _send(self, payload: object, task: str = "", round_: int = 0, job: str = "", copies: int = 0) -> None:
        sent = record(payload, task, round_, job or TASKS_OF[task])  # type: ignore[arg-type]
        self.net += [sent] * (copies or self.random.choice((0, 1, 1, 1, 2)))

    def _now(self) -> bytes:
        return self.content[self.log.holds["f"].blob]

    def _propose(self, task: str, content: bytes, merge: MergeTry | None = None, round_: int = 0) -> None:
        made = edit("f", self._now(), content)
        assert made.result is not None
        self.content[made.result.blob] = content
        payload = proposed(
            made,
            snapshot=self.log.workspace.changes,
            strategies=(Strategy.THREE_WAY, Strategy.SEMANTIC, Strategy.REWORK),
            merge=merge,
        )
        self._send(payload, task, round_ or self.round[task])

    def _work(self, task: str) -> None:
        self._propose(task, self._now() + f"+{task}{self.round[task]}".encode())

    def _decide(self, added: ProposalRecord) -> None:
        verdict = self.log.add(added)
        task = added.task_id
        job = added.job_id
        if verdict.changed:
            self.landed[task] += 1
            if self.landed[task] > 1:
                self.faults.add("landed twice")
            if job in self.closed:
                self.faults.add("landed after its job's end")
        if isinstance(added.payload, Close):
            if verdict.answer is not None and verdict.answer.kind is AnswerKind.CLOSED:
                self.closed.add(job)
        elif verdict.answer is None and verdict.conflict is not None:
            if self.random.random() < 0.4:
                self._send(Unmerged(merge=verdict.conflict.merge, reason="no"), task, added.round)
            else:
                self._propose(task, self._now() + b"*" + task.encode(), verdict.conflict.merge, added.round)
        elif verdict.answer is not None and task not in self.done and added.round == self.round[task]:
            self._answered(task, verdict.answer.kind)

    def _answered(self, task: str, kind: AnswerKind) -> None:
        if kind is AnswerKind.LANDED or self.round[task] == ROUNDS or TASKS_OF[task] in self.cancelled:
            self.done[task] = kind
        else:
            self.round[task] += 1
            self._work(task)

    def _look_around(self) -> None:
        """Deadlines pass, jobs are cancelled: who waits asks again."""
        if self.random.random() < 0.1:
            self.cancelled.add(self.random.choice("JK"))
        for task, job in TASKS_OF.items():
            if task not in self.done and (job in self.cancelled or self.random.random() < 0.1):
                self._send(Void(reason="late"), task, self.round[task])
        for job in {"J", "K"} - self.closed:
            tasks = tuple(task for task, of in TASKS_OF.items() if of == job)
            if all(task in self.done for task in tasks):
                self._send(Close(number=1, tasks=tasks), job=job)

    def disagreements(self) -> Iterator[str]:
        """Tasks whose answer is not what the workspace holds."""
        for task, kind in self.done.items():
            if (kind is AnswerKind.LANDED) != bool(self.landed[task]):
                yield task


@pytest.mark.extended
@pytest.mark.seeded
def test_nothing_lands_twice_or_late_and_every_job_ends() -> None:
    for seed in seeds(3_000):
        fleet = RacingTasks(seed)
        assert fleet.run() == set(), f"seed {seed}"
        assert list(fleet.disagreements()) == [], f"seed {seed}"
