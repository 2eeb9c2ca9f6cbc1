"""Where a partition is read from if the log lacks the offset that is next."""

import pytest

from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.engine.start_offsets import readable

AT = TopicPartition("tasks", 0)


@pytest.mark.parametrize(
    ("wanted", "start"), [(0, 5), (3, 5), (5, 5), (7, 7), (9, 9), (12, 9)], ids=lambda value: str(value)
)
def test_a_start_is_on_the_log_or_at_its_end(wanted: int, start: int) -> None:
    assert readable({AT: wanted}, {AT: (5, 9)}) == {AT: start}
