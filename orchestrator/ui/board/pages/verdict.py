"""Words what is known about the check of a result."""

from enum import Enum

from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.job.branch.publication import last_check


class ShownVerdict(Enum):
    """A style and a headline. The worst comes first."""

    REFUSED = "failed", "Apply has refused this result"
    CONFLICT = "conflict", "Conflicts with your branch"
    FAILED = "failed", "Has not passed the check"
    UNKNOWN = "waiting", "Not checked in this form yet"
    NO_CHECK = "waiting", "No check has tested this result"
    PASSED = "passed", "Passes the check"

    def __init__(self, style: str, headline: str) -> None:
        self.style = style
        self.headline = headline


def verdict_of(part: JobChanges) -> ShownVerdict:
    """Return the verdict on the published changes of one workspace."""
    if not any(job.has_gate or (job.spec and job.spec.check) for job in part.jobs):
        return ShownVerdict.NO_CHECK
    if part.workspace is None or (published := part.workspace.published) is None:
        return ShownVerdict.UNKNOWN
    if published.is_unchecked:
        return ShownVerdict.FAILED
    if (checked := last_check(part.latest)) and checked.snapshot == published.change:
        return ShownVerdict.PASSED if checked.passed else ShownVerdict.FAILED
    if part.workspace.gate.is_green_at(published.change):
        return ShownVerdict.PASSED
    return ShownVerdict.UNKNOWN
