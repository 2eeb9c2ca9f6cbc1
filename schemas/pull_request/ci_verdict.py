"""Judges the checks of one commit. Green means that CI has really run, and that the forge would accept it.

A check that has not reported is neither green nor red. There is one exception, with `--merge`: if no check is
required and none runs, the local check decides. No forge tells late CI from absent CI, so the wait for it
grows with the evidence that the repository has CI.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from msgspec.structs import replace

from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.parts.pull_records import (
    CiEvidence,
    CiOutcome,
    OpenRequest,
    PullMemory,
    PullObservation,
    SeenCheck,
)
from codeconvoy.schemas.text.excerpts import first_names

SETTLE_MS = 60_000
"""If no required checks are named, a late one gets this long to appear after the others have passed."""
USUAL_MS = 600_000
"""A check that recent pull requests had gets this long to appear after CI has started."""
READY_MS = 15_000
"""A run gets this long to appear after the end of a draft, or `SETTLE_MS` if a job was skipped."""
STATUS_MS = 300_000
"""A pending status outside any run may wait for a person, so it delays a fix only for this long."""
CHECK_KEY = "ci-"
"""Begins the key of the feedback that a failed check gives."""
REPEAT_MS = 300_000
"""A forge may show the failed run for this long after it has agreed to repeat it."""
WITHOUT_CI = "no CI has run on it, and none is required, so the local check decides"
_SILENCE_MS = {
    CiEvidence.NONE: (SETTLE_MS, READY_MS),
    CiEvidence.FILES: (USUAL_MS, SETTLE_MS),
    CiEvidence.BASE: (USUAL_MS, SETTLE_MS),
    CiEvidence.OTHER_PULLS: (3_600_000, USUAL_MS),
}
"""The time that the first check gets to appear: after a push, and after the end of the draft."""
_NAMED = 5
VERDICTS = (CiOutcome.SUCCEEDED, CiOutcome.FAILED)
_NO_VERDICT = (CiOutcome.RUNNING, CiOutcome.CANCELLED, CiOutcome.UNAPPROVED)
_EXPRESSION = re.compile(r"\$\{\{.*?\}\}")


@dataclass(frozen=True)
class CiVerdict:
    """The verdict on the observed head."""

    seen: PullObservation
    memory: PullMemory
    ci: CiSpec | None
    now: int
    counts_optional: bool = False
    """A red check counts even if other checks are the required ones."""
    has_local_check: bool = False

    @cached_property
    def counted(self) -> list[SeenCheck]:
        """The checks that decide the verdict: the required ones, or all if none is required.

        Other jobs count too if they may be the reason why a required check has not passed.
        """
        return [check for check in self._checks if self._counts(check)]

    @cached_property
    def failed(self) -> list[SeenCheck]:
        return [check for check in self.counted if check.outcome is CiOutcome.FAILED]

    @property
    def optional_failures(self) -> tuple[str, ...]:
        """The names of the failed CI checks that don't count for the verdict, as they are optional."""
        return _with_failed((), [check for check in self._checks if not self._counts(check)])

    @cached_property
    def undecided(self) -> list[str]:
        """A phrase for each check without a verdict, such as `lint is cancelled`."""
        outcomes = _NO_VERDICT if self._is_expected else (CiOutcome.RUNNING,)
        phrases = [f"{name} is missing" for name in sorted(self._missing)]
        phrases += [f"{check.name} is {check.outcome}" for check in self.counted if check.outcome in outcomes]
        is_silent = self.ci is not None and not (self._named or self._checks or self._silence_ends_at)
        lacks_rules = self.seen.are_rules_unknown and not self._named
        if self._missing or is_silent or lacks_rules:
            phrases += self.seen.unreadable
        if is_silent:
            phrases.append("no check has reported")
        return list(dict.fromkeys(phrases))

    @property
    def obstacle(self) -> str:
        """The reason why the forge has refused to start a check. Neither an edit nor a wait removes it."""
        checks = self._checks if self._missing else self.counted
        return next(
            (f"{check.name} could not start: {check.obstacle}" for check in checks if check.obstacle), ""
        )

    @property
    def skipped(self) -> list[str]:
        """The names of the skipped CI jobs in the workflows of the required checks, or in all if none is."""
        return [check.name for check in self._related if check.outcome is CiOutcome.SKIPPED]

    @property
    def is_running(self) -> bool:
        """Whether a check that counts is still running, so that more failures may follow.

        A rerun has to wait for that too, since GitHub repeats a job only after its whole workflow run.
        """
        is_recent = self.now < self.memory.checks_at + STATUS_MS
        return any(workflow or is_recent for workflow in _running_workflows(self.counted))

    @property
    def grace(self) -> str:
        """The reason to wait for checks that may still appear, although none is red or open; else empty."""
        if self.failed or self.undecided:
            return ""
        if self.now < self._silence_ends_at:
            return "no check has run so far; if none appears, the local check decides"
        ready_ms = SETTLE_MS if self.skipped else READY_MS
        if (self.ci or self.skipped) and self.now < self.memory.ready_at + ready_ms:
            return "it is no longer a draft, which may start further checks"
        if self.ci is None or (self._named and self.has_run):
            return ""
        if self._absent and self.now < self.memory.head_at + USUAL_MS:
            return f"recent pull requests also had {self._absent}; waiting for up to ten minutes"
        if self.now < self.memory.checks_at + SETTLE_MS:
            return "no check has failed so far; a late one gets a minute to appear"
        return ""

    @property
    def is_accepted(self) -> bool:
        """Whether a verdict of CI is expected, and no check has failed, is undecided or may still appear."""
        return self._is_expected and not (self.failed or self.undecided or self.grace)

    @property
    def has_run(self) -> bool:
        """Whether some check has passed. A forge also accepts a commit for which all are skipped."""
        return any(check.outcome is CiOutcome.SUCCEEDED for check in self._related)

    @property
    def may_skip_draft(self) -> bool:
        """Whether the pull request is a draft and CI has skipped jobs, perhaps for that reason."""
        return self.seen.is_draft and bool(self.skipped)

    @property
    def is_green(self) -> bool:
        return self.is_accepted and (self.has_run or self.is_without_ci) and not self.may_skip_draft

    @property
    def is_without_ci(self) -> bool:
        """Whether CI has run no check within its time to start, so that the local check decides instead."""
        return self._silence_ends_at > 0 and self.is_accepted

    def remarks(self) -> Iterator[str]:
        """Yield notes on what the verdict ignores, such as optional failures, for the person who merges."""
        if self.is_without_ci:
            yield WITHOUT_CI
        if self.optional_failures:
            yield f"{first_names(self.optional_failures, _NAMED)} failed (not required)"
        untried = {check.name for check in self.memory.skipped_on_draft if check in self.seen.checks}
        if untried and self.is_green:
            names = first_names(sorted(untried), _NAMED)
            yield f"CI has skipped {names} on the draft, and not tried since: start any tests on the forge"
        elif skipped := set(self.skipped) & {*self._named, *self.memory.usual_checks}:
            yield f"CI has skipped {first_names(sorted(skipped), _NAMED)}"
        if self._absent and self.is_accepted:  # until then, it may still report
            yield f"{self._absent} did not report, unlike on recent pull requests"
        if not self._named:
            yield from (f"judged without the {source}" for source in self.seen.unreadable)

    @cached_property
    def _silence_ends_at(self) -> int:
        """The time from which the local check stands in for CI; 0 if it never does."""
        seen = self.seen
        memory = self.memory
        if not self.has_local_check or memory.ci_evidence not in _SILENCE_MS:
            return 0
        may_be_hidden = seen.unreadable and memory.ci_evidence is CiEvidence.FILES
        if self._named or self.has_run or may_be_hidden or (seen.is_ci_held and seen.is_draft):
            return 0
        after_push, after_draft = _SILENCE_MS[memory.ci_evidence]
        if self.skipped:  # CI has seen this head, so it is not late
            after_push = 0
        return max(memory.head_at + after_push, memory.ready_at + after_draft)

    @cached_property
    def _checks(self) -> list[SeenCheck]:
        return [_as_it_counts(check, self.memory, self.now) for check in self.seen.checks]

    @cached_property
    def _named(self) -> set[str]:
        return set(required_names(self.seen, self.ci))

    @property
    def _is_expected(self) -> bool:
        """Whether the user or the forge asks for a verdict of CI."""
        return bool(self.ci or self._named)

    @cached_property
    def _unreported(self) -> set[str]:
        once_red = self.memory.once_red if self.ci else ()
        return set(self._named or once_red) - {check.name for check in self._checks}

    @cached_property
    def _missing(self) -> set[str]:
        if self.seen.is_draft:  # a matrix that skips drafts gets its names only afterwards
            return {
                name for name in self._unreported if not any(_hides(check, name) for check in self._checks)
            }
        return self._unreported

    @cached_property
    def _absent(self) -> str:
        """The usual checks that have not reported, as a list in words."""
        if self._named:
            return ""
        names = set(self.memory.usual_checks) - {check.name for check in self._checks}
        absent = [name for name in names if not any(_hides(check, name) for check in self._checks)]
        return first_names(sorted(absent), _NAMED)

    @cached_property
    def _required_outcomes(self) -> dict[str, set[CiOutcome]]:
        """The outcomes of the required checks, by their workflow."""
        outcomes: dict[str, set[CiOutcome]] = {}
        for check in self._checks:
            if check.name in self._named or any(_hides(check, name) for name in self._unreported):
                outcomes.setdefault(check.workflow, set()).add(check.outcome)
        return outcomes

    @cached_property
    def _related(self) -> list[SeenCheck]:
        """The required checks with the other jobs of their runs, or all if none is required."""
        return [
            check for check in self._checks if not self._named or check.workflow in self._required_outcomes
        ]

    def _counts(self, check: SeenCheck) -> bool:
        if check.name in self._named:
            return True
        if check.may_fail:
            return False
        if not self._named or (self.counts_optional and check.outcome is CiOutcome.FAILED):
            return True
        required = self._required_outcomes.get(check.workflow, set())
        if not check.workflow:
            # Its run is unknown, so its failure may be the reason why a required check was skipped.
            return check.outcome is CiOutcome.FAILED and CiOutcome.SKIPPED in required
        if check.outcome is CiOutcome.RUNNING:
            return bool(required or self._missing)  # a job appears only once those that it needs have ended
        # A required job fails, is skipped or is cancelled because of other jobs of its run.
        return bool(required - {CiOutcome.SUCCEEDED})


def required_names(seen: PullObservation, ci: CiSpec | None) -> Sequence[str]:
    """Return the checks that the user has named, or else those that the forge requires."""
    return ci.checks if ci and ci.checks else seen.required


def request_for(name: str, commit: str) -> OpenRequest:
    """Return the request to an agent to fix the CI check `name`, which has failed on `commit`.

    Its key is the same for all runs of that check on that commit.
    """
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
    """Return a pull request's memory with the CI facts of the latest poll, such as when its checks changed.

    `before` is the previous poll. `inherited` are the base's checks at the commit where the branch forked.
    """
    if seen.head != memory.head:
        memory = replace(memory, head=seen.head, head_at=now, checks_at=now)
        memory = replace(memory, repeated=(), unrepeatable=(), red_on_base=(), skipped_on_draft=())
    if seen.is_draft:
        skipped = tuple(check for check in seen.checks if check.outcome is CiOutcome.SKIPPED)
        memory = replace(memory, skipped_on_draft=skipped)
    if before is None or before.checks != seen.checks:
        memory = replace(memory, checks_at=now)
    if before is not None and _running_workflows(seen.checks) - _running_workflows(before.checks):
        memory = replace(memory, head_at=now)  # a run that begins late gets the whole deadline
    if before is not None and before.is_draft and not seen.is_draft:
        memory = replace(memory, ready_at=now)
    # A job that is queued may still be skipped, and a review bot is no CI.
    if any(check.outcome in VERDICTS and not check.may_fail for check in seen.checks):
        memory = replace(memory, ci_evidence=CiEvidence.THIS_PULL)
    return replace(
        memory,
        once_red=_with_failed(memory.once_red, [check for check in seen.checks if not check.may_fail]),
        red_on_base=_with_failed(memory.red_on_base, (*seen.base_checks, *inherited)),
    )


def _running_workflows(checks: Sequence[SeenCheck]) -> set[str]:
    return {check.workflow for check in checks if check.outcome is CiOutcome.RUNNING}


def _with_failed(names: Sequence[str], checks: Sequence[SeenCheck]) -> tuple[str, ...]:
    return tuple(sorted({*names, *(check.name for check in checks if check.outcome is CiOutcome.FAILED)}))


def _as_it_counts(check: SeenCheck, memory: PullMemory, now: int) -> SeenCheck:
    if check in memory.repeated and now < memory.checks_at + REPEAT_MS:
        return replace(check, outcome=CiOutcome.RUNNING)
    return check


def _hides(check: SeenCheck, name: str) -> bool:
    """Return whether a check is a skipped matrix or reusable workflow that would have this job."""
    if check.outcome is not CiOutcome.SKIPPED:
        return False
    start, *rest = _EXPRESSION.split(check.name)
    if rest:
        return name.startswith(start) and all(part in name for part in rest)
    return name.startswith((f"{start} (", f"{start} / "))
