"""Parses a job file. An error names the field.

Values are not checked here, only their types.
"""

import difflib
import re
import unicodedata
from collections.abc import Iterable
from typing import Any

import msgspec
import yaml
from msgspec import inspect

from codeconvoy.schemas import decoding
from codeconvoy.schemas.deprecated.job_fields import current_fields
from codeconvoy.schemas.deprecated.notices import warn_deprecated
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import CAMPAIGN_SECONDS, JobSpec
from codeconvoy.schemas.named_checks import validate_named_checks
from codeconvoy.schemas.topics import MAX_RECORD_BYTES

MAX_BYTES = MAX_RECORD_BYTES // 2
"""The size limit of a job file. A spec must fit into a record, with the record's other fields."""
MAX_DEPTH = 20
_UNWRITABLE = re.compile("[\0\ud800-\udfff]")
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
_NUMBER_COMMENT = re.compile(r"[ \t]+(#\d+)")
_AS_THEY_ARE = frozenset({"repository", "ref", "branch"})
"""The fields that are not normalised to NFC, since the names that they refer to may have any Unicode form."""


def parse(text: bytes) -> JobSpec:
    """The job that YAML text asks for.

    Aliases are refused: a few hundred bytes of them can expand to gigabytes.

    Raises:
        BadInput: it is not YAML or not a job; the field is the part that is wrong.
    """
    return as_spec(_yaml(text))


def as_spec(raw: object) -> JobSpec:
    """Convert decoded YAML or JSON to a job.

    Raises:
        BadInput: it is not a job; the field is the part that is wrong.
    """
    if not isinstance(raw, dict):
        raise BadInput("job", "it is not a mapping of fields to values", "Begin with `repository`")
    checked, deprecated = current_fields(_checked(raw, ""))
    for name in deprecated:
        warn_deprecated(name)
    if isinstance(wanted := checked.get("pull_request"), bool):
        checked = {**checked, "pull_request": {} if wanted else None}
    elif isinstance(wanted, dict) and isinstance(wanted.get("ci"), bool):
        checked = {**checked, "pull_request": {**wanted, "ci": {} if wanted["ci"] else None}}
    if checked.get("until"):
        checked = {"deadline_seconds": CAMPAIGN_SECONDS, **checked}
    if isinstance(named := checked.get("check"), dict):
        validate_named_checks(named)
    try:
        return decoding.convert(checked, JobSpec)
    except msgspec.ValidationError as error:
        raise _explained(checked, error) from error


def _checked(value: Any, field: str, depth: int = 0) -> Any:
    """Return the value with its texts normalised to NFC.

    Refuses NUL, unpaired surrogates, and nesting deeper than `MAX_DEPTH`.
    """
    if depth > MAX_DEPTH:
        raise BadInput("job", f"it nests deeper than {MAX_DEPTH} levels", "Use the fields of a job file")
    if isinstance(value, str):
        if _UNWRITABLE.search(value):
            # YAML takes the two halves of a character that JSON escapes for two characters.
            value = value.encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")
        if _UNWRITABLE.search(value):
            raise BadInput(
                field or "job", "it contains an unpaired surrogate or a NUL character", "Leave it out"
            )
        if field in _AS_THEY_ARE:
            return value
        return unicodedata.normalize("NFC", value)
    if isinstance(value, dict):
        return {
            _checked(name, field, depth): _checked(inner, f"{field}.{name}".lstrip("."), depth + 1)
            for name, inner in value.items()
        }
    if isinstance(value, list):
        return [_checked(inner, f"{field}[{i}]", depth + 1) for i, inner in enumerate(value)]
    return value


def did_you_mean(name: str, known: Iterable[str]) -> str:
    names = sorted(known)
    close = difflib.get_close_matches(name, names, 1) or [
        candidate for candidate in names if name and candidate.startswith(name)
    ]
    if close:
        return f"Did you mean {close[0]}?"
    return f"There are: {', '.join(names)}"


class _Loader(yaml.SafeLoader):
    """PyYAML's safe loader, which would take the last of two equal keys."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        keys: set[object] = set()
        for key_node, value_node in node.value:
            key = self.construct_object(key_node, deep=True)
            line = _line(key_node)
            if not isinstance(key, str):
                raise BadInput("job", f"{key!r} is not a field name (line {line})", "Quote it")
            if key in keys:
                raise BadInput(key, f"it is given twice (line {line})", "Give it once")
            if comment := _NUMBER_COMMENT.match(_text_after(value_node)):
                reason = f"YAML ignores it from {comment[1]} on, as a comment (line {line})"
                raise BadInput(key, reason, "Put the text in quotes")
            keys.add(key)
        return super().construct_mapping(node, deep)


def _yaml(text: bytes) -> object:
    if len(text) > MAX_BYTES:
        raise BadInput("job", f"it is over {MAX_BYTES:,} bytes", "Use globs instead of long lists")
    try:
        decoded = text.decode("utf-8-sig")
        _check_events(decoded)
        return yaml.load(decoded, _Loader)
    except UnicodeDecodeError as error:
        raise BadInput("job", f"it is not UTF-8 (byte {error.start})", "Save it as UTF-8") from error
    except yaml.YAMLError as error:
        raise BadInput(
            "job", f"it is not YAML: {_one_line(error)}", "Correct it there, or put the text in quotes"
        ) from error
    except ValueError as error:
        # Such as a date with a 13th month.
        raise BadInput("job", f"it contains an invalid value: {error}", "Quote it") from error


def _check_events(text: str) -> None:
    """Refuse what would grow or recurse when it is built, before anything is built."""
    depth = 0
    for event in yaml.parse(text, yaml.SafeLoader):
        if isinstance(event, yaml.AliasEvent):
            raise BadInput(
                "job", f"it uses an alias, *{event.anchor} (line {_line(event)})", "Write the value out"
            )
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1
        if depth > MAX_DEPTH:
            raise BadInput("job", f"it nests deeper than {MAX_DEPTH} levels", "Use the fields of a job file")


def _text_after(node: yaml.Node) -> str:
    end = node.end_mark
    if not isinstance(node, yaml.ScalarNode) or node.style or end is None or end.buffer is None:
        return ""
    return end.buffer[end.pointer :].partition("\n")[0]


def _line(where: yaml.Event | yaml.Node) -> int:
    if where.start_mark:
        return where.start_mark.line + 1
    return 0


def _one_line(error: yaml.YAMLError) -> str:
    return re.sub(r"\s+", " ", str(error))[:300]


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
