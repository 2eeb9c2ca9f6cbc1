"""The seeds of the tests that draw from `random` themselves. Such a test has the marker `seeded`."""

import os

FIRST_SEED_VARIABLE = "CONVOY_SIM_FIRST_SEED"
SEEDS_OF_A_ROUND = 10_000
"""The most that one test may take, so that no round of `make explore` repeats a seed."""


def seeds(count: int) -> range:
    """Return the same seeds in every run, and new ones in each round of `make explore`."""
    assert count <= SEEDS_OF_A_ROUND
    first = int(os.environ.get(FIRST_SEED_VARIABLE, "0"))
    return range(first, first + count)
