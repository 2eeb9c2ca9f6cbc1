from tests.bench.small_day import describe_runs
from tests.bench.timeline import Run


def test_the_time_of_a_day_is_added_up_by_command_and_by_kind_of_checkout() -> None:
    runs = [
        Run("check:/checkout", 0, 0.0, 2.0),
        Run("install:/fresh-clone-1", 0, 2.0, 12.0),
        Run("check:/fresh-clone-1", 0, 12.0, 32.0),
        Run("check:/checkout", 0, 32.0, 35.0),
    ]
    expected = "1 x check (from scratch) 20 s, 2 x check (warm) 5 s, 1 x install (from scratch) 10 s"
    assert describe_runs(runs) == expected
