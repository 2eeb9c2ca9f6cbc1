"""Parses a job file. An error names the field.

Values are not checked here, only their types.
"""

import json
import logging
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import yaml

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.text.decoding import decode_text
from codeconvoy.schemas.text.file_limits import MAX_JOB_BYTES, check_size, parse_limited

_PROSE = ("goal", "goals", "groundwork", "rules")
_DOUBTFUL_END = re.compile(r" (?P<hash>#) | *,\s*(?![\w-]+:)(?P<next>[^\s\"'\]}#])")
"""Matches a comment, or a comma within brackets that is followed by neither quotes nor a field."""
_NO_BREAK_SPACE = re.compile(r"(?m)^[ -]*(?:\w+:)?[\u00a0\u202f]")
"""Matches one in an indentation or after a key. YAML takes it for a letter, and fails in a later line."""
_FENCE = re.compile(r"(?m)^(?:```|~~~)")
SMALLER_JOB = "Use only the fields of a job file, and globs instead of long lists"
_QUOTE = "Put the text in quotes"


def parse(text: bytes, convert: Callable[[object], JobSpec] = as_spec, source: str = "job") -> JobSpec:
    """The job that YAML or JSON text asks for.

    Aliases are refused: a few hundred bytes of them can expand to gigabytes.

    Raises:
        BadInput: it is not YAML or not a job; the field is the part that is wrong.
    """
    decoded = ""
    try:
        decoded = decode_text(check_size(text, MAX_JOB_BYTES), source)
        return convert(parse_limited(_yaml, decoded))
    except ValueError as error:
        raise BadInput("job", str(error), SMALLER_JOB) from error
    except BadInput as error:
        refuse_markup(decoded)
        if (space := _NO_BREAK_SPACE.search(decoded)) is None:
            raise
        line = decoded.count("\n", 0, space.start()) + 1
        raise BadInput("job", f"line {line} has a no-break space", "Replace it with a plain one") from error


def refuse_markup(text: str) -> None:
    """Raise `BadInput` if a job that can't be read has a Markdown fence, or is JSON with a comment."""
    if fence := _FENCE.search(text):
        line = text.count("\n", 0, fence.start()) + 1
        raise BadInput("job", f"line {line} has a Markdown fence", "Keep only the job between the fences")
    try:
        parse_limited(json.loads, text)
    except ValueError as error:
        if isinstance(error, json.JSONDecodeError) and text.startswith(("//", "/*"), error.pos):
            raise BadInput(f"line {error.lineno}", "JSON allows no comments", "Remove them") from error


def unique_fields(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    """Build an object of JSON, and refuse a repeated name: Python would keep its last value."""
    fields: dict[str, Any] = {}
    for name, value in pairs:
        if name in fields:
            raise BadInput(ascii(name)[1:-1], "it is given twice", "Give it once")
        fields[name] = value
    return fields


class _Loader(yaml.SafeLoader):
    """PyYAML's safe loader, which would take the last of two equal keys."""

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        event = self.peek_event()  # type: ignore[no-untyped-call]
        if isinstance(event, yaml.AliasEvent | yaml.ScalarEvent) and event.anchor:
            reason = f"it uses an alias or an anchor, {event.anchor!r} (line {_line(event)})"
            raise BadInput("job", reason, "Write the value out, in quotes if it begins with * or &")
        return super().compose_node(parent, index)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        keys: set[object] = set()
        for key_node, value_node in node.value:
            key = self.construct_object(key_node, deep=True)
            line = _line(key_node)
            if not isinstance(key, str):
                raise BadInput("job", f"{key!r} is not a field name (line {line})", "Quote it")
            if key in keys:
                raise BadInput(key, f"it is given twice (line {line})", "Give it once")
            _check_whole(key, value_node, node)
            keys.add(key)
        return super().construct_mapping(node, deep)


def _check_whole(field: str, value: yaml.Node, parent: yaml.Node) -> None:
    """Refuse a text without quotes that YAML cuts short, at a `#` or a comma. If in doubt, only warn."""
    is_prose = field in _PROSE
    if is_prose and isinstance(value, yaml.SequenceNode):
        for item in value.value:
            if isinstance(item, yaml.MappingNode):
                raise BadInput(field, f"YAML ends a text at its colon (line {_line(item)})", _QUOTE)
            _check_whole(field, item, value)
    rest = _text_after(value)
    line = _line(value)
    # In prose, `#fff` is a word too, also on an indented line that continues the text.
    word = re.match(rf"(?: | *\n {{{parent.start_mark.column + 1},}})(#[^\s#]+)", rest) if is_prose else None
    if comment := re.match(r" +(#\d+)", rest) or word:
        raise BadInput(field, f"YAML ignores it from {comment[1]} on, as a comment (line {line})", _QUOTE)
    if is_prose and (end := _DOUBTFUL_END.match(rest)) and " " in value.value:
        reason = f"YAML ends the text at the {end['hash'] or 'comma'} after {value.value!r} (line {line})"
        if following := end["next"]:
            is_one_sentence = value.value[0].isupper() and not following.isupper()
            if is_one_sentence or isinstance(parent, yaml.MappingNode):
                raise BadInput(field, reason, _QUOTE)
        logging.getLogger(__name__).warning("Warning: %s: %s. If it goes on, quote it", field, reason)


def _yaml(text: str) -> object:
    with suppress(json.JSONDecodeError):  # YAML refuses JSON's tabs, and reads 1e3 as a text
        return json.loads(text, object_pairs_hook=unique_fields)
    try:
        return yaml.load(text, _Loader)
    except yaml.YAMLError as error:
        remedy = "Correct it there: put a text in quotes, and use spaces instead of tabs"
        cause = " ".join(str(error).split())[:300]
        raise BadInput("job", f"it is not YAML or JSON: {cause}", remedy) from error
    except ValueError as error:
        # Such as a date with a 13th month.
        raise BadInput("job", f"it contains an invalid value: {error}", "Quote it") from error


def _text_after(node: yaml.Node) -> str:
    end = node.end_mark
    if not isinstance(node, yaml.ScalarNode) or node.style or not (end and end.buffer and end.pointer):
        return ""
    return end.buffer[end.pointer : end.pointer + 200]


def _line(where: yaml.Event | yaml.Node) -> int:
    return where.start_mark.line + 1 if where.start_mark else 0
