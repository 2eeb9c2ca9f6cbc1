"""Copies options, or the keys of convoy.toml, to the fields that the table names."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from codeconvoy.schemas.job_spec import JOB_SECONDS, JobSpec
from codeconvoy.schemas.options.table import OPTIONS


def with_options(spec: JobSpec, values: Mapping[str, object]) -> JobSpec:
    """Return the job with the values of options, by name, copied to its fields.

    The options of a pull request are left to the caller, since the job may have no `pull_request`.
    """
    fields = fields_of(values)
    if "deadline_seconds" in fields:
        fields["is_deadline_given"] = fields["deadline_seconds"] == JOB_SECONDS
    for part in JobSpec.__struct_fields__:
        if part != "pull_request" and (inner := fields_of(values, part)):
            fields[part] = replace(getattr(spec, part), **inner)
    if "usd" in (caps := fields_of(values, "budget")):
        fields["budget"] = fields["budget"].with_usd(caps["usd"])
    return replace(spec, **fields)


def fields_of(values: Mapping[str, object], part: str = "") -> dict[str, Any]:
    """Convert the values of options, by name, to the fields that they set in a job.

    With `part`, such as `pull_request.ci`, the result has the fields of that nested record instead.
    """
    fields = {}
    for name, value in values.items():
        option = OPTIONS[name]
        if option.field and option.part == part and option.is_given(value):
            fields[option.field.removeprefix(f"{part}.")] = option.field_value(value)
    return fields
