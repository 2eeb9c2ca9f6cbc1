"""What a process has written lately comes back to the next owner of its partition."""

from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition
from codeconvoy.workers.runtime.bus.record_limits import key_text
from codeconvoy.workers.runtime.engine.fold_partition import Partition
from codeconvoy.workers.runtime.engine.recent_outputs import RecentOutputs


def test_outputs_come_back_as_they_were_whatever_their_keys() -> None:
    outputs = [Outgoing("t", "é", b"1", {"h": b"\xff"}), Outgoing("t", key_text(b"\xff\0"), b"2", {}, 3)]
    recent = RecentOutputs(60)
    for field, value in RecentOutputs(60).add(outputs, 1_000).items():
        assert value is not None
        recent.take_over(field, value)
        assert recent.fields == [field]
        assert recent.outputs([value], 2_000) == outputs
        assert recent.outputs([value], 62_000) == []


def test_after_an_assignment_only_outputs_of_the_last_owner_are_written_again() -> None:
    outputs = [Outgoing("t", "k", b"1")]
    partition = Partition(TopicPartition("t", 0), 0, 0, RecentOutputs(60))
    assert not partition.resend
    for field, value in RecentOutputs(60).add(outputs, 1_000).items():
        assert value is not None
        partition.take_over(field, value)
    [last] = partition.recent.fields
    partition.recent.add(outputs, 2_000)
    assert (len(partition.recent.fields), partition.resend) == (2, [last])
