"""Makes errors about the fields of a job name the options that the user has typed."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from codeconvoy.schemas.errors import BadInput, NeedsField
from codeconvoy.schemas.options.option import flag_of
from codeconvoy.schemas.options.table import FILE_KEYS, JobOptions, option_of
from codeconvoy.workers.project_settings.defaults import FILE_NAME

_INDEX = re.compile(r"\[\d+\]")


@contextmanager
def naming_options(options: JobOptions, *, has_job_file: bool) -> Iterator[None]:
    """Reword a `BadInput` from the block so that it names the flag or key that the user wrote.

    An error about a field of the job then names the flag in `options` that has set it, such as `--budget`, or
    the key of convoy.toml.
    """
    try:
        yield
    except BadInput as error:
        if (typed := _as_typed(error.field, options, has_job_file)) == error.field:
            raise
        if isinstance(error, NeedsField):
            raise NeedsField(typed, error.reason, needed=flag_of(error.needed)) from error
        raise BadInput(typed, error.reason, error.remedy) from error


def _as_typed(field: str, options: JobOptions, has_job_file: bool) -> str:
    path = _INDEX.sub("", field)
    option = option_of(path)
    if option and option.is_given(options.get(option.name)):
        return option.flag
    if has_job_file:
        return field
    name = option.name if option else path
    if name.partition(".")[0] in FILE_KEYS:
        return f"{FILE_NAME}: {name}"
    if name in ("goal", "tasks", "tasks.goal"):
        return "GOAL"
    return option.flag if option else field
