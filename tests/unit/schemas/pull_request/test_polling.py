"""Polls of a pull request slow down while nothing changes."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.pull_records import PullReport, PullStage, Upkeep
from codeconvoy.schemas.pull_request.polling import (
    GREEN_QUIET_MS,
    MAX_SECONDS,
    QUIET_MS,
    is_quiet,
    may_glance,
    poll_seconds,
)
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord

AT = 5_000
OWN_INTERVAL = Upkeep(id="watch", interval_seconds=1)


def record(upkeep=None, **fields):
    job = PullJob(job_id="job", workspace="w", own_upkeep=upkeep)
    report = PullReport(at=AT, stage=PullStage.REVIEW, revision=PullRecord([job]).revision)
    return PullRecord([replace(job, notes=PullNotes(report=replace(report, **fields)))])


@pytest.mark.parametrize(
    ("pull", "ms", "quiet", "glance"),
    [
        (record(), QUIET_MS, True, True),
        (record(), QUIET_MS - 1, False, False),
        (record(is_green=True), GREEN_QUIET_MS, True, True),
        (record(revision="earlier"), QUIET_MS, False, False),
        (record(OWN_INTERVAL), QUIET_MS, False, False),
        (record(stage=PullStage.CI), QUIET_MS, True, False),
        (record(unsent={"reply": "refused"}), QUIET_MS, True, False),
    ],
)
def test_a_glance_is_enough_for_a_quiet_one_that_waits_for_people(pull, ms, quiet, glance):
    assert (is_quiet(pull, AT + ms), may_glance(pull, AT + ms)) == (quiet, glance)


@pytest.mark.parametrize(
    ("upkeep", "ms", "seconds"),
    [(None, 0, 3), (None, 40_000, 10), (None, QUIET_MS, MAX_SECONDS), (OWN_INTERVAL, QUIET_MS, 1)],
)
def test_the_interval_grows_within_its_limits_unless_a_user_has_set_one(upkeep, ms, seconds):
    assert poll_seconds(record(upkeep), 3, AT + ms) == seconds
