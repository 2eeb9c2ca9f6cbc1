"""Limits the size and the nesting of the files that others write. All functions raise `ValueError`."""

import json
import re
import tomllib
import unicodedata
from collections.abc import Callable
from pathlib import Path
from typing import Any

lazy import yaml

MAX_SETTINGS_BYTES = 16_000
MAX_PROJECT_BYTES = 64 * 1024
MAX_GOAL_BYTES = 100_000
MAX_JOB_BYTES = 512 * 1024
"""Half of a record, which also has other fields."""
MAX_ANSWER_BYTES = 1_000_000
MAX_ROLES_BYTES = 1024**2
MAX_FILE_BYTES = 64 * 1024**2
"""The limit for all other files. Lock files and test reports can be large."""
MAX_DEPTH = 100
_TOO_DEEP = f"it nests deeper than {MAX_DEPTH} levels"
_KEY_PART = r"""(?:[\w-]++|"(?:\\.|[^"\\\n])*+"|'[^'\n]*+')[ \t]*+\.[ \t]*+"""
_DEEP_KEY = re.compile(rf"(?m)(?:^|[{{,])[ \t\[]*+(?:{_KEY_PART}){{{MAX_DEPTH}}}")
"""Matches a key such as `a.a.a…`, for which tomllib needs memory by the square of its length."""


def check_size(content: bytes, limit: int) -> bytes:
    if len(content) > limit:
        raise ValueError(f"it has more than {limit:,} bytes")
    return content


def read_limited(path: Path, limit: int = MAX_FILE_BYTES) -> bytes:
    with path.open("rb") as file:
        return check_size(file.read(limit + 1), limit)


def parse_document(text: str, name: str) -> Any:
    """Parse JSON, YAML or else TOML, by the end of a file's name. An empty text is an empty table."""
    parsers: dict[str, Callable[[str], Any]] = {"json": json.loads, "yaml": _parse_yaml, "yml": _parse_yaml}
    parse = parsers.get(name.rpartition(".")[2], tomllib.loads)
    return (parse_limited(parse, text) or {}) if text.strip() else {}


def _parse_yaml(text: str) -> Any:
    try:
        return yaml.safe_load(text)
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from error


def parse_limited(parse: Callable[[str], Any], text: str) -> Any:
    if parse is tomllib.loads and _DEEP_KEY.search(text):
        raise ValueError(_TOO_DEEP)
    try:
        document = parse(text)
    except RecursionError as error:
        raise ValueError(_TOO_DEEP) from error
    except tomllib.TOMLDecodeError as error:
        # A no-break space or a curly quote looks right in an editor.
        if (found := error.doc[error.pos : error.pos + 1]).isascii():
            raise
        name = unicodedata.name(found, "unknown").lower()
        raise ValueError(f"line {error.lineno} has the character U+{ord(found):04X} ({name})") from error
    values = [document]
    for _ in range(MAX_DEPTH + 1):
        # By identity, since YAML's aliases can repeat a part any number of times.
        parts = {id(value): value for value in values if isinstance(value, dict | list)}.values()
        if not parts:
            return document
        values = [value for part in parts for value in (part.values() if isinstance(part, dict) else part)]
    raise ValueError(_TOO_DEEP)
