"""The result of a command, and of a check that consists of several."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Self

from codeconvoy.schemas.errors import ServiceFailed, Unavailable
from codeconvoy.schemas.parts.gate_records import CheckOutcome, UncountedCheck
from codeconvoy.schemas.parts.project_setup import CheckCounts, CheckWrites
from codeconvoy.schemas.text.excerpts import last_lines
from codeconvoy.workers.checks.runs.causes import digest_of, find_failed_tests
from codeconvoy.workers.checks.runs.failures import ShownFailure, describe_failures, explain_output
from codeconvoy.workers.checks.runs.junit import JunitReport
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES

OUTPUT_CHARS = 8_000
"""This many characters at the end of a command's output are kept."""
_SIGNALLED = 128


class Prerequisite(StrEnum):
    """What must work before a command can run at all: the sandbox, `prepare`, or a service."""

    SANDBOX = "sandbox"
    PREPARE = "prepare"
    SERVICE = "service"


@dataclass(frozen=True, kw_only=True)
class Isolation:
    """Whether a command ran in a sandbox, and which of its resource limits could not be enforced."""

    is_sandboxed: bool = False
    unset_limits: tuple[str, ...] = ()
    """The limits that could not be enforced: `files`, `memory`, `processes`."""


@dataclass(frozen=True, slots=True)
class MachineUsage:
    """The cores and the memory that a running command uses."""

    cores: float
    """Its processor time divided by its duration."""
    memory_bytes: int = 0


@dataclass(frozen=True, kw_only=True)
class Provenance:
    """Whether a command's outcome relies on caches or earlier runs, which decides how far it is trusted."""

    is_fresh: bool = False
    """The run has reused nothing but downloads."""
    has_build_cache: bool = False
    """The command has started with what an earlier run had built."""
    has_prepared: bool = False
    """`prepare` was run for this command, and not reused."""
    is_remembered: bool = False
    """No command was run: each has passed before."""
    has_older_pass: bool = False
    """At least one command was not run again."""

    def remembered(self, *, is_fresh: bool) -> Self:
        """Return the provenance for a stored pass that is reused instead of running the command again."""
        return replace(self, is_remembered=True, has_older_pass=True, is_fresh=is_fresh, has_prepared=False)

    def of_whole_check(self, commands: Sequence[Provenance]) -> Self:
        """Combine the provenances of a check's `commands` or shards into one for the whole check.

        For example, the check is from scratch only if all of them are. `has_build_cache` is taken from
        `self`.
        """
        return replace(
            self,
            is_remembered=all(command.is_remembered for command in commands),
            has_older_pass=any(command.has_older_pass for command in commands),
            is_fresh=all(command.is_fresh for command in commands),
            has_prepared=any(command.has_prepared for command in commands),
        )


@dataclass(frozen=True)
class CommandOutcome:
    status: CheckOutcome
    output: str = ""
    """The end of stdout and stderr, without blank lines around it."""
    junit: JunitReport | None = None
    """The contents of the command's JUnit reports; None if none were expected, or it has timed out."""
    cause: str = ""
    """One line that explains a failure."""
    exit_code: int = 0
    """128 + N if signal N ended it; -1: not executed; 1 instead of 0 if it `is_overruled`."""
    failed_prerequisite: Prerequisite | None = None
    """If this is set, `output` and `cause` describe its failure, and the command has not started."""
    remedy: str = ""
    """How to repair that prerequisite, if that is known."""
    excerpt: str = ""
    """The start and the end of a failed command's output, in which its cause is searched."""
    tests_passed: int = 0
    """The number of passed tests that unittest or pytest has reported; 0 if neither ran."""
    is_overruled: bool = False
    """The command has exited with 0, and fails only because of its reports."""
    may_be_outage: bool = False
    """`prepare` has used the network and failed. No wording shows whether the files are at fault."""
    is_lasting_outage: bool = False
    """`prepare` has failed in an outage, and the wait for the package index is over."""
    prepare_lacks_tool: bool = False
    """`prepare` has ended with a shell's status for a program that can't start."""
    earlier_failure: str = ""
    """Why this command, which has now passed, once failed on the same files. If set, it is flaky."""
    failed_commands: frozenset[str] = frozenset()
    """The names of the failed commands, if the check has several."""
    passed_commands: frozenset[str] = frozenset()
    """The names of its other commands."""
    seconds: float = 0.0
    """The time of the slowest command, including those that were not run again."""
    durations: dict[str, float] = field(default_factory=dict)
    """The `whole_seconds` of each command of a check that has run, by its name."""
    shard_seconds: float = 0.0
    """The sum of the shards' times; 0 if the command was not split."""
    usage: MachineUsage | None = None
    """None if the command has ended before it was measured."""
    last_output_seconds: float = 0.0
    """The time from the command's start to its last output."""
    isolation: Isolation = field(default_factory=Isolation)
    provenance: Provenance = field(default_factory=Provenance)
    failures: tuple[ShownFailure, ...] = ()
    """The errors of the failed tests; empty if only the output shows what has failed."""
    output_file: str = ""
    """The file on this machine in which the whole output was saved for the user, if any."""
    writes: CheckWrites = field(default_factory=CheckWrites)
    """The files that a check has written. Every run records them, since its pass may replace a preflight."""
    uncounted: tuple[UncountedCheck, ...] = ()
    """The checks of other folders that count as passed, although they have not passed."""

    @classmethod
    def without(cls, prerequisite: Prerequisite, output: str, cause: str, remedy: str = "") -> Self:
        """Return the outcome of a command that never ran: its sandbox, `prepare` or a service failed."""
        return cls(
            CheckOutcome.NOT_STARTED,
            end_of(output),
            cause=cause,
            exit_code=-1,
            failed_prerequisite=prerequisite,
            remedy=remedy,
            provenance=Provenance(has_prepared=prerequisite is Prerequisite.PREPARE),
        )

    @classmethod
    def unavailable(cls, error: Unavailable) -> Self:
        if isinstance(error, ServiceFailed):
            return cls.without(Prerequisite.SERVICE, error.reason, error.cause, error.remedy)
        output = f"{error.reason}. {error.remedy}"
        return cls.without(Prerequisite.SANDBOX, output, error.reason, "See `convoy doctor`")

    @property
    def has_passed(self) -> bool:
        return self.status is CheckOutcome.PASSED

    @property
    def timed_out(self) -> bool:
        return self.status is CheckOutcome.TIMED_OUT

    @property
    def whole_seconds(self) -> float:
        """About the time that the command takes if it is not split."""
        return self.shard_seconds or self.seconds

    @property
    def was_killed(self) -> bool:
        return self.exit_code > _SIGNALLED

    @property
    def counts(self) -> CheckCounts | None:
        """The numbers of passed, failed and skipped tests; None if the command has no usable report."""
        if (report := self.junit) is None or report.problem:
            return None
        return CheckCounts(passed=len(report.passed), failed=len(report.failed), skipped=len(report.skipped))

    @property
    def has_ended_in_tests(self) -> bool:
        """Whether tests have passed, and no later program was missing, as it may be in `pytest && flake8`."""
        return bool(self.tests_passed) and not self.may_lack_tool

    @property
    def may_lack_tool(self) -> bool:
        """Whether the command, or a program that it calls, could not start."""
        is_unstarted = self.status is CheckOutcome.NOT_STARTED and self.failed_prerequisite is None
        return is_unstarted or self.prepare_lacks_tool or self.exit_code in NOT_STARTED_STATUSES

    def name_failed_tests(self) -> list[str]:
        """Return the tests that have failed, by the report or else by the output."""
        if self.status is not CheckOutcome.FAILED:
            return []
        reported = sorted(map(str, self.junit.failed)) if self.junit else []
        return reported or find_failed_tests(self.excerpt or self.output)

    @property
    def digest(self) -> str:
        """A failed command's output, shortened to its errors and totals, in their original order.

        For any other outcome it is the end of the output, which after a timeout shows what hangs.
        """
        if self.status is not CheckOutcome.FAILED:
            return self.output
        return digest_of(self.excerpt if len(self.excerpt) > OUTPUT_CHARS else self.output)

    def list_failures(self, known: Collection[str] = ()) -> Sequence[ShownFailure]:
        """Return the failed tests with their errors, except for the tests in `known`, which failed before.

        If no such test has an error text, the shortened output is returned as a single failure.
        """
        new = [failure for failure in self.failures if str(failure.test) not in known]
        if any(failure.error or failure.detail for failure in new):
            return new
        if known:  # the output's first error may be that of a known test
            return [ShownFailure(None, detail=self.digest)]
        return [explain_output(self.digest)]

    def explain(self, known: Collection[str] = ()) -> str:
        """Describe a failure to the agent or user who is to mend it, with its error first."""
        if self.status is not CheckOutcome.FAILED:
            return self.output
        return describe_failures(self.list_failures(known))

    @property
    def has_verdict(self) -> bool:
        """Whether the outcome may be due to the project's files: neither sandbox nor service has failed."""
        return self.failed_prerequisite in (None, Prerequisite.PREPARE)


def end_of(output: str) -> str:
    return last_lines(output.strip(), OUTPUT_CHARS)
