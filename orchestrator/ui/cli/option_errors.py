"""Makes errors about the fields of a job name the options that the user has typed."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from codeconvoy.schemas.errors import BadInput, NeedsField
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults

_OPTIONS = {
    "tasks.role": "agent",
    "planner": "agent",
    "pipeline.generate": "agent",
    "accept.reviewers": "review",
    "accept.tester": "tester",
    "accept.quorum": "quorum",
    "accept.arbiter": "arbiter",
    "budget.usd": "budget",
    "budget.task_usd": "task_budget",
    "pull_request.ci.checks": "ci_check",
    "pull_request.ci.trust": "trust",
}
"""The options whose names are not those of their fields."""
_PULL_REQUEST = re.compile(r"pull_request\.(base|remote|fork|title|body|label|reviewer)s?")
_INDEX = re.compile(r"\[\d+\]")


@contextmanager
def naming_options(options: object, *, has_job_file: bool) -> Iterator[None]:
    """Reword a `BadInput` about a field that has come from one of these options, or from convoy.toml."""
    try:
        yield
    except BadInput as error:
        if (typed := _as_typed(error.field, options, has_job_file)) == error.field:
            raise
        if isinstance(error, NeedsField):
            raise NeedsField(typed, error.reason, needed=_flag(error.needed)) from error
        raise BadInput(typed, error.reason, error.remedy) from error


def _as_typed(field: str, options: object, has_job_file: bool) -> str:
    path = _INDEX.sub("", field)
    name = _OPTIONS.get(path, path)
    if (match := _PULL_REQUEST.fullmatch(path)) is not None:
        is_given = getattr(getattr(options, "pull_request", None), f"pr_{match[1]}", "")
        if is_given or not has_job_file:
            return f"--pr-{match[1]}"
        return field
    if getattr(options, name, None) not in (None, ""):
        if name == "pull_request":
            return "--pr"
        return _flag(name)
    if has_job_file:
        return field
    if name.partition(".")[0] in JobDefaults.__struct_fields__:
        return f"{FILE_NAME}: {name}"
    if name in ("goal", "tasks", "tasks.goal"):
        return "GOAL"
    if hasattr(options, name):
        return _flag(name)
    return field


def _flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"
