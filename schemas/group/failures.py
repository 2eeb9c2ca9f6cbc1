"""Recognises the same failure in different targets. Its text may come from any forge, check or agent."""

import re

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus

_NUMBER = re.compile(r"\b(?:[0-9a-f]{7,}|\d[\d,.]*)\b")


def failure_of(job: JobState) -> str:
    """Return a digest of the reason why a job has failed; empty if the job has not failed.

    URLs, numbers and the job's own names, such as its repository, are left out. So two targets that fail in
    the same way get the same digest.
    """
    spec = job.spec
    if spec is None or not job.ended or job.status in (JobStatus.SUCCEEDED, JobStatus.CANCELLED):
        return ""
    link = job.published.pull_request if job.published else None
    text = link.problem if link and link.problem else job.reason
    repository = spec.repository.rstrip("/").removesuffix(".git")
    names = (spec.workspace, spec.branch, repository, spec.directory, repository.rpartition("/")[2])
    text = re.sub(r"\w+://\S+", "", text)
    for name in filter(None, names):
        text = re.sub(rf"(?<!\w){re.escape(name)}(?!\w)", "", text)
    # A target may be named "a", which then is missing from the rest of its text, too.
    words = [word for word in re.findall(r"\w+", _NUMBER.sub("", text)) if len(word) > 1]
    return ids.derived("failure", *words)
