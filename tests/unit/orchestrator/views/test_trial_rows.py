"""A trial's summary does not suggest more than the trial has shown."""

import pytest

from codeconvoy.orchestrator.views.coverage import trial_rows
from codeconvoy.schemas.project_setup import CheckCounts, ProjectSettings, ProjectSetup


@pytest.mark.parametrize("counts", [None, CheckCounts(passed=3, failed=0, skipped=0)])
def test_a_check_without_a_report_gets_a_warning(counts):
    setup = ProjectSetup(settings=ProjectSettings(check="make test"), counts=counts)
    assert ("warning" in dict(trial_rows(setup))) is (counts is None)
