"""The records that a workspace's gate writes to `proposals`, and its settings."""

from enum import StrEnum
from typing import Any, override

import msgspec

from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.parts.services import ServiceSpec

MAX_CHECK_SECONDS = 6 * 3_600
"""The time limit of a check's command that makes progress, unless the user has set the time of a round."""
FLAKY_CHECK = "the check has failed and then passed on the same files"
RED_HEAD = "the check fails without any change"
OVERDUE_ADVICE = (
    "If your change makes the check hang, correct that. If it is meant to be this slow, keep the change as "
    "it is, and just say so. In both cases, the next run gets much more time. The end of its output:"
)
CACHE_ADVICE = (
    "This run has used caches. If they are the cause and your change is not, keep the change exactly as it "
    "is, and just say so: a run from scratch then decides."
)
SLOW_ADVICE = (
    "If your change makes the check hang, correct that. If it is meant to be this slow, keep the change "
    "exactly as it is, and just say so: it then gets much more time."
)


class _Record(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of the gate's records: immutable, by keyword only."""


class DirectoryCheck(_Record, frozen=True, kw_only=True):
    """The check of one directory of a repository. The fields mean the same as those of `JobSpec`."""

    directory: str = ""
    check: ProjectCheck = ""
    prepare: str = ""
    prepare_inputs: tuple[str, ...] = ()
    check_report: str = ""
    services: dict[str, ServiceSpec] = {}
    control: str = ""
    """If no goal began in the directory, the user's commit. What fails there as well does not count."""

    @property
    def setup(self) -> dict[str, Any]:
        """The fields except `check` and `control`, by name. A job and a gate have the same fields."""
        fields = msgspec.structs.asdict(self)
        return {name: value for name, value in fields.items() if name not in ("check", "control")}


class UncountedCheck(_Record, frozen=True, kw_only=True):
    """Another folder's check that has not passed, and for which no change is to blame."""

    directory: str
    cause: str
    has_started: bool
    """If so, the check fails in the same way on the user's commit. If not, nothing has tested the folder."""
    remedy: str = ""

    @override
    def __str__(self) -> str:
        check = f"the check of {self.directory or '.'}/"
        if self.has_started:
            return f"{check} does not count, since it also fails without the result: {self.cause}"
        return f"{check} could not start: {self.cause.rstrip('.')}. {self.remedy}".strip()


class GateSettings(_Record, frozen=True, kw_only=True):
    """How the gate runs the workspace's check."""

    prepare: str = ""
    """The command that installs the project's dependencies."""
    directory: str = ""
    """The folder in which `prepare` and the check start; empty: the top."""
    seconds: int
    """The time limit of one run of the check."""
    check_report: str = ""
    """A glob of the JUnit XML files that the check writes; empty: only its exit status counts."""
    recheck: str = ""
    """A command that runs the tests which are named as its arguments; empty: there is none."""
    services: dict[str, ServiceSpec] = {}
    """The servers that run beside the check."""
    prepare_inputs: tuple[str, ...] = ()
    """Globs of the files on which the result of `prepare` depends; empty: they are not declared."""
    fresh_check: bool = False
    """Verdicts install and build from scratch, and reuse nothing but downloads."""
    other_checks: tuple[DirectoryCheck, ...] = ()
    """The checks of the result's other directories. They count as named commands."""
    quiet_seconds: int = 0
    """A command is stopped sooner if it makes no progress for this long; 0: only `seconds` count."""


class GateConfigured(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.GateConfigured"):
    """A later job replaces the settings of a gate, for example to correct `prepare`."""

    settings: GateSettings
    replaces_check: bool = False
    """The workspace also gets `check`, even if it has no gate."""
    check: ProjectCheck = ""


class Basis(StrEnum):
    """The reason why the gate lets a batch of proposals land, such as a passed check."""

    PASSED = "passed"
    NO_NEW_FAILURES = "no_new_failures"
    """The head is red, and each test that fails with the batch also fails without it."""
    UNCHECKED = "unchecked"
    """The workspace has never passed and has no test report, so nothing can judge the batch."""
    INFERRED = "inferred"
    """Only in older logs: some commands of the check were left out, so the batch is not green."""


class Stamp(_Record, frozen=True, kw_only=True):
    """The gate's permission for a proposal to land, at one position of a batch that was checked together.

    The proposal lands only at that position, so the tree after the batch is the one that was checked.
    """

    head: int
    """The change on which the batch was stacked."""
    batch: str
    """A hash of the head's number and of all edits of the batch."""
    position: int
    """Counts the proposals of the batch, from 1."""
    size: int
    basis: Basis = Basis.PASSED
    merged: tuple[str, ...] = ()
    """The files in which the gate has merged the proposal with the changes before it."""
    is_fresh: bool = False
    """The batch has passed a run that reused nothing but downloads."""
    is_warm: bool = False
    """The batch has passed only with caches, so its job still owes a run from scratch."""
    red_output: str = ""
    """In the last stamp of a batch that lands although it fails the check: the output of that run."""
    red_cause: str = ""
    """One line that explains `red_output`."""
    red_counts: CheckCounts | None = None
    """The tests in the report of that run, if it has one."""

    @property
    def is_green(self) -> bool:
        """Whether this is the last proposal of a batch that has passed, so that the tree is then green."""
        return self.position == self.size and self.basis is Basis.PASSED


class CheckFailed(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CheckFailed"):
    """The gate sends a queued proposal back to its author, because the proposal breaks the check.

    The record is ignored if another change has landed since `head`.
    """

    head: int
    proposal: int
    """The offset of the queued record on `proposals`."""
    output: str
    """The end of the check's output."""
    cause: str = ""
    """The tests that fail, or the first error."""
    misses_quota: bool = False
    """A campaign's finder has sent the proposal back, not the check. `cause` is then the whole reason."""
    failed_tests: FailedTests | None = None
    """The tests that `cause` names, if any."""
    has_revealed: bool = False
    """With `misses_quota`: the change may land, but its agent first gets the few problems that it reveals."""
    is_overdue: bool = False
    """The check has not failed, but was stopped since it took far longer than usual. The author is asked."""
    is_free: bool = False
    """The author is shown a failure that may not be its fault, which costs no round."""
    is_head_red: bool = False
    """The check keeps failing without any change, so nobody is blamed, and the proposal's job ends."""
    is_early: bool = False
    """With `is_free`: a run has failed with the proposal, and no control run has proved it at fault."""
    contested: tuple[str, ...] = ()
    """The folders, each with a final slash, to which both the proposal and concurrent changes add files."""


class HeadChecked(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.HeadChecked"):
    """A snapshot has passed the workspace's check, or has failed it repeatedly."""

    head: int
    passed: bool
    output: str = ""
    """The end of the output of a failed check."""
    is_fresh: bool = False
    """The run that has passed has reused nothing but downloads."""
    cause: str = ""
    """One line that explains the failure. In old records it is the last line of `output`."""
    is_excused: bool = False
    """An update has found that the snapshot fails only as the user's branch does by itself."""
    counts: CheckCounts | None = None
    """The tests in the check's report, if it has one."""


class CheckOutcome(StrEnum):
    """The outcome of one run of the check."""

    PASSED = "passed"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    NOT_STARTED = "not_started"
    """`prepare` has failed, or a program that the check needs is missing."""
    CANCELLED = "cancelled"
    """The run has no result: it was no longer needed, or its worker could not go on."""


class CheckBegun(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CheckBegun"):
    """The gate starts a run of the check. Information only: no answer depends on it."""

    run_id: str
    head: int
    tasks: tuple[str, ...] = ()
    """The tasks whose proposals are stacked on the head, in order; empty: the head is checked alone."""
    is_recheck: bool = False
    """The run decides no landing: it is limited to failed tests, is warm, or runs old tests on new code."""
    step: str = ""
    """An id that is shared by runs which start together. Runs of other steps are over."""
    commit: str = ""
    """The commit of the user that is checked on the head, if the run is for one."""


class CheckEnded(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CheckEnded"):
    """A run of the check has ended. Information only: no answer depends on it."""

    run_id: str
    head: int
    tasks: tuple[str, ...] = ()
    is_recheck: bool = False
    outcome: CheckOutcome
    seconds: float = 0.0
    is_flaky: bool = False
    """The run has passed on a tree on which an earlier one has failed."""
    output: str = ""
    """The end of the output of a failed run or, if `is_flaky`, of the earlier one."""
    failed_tests: tuple[str, ...] = ()
    """The first tests that have failed in that run, if the check writes a report."""
    is_remembered: bool = False
    """No command was run, because each has passed before. It does not count as a run."""


class CheckProgress(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CheckProgress"):
    """A run of the check has begun or ended a command. Information only: no answer depends on it."""

    run_id: str
    commands: tuple[str, ...]
    """The running commands: `prepare`, the names of named checks, or the start of a plain check."""


class CacheMisled(_Record, frozen=True, kw_only=True, tag_field="-type", tag="codeconvoy.CacheMisled"):
    """Records that a run with build caches was wrong: a change has failed it, and passed from scratch.

    The job then no longer trusts caches, and shows no such failure. For the opposite case, see
    `is_for_result`.
    """

    job_id: str
    is_for_result: bool = False
    """Goals that have passed with caches have failed from scratch, and are carried into this workspace."""


GateRecord = GateConfigured | HeadChecked | CheckBegun | CheckEnded | CheckProgress | CacheMisled
"""The records that are about the gate as a whole, and belong to no round."""
