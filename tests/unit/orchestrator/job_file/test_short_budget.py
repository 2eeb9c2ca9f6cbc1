"""A job's budget may be a number, as in convoy.toml."""

import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import as_spec

JOB = {"repository": "/shop", "goals": ["Add paging"]}


@pytest.mark.parametrize("usd", [0, 5, 2.5])
def test_a_number_is_dollars_and_overrides_the_project(usd):
    spec = as_spec({**JOB, "budget": usd})
    assert spec == as_spec({**JOB, "budget": {"usd": usd}})
    assert spec.given.names == ("budget",)


@pytest.mark.parametrize("value", [True, False, "5", None, [5], 10**400], ids=lambda value: repr(value)[:5])
def test_another_value_is_refused(value):
    with pytest.raises(BadInput, match="budget"):
        as_spec({**JOB, "budget": value})
