"""What the tests of faults complain of: that a fault test can fail."""

from collections.abc import Sequence

import pytest

from tests.support.agents.gated_agent import Call
from tests.support.processes.fault_ledger import Stored, wrong

NAMES = {10: "scribe/test-0", 11: "scribe/test-1"}


def call(worker: int, second: int) -> Call:
    return Call("scribe", "a.py", "task", 1, worker, second * 10**9)


def result(worker: int, second: int) -> Stored:
    return Stored(NAMES[worker], second * 10**9)


@pytest.mark.parametrize(
    ("calls", "results", "crashed", "expected"),
    [
        ([call(10, 1)], [result(10, 2)], (), ""),
        ([call(10, 1), call(11, 2)], [result(11, 3)], (10,), ""),
        ([call(10, 1), call(11, 2)], [result(11, 3), result(10, 4)], (10,), ""),
        ([call(10, 1), call(11, 3)], [result(10, 2)], (10, 11), ""),
        ([call(10, 1), call(11, 3)], [result(10, 2)], (11,), ""),
        ([call(10, 1), call(11, 9)], [result(10, 2)], (10, 11), "called 1 times after its result was stored"),
        ([call(10, 1), call(11, 2)], [result(11, 3)], (), "called again though"),
        ([call(10, 1)], [result(11, 3)], (10,), "has results of ['scribe/test-1'], called by"),
        ([call(10, 1)], [], (), "no result was stored"),
        ([call(10, 1)], [result(10, 2), result(10, 3)], (), "2 results were stored"),
    ],
)
def test_calls_in_vain_are_found(
    calls: Sequence[Call], results: list[Stored], crashed: Sequence[int], expected: str
) -> None:
    found = wrong(calls, {("task", 1): results} if results else {}, frozenset(crashed), NAMES.__getitem__)
    assert len(found) == bool(expected)
    assert expected in "".join(found)
