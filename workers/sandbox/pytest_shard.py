"""A plug-in of pytest that runs one shard of the tests. Only a sandbox has it, and `reporter` loads it there.

A command asks for the second of three shards with `CONVOY_PYTEST_SHARD=2/3 pytest`. In the user's own shell,
nothing reads that variable, and all tests run.

The tests of each file are sorted by name, and dealt out like cards. So a file of slow tests is spread evenly,
a random order changes nothing, and a file that only one runner can import moves no test of another file.
"""

from __future__ import annotations  # the command's Python may be older than the worker's

import os
import zlib
from collections import Counter
from typing import Any

_VARIABLE = "CONVOY_PYTEST_SHARD"
_NO_TESTS_COLLECTED = 5
_shard = os.environ.get(_VARIABLE, "")


def assign_shards(node_ids: list[str], count: int) -> dict[str, int]:
    """Return the shard of each test, from 1. A file's name decides which shard gets its first test."""
    dealt: Counter[str] = Counter()
    shards = {}
    for node_id in sorted(set(node_ids)):
        file = node_id.partition("::")[0]
        shards[node_id] = (zlib.crc32(os.fsencode(file)) + dealt[file]) % count + 1
        dealt[file] += 1
    return shards


def pytest_collection_modifyitems(config: Any, items: list[Any]) -> None:
    """Deselect the tests of other shards. pytest calls this after collection, also in xdist's workers."""
    # A test may start a pytest of its own, which must run whole.
    for name in (_VARIABLE, "PYTEST_PLUGINS"):
        os.environ.pop(name, None)
    number, count = map(int, _shard.split("/"))
    shards = assign_shards([item.nodeid for item in items], count)
    config.hook.pytest_deselected(items=[item for item in items if shards[item.nodeid] != number])
    items[:] = [item for item in items if shards[item.nodeid] == number]


# Only the tests that `-k` and `-m` have left are dealt out.
pytest_collection_modifyitems.pytest_impl = {"trylast": True}  # type: ignore[attr-defined]


def pytest_sessionfinish(session: Any) -> None:
    """Turn pytest's exit status for "no tests collected" into 0, since a shard may have no test."""
    if session.exitstatus == _NO_TESTS_COLLECTED:  # unless another plug-in has failed the run
        session.exitstatus = 0
