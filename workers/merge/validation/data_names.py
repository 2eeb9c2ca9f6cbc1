"""Finds the keys of JSON, YAML and TOML files, and the entries of their lists that have a name."""

import json
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence

lazy import yaml

from codeconvoy.workers.merge.validation.duplicate_names import Name
lazy from codeconvoy.workers.merge.validation import code_names

_IDENTITY = ("id", "name")
"""Keys that name an entry of a list."""
_MERGE_KEY = "<<"
"""YAML's merge key, which includes the keys of other objects and may be repeated."""


class Pairs(tuple[tuple[object, object], ...]):
    """A JSON, YAML or TOML object as its pairs of key and value, so that duplicate keys are kept."""

    __slots__ = ()


def read_names(form: str, content: bytes) -> Iterator[Name]:
    """Return the keys of a file, each qualified by the keys above it."""
    try:
        documents = _PARSERS[form](content)
    except ValueError:
        if form != "json":
            raise
        yield from _names_of_commented(content)
        return
    pending = [(document, "") for document in documents]
    scopes = 0
    while pending:
        node, within = pending.pop()
        scopes += 1
        if isinstance(node, dict):
            node = Pairs(node.items())
        if isinstance(node, Pairs):
            for key, value in node:
                yield Name(scopes, f"{within}{key}")
                pending.append((value, f"{within}{key}."))
        elif isinstance(node, list):
            for entry in node:
                if named := _identity(entry):
                    yield Name(scopes, f"{within}[{named}]")
                pending.append((entry, f"{within}[{named}]."))


def _identity(entry: object) -> str:
    """Return the value that identifies an entry of a list."""
    dict_items = entry.items() if isinstance(entry, dict) else ()
    pairs = entry if isinstance(entry, Pairs) else dict_items
    # YAML allows lists and objects as keys, which no dict does.
    named = {key: str(value) for key, value in pairs if key in _IDENTITY and isinstance(value, str | int)}
    return next((named[key] for key in _IDENTITY if key in named), "")


def _names_of_commented(content: bytes) -> Iterator[Name]:
    """Read the keys of JSON with comments or trailing commas, by parsing it as a JavaScript expression."""
    return code_names.read_names("tsx", b"(" + content.removeprefix(b"\xef\xbb\xbf") + b"\n)")


def _json(content: bytes) -> Sequence[object]:
    return [json.loads(content, object_pairs_hook=Pairs)]


def _toml(content: bytes) -> Sequence[object]:
    return [tomllib.loads(content.decode())]


def _yaml(content: bytes) -> Sequence[object]:
    """Return the documents, each followed by its anchors. Of a duplicate anchor, the later one counts."""
    documents: list[object] = []
    opened = [documents]
    anchors = list[tuple[object, object]]()
    try:
        for event in yaml.parse(content, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
            if isinstance(event, yaml.AliasEvent):
                opened[-1].append("*")
                continue
            if anchor := getattr(event, "anchor", None):
                anchors.append((f"&{anchor}", None))
            match event:
                case yaml.ScalarEvent(value=value):
                    opened[-1].append(value)
                case yaml.CollectionStartEvent():
                    opened.append([])
                case yaml.SequenceEndEvent():
                    entries = opened.pop()
                    opened[-1].append(entries)
                case yaml.MappingEndEvent():
                    items = opened.pop()
                    pairs = zip(items[::2], items[1::2], strict=True)
                    opened[-1].append(Pairs(pair for pair in pairs if pair[0] != _MERGE_KEY))
                case yaml.DocumentEndEvent():
                    documents.append(Pairs(anchors))
                    anchors = []
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from error
    return documents


_PARSERS: Mapping[str, Callable[[bytes], Sequence[object]]] = frozendict(
    {"json": _json, "toml": _toml, "yaml": _yaml}
)
