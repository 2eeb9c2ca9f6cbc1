"""Records the current schemas as a release, and prints what has changed since the one before."""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from fastavro.schema import fingerprint, to_parsing_canonical_form

from codeconvoy.schemas.encoding.codec import FILES, RELEASES, Record, SchemaSet, schemas_version
from tests.support import golden
from tests.support.avro_schemas import FOLDER

RELEASED = FOLDER / "released"


def read_releases(folder: Path = RELEASED) -> list[dict[str, str]]:
    """Return the fingerprints of each release, oldest first, by the name of the current schema's file."""
    return [json.loads(line) for line in (folder / RELEASES).read_text().splitlines()]


def record_release(current: Mapping[type[Record], str], folder: Path = RELEASED) -> list[str]:
    """Add a release, unless the newest one has these schemas. Return a line for each change."""
    releases = read_releases(folder)
    previous = releases[-1] if releases else {}
    release = {}
    changes: set[str] = set()
    for kind, text in current.items():
        canonical = to_parsing_canonical_form(json.loads(text))
        mark = fingerprint(canonical, "CRC-64-AVRO")
        release[FILES[kind]] = mark
        (folder / f"{mark}.avsc").write_text(canonical + "\n")
        if old_mark := previous.get(FILES[kind]):
            changes.update(_compare((folder / f"{old_mark}.avsc").read_text(), canonical))
    if release != previous:
        with (folder / RELEASES).open("a") as file:
            print(json.dumps(release), file=file)
    return sorted(changes, key=lambda line: line[2:])


def _compare(old_text: str, new_text: str) -> Iterator[str]:
    old = dict(_list_parts(json.loads(old_text)))
    new = dict(_list_parts(json.loads(new_text)))
    for name in old.keys() | new.keys():
        if name not in old:
            yield f"+ {name}: {new[name]}"
        elif name not in new:
            yield f"- {name}: {old[name]}"
        elif old[name] != new[name]:
            yield f"~ {name}: {old[name]} -> {new[name]}"


def _list_parts(schema: Any) -> Iterator[tuple[str, str]]:
    """Yield each field with its type, and each enum with its symbols."""
    match schema:
        case {"fields": fields}:
            for field in fields:
                yield f"{_describe(schema)}.{field['name']}", _describe(field["type"])
                yield from _list_parts(field["type"])
        case {"symbols": symbols}:
            yield _describe(schema), " | ".join(symbols)
        case {"items": inner} | {"values": inner}:
            yield from _list_parts(inner)
        case list():
            for branch in schema:
                yield from _list_parts(branch)


def _describe(schema: Any) -> str:
    match schema:
        case {"name": name}:
            return _describe(name)
        case {"items": inner} | {"values": inner}:
            return f"{schema['type']}<{_describe(inner)}>"
        case list():
            return " | ".join(map(_describe, schema))
    return schema.removeprefix("codeconvoy.")


def main() -> None:
    before = schemas_version()
    for line in record_release(SchemaSet.of_package().current):
        print(line)
    if schemas_version() == before:
        print(f"Release {before} has the current schemas.")
    else:
        golden.write_newest()
        print(f"Recorded release {schemas_version()} of the schemas.")


if __name__ == "__main__":
    main()
