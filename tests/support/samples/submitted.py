"""The first fact of a job's log. No test builds one itself, since its defaults are the rules of old logs."""

from collections.abc import Callable

from msgspec.structs import replace

from codeconvoy.orchestrator.service.submissions import submitted_job
from codeconvoy.schemas.job_facts import JobSubmitted, Submission
from codeconvoy.schemas.job_spec import JobSpec

_FIRST_RECORD = Submission()


def submitted(spec: JobSpec, submission: Submission = _FIRST_RECORD) -> JobSubmitted:
    """Return the fact that the product writes for this job."""
    payload = submitted_job("", spec, submission, 0).payload
    assert isinstance(payload, JobSubmitted)
    return payload


def old_log(*, without: str) -> Callable[[JobSpec], JobSubmitted]:
    """Return what takes the place of `submitted` in a log that was written before this switch existed."""

    def submit(spec: JobSpec) -> JobSubmitted:
        today = submitted(spec)
        assert getattr(today, without) is True, f"{without} is off for this job in a new log too"
        return replace(today, **{without: False})

    return submit
