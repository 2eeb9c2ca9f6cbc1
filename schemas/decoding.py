"""msgspec's functions that decode and convert, made safe for threads.

msgspec 0.22 analyses a struct when it first meets it, and stores the result before that is complete. A thread
that decodes the same struct meanwhile crashes the process. So each type is first analysed here, under a lock.
"""

import threading
from collections.abc import Callable
from typing import Any, TypeVar, cast

import msgspec

F = TypeVar("F", bound=Callable[..., Any])
K = TypeVar("K")

_analysing = threading.RLock()
_analysed: set[object] = set()


def analysed(kind: K) -> K:
    """Have msgspec analyse a type, and return the type. It is then safe to pass to a `Decoder`."""
    if kind not in _analysed:
        with _analysing:
            msgspec.msgpack.Decoder(kind)
            _analysed.add(kind)
    return kind


def _analysing_first(function: F) -> F:
    def call(value: object, type: object = Any, **options: object) -> object:
        return function(value, type=analysed(type), **options)

    return cast(F, call)


from_json = _analysing_first(msgspec.json.decode)
from_msgpack = _analysing_first(msgspec.msgpack.decode)
convert = _analysing_first(msgspec.convert)
