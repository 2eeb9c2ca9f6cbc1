"""Tasks that poll at the same interval wake together."""

import pytest

from codeconvoy.workers.waiting.backoff import until_tick


@pytest.mark.parametrize(("now", "wakes"), [(7.0, 8), (7.02, 8), (6.999, 8), (7.49, 8), (7.5, 9)])
def test_a_pause_ends_on_a_tick_and_is_never_much_shorter_than_the_period(now, wakes):
    assert now + until_tick(now, 1.0) == pytest.approx(wakes)
