"""A plan's typed check gets a test report, so that no step can break a test while others still fail."""

import pytest

from codeconvoy.orchestrator.client.options import make_job, make_remote_job
from tests.support.samples.git_repos import repository

REPORT = ".convoy-junit.xml"


@pytest.mark.parametrize("check", ["pytest -q", ".venv/bin/python -m pytest tests/unit", "uv run pytest"])
def test_a_plain_call_of_pytest_gets_a_report(check):
    job = make_remote_job("/shop", "main", ["Port it"], {"plan": True, "check": check})
    assert job.check == f"{check} --continue-on-collection-errors --junitxml={REPORT}"
    assert job.check_report == REPORT


@pytest.mark.parametrize(
    "options",
    [
        {"check": "pytest -q", "plan": False},
        {"check": "pytest -q", "check_report": ""},
        {"check": "pytest --junitxml=own.xml"},
        {"check": "pytest -- tests"},
        {"check": "pytest && mypy"},
        {"check": "make test"},
    ],
    ids=str,
)
def test_other_checks_stay_as_they_were_typed(options):
    job = make_remote_job("/shop", "main", ["Port it"], {"plan": True} | options)
    assert (job.check, job.check_report) == (options["check"], "")


def test_the_same_goes_for_a_clone(tmp_path):
    repository(tmp_path / "shop", {"a.py": b""})
    job = make_job(
        tmp_path / "shop", ["Port it"], {"plan": True, "check": "pytest"}, tmp_path / "cache", print
    )
    assert job.check_report == REPORT
