"""The purpose of a job follows from its `retry`."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.job_purpose import JobPurpose
from codeconvoy.schemas.job_spec import JobSpec, Retry


@pytest.mark.parametrize(
    ("retry", "purpose", "is_continuation", "is_restart"),
    [
        (Retry(rules=("Be brief",), replaces_check=True), JobPurpose(), False, False),
        (Retry(job="a"), JobPurpose(is_retry=True), True, False),
        (Retry(follow_up="k", upkeep="u"), JobPurpose(is_follow_up=True, is_upkeep=True), True, False),
        (Retry(job="a", is_update=True), JobPurpose(is_retry=True, is_update=True), True, False),
        (Retry(resumes_target=True), JobPurpose(is_resumption=True), False, True),
        (Retry(job="a", resumes_target=True), JobPurpose(is_retry=True, is_resumption=True), True, False),
    ],
)
def test_a_successor_has_its_own_purpose(retry, purpose, is_continuation, is_restart):
    first = JobSpec(repository="shop")
    assert first.purpose == JobPurpose()
    assert replace(first, retry=retry).purpose == purpose
    assert (purpose.is_continuation, purpose.is_restart) == (is_continuation, is_restart)
