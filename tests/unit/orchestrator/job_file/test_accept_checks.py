"""Mistakes in a job's `accept`, and settings that would have no effect."""

from typing import Any

import pytest

from codeconvoy.orchestrator.job_file.accept_checks import accept_warnings
from codeconvoy.orchestrator.job_file.loading import problems, roles_asked
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.roles.registry import load_roles


def job(**fields: Any) -> JobSpec:
    stages = {"generate": [], "review": [], "test": []}
    return as_spec(
        {"repository": "/r", "tasks": [{"role": "codex", "goal": "g"}], "pipeline": stages, **fields}
    )


@pytest.mark.parametrize(
    ("accept", "field", "reason"),
    [
        ({"reviewers": ["codex"], "quorum": 2}, "quorum", "2 of 1"),
        ({"reviewers": ["codex"], "quorum": -1}, "quorum", "-1 of 1"),
        ({"quorum": 1}, "quorum", "1 of 0"),
        ({"reviewers": ["codex", "codex"]}, "reviewers[1]", "twice"),
        ({"reviewers": ["codex"] * 11}, "reviewers", "more than 10"),
        ({"reviewers": ["codx"]}, "reviewers[0]", "unknown role"),
        ({"reviewers": ["human"]}, "reviewers[0]", "only be the arbiter"),
        ({"arbiter": "generator"}, "arbiter", "not review"),
        ({"tester": "reviewer"}, "tester", "not test"),
        ({"tests": []}, "tests", "empty"),
        ({"tests": ["../t"]}, "tests[0]", "leaves the repository"),
    ],
)
def test_a_mistake_is_refused(accept: dict[str, Any], field: str, reason: str) -> None:
    bad = next(problems(job(accept=accept), load_roles()))
    assert bad.field == f"accept.{field}"
    assert reason in bad.reason


def test_a_job_for_a_coding_agent_needs_no_pipeline() -> None:
    spec = as_spec({"repository": "/r", "tasks": [{"role": "codex", "goal": "g"}]})
    assert [*problems(spec, load_roles()), *accept_warnings(spec)] == []
    assert roles_asked(spec) == ("codex",)


def test_every_role_but_the_person_gets_a_worker() -> None:
    spec = job(
        accept={"tester": "aider", "reviewers": ["codex", "reviewer"], "arbiter": "human"},
        check="make",
        pipeline={},
    )
    assert [*problems(spec, load_roles()), *accept_warnings(spec)] == []
    assert roles_asked(spec) == ("codex", "aider", "reviewer")


@pytest.mark.parametrize(
    ("fields", "warning"),
    [
        ({"pipeline": {"review": ["lint-reviewer"], "test": []}}, "set accept.reviewers"),
        ({"pipeline": {"review": [], "test": ["api-tester"]}}, "set accept.tester"),
        (
            {"tasks": [{"role": "codex"}, {"role": "isort", "path": "a.py"}], "pipeline": {"test": []}},
            "set accept.reviewers",
        ),
        ({"accept": {"tester": "codex"}}, "without being run"),
        ({"accept": {"reviewers": ["codex"], "arbiter": "human"}}, "never asked"),
    ],
)
def test_a_setting_without_effect_gets_a_warning(fields: dict[str, Any], warning: str) -> None:
    (found,) = accept_warnings(job(**fields))
    assert warning in found
