"""Decides which title, text, labels and reviewers a pull request gets if several jobs name them."""

from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import PullRequestSpec

_FIELDS = ("title", "body", "labels", "reviewers")


def with_presentation(settings: PullRequestSpec, wanted: PullRequestSpec) -> PullRequestSpec:
    """Return `settings` with the title, body, labels and reviewers of `wanted`, as far as those are set."""
    return replace(settings, **{name: value for name in _FIELDS if (value := getattr(wanted, name))})


def without_published(wanted: PullRequestSpec, job: JobState) -> PullRequestSpec:
    """Return `wanted` without the title, body, labels or reviewers that `job` has published already.

    They may have been replaced on the forge since.
    """
    link = job.published.pull_request if job.published else None
    if link is None or link.problem or not link.number or job.spec is None or job.spec.pull_request is None:
        return wanted
    same = (name for name in _FIELDS if getattr(wanted, name) == getattr(job.spec.pull_request, name))
    return replace(wanted, **{name: getattr(PullRequestSpec(), name) for name in same})


def without_inherited(wanted: PullRequestSpec, job: JobState, earlier: Sequence[JobState]) -> PullRequestSpec:
    """Return `wanted` without the title, body, labels or reviewers that `job` has only inherited.

    A follow-up or a retry copies them from the job that it continues, which is among the `earlier` jobs.
    """
    assert job.spec is not None, "a job that publishes has a spec"
    retry = job.spec.retry
    continued = {task.continues[0] for task in retry.tasks if task.continues}
    for other in earlier:
        if other.job_id == retry.job or not continued.isdisjoint(other.tasks):
            wanted = without_published(wanted, other)
    return wanted
