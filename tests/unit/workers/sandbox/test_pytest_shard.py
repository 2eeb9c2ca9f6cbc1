"""How the sandbox's plug-in of pytest deals tests out to shards."""

from collections import Counter

import pytest

from codeconvoy.workers.sandbox.pytest_shard import assign_shards

SLOW = [f"test_slow.py::test_{number}" for number in range(12)]
SINGLES = [f"test_{number}.py::test_it" for number in range(90)]


@pytest.mark.parametrize("count", [1, 2, 3, 4, 6, 12])
def test_each_file_is_spread_evenly(count):
    shards = assign_shards([*SINGLES, *SLOW], count)
    assert Counter(shards[test] for test in SLOW) == dict.fromkeys(range(1, count + 1), 12 // count)


def test_files_of_one_test_are_spread_too():
    sizes = Counter(assign_shards(SINGLES, 3).values())
    assert min(sizes[number] for number in (1, 2, 3)) >= 20


def test_neither_the_order_nor_another_file_moves_a_test():
    assert assign_shards(SLOW[::-1], 5).items() <= assign_shards([SINGLES[0], *SLOW], 5).items()
