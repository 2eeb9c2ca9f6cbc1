"""Judges the checks of one commit. A check that has not reported is neither green nor red."""

from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.pull_records import CiOutcome, OpenRequest, PullMemory, PullObservation, SeenCheck

SETTLE_MS = 60_000
"""If no required checks are named, a late one gets this long to appear after the others have passed."""
CHECK_KEY = "ci-"
"""Begins the key of the feedback that a failed check gives."""
REPEAT_MS = 300_000
"""A forge may show the failed run for this long after it has agreed to repeat it."""


@dataclass(frozen=True, slots=True)
class CiVerdict:
    """The checks that keep a commit from being green."""

    failed: Sequence[SeenCheck]
    undecided: Sequence[str]
    """A phrase for each check without a verdict, such as `lint is skipped`."""
    is_running: bool
    """A check has not ended. GitHub repeats a job only after its whole run."""
    needs_names: bool
    """No checks are named, and only skipped ones lack a verdict. Waiting would not change that."""
    is_settling: bool
    is_green: bool


def judge_checks(seen: PullObservation, memory: PullMemory, ci: CiSpec | None, now: int) -> CiVerdict:
    """Return the verdict on the observed head. Unless CI is the last check, every failure counts."""
    checks = [_as_it_counts(check, memory, now) for check in seen.checks]
    named = ci.checks if ci and ci.checks else seen.required
    reported = {check.name for check in checks}
    required = set(named)
    if ci and not named:
        required = {*reported, *memory.once_red}
    # A job is skipped if one that it needs has failed, which need not be required itself.
    is_blocked = any(check.outcome is CiOutcome.SKIPPED for check in checks if check.name in required)
    counted = [check for check in checks if check.name in required or ci is None or is_blocked]
    failed = [check for check in counted if check.outcome is CiOutcome.FAILED]
    undecided = [f"{name} is missing" for name in sorted(required - reported)]
    undecided += [f"{check.name} is {check.outcome}" for check in checks if _is_undecided(check, required)]
    if not named or required - reported:
        undecided += seen.unreadable
    if ci and not required:
        undecided.append("no check has reported")
    has_passed = bool(required) and not (failed or undecided)
    has_settled = now >= memory.checks_at + SETTLE_MS
    is_settling = has_passed and not named and not has_settled
    others = {check.outcome for check in checks} - {CiOutcome.SUCCEEDED}
    return CiVerdict(
        failed=failed,
        undecided=list(dict.fromkeys(undecided)),
        is_running=_is_any_running(checks),
        needs_names=not named and has_settled and others == {CiOutcome.SKIPPED} and required == reported,
        is_settling=is_settling,
        is_green=has_passed and not is_settling,
    )


def request_for(name: str, commit: str) -> OpenRequest:
    """Return the feedback that a failed check gives. Its key is the same for all runs on one commit."""
    return OpenRequest(
        key=f"{CHECK_KEY}{commit[:12]}-{sha256(name.encode())[:12]}", title=f"failed check {name}"
    )


def remember(
    memory: PullMemory,
    before: PullObservation | None,
    seen: PullObservation,
    now: int,
    inherited: Sequence[SeenCheck],
) -> PullMemory:
    """Return the memory after one more observation. `inherited`: the base's runs at the fork point."""
    if seen.head != memory.head:
        memory = replace(
            memory, head=seen.head, head_at=now, checks_at=now, repeated=(), unrepeatable=(), red_on_base=()
        )
    if before is None or before.checks != seen.checks:
        memory = replace(memory, checks_at=now)
    if before is not None and _is_any_running(seen.checks) and not _is_any_running(before.checks):
        memory = replace(memory, head_at=now)  # a run that begins late gets the whole deadline
    return replace(
        memory,
        once_red=_with_failed(memory.once_red, seen.checks),
        red_on_base=_with_failed(memory.red_on_base, (*seen.base_checks, *inherited)),
    )


def _is_any_running(checks: Sequence[SeenCheck]) -> bool:
    return any(check.outcome is CiOutcome.RUNNING for check in checks)


def _with_failed(names: Sequence[str], checks: Sequence[SeenCheck]) -> tuple[str, ...]:
    return tuple(sorted({*names, *(check.name for check in checks if check.outcome is CiOutcome.FAILED)}))


def _as_it_counts(check: SeenCheck, memory: PullMemory, now: int) -> SeenCheck:
    if check in memory.repeated and now < memory.checks_at + REPEAT_MS:
        return replace(check, outcome=CiOutcome.RUNNING)
    return check


def _is_undecided(check: SeenCheck, required: set[str]) -> bool:
    if check.outcome in (CiOutcome.SUCCEEDED, CiOutcome.FAILED):
        return False
    return check.outcome is CiOutcome.RUNNING or check.name in required
