"""A retest runs the local check on the trial merge of a pull request's head with the tip of its base.

    git worker ─ RetestAsked ─▶ job's fold ─ RetestWork ─▶ runner ─ RetestEnded ─▶ record

It is no job, so it has neither a cost nor a round. `queue` decides which one is next.
"""

from fnmatch import fnmatchcase

from msgspec.structs import replace

from codeconvoy.schemas.parts.pull_records import CiOutcome, CommitStatus, Retest, RetestOutcome

STATUS_NAME = "convoy/base"
"""The name of the commit status that shows the verdict."""
ASK_AGAIN_MS = 3_600_000
"""A retest that was lost, or could not run, is repeated after this time."""
MERGE_PRIORITY = 0
"""The default of jobs, since a merge waits for the verdict."""
APPROVED_PRIORITY = -1
UNAPPROVED_PRIORITY = -2
STATUS_CHARS = 140
"""GitHub's limit on the text of a commit status."""
_VERDICTS = {
    RetestOutcome.PENDING: (CiOutcome.RUNNING, "waiting for the local check on {base}"),
    RetestOutcome.PASSED: (CiOutcome.SUCCEEDED, "it passes the local check on {base}"),
    RetestOutcome.NO_WORSE: (CiOutcome.SUCCEEDED, "it adds no failure to those of {base}"),
    RetestOutcome.FAILED: (CiOutcome.FAILED, "it fails the local check on {base}"),
    RetestOutcome.CONFLICT: (CiOutcome.FAILED, "it conflicts with {base}"),
    RetestOutcome.RED_BASE: (CiOutcome.RUNNING, "{base} fails the local check by itself"),
    RetestOutcome.NOT_RUN: (CiOutcome.RUNNING, "the local check gave no verdict on {base}"),
    RetestOutcome.NO_CHECK: (CiOutcome.SUCCEEDED, "not tested again on {base}, since it has no local check"),
}


def names_status(required: str) -> bool:
    """Return whether the name or pattern of a required check means `convoy/base`, the retest's status.

    A general pattern such as `*` does not, since it is meant for CI.
    """
    return required.startswith("convoy") and fnmatchcase(STATUS_NAME, required)


def has_verdict(retest: Retest) -> bool:
    shown, _ = _VERDICTS[retest.outcome]
    return shown is not CiOutcome.RUNNING


def allows_merge(retest: Retest) -> bool:
    shown, _ = _VERDICTS[retest.outcome]
    return shown is CiOutcome.SUCCEEDED


def reuse_run(last: Retest | None, wanted: Retest) -> Retest | None:
    """Return the retest `wanted` with the run and the verdict of `last`; None if it needs its own run.

    The run is reused if different commits give the same merged tree and the same checks, as after a squash.
    """
    if last is None or last.subject != wanted.subject:
        return None
    if last.is_for(wanted.head, wanted.base, wanted.ahead):  # it is repeated on purpose
        return None
    if last.outcome not in (RetestOutcome.PENDING, RetestOutcome.PASSED, RetestOutcome.FAILED):
        return None  # the other outcomes depend on the base alone, too
    return replace(wanted, asked_at=last.asked_at, outcome=last.outcome, cause=last.cause)


def describe_retest(retest: Retest, branch: str) -> str:
    return ": ".join(filter(None, (_summary(retest, branch), retest.cause or retest.meetings)))


def status_for(retest: Retest, branch: str) -> CommitStatus:
    """Return the status that shows a verdict. It quotes no output, since it may be public."""
    shown, _ = _VERDICTS[retest.outcome]
    text = _summary(retest, branch)
    if len(text) > STATUS_CHARS:
        text = _summary(retest, "its base")
    return CommitStatus(commit=retest.head, outcome=shown, text=text)


def _summary(retest: Retest, branch: str) -> str:
    _, phrase = _VERDICTS[retest.outcome]
    if retest.meetings:
        phrase = "it changes the same function as {base}, and nobody has read both"
    return phrase.format(base=f"{branch} at {retest.base[:12]}")
