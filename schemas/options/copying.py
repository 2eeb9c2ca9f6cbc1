"""Copies options, or the keys of convoy.toml, to the fields that the table names."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from codeconvoy.schemas.job_spec import JOB_SECONDS, JobSpec
from codeconvoy.schemas.options.table import OPTIONS


def with_options(spec: JobSpec, values: Mapping[str, object]) -> JobSpec:
    """Return a job with the given values. The caller completes its pull request, since it may have none."""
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
    """Return the fields that the given values set in a job, or in a part of it such as `pull_request.ci`."""
    fields = {}
    for name, value in values.items():
        option = OPTIONS[name]
        if option.field and option.part == part and option.is_given(value):
            fields[option.field.removeprefix(f"{part}.")] = option.field_value(value)
    return fields
