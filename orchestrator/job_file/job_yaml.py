"""Parses a job file. An error names the field.

Values are not checked here, only their types.
"""

import json
import logging
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import yaml

from codeconvoy.schemas.decoding import decode_text
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import MAX_DEPTH, as_spec
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.topics import MAX_RECORD_BYTES

MAX_BYTES = MAX_RECORD_BYTES // 2
"""The size limit of a job file. A spec must fit into a record, with the record's other fields."""
_PROSE = ("goal", "goals", "groundwork", "rules")
_DOUBTFUL_END = re.compile(r" (?P<hash>#) | *,\s*(?![\w-]+:)(?P<next>[^\s\"'\]}#])")
"""Matches a comment, or a comma within brackets that is followed by neither quotes nor a field."""
_QUOTE = "Put the text in quotes"


def parse(text: bytes) -> JobSpec:
    """The job that YAML or JSON text asks for.

    Aliases are refused: a few hundred bytes of them can expand to gigabytes.

    Raises:
        BadInput: it is not YAML or not a job; the field is the part that is wrong.
    """
    return as_spec(_yaml(text))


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


def _yaml(text: bytes) -> object:
    if len(text) > MAX_BYTES:
        raise BadInput("job", f"it is over {MAX_BYTES:,} bytes", "Use globs instead of long lists")
    decoded = decode_text(text, "job")
    with suppress(ValueError, RecursionError):  # YAML refuses JSON's tabs, and reads 1e3 as a text
        return json.loads(decoded, object_pairs_hook=unique_fields)
    try:
        _check_events(decoded)
        return yaml.load(decoded, _Loader)
    except yaml.YAMLError as error:
        remedy = "Correct it there: put a text in quotes, and use spaces instead of tabs"
        raise BadInput("job", f"it is not YAML or JSON: {_one_line(error)}", remedy) from error
    except ValueError as error:
        # Such as a date with a 13th month.
        raise BadInput("job", f"it contains an invalid value: {error}", "Quote it") from error


def _check_events(text: str) -> None:
    """Refuse what would grow or recurse when it is built, before anything is built."""
    depth = 0
    for event in yaml.parse(text, yaml.SafeLoader):
        if isinstance(event, yaml.AliasEvent | yaml.ScalarEvent) and event.anchor:
            reason = f"it uses an alias or an anchor, {event.anchor!r} (line {_line(event)})"
            raise BadInput("job", reason, "Write the value out, in quotes if it begins with * or &")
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
    return end.buffer[end.pointer : end.pointer + 200]


def _line(where: yaml.Event | yaml.Node) -> int:
    return where.start_mark.line + 1 if where.start_mark else 0


def _one_line(error: yaml.YAMLError) -> str:
    return re.sub(r"\s+", " ", str(error))[:300]
