"""Remembers the runs of a workspace's check. If this memory is lost, the runs are repeated.

Runs are kept by tree, so a failed prefix is still known to fail after a part of it has landed, or if it
comes again.

The limit on a batch doubles when a full batch lands, and falls to at most half of its first value after a
rejection. With `recheck` it never falls, since a search in a long stack is then cheap.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.schemas.workspace.state import Base, QueueEntry
from codeconvoy.workers.checks.time_limits import overdue_after
from codeconvoy.workers.consumers.gate.backlog import Backlog
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.runtime.bus.forgotten import Ends
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.weakening.by_runs import RunResult

MIN_BATCH = 4
"""The lowest limit on the number of proposals in a stack."""
FIRST_BATCH = 16
"""The limit on the number of proposals in a stack at the start."""
MAX_BATCH = 64
"""The highest limit on the number of proposals in a stack."""
MAX_FAILED_TREES = 32
"""The number of trees outside the stack whose failures are kept."""
MAX_RUNS = 32
"""The latest runs that are kept of one tree, which may fail for hours."""


@dataclass(slots=True)
class CheckMemory:
    """The runs on the prefixes of one workspace's current stack."""

    base: Base
    """The workspace's commit and settings. With others, no run counts."""
    head: int
    trees: list[int] = field(default_factory=lambda: [0])
    """A fingerprint of each prefix's tree."""
    runs: dict[int, list[CheckRun]] = field(default_factory=dict)
    """The runs on each tree, by its fingerprint."""
    old_tests: dict[tuple[int, int, int], RunResult] = field(default_factory=dict)
    """The results of the head's tests by the head's tree, the checked tree and the attempt."""
    moves: int = 0
    """The number of moves that left the queue unchanged, such as starting a run. It orders the runs."""
    slowest: float | None = None
    """The duration of the slowest whole run that has ended by itself, in seconds."""
    latest: float = 0.0
    """The duration of the latest verdict, with `prepare`."""
    warm: float = 0.0
    """The duration of the latest warm run, in seconds; 0 if there has been none."""
    last_expected: int = 0
    """When all further changes of a job were last seen in their checks, in milliseconds since the epoch."""
    returned: QueueEntry | None = None
    """The latest proposal that was sent back."""
    returned_at: int = 0
    """When it was sent back, in milliseconds since the epoch."""
    has_failed_lately: bool = False
    """A proposal was sent back since a whole stack has landed."""
    batch_size: int = FIRST_BATCH
    """The most proposals in the next stack. The larger a stack that fails, the longer the search in it."""
    backlog: Backlog = field(default_factory=Backlog)
    forgotten_at: Ends = field(default_factory=dict)
    """Distinguishes the workspace from an erased one of the same name."""
    moves_at_commit: int | None = None
    """The value of `moves` when a commit of the user was last checked."""

    def move_to(self, stack: Stack, landed: Iterable[Change]) -> None:
        """Switch to a new stack, whose head includes the changes that have `landed` since the last call.

        Runs on the trees of the new stack are kept. Of other trees, only the latest that have never passed
        are.
        """
        tree = self.trees[0]
        for change in landed:
            # A commit may also bring files that no change lists.
            tree ^= _difference(change.files) ^ (_hash(change.commit) if change.commit else 0)
        self.head = stack.head.changes
        for outdated in [key for key in self.old_tests if key[0] != tree]:
            del self.old_tests[outdated]
        self.trees = [tree]
        for item in stack.items:
            self.trees.append(self.trees[-1] ^ _difference(item.changed))
        stacked = {tree: self.runs.get(tree, []) for tree in self.trees}
        for runs in stacked.values():
            del runs[:-MAX_RUNS]
        failed = [
            (tree, runs)
            for tree, runs in self.runs.items()
            if runs and tree not in stacked and not any(run.has_passed for run in runs)
        ]
        self.runs = dict(failed[-MAX_FAILED_TREES:]) | stacked
        self.backlog.admit(stack.items, self.moves + 1)
        # The log also has the results of preflights, of final checks and of other workers.
        gate = stack.head.gate
        whole = [run for run in self.runs[tree] if run.is_verdict]
        has_passed = bool(whole) and whole[-1].has_passed
        if gate.is_green_at(self.head) and not has_passed:
            warm = (run for run in self.runs[tree] if run.is_warm and run.has_passed)  # it has a report
            self.runs[tree] = [replace(next(warm, CheckRun(CheckOutcome.PASSED)), is_warm=False, order=0)]
        elif gate.red == self.head and has_passed:
            self.runs[tree] = []

    @property
    def has_pass_beside_stack(self) -> bool:
        """Whether a tree outside the current stack has passed, such as the stack without its suspect.

        The proposals of that tree need not wait for another run.
        """
        others = (run for tree, runs in self.runs.items() if tree not in self.trees for run in runs)
        return any(run.has_passed and run.is_verdict for run in others)

    def runs_on(self, prefix: int) -> list[CheckRun]:
        return self.runs[self.trees[prefix]]

    def tree_of(self, stack: Stack, prefix: int) -> int:
        """Return the fingerprint of a prefix of any stack on the present head."""
        return self.trees[0] ^ _difference(file for item in stack.items[:prefix] for file in item.changed)

    def add(self, tree: int, run: CheckRun, seconds: float) -> None:
        self.runs.setdefault(tree, []).append(run)
        if run.has_passed and run.is_verdict:
            self.backlog.note_pass()
        has_ended = run.status in (CheckOutcome.PASSED, CheckOutcome.FAILED)
        if has_ended and run.is_verdict and not run.is_partial:
            self.measure(max(run.seconds, seconds), run.durations.values())
        elif run.is_warm and not run.provenance.is_remembered and run.has_passed:
            self.warm = seconds

    def measure(self, seconds: float, unsplit: Iterable[float] = ()) -> None:
        """Note how many seconds a full run of the check took, for the time limits of later runs.

        `unsplit` has the duration of each command without shards, since a later run may find no idle runner.
        """
        self.slowest = max(seconds, self.slowest or 0.0, *unsplit)
        self.latest = seconds

    def measure_preflight(self, checked: Checked) -> None:
        self.measure(max(checked.seconds, checked.split_scratch_seconds), checked.durations.values())
        self.warm = max(checked.durations.values(), default=0.0)

    def note_landing(self, size: int) -> None:
        """Note that `size` proposals land. If that is the whole stack, double the limit on its size."""
        self.backlog.unblock()
        if size == len(self.trees) - 1:
            self.has_failed_lately = False
            self.batch_size = min(MAX_BATCH, 2 * self.batch_size)

    def note_rejection(self, entry: QueueEntry, now: int, *, can_recheck: bool) -> None:
        self.returned = entry
        self.returned_at = now
        self.has_failed_lately = True
        if not can_recheck:
            self.batch_size = max(MIN_BATCH, min(self.batch_size, FIRST_BATCH) // 2)

    def time_limit(self, prefix: int, seconds: float, *, is_slow: bool) -> float:
        """Return the time limit of a check run: `seconds`, or less if the check is usually much faster.

        A run on the head alone, or with a proposal that is known to be slow, always gets all `seconds`.
        """
        if prefix == 0 or is_slow or self.slowest is None:
            return seconds
        return min(seconds, overdue_after(self.slowest))


def _difference(files: Iterable[Changed]) -> int:
    """Return the XOR of two trees' fingerprints, each of which is the XOR of its files' hashes."""
    difference = 0
    for path, before, after in files:
        difference ^= _hash(path, before) ^ _hash(path, after)
    return difference


def _hash(*parts: object) -> int:
    return int(ids.sha256(msgspec.json.encode(parts)), 16)
