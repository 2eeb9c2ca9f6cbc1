"""The codec: what goes in comes out, and nothing but `Undecodable` comes of bytes that are not whole."""

import os

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from codeconvoy.schemas.dead_letters import DeadLetter
from codeconvoy.schemas.encoding.codec import FILES, Codec, Record
from codeconvoy.schemas.errors import Undecodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.proposals import ProposalRecord, StoredResult
from codeconvoy.schemas.tasks import Task
from tests.support.golden import examples
from tests.support.samples.strategies import records

pytestmark = pytest.mark.slow

CODEC = Codec.create()
EXAMPLES = [(type(record), CODEC.encode(record)) for _, record in examples()]


@pytest.mark.extended
@given(st.one_of(records(ProposalRecord), records(StoredResult)))
@settings(max_examples=300)
def test_proposals_and_results_come_back(record: Record) -> None:
    assert CODEC.decode(CODEC.encode(record), type(record)) == record


@given(records(Event))
@settings(max_examples=300)
def test_events_come_back(record: Event) -> None:
    assert CODEC.decode(CODEC.encode(record), Event) == record


@pytest.mark.extended
@given(records(JobFact))
@settings(max_examples=300)
def test_facts_come_back(record: JobFact) -> None:
    assert CODEC.decode(CODEC.encode(record), JobFact) == record


@pytest.mark.extended
@given(records(Task))
@settings(max_examples=200)
def test_tasks_come_back(record: Task) -> None:
    assert CODEC.decode(CODEC.encode(record), Task) == record


@pytest.mark.extended
@pytest.mark.smoke
@given(records(DeadLetter))
def test_letters_come_back(record: DeadLetter) -> None:
    assert CODEC.decode(CODEC.encode(record), DeadLetter) == record


def _decode(value: bytes, kind: type[Record]) -> None:
    """Any bytes give either `Undecodable` or a record that can be written again."""
    try:
        record = CODEC.decode(value, kind)
    except Undecodable as error:
        assert error.detail
    else:
        assert isinstance(CODEC.decode(CODEC.encode(record), kind), kind)


@given(st.sampled_from(EXAMPLES), st.data())
@settings(max_examples=1000)
def test_flipped_bits_are_a_record_or_undecodable(
    made: tuple[type[Record], bytes], data: st.DataObject
) -> None:
    kind, value = made
    flipped = bytearray(value)
    for _ in range(data.draw(st.integers(1, 3))):
        bit = data.draw(st.integers(0, len(value) * 8 - 1))
        flipped[bit // 8] ^= 1 << bit % 8
    _decode(bytes(flipped), kind)


@pytest.mark.smoke
@given(st.sampled_from(EXAMPLES), st.data())
@settings(max_examples=500)
def test_a_garbage_body_is_a_record_or_undecodable(
    made: tuple[type[Record], bytes], data: st.DataObject
) -> None:
    kind, value = made
    start = data.draw(st.integers(0, len(value)))
    _decode(value[:start] + data.draw(st.binary(max_size=100)), kind)


@pytest.mark.parametrize("kind", list(FILES))
def test_a_megabyte_of_zeros_or_noise_behind_a_marker_is_harmless(kind: type[Record]) -> None:
    marker = next(value for made, value in EXAMPLES if made is kind)[:10]
    for body in (bytes(1_000_000), b"\xff" * 1_000_000, b"\x02" * 1_000_000, os.urandom(1_000_000)):
        _decode(marker + body, kind)
