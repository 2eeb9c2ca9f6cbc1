"""Marks the variants of a test that `make test` leaves to `make test-all`."""

from collections.abc import Iterable

import pytest


def sampled(values: Iterable[object], count: int) -> list[object]:
    """Return the values of one parameter, with the marker `extended` on all but the first `count`."""
    return [
        value if index < count else pytest.param(value, marks=pytest.mark.extended)
        for index, value in enumerate(values)
    ]
