"""Parses a job file. An error names the field.

Values are not checked here, only their types.
"""

import re
from typing import Any

import yaml

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import MAX_DEPTH, as_spec
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.topics import MAX_RECORD_BYTES

MAX_BYTES = MAX_RECORD_BYTES // 2
"""The size limit of a job file. A spec must fit into a record, with the record's other fields."""
_NUMBER_COMMENT = re.compile(r"[ \t]+(#\d+)")


def parse(text: bytes) -> JobSpec:
    """The job that YAML text asks for.

    Aliases are refused: a few hundred bytes of them can expand to gigabytes.

    Raises:
        BadInput: it is not YAML or not a job; the field is the part that is wrong.
    """
    return as_spec(_yaml(text))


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
