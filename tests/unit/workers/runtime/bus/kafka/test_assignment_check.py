"""When a member without partitions asks about its group, and when it rejoins."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from confluent_kafka import ConsumerGroupState, KafkaError, KafkaException
from confluent_kafka.admin import MemberAssignment

from codeconvoy.workers.runtime.bus.kafka import assignment_check
from codeconvoy.workers.runtime.bus.kafka.assignment_check import AssignmentCheck


def group(*assignments, state=ConsumerGroupState.STABLE):
    members = [SimpleNamespace(assignment=MemberAssignment(partitions)) for partitions in assignments]
    return SimpleNamespace(state=state, members=members)


@pytest.fixture
def describe(monkeypatch):
    describe = Mock()
    monkeypatch.setattr(assignment_check, "ASK_SECONDS", 0.0)
    monkeypatch.setattr(AssignmentCheck, "_describe_group", describe)
    return describe


@pytest.mark.parametrize(
    "answer",
    [
        group([], state=ConsumerGroupState.COMPLETING_REBALANCING),
        KafkaException(KafkaError(KafkaError._TIMED_OUT)),
    ],
)
def test_a_member_asks_again_after_a_rebalance_or_a_timeout(describe, answer):
    describe.side_effect = [answer, group([], [])]
    check = AssignmentCheck({})
    assert [check.needs_rebalance(1), check.needs_rebalance(1)] == [False, True]


@pytest.mark.parametrize(
    "answer", [group([], [0]), KafkaException(KafkaError(KafkaError._UNSUPPORTED_FEATURE))]
)
def test_a_final_answer_lasts_until_the_next_generation(describe, answer):
    describe.side_effect = [answer, group([], [])]
    check = AssignmentCheck({})
    assert [check.needs_rebalance(generation) for generation in (1, 1, -1, 2)] == [False, False, False, True]


def test_a_new_member_waits_before_it_asks(describe, monkeypatch):
    monkeypatch.setattr(assignment_check, "ASK_SECONDS", 3600.0)
    assert not AssignmentCheck({}).needs_rebalance(1)
    describe.assert_not_called()
