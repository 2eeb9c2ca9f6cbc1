"""Marks the variants of a test that `make test` leaves to `make test-all`."""

from collections.abc import Collection, Iterable

import pytest


def sampled(values: Iterable[object], count: int) -> list[object]:
    """Return the values of one parameter, with the marker `extended` on all but the first `count`."""
    return [
        value if index < count else pytest.param(value, marks=pytest.mark.extended)
        for index, value in enumerate(values)
    ]


def rotated(values: Iterable[object], count: int, once_failed: Collection[object] = ()) -> list[object]:
    """Return seeds as `sampled` does, but let CI run only a share of those after the first `count`.

    Every run of CI has the seeds that have once failed.
    """
    rotating = (pytest.mark.extended, pytest.mark.rotating)
    values = list(values)
    always = [pytest.param(seed, marks=pytest.mark.extended) for seed in once_failed]
    further = [pytest.param(seed, marks=rotating) for seed in values[count:] if seed not in once_failed]
    return [*values[:count], *always, *further]
