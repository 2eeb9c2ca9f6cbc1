"""The .avsc files: the same shapes as the typed records, bounded, readable, released ones kept."""

import json
from typing import Any

import avro.compatibility
import avro.schema
import pytest
from fastavro.schema import fingerprint, to_parsing_canonical_form

from codeconvoy.schemas.encoding.codec import FILES, RELEASES, Record, SchemaSet
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.tasks import Task
from tests.support.avro_schemas import FOLDER, avro_schema, pretty
from tests.support.released_schemas import RELEASED, read_releases, record_release

KINDS = pytest.mark.parametrize("kind", list(FILES))


@KINDS
def test_the_file_is_what_the_record_is(kind: type[Record]) -> None:
    text = (FOLDER / FILES[kind]).read_text()
    assert json.loads(text) == avro_schema(kind), "run make reference"
    assert text == pretty(avro_schema(kind)) + "\n"


def _smallest(schema: Any, named: dict[str, Any], inside: tuple[str, ...] = ()) -> int:
    """The least bytes that a value takes. Fails on an array of items that may take none, and on a
    type that contains itself."""
    if isinstance(schema, list):
        return 1 + min(_smallest(branch, named, inside) for branch in schema)
    if isinstance(schema, str) and schema in named:
        schema = named[schema]
    if isinstance(schema, str):
        return {"null": 0, "double": 8}.get(schema, 1)
    if schema["type"] == "array":
        assert _smallest(schema["items"], named, inside) > 0, f"items of {schema} may take no bytes"
        return 1
    if schema["type"] == "map":  # each entry has a key, so it takes a byte
        _smallest(schema["values"], named, inside)
        return 1
    named[schema["name"]] = schema
    if schema["type"] == "enum":
        return 1
    assert schema["name"] not in inside, f"{schema['name']} contains itself"
    assert schema["type"] == "record"
    return sum(_smallest(field["type"], named, (*inside, schema["name"])) for field in schema["fields"])


@KINDS
def test_no_array_item_takes_no_bytes_and_nothing_is_recursive(kind: type[Record]) -> None:
    assert _smallest(json.loads((FOLDER / FILES[kind]).read_text()), {}) > 0


def test_the_check_above_can_fail() -> None:
    empty = {"type": "record", "name": "Nothing", "fields": []}
    with pytest.raises(AssertionError, match="no bytes"):
        _smallest({"type": "array", "items": empty}, {})
    field = {"name": "next", "type": ["null", "Node"]}
    with pytest.raises(AssertionError, match="itself"):
        _smallest({"type": "record", "name": "Node", "fields": [field]}, {})


def test_the_current_schemas_are_released() -> None:
    """Main counts as released, and a record can be read only with the schema that it was written with."""
    current = {FILES[kind]: _fingerprint(text) for kind, text in SchemaSet.of_package().current.items()}
    assert read_releases()[-1] == current, "run make schemas"


def _fingerprint(text: str) -> str:
    return fingerprint(to_parsing_canonical_form(json.loads(text)), "CRC-64-AVRO")


def test_each_released_schema_is_stored() -> None:
    stored = {file.stem for file in RELEASED.glob("*.avsc")}
    assert stored == {mark for release in read_releases() for mark in release.values()}


def test_recording_a_release_lists_its_changes_and_stores_only_new_schemas(tmp_path) -> None:
    def schemas(*fields: tuple[str, Any]) -> dict[type[Record], str]:
        parts = [{"name": name, "type": type_} for name, type_ in fields]
        changing = {"type": "record", "name": "codeconvoy.Event", "fields": parts}
        return {Event: json.dumps(changing), Task: '{"type": "record", "name": "Task", "fields": []}'}

    def colours(*symbols: str) -> Any:
        return ["null", {"type": "array", "items": {"type": "enum", "name": "Colour", "symbols": symbols}}]

    (tmp_path / RELEASES).touch()
    record_release(schemas(("gone", "int"), ("size", "int"), ("colours", colours("red"))), tmp_path)
    newer = schemas(("size", "long"), ("colours", colours("red", "blue")), ("tags", ["null", "string"]))
    assert record_release(newer, tmp_path) == [
        "~ Colour: red -> red | blue",
        "- Event.gone: int",
        "~ Event.size: int -> long",
        "+ Event.tags: null | string",
    ]
    assert record_release(newer, tmp_path) == []
    assert len(read_releases(tmp_path)) == 2
    assert len(list(tmp_path.glob("*.avsc"))) == 3


def _readable(reader: str, writer: str) -> bool:
    checker = avro.compatibility.ReaderWriterCompatibilityChecker()  # type: ignore[no-untyped-call]
    found = checker.get_compatibility(avro.schema.parse(reader), avro.schema.parse(writer))
    return bool(found.compatibility is avro.compatibility.SchemaCompatibilityType.compatible)


@pytest.mark.extended
def test_the_current_schemas_read_every_released_one() -> None:
    schemas = SchemaSet.of_package()
    for kind, name in FILES.items():
        for mark in {release[name] for release in read_releases()}:
            released = (RELEASED / f"{mark}.avsc").read_text()
            assert _fingerprint(released) == mark
            assert _readable(schemas.current[kind], released), f"{name}: give new fields a default"


@KINDS
def test_a_new_field_without_a_default_would_be_noticed(kind: type[Record]) -> None:
    text = SchemaSet.of_package().current[kind]
    newer = json.loads(text)
    newer["fields"].append({"name": "extra", "type": "string"})
    assert not _readable(json.dumps(newer), text)
