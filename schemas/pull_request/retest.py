"""A retest runs the local check on the trial merge of a pull request's head with the tip of its base.

    git worker or `pr merge` ─ RetestAsked ─▶ job's fold ─ RetestWork ─▶ runner ─ RetestEnded ─▶ record

It is no job, so it has neither a cost nor a round. `life` decides when one is due, and what follows from it.
"""

from fnmatch import fnmatchcase

from codeconvoy.schemas.pull_records import CiOutcome, CommitStatus, Retest, RetestOutcome

STATUS_NAME = "convoy/base"
"""The name of the commit status that shows the verdict."""
ASK_AGAIN_MS = 3_600_000
"""A retest that was lost, or could not run, is repeated after this time."""
MERGE_PRIORITY = 0
"""The default of jobs, since a user waits for the verdict."""
APPROVED_PRIORITY = -1
UNAPPROVED_PRIORITY = -2
_STATUS_CHARS = 140
"""GitHub's limit."""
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
    """Return whether a required check is the retest's status. A pattern such as `*` is meant for CI."""
    return required.startswith("convoy") and fnmatchcase(STATUS_NAME, required)


def has_verdict(retest: Retest) -> bool:
    shown, _ = _VERDICTS[retest.outcome]
    return shown is not CiOutcome.RUNNING


def allows_merge(retest: Retest) -> bool:
    shown, _ = _VERDICTS[retest.outcome]
    return shown is CiOutcome.SUCCEEDED


def describe_retest(retest: Retest, branch: str) -> str:
    return ": ".join(filter(None, (_summary(retest, branch), retest.cause)))


def status_for(retest: Retest, branch: str) -> CommitStatus:
    """Return the status that shows a verdict. It quotes no output, since it may be public."""
    shown, _ = _VERDICTS[retest.outcome]
    text = _summary(retest, branch)
    if len(text) > _STATUS_CHARS:
        text = _summary(retest, "its base")
    return CommitStatus(commit=retest.head, outcome=shown, text=text)


def _summary(retest: Retest, branch: str) -> str:
    _, phrase = _VERDICTS[retest.outcome]
    return phrase.format(base=f"{branch} at {retest.base[:12]}")
