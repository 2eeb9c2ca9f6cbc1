"""Tests submit jobs with today's rules, and each old rule has a test of its own."""

import re
from pathlib import Path

import pytest
from msgspec.structs import asdict, fields

from codeconvoy.schemas.job_facts import JobSubmitted
from codeconvoy.schemas.job_spec import JobSpec
from tests.support.samples.submitted import submitted

TESTS = Path(__file__).parents[2]
SWITCHES = {field.name for field in fields(JobSubmitted) if field.type is bool}


@pytest.fixture(scope="module")
def sources():
    return {str(path.relative_to(TESTS)): path.read_text() for path in TESTS.rglob("*.py")}


def test_the_product_turns_every_switch_on():
    fact = submitted(JobSpec(repository="/repo", goal="Tidy"))
    assert {name for name, value in asdict(fact).items() if value is True} == SWITCHES


def test_no_test_builds_a_submission_by_hand(sources):
    call = f"{JobSubmitted.__name__}("
    by_hand = [name for name, text in sources.items() if call in text]
    assert not by_hand, "use `submitted` or `old_log` of tests/support/samples/submitted.py"


def test_each_switch_has_a_test_of_an_old_log(sources):
    tested = {name for text in sources.values() for name in re.findall(r'old_log\(without="(\w+)"', text)}
    assert tested == SWITCHES
