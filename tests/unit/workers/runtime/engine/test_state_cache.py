"""What a fold engine keeps in memory, and forgets first."""

from codeconvoy.workers.runtime.engine.state_cache import StateCache


def names(kept: StateCache[str]) -> set[str]:
    return {key for key in "abcd" if (0, key) in kept}


def test_what_was_not_used_for_longest_goes_first() -> None:
    kept = StateCache[str](2, 1_000, len)
    for key in "abc":
        kept[0, key] = "xx"
    assert names(kept) == set("abc")  # a batch has what it needs, whatever the bounds
    kept.get((0, "a"))
    kept.shrink()
    assert names(kept) == {"a", "c"}


def test_bytes_are_bounded_too() -> None:
    kept = StateCache[str](100, 10, len)
    kept[0, "a"], kept[0, "b"] = "x" * 4, "x" * 6
    kept.shrink()
    assert names(kept) == {"a", "b"}
    kept[0, "a"] = "x" * 5  # it has grown, and was used just now
    kept.shrink()
    assert names(kept) == {"a"}
    assert kept.currsize == 5
    kept[0, "c"] = "x" * 11  # more than there may be, alone
    kept.shrink()
    assert len(kept) == 0
    assert kept.currsize == 0


def test_a_partition_that_is_taken_away_is_forgotten() -> None:
    kept = StateCache[str](10, 100, len)
    kept[0, "a"] = "x"
    kept[1, "a"] = "xx"
    kept.forget(1)
    assert (0, "a") in kept
    assert (1, "a") not in kept
    assert kept.currsize == 1
