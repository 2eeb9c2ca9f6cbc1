"""Bugs in the rules of a workspace and its fleet, which the simulation has to find.

Each of them has cost work, or would have, in an earlier design.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any
from unittest.mock import AsyncMock, patch

import msgspec

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.ids import derived
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.parts.votes import decide
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, Void
from codeconvoy.schemas.workspace import landing
from codeconvoy.schemas.workspace.landing import IGNORED, Verdict
from codeconvoy.schemas.workspace.state import OPEN, Round, Workspace
from codeconvoy.workers.consumers.detector.answers import fact_of
from codeconvoy.workers.consumers.gate.evidence import Evidence
from codeconvoy.workers.consumers.gate.search import SendBack, StartRun
from codeconvoy.workers.runtime.engine.fold_consumer import FoldLimits
from codeconvoy.workers.runtime.projection.contents import Blobs, Contents
from codeconvoy.workers.runtime.projection.task_records import TaskRecords
from tests.simulation.world import NEVER

_fold = landing.fold
_settle = landing._settle
_random = Random(0)


def merging_fold(workspace: Workspace, record: ProposalRecord, offset: int) -> tuple[Workspace, Verdict]:
    """Merges inside the fold, by a program that does not always come to the same."""
    after, verdict = _fold(workspace, record, offset)
    proposed = record.payload
    if verdict.conflict is None or verdict.answer or not isinstance(proposed, Proposed):
        return after, verdict
    if _random.random() < 0.5:
        return after, verdict
    terms = msgspec.structs.replace(proposed.terms, strategies=(Strategy.LAST_WRITER_WINS,))
    merged = msgspec.structs.replace(proposed, terms=terms, merge=None)
    return _fold(workspace, msgspec.structs.replace(record, payload=merged), offset)


def deaf_fold(workspace: Workspace, record: ProposalRecord, offset: int) -> tuple[Workspace, Verdict]:
    """Gives no answer to voids."""
    if isinstance(record.payload, Void):
        return workspace, IGNORED
    return _fold(workspace, record, offset)


def answer_once(record: ProposalRecord, verdict: Verdict, offset: int) -> JobFact | None:
    """Does not answer who asks again."""
    if verdict.is_repeat:
        return None
    return fact_of(record, verdict, offset)


def forget_answer(
    workspace: Workspace, record: ProposalRecord, known: Round, answer: Answer
) -> tuple[Workspace, Verdict]:
    """Does not remember that a round was answered."""
    return workspace, _settle(workspace, record, known, answer)[1]


def blame_for_two_failures(evidence: Evidence) -> StartRun | SendBack:
    """Relies on a pass of the head, however old it is."""
    alone = evidence.verdicts(1)
    if len(alone) >= 2:
        return SendBack(alone[-1])
    return StartRun(1)


async def read_nothing(contents: Contents, workspace: str, offset: int) -> Blobs:
    """Takes the cache for all that there is: what it drops is gone, whoever may need it."""
    return {}


async def results_of_any_round(
    records: TaskRecords, workspace: str, task_id: str, round_: int
) -> Sequence[ProposalRecord]:
    """Finds results by their task alone."""
    found = await records._read(task_id, (await records._stored(task_id)).offsets)
    return [result.proposal for result in found]


@dataclass(frozen=True, slots=True)
class FleetBug:
    """A bug, and by which checks it shows."""

    patches: Mapping[str, Any]
    """What is put in the place of what, by its full name."""
    shows: Sequence[str]
    is_calm: bool = False
    """It has to show without any fault."""
    world: str = "fleet"

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Everything in this process has the bug meanwhile."""
        with ExitStack() as stack:
            for name, wrong in self.patches.items():
                stack.enter_context(patch(name, wrong))
            yield


_FOLDS = (
    "codeconvoy.workers.consumers.detector.conflict_detector.fold",
    "codeconvoy.workers.consumers.projector.fold",
    "tests.simulation.line.fold",
)
_NOT_AGAIN = {"tests.simulation.fleet.FoldLimits": partial(FoldLimits, resend_seconds=0)}
"""Nobody sends the outputs of the last minute again."""
_RULES = "codeconvoy.schemas.workspace.landing"

PLANTED_IN_FLEET: Mapping[str, FleetBug] = {
    "merge inside the fold": FleetBug(dict.fromkeys(_FOLDS, merging_fold), ["_states", "_events"]),
    "void without an answer": FleetBug(dict.fromkeys(_FOLDS, deaf_fold), [NEVER]),
    "answers given once": FleetBug(
        {"codeconvoy.workers.consumers.detector.conflict_detector.fact_of": answer_once, **_NOT_AGAIN},
        [NEVER],
    ),
    "answered round forgotten": FleetBug({f"{_RULES}._settle": forget_answer}, ["_line"]),
    "end of a job forgotten": FleetBug(
        {"codeconvoy.schemas.workspace.state.Workspace.job": lambda workspace, job_id: OPEN},
        ["_nothing_open", "_line"],
    ),
    "needs ignored": FleetBug(
        {"codeconvoy.schemas.job.scheduling.needs.unmet_needs": lambda job, state: ()}, ["_needs"]
    ),
    "batch lands out of order": FleetBug(
        {
            "codeconvoy.schemas.workspace.gate.is_in_order": lambda gate, stamp, head: True,
            "codeconvoy.workers.consumers.gate.gate.Gate._is_current": AsyncMock(return_value=True),
        },
        ["_gate"],
        world="gate",
    ),
    "green inside a batch": FleetBug(
        {"codeconvoy.schemas.parts.gate_records.Stamp.is_green": True}, ["_gate"], world="gate"
    ),
    "blame without checking the head": FleetBug(
        {"codeconvoy.workers.consumers.gate.search._judge_first": blame_for_two_failures},
        ["_gate"],
        world="gate",
    ),
    "a warm pass counts as one from scratch": FleetBug(
        {"codeconvoy.schemas.workspace.state.GateState.is_warm_at": lambda gate, change: False},
        ["_warm"],
        world="warm",
    ),
    "incomplete work succeeds": FleetBug(
        {"codeconvoy.schemas.job.state.TaskState.is_incomplete": False}, ["_success"], world="gate"
    ),
    "approval survives any merge": FleetBug(
        {f"{_RULES}.must_hold": lambda workspace, proposed: proposed.terms.hold and bool(proposed.edits)},
        ["_approved"],
        world="reviews",
    ),
    "quorum of one": FleetBug(
        {
            "codeconvoy.schemas.job.reviews.review.decide": lambda ballots, quorum, _, is_vetoed: decide(
                ballots, min(quorum, 1), False
            )
        },
        ["_approved"],
        world="reviews",
    ),
    "outputs lost": FleetBug(_NOT_AGAIN, ["_events"]),
    "contents dropped": FleetBug(
        {"codeconvoy.workers.runtime.projection.contents.Contents._read": read_nothing}, ["_snapshots"]
    ),
    "a job for each record": FleetBug(
        {"codeconvoy.schemas.ids.job_id": lambda key, partition, offset: derived("job", key.hex(), offset)},
        ["_answers"],
    ),
    "results without their round": FleetBug(
        {"codeconvoy.workers.runtime.projection.task_records.TaskRecords.results": results_of_any_round},
        ["_prompt"],
        is_calm=True,
    ),
}
