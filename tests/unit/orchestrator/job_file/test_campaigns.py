"""The fields of a campaign."""

import pytest

from codeconvoy.orchestrator.job_file.loading import problems, roles_asked
from codeconvoy.schemas.job.campaign_finder import campaign_warnings
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import CAMPAIGN_SECONDS
from codeconvoy.workers.roles.registry import load_roles

JOB = {"repository": "/r", "goal": "Type it", "until": "mypy", "pipeline": {"generate": ["claude-code"]}}


def test_a_campaign_needs_only_its_agents_and_keeps_a_deadline_that_it_names():
    spec = as_spec(JOB)
    assert (list(problems(spec, load_roles(None))), roles_asked(spec)) == ([], ("claude-code",))
    assert spec.deadline_seconds == CAMPAIGN_SECONDS
    assert as_spec(JOB | {"deadline_seconds": 7_200}).deadline_seconds == 7_200


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"until": " "}, "until"),
        ({"until": "x" * 4_001}, "until"),
        ({"files": ["*.py"]}, "files"),
        ({"gate": False}, "gate"),
        ({"groundwork": " "}, "groundwork"),
        ({"until": "", "files": ["*.py"], "groundwork": "Add a helper"}, "groundwork"),
        ({"pilot": -1}, "pilot"),
        ({"pipeline": {}}, "pipeline.generate[0]"),
        ({"pipeline": {"generate": []}}, "pipeline.generate"),
        ({"until": "", "files": ["*.py"], "forbid_silencing": True}, "forbid_silencing"),
    ],
)
def test_a_mistake_names_its_field(fields, field):
    assert next(problems(as_spec(JOB | fields), load_roles(None))).field == field


@pytest.mark.parametrize(
    ("check", "tools"), [("pytest", []), ("mypy src && pytest", ["mypy"]), ({"types": "mypy"}, ["mypy"])]
)
def test_a_check_that_would_refuse_revealed_errors_gets_a_warning(check, tools):
    warnings = campaign_warnings(as_spec(JOB | {"until": "mypy --strict .", "check": check}))
    assert [warning.partition(",")[0] for warning in warnings] == [f"the check also runs {t}" for t in tools]
