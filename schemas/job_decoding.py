"""Converts decoded YAML, JSON or TOML to a job. An error names the field.

Values are not checked here, only their types.
"""

import difflib
import re
import unicodedata
from collections.abc import Iterable
from typing import Any

import msgspec
from msgspec import inspect

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_settings import OVERRIDABLE
from codeconvoy.schemas.job_spec import CAMPAIGN_SECONDS, JOB_SECONDS, JobSpec
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.parts.named_checks import validate_named_checks
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.wrappings import find_wrappings

UNWRITABLE = re.compile("[\0\ud800-\udfff]")
"""Matches NUL, which a commit can't hold, and surrogates, which a record can't hold."""
_FIELD = re.compile(r" - at `\$\.?(.*?)`\Z")
_KEY = re.compile(r"""\[(['"])(?:\\.|(?!\1)[^\\])*\1\]""")
"""A key of a mapping in the name of a field, as in `services['db']`."""
_UNKNOWN = re.compile(r"Object contains unknown field `(.*)`")
_MISSING = re.compile(r"Object missing required field `(.*)`")
_NO_ENUM = re.compile(r"Invalid enum value (.*)")
_TYPES = re.compile(r"Expected `(\w+).*`, got `(\w+)`")
_AS_TYPE = {
    "str": "Write a text, in quotes",
    "int": "Write a whole number, without quotes",
    "float": "Write a number, without quotes",
    "array": "Write a list: [ … ]",
    "object": "Write fields and their values: { … }",
}
_LAYERS_SHOWN = 5
_AS_THEY_ARE = frozenset({"repository", "ref", "branch"})
"""The fields that are not normalised to NFC, since the names that they refer to may have any Unicode form."""


def as_spec(raw: object) -> JobSpec:
    """Convert decoded YAML or JSON to a job.

    Raises:
        BadInput: it is not a job; the field is the part that is wrong.
    """
    _refuse_wrapped(raw)
    if not isinstance(raw, dict):
        remedy = "Begin a job with `repository`. If a file holds a goal, use: convoy run - < FILE"
        raise BadInput("job", "it is not a mapping of fields to values", remedy)
    checked = _checked(raw, "")
    if isinstance(wanted := checked.get("pull_request"), bool):
        checked = {**checked, "pull_request": {} if wanted else None}
    elif isinstance(wanted, dict) and isinstance(wanted.get("ci"), bool):
        checked = {**checked, "pull_request": {**wanted, "ci": {} if wanted["ci"] else None}}
    if isinstance(usd := checked.get("budget"), int | float | str):  # a text gets the error for a number
        checked = {**checked, "budget": {"usd": usd}}
    if isinstance(budget := checked.get("budget"), dict) and budget.get("usd") == 0:
        checked = {**checked, "budget": {"is_unlimited": True, **budget}}
    if "given" not in checked:
        checked = _with_overrides(checked)
    if checked.get("deadline_seconds") == JOB_SECONDS:
        checked = {"is_deadline_given": True, **checked}
    if checked.get("until"):
        checked = {"deadline_seconds": CAMPAIGN_SECONDS, **checked}
    if isinstance(named := checked.get("check"), dict):
        validate_named_checks(named)
    try:
        return decoding.convert(checked, JobSpec)
    except msgspec.ValidationError as error:
        raise _explained(checked, error) from error


def _refuse_wrapped(raw: object) -> None:
    field = "job"
    if isinstance(raw, dict):
        if "repository" in raw:
            return
        # A label or a goal may look like a job.
        raw = {name: value for name, value in raw.items() if name not in JobSpec.__struct_fields__}
        field = "repository"
    if layers := find_wrappings(raw):
        remedy = "Give the job itself, with `repository` at its top"
        if isinstance(raw, dict) and raw.keys() == {"schema", "payload"}:
            remedy = "That is Kafka Connect's envelope. Set value.converter.schemas.enable=false"
        raise BadInput(field, f"the job is wrapped in {', inside '.join(layers[:_LAYERS_SHOWN])}", remedy)


def _with_overrides(fields: dict[str, Any]) -> dict[str, Any]:
    """Record which settings a new job has written. Even an empty one overrides convoy.toml."""
    if not fields.get("goals"):
        for name in PARTS:
            if fields.get(name):
                raise BadInput(name, "it applies only to `goals`", "Use `goals`, or leave it out")
        if "retry" in fields or not any(map(fields.get, ("tasks", "planner", "until", "files"))):
            return fields
    elif fields.get("plans_goals"):
        remedy = 'To have a goal planned, set `goal` and `planner`, as in "planner": "claude-code"'
        raise BadInput("plans_goals", "only `convoy` fills it in", remedy)
    names = [name for name in OVERRIDABLE if name in fields]
    if isinstance(budget := fields.get("budget"), dict) and "usd" not in budget:
        names.remove("budget")
    if isinstance(agent := fields.get("agent"), str):
        fields = {**fields, "agent": [agent]}
    return {**fields, "given": {"names": names}}


def _checked(value: Any, field: str) -> Any:
    """Return the value with its texts normalised to NFC. Refuse NUL and unpaired surrogates."""
    if isinstance(value, str):
        if UNWRITABLE.search(value):
            # YAML takes the two halves of a character that JSON escapes for two characters.
            value = value.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")
        if UNWRITABLE.search(value):
            raise BadInput(
                field or "job", "it contains an unpaired surrogate or a NUL character", "Leave it out"
            )
        if field in _AS_THEY_ARE:
            return value
        return unicodedata.normalize("NFC", value)
    if isinstance(value, dict):
        return {
            _checked(name, field): _checked(inner, f"{field}.{name}".lstrip("."))
            for name, inner in value.items()
        }
    if isinstance(value, list):
        return [_checked(inner, f"{field}[{i}]") for i, inner in enumerate(value)]
    return value


def did_you_mean(name: str, known: Iterable[str]) -> str:
    names = sorted(known)
    close = difflib.get_close_matches(name, names, 1, cutoff=0.7) or [
        candidate for candidate in names if name and candidate.startswith(name)
    ]
    if close:
        return f"Did you mean {close[0]}?"
    return f"There are: {', '.join(names)}"


def _explained(raw: dict[str, Any], error: msgspec.ValidationError) -> BadInput:
    text = str(error)
    at = _FIELD.search(text)
    reason = text[: at.start()] if at else text
    field = _indexed(raw, at[1], text) if at else ""
    if unknown := _UNKNOWN.match(reason):
        inside = _type_at(field)
        assert isinstance(inside, inspect.StructType)
        remedy = did_you_mean(unknown[1], (known.name for known in inside.fields))
        return BadInput(f"{field}.{unknown[1]}".lstrip("."), "there is no such field", remedy)
    if missing := _MISSING.match(reason):
        return BadInput(f"{field}.{missing[1]}".lstrip("."), "it is missing", "Add it")
    if wrong := _NO_ENUM.match(reason):
        choices = _type_at(field)
        assert isinstance(choices, inspect.EnumType)
        return BadInput(field, f"{wrong[1]} does not exist", f"Use one of: {', '.join(choices.cls)}")
    types = _TYPES.match(reason)
    remedy = _AS_TYPE.get(types[1], "Correct the value") if types else "Correct the value"
    if types and types[2] == "null":
        remedy = "Leave the field out, or give it a value"
    return BadInput(field or "job", reason[:1].lower() + reason[1:], remedy)


def _indexed(raw: dict[str, Any], field: str, complaint: str) -> str:
    """msgspec writes `tasks[...].role`: find which element it means, by trying them one at a time."""
    *lists, rest = field.split("[...]")
    holder: Any = raw
    numbered = ""
    for names in lists:
        *above, last = names.lstrip(".").split(".")
        for name in above:
            holder = holder[name]
        index, holder = _blamed(raw, holder, last, complaint)
        numbered += f"{names}[{index!r}]"
    return numbered + rest


def _blamed(raw: dict[str, Any], holder: dict[str, Any], name: str, complaint: str) -> tuple[object, Any]:
    """Return the index or key and the value of the element that gives this complaint. Drop the others."""
    is_mapping = isinstance(holder[name], dict)
    for i, element in holder[name].items() if is_mapping else enumerate(holder[name]):
        holder[name] = {i: element} if is_mapping else [element]
        if _complaint(raw) == complaint:
            return i, element
    raise AssertionError(f"no element of {name} gives the complaint {complaint!r}")


def _complaint(raw: dict[str, Any]) -> str:
    try:
        decoding.convert(raw, JobSpec)
    except msgspec.ValidationError as error:
        return str(error)
    return ""


def _type_at(field: str) -> inspect.Type:
    field_type: inspect.Type = inspect.type_info(JobSpec)
    for name, index in re.findall(r"([a-z_]+)|(\[)", _KEY.sub("[", field)):
        if isinstance(field_type, inspect.DictType):
            field_type = field_type.value_type
        elif index:
            assert isinstance(field_type, inspect.VarTupleType)
            field_type = field_type.item_type
        else:
            assert isinstance(field_type, inspect.StructType)
            field_type = next(known.type for known in field_type.fields if known.name == name)
        if isinstance(field_type, inspect.UnionType):
            field_type = next(
                member for member in field_type.types if not isinstance(member, inspect.NoneType)
            )
    return field_type
