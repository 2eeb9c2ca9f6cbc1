"""All ecosystems. The other folders ask this module, and name no tool."""

from collections.abc import Callable, Iterable
from typing import TypeVar

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem
from codeconvoy.workers.ecosystems.go import GO
from codeconvoy.workers.ecosystems.jvm import JVM
from codeconvoy.workers.ecosystems.native import NATIVE
from codeconvoy.workers.ecosystems.node import NODE
from codeconvoy.workers.ecosystems.others import OTHERS
from codeconvoy.workers.ecosystems.python import PYTHON
from codeconvoy.workers.ecosystems.rust import RUST

ECOSYSTEMS = (GO, RUST, JVM, PYTHON, NODE, NATIVE, OTHERS)
_Entry = TypeVar("_Entry")


def gather(field: Callable[[Ecosystem], Iterable[_Entry]]) -> tuple[_Entry, ...]:
    """Return the entries that all ecosystems have in one field."""
    return tuple(entry for ecosystem in ECOSYSTEMS for entry in field(ecosystem))
