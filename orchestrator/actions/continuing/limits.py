"""The limits of time and rounds in a job that continues another one."""

from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.option import InRetry
from codeconvoy.schemas.options.table import OPTIONS, JobOptions, options_with


def with_limits_of(job: JobState, spec: JobSpec) -> JobSpec:
    fields = (option.field for option in options_with(InRetry.REPLACEABLE))
    return replace(spec, **{field: getattr(job.spec, field) for field in fields})


def check_new_limits(job: JobState, limits: JobOptions) -> None:
    """Refuse limits that a retry of this job would not have."""
    if job.spec and job.spec.group:
        refuse_for_group(limits)
    if (flag := _first_flag(limits)) and not (job.ended or job.ends_as):
        short = job.job_id[:SHORT_ID]
        remedy = f"Leave out {flag}, or first run: convoy cancel {short}"
        raise BadInput(flag, f"job {short} has not ended, and keeps its limits", remedy)


def refuse_for_group(limits: JobOptions) -> None:
    if flag := _first_flag(limits):
        remedy = f"Repeat its `convoy run --each` with {flag}"
        raise BadInput(flag, "a group's jobs have the limits of its command", remedy)


def _first_flag(limits: JobOptions) -> str:
    return next((OPTIONS[name].flag for name, value in limits.items() if value is not None), "")
