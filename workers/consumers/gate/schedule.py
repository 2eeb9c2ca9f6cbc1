"""Decides which runs of the check go on, start or stop, given the search's next move. Pure.

Suppose that changes A, B and C arrive a minute apart, and that the suite takes ten minutes.

1. The run of A is *needed*, and always starts.
2. When B arrives, the search asks for a run of A and B. The run of A still tells something, so it goes on,
   and the new run is *spare*: it starts only if a runner is idle. So does the run of A, B and C.
3. Each pass lands its prefix. If the third run passes first, the other two can decide nothing, and stop.
4. If the second run fails, `recheck` finds the culprit in seconds, while the other runs go on. Without
   `recheck`, the third run stops, and idle runners check the prefixes below the failure side by side.
5. A run that compares the head with a suspect stops all others, so that nothing overlaps a control run. Only
   the changes without the suspect may be checked beside it. They land as soon as the suspect has left.
6. After a rejection, the stack may hold a second culprit. So runners that are still idle check shorter
   prefixes beside it. These *fallbacks* land even if the whole stack fails.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from itertools import islice, pairwise

from codeconvoy.workers.checks.spread import Split
from codeconvoy.workers.consumers.gate.evidence import Evidence
from codeconvoy.workers.consumers.gate.search import StartRun

MAX_FALLBACKS = 4


@dataclass(frozen=True, slots=True)
class Schedule:
    """The runs that a stack should have now. All of its other runs are stopped."""

    needed: StartRun
    kept: tuple[StartRun, ...] = ()
    """Runs that have begun, and may still decide something."""
    spare: tuple[StartRun, ...] = ()
    """Runs that start as far as runners are idle, the most useful first."""
    fallbacks: tuple[StartRun, ...] = ()
    """Runs of shorter prefixes. They start only if that leaves a runner idle for the next change."""
    welcomes_arrivals: bool = False
    """A change that joins the queue should get a spare run."""
    may_skip_suspect: bool = False
    """The stack without its first proposal should get a spare run."""


def schedule_runs(evidence: Evidence, move: StartRun, running: Collection[StartRun]) -> Schedule:
    """Decide which check runs start, go on or stop, now that the search has asked for the run `move`.

    `running` are the runs on the stack's prefixes that have not ended.
    """
    if evidence.is_head_failing or evidence.first.is_slow:
        return Schedule(move)
    whole = sorted((run for run in running if run.prefix and not run.tests), key=lambda run: run.prefix)
    if move.tests:
        return Schedule(move, tuple(whole))
    failing = evidence.shortest_failure
    if move.prefix == 0 or (failing is not None and move.prefix >= failing):
        return Schedule(move, may_skip_suspect=move.is_proof and len(evidence.prefixes) > 1)
    useful = [run for run in whole if failing is None or run.prefix < failing] or [move]
    spare = [move]
    fallbacks = []
    if failing is None:  # the move checks only the first proposal if that may collide
        spare.append(replace(move, prefix=evidence.prefixes[-1]))
        if evidence.has_failed_lately:
            checked = {0, *(run.prefix for run in (*useful, *spare))}
            shorter = islice(_halve_gaps(checked), max(0, MAX_FALLBACKS + 1 - len(useful)))
            fallbacks = [replace(move, prefix=prefix) for prefix in shorter]
    elif move.is_bisection:
        checked = {0, failing, *(run.prefix for run in useful)}
        spare = [replace(move, prefix=prefix) for prefix in _halve_gaps(checked)]
    return Schedule(
        needed=useful[0],
        kept=tuple(useful[1:]),
        spare=tuple(run for run in dict.fromkeys(spare) if run not in useful),
        fallbacks=tuple(fallbacks),
        welcomes_arrivals=failing is None,
    )


def _halve_gaps(checked: set[int]) -> Iterator[int]:
    """Yield the numbers between the `checked` ones, each in the middle of the widest gap that is left."""
    while True:
        low, high = max(pairwise(sorted(checked)), key=lambda gap: gap[1] - gap[0])
        if high - low < 2:
            return
        checked = checked | {(low + high) // 2}
        yield (low + high) // 2


def is_search(evidence: Evidence, prefix: int) -> bool:
    """Return whether the next run on a prefix only looks for a failure, and so may stop at the first one.

    That is so until this prefix has failed once. A run on the head, or while the head fails, is never such a
    run.
    """
    has_failed = any(not run.has_passed for run in evidence.runs[prefix])
    return prefix > 0 and not (has_failed or evidence.is_head_failing)


def choose_split(evidence: Evidence, move: StartRun) -> Split:
    """Return into how many shards a run splits each command: as many as in the latest failed run, if any.

    A head that has passed before may fail in shards only because a test now runs beside other tests. So after
    such a failure, no further run on that head is split. If the head has also passed in the same shards, a
    flaky test is the cause, and the runs stay split.
    """
    failures = [run for runs in evidence.runs for run in runs if not (run.has_passed or run.tests)]
    if not failures:
        return Split()
    counts = max(failures, key=lambda run: run.order).split.counts
    passing = [run.split.counts for run in evidence.runs[0] if run.has_passed]
    failing = [run.split.counts for run in evidence.runs[0] if run.split.counts not in passing]
    has_failed_in_shards = any(count > 1 for counts in failing for count in counts.values())
    if move.is_unsplit or (evidence.has_head_passed and has_failed_in_shards):
        return Split(dict.fromkeys(counts, 1))
    if is_search(evidence, move.prefix):
        return Split(counts)
    return Split(counts, frozenset(piece for run in failures for piece in run.split.failed))
