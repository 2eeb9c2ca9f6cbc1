"""Hypothesis strategies for every record of the logs, derived from their types."""

import string
from typing import Any

import msgspec.inspect as shape
from hypothesis import strategies as st

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.encoding.codec import Record
from codeconvoy.schemas.encoding.record_rules import EVENT_TYPES
from codeconvoy.schemas.events import Event, Payload
from tests.support.golden import PATH_FIELDS

LONG = st.integers(-(2**63), 2**63 - 1)
COUNT = st.integers(0, 2**31)
TEXT = st.text(max_size=12)
PATHS = st.lists(st.text("abcXYZé019_", max_size=8), min_size=1, max_size=3).map(
    lambda names: "/".join(f"n{name}" for name in names) + ".py"
)
WORKSPACES = st.text(string.ascii_letters + string.digits + "._-", min_size=1, max_size=20)
SHA256 = st.binary(min_size=32, max_size=32).map(bytes.hex)
COUNTS = {"round", "change"}
"""Fields that are never negative."""


def values(of: shape.Type, name: str = "") -> st.SearchStrategy[Any]:
    """Sane values of a type, as the field of this name holds them."""
    if isinstance(of, shape.StructType):
        return _structs(of)
    if isinstance(of, shape.UnionType):
        return st.one_of([values(branch, name) for branch in of.types])
    if isinstance(of, shape.VarTupleType):
        return st.lists(values(of.item_type, name), max_size=3).map(tuple)
    if isinstance(of, shape.DictType):
        return st.dictionaries(values(of.key_type), values(of.value_type, name), max_size=2)
    if isinstance(of, shape.FrozenDictType):
        return st.dictionaries(values(of.key_type), values(of.value_type, name), max_size=2).map(frozendict)
    if isinstance(of, shape.EnumType):
        return st.sampled_from(list(of.cls))
    if isinstance(of, shape.StrType):
        return _text(name)
    if isinstance(of, shape.IntType):
        if name in COUNTS:
            return COUNT
        return LONG
    simple: dict[type[shape.Type], st.SearchStrategy[Any]] = {
        shape.BytesType: st.binary(max_size=50),
        shape.FloatType: st.floats(allow_nan=False),
        shape.BoolType: st.booleans(),
        shape.NoneType: st.none(),
    }
    return simple[type(of)]


def _text(name: str) -> st.SearchStrategy[str]:
    if name.endswith("sha256"):
        return SHA256
    if name == "workspace":
        return WORKSPACES
    if name in PATH_FIELDS:
        return PATHS
    return TEXT


def _structs(of: shape.StructType) -> st.SearchStrategy[Any]:
    if of.cls is Amounts:
        return st.builds(Amounts, nano_usd=COUNT, tokens=COUNT, ms=COUNT)
    fields = {field.name: values(field.type, field.name) for field in of.fields}
    if of.cls is Event:
        fields["event_type"] = st.integers(0, 99)
        return st.builds(_event, **fields)
    return st.builds(of.cls, **fields)


def _event(*, event_type: int, payload: Payload, **given: Any) -> Event:
    """One of the types that an event with this payload may have."""
    types = sorted(EVENT_TYPES[type(payload)])
    return Event(event_type=types[event_type % len(types)], payload=payload, **given)


def records[R: Record](kind: type[R]) -> st.SearchStrategy[R]:
    """Records that the codec accepts."""
    return values(shape.type_info(kind))
