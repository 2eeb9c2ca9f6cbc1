"""The limits of time, rounds and web access in a job that continues another one."""

import dataclasses

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.copying import with_options
from codeconvoy.schemas.options.option import InGroup, InRetry, Option
from codeconvoy.schemas.options.table import OPTIONS, JobOptions, options_with


def with_limits_of(job: JobState, spec: JobSpec) -> JobSpec:
    fields = (option.field for option in options_with(InRetry.REPLACEABLE))
    return replace(spec, **{field: getattr(job.spec, field) for field in fields})


def with_new_limits(continuation: Continuation, limits: JobOptions | None) -> Continuation:
    if not limits or continuation.successor is None:
        return continuation
    return dataclasses.replace(continuation, successor=with_options(continuation.successor, limits))


def check_new_limits(job: JobState, limits: JobOptions) -> None:
    """Raise `BadInput` if options of `convoy retry` or `convoy tell` set limits that could not take effect.

    A job that has not ended keeps its limits, and a group's jobs have the limits of the group's command.
    """
    if job.spec and job.spec.group:
        refuse_for_group(limits)
    of_job = (option for option in _given(limits) if option.in_retry is not InRetry.CHOSEN)
    if (option := next(of_job, None)) and not (job.ended or job.ends_as):
        short = job.job_id[:SHORT_ID]
        remedy = f"Leave out {option.flag}, or first run: convoy cancel {short}"
        raise BadInput(option.flag, f"job {short} has not ended, and keeps its limits", remedy)


def refuse_for_group(limits: JobOptions) -> None:
    if option := first_given(limits):
        remedy = f"Repeat its `convoy run --each` with {option.flag}"
        if option.in_group is InGroup.FIXED:
            remedy = f"Start a group of another name: `convoy run --each` with {option.flag}"
        raise BadInput(option.flag, "a group's jobs have the limits of its command", remedy)


def first_given(limits: JobOptions) -> Option | None:
    return next(iter(_given(limits)), None)


def _given(limits: JobOptions) -> list[Option]:
    return [OPTIONS[name] for name, value in limits.items() if OPTIONS[name].is_given(value)]
