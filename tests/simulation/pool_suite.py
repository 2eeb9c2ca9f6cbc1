"""A simulated test suite that can be split: what each shard of it does on each tree.

Each file is a test, as in `gate_project`. The tests are dealt to the shards in the order of their names, so a
new test gives the others new neighbours.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from random import Random

from codeconvoy.schemas.parts.gate_records import CheckOutcome, GateSettings
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Usage
from codeconvoy.workers.checks.runs.shards import Shard
from tests.simulation.gate_project import Trait, Tree, failing_tests
from tests.support.worlds.gate_world import report_of

LINT = "lint"
LINT_SECONDS = 6.0
RECHECK_SECONDS = 0.5
BASE: Tree = dict.fromkeys(("base", "flaky", "old1", "old2", "old3", "old4", "old5"), Trait.SOUND)


class Neighbours(Enum):
    """How the test `old5` depends on the others of its shard. It passes if the suite runs whole."""

    NEEDS_ONE = auto()
    """It fails without `base`."""
    SPOILED_BY_ONE = auto()
    """It fails beside `base`, unless `old1` cleans up between them."""


class Defect(Enum):
    """What is wrong with a runner."""

    LACKS_TOOL = auto()
    FAILS_ONE_TEST = auto()
    """The other tests of that shard pass, so the failure looks like that of a change."""
    HANGS = auto()
    """Each command runs into its time limit."""
    FREEZES = auto()
    """It takes pieces and renews them, but never gets their files."""
    HAS_OTHER_FILES = auto()
    """Its copy of each snapshot lacks the test `base`."""


@dataclass(frozen=True, slots=True)
class Suite:
    seconds: float = 24.0
    limit_seconds: int = 300
    can_split: bool = True
    has_lint: bool = False
    has_report: bool = True
    has_recheck: bool = True
    flakiness: float = 0.0
    neighbours: Neighbours | None = None

    @property
    def check(self) -> ProjectCheck:
        tests = "tests --shard=$CONVOY_SHARD/$CONVOY_SHARDS" if self.can_split else "tests"
        return {LINT: LINT, "tests": tests} if self.has_lint else tests

    @property
    def settings(self) -> GateSettings:
        return GateSettings(
            seconds=self.limit_seconds,
            check_report="junit.xml" if self.has_report else "",
            recheck="recheck" if self.has_report and self.has_recheck else "",
        )

    def run(
        self,
        command: str,
        tree: Tree,
        shard: Shard,
        named: Sequence[str],
        defect: Defect | None,
        random: Random,
    ) -> CommandOutcome:
        """Return the outcome of one shard, or of the `named` tests, without any time limit."""
        if defect is Defect.LACKS_TOOL:
            return CommandOutcome(CheckOutcome.FAILED, "not found", cause="not found", exit_code=127)
        if defect is Defect.HANGS:
            return CommandOutcome(CheckOutcome.TIMED_OUT, seconds=math.inf)
        if command == LINT:
            return CommandOutcome(CheckOutcome.PASSED, seconds=LINT_SECONDS, usage=Usage(cores=1.0))
        if not tree.keys() >= set(named):  # as pytest does
            return CommandOutcome(CheckOutcome.FAILED, "no such test", exit_code=4)
        tests = set(named or sorted(tree)[shard.number - 1 :: shard.count])
        if any(tree[test] == Trait.HANGS for test in tests):
            return CommandOutcome(CheckOutcome.TIMED_OUT, seconds=math.inf)
        failed = self._find_failures(tree, tests, defect, random) & tests
        return CommandOutcome(
            CheckOutcome.FAILED if failed else CheckOutcome.PASSED,
            "output",
            report_of(failed, tests - failed) if self.has_report and tests else None,
            cause="it fails" if failed else "",
            exit_code=int(bool(failed)),
            seconds=RECHECK_SECONDS if named else self.seconds * len(tests) / len(tree),
            usage=Usage(cores=1.0),
        )

    def _find_failures(self, tree: Tree, tests: set[str], defect: Defect | None, random: Random) -> set[str]:
        failed = set(failing_tests(tree))
        if "base" not in tests:
            failed -= {test for test in tree if tree[test] is Trait.BREAKS_AFTER_OTHERS}
        if self.neighbours is Neighbours.NEEDS_ONE and "base" not in tests:
            failed.add("old5")
        if self.neighbours is Neighbours.SPOILED_BY_ONE and "base" in tests and "old1" not in tests:
            failed.add("old5")
        if defect is Defect.FAILS_ONE_TEST:
            failed.add("old2")
        if random.random() < self.flakiness:
            failed.add("flaky")
        return failed
