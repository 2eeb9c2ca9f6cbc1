"""The field `pull_request` of a job."""

import pytest

from codeconvoy.orchestrator.job_file.pull_request_checks import pull_request_problems
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import CiSpec, PullRequestSpec

JOB = {"repository": "https://forge.invalid/ann/shop", "tasks": [{"role": "r", "id": "one"}]}


@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        (True, PullRequestSpec()),
        ({}, PullRequestSpec()),
        (False, None),
        ({"ci": True}, PullRequestSpec(ci=CiSpec())),
        ({"ci": False}, PullRequestSpec()),
    ],
)
def test_it_may_be_a_boolean(given, wanted):
    assert as_spec({**JOB, "pull_request": given}).pull_request == wanted


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"bsae": "main"}, "pull_request.bsae: there is no such field. Did you mean base?"),
        ({"closes": [{"isue": 1}]}, "pull_request.closes[0].isue: there is no such field"),
        ({"closes": [{"issue": 0}]}, "pull_request.closes[0].issue: 0 is out of range"),
        ({"closes": [{"issue": 1, "task": "two"}]}, "no task has the id 'two'"),
        ({"base": "a b"}, "pull_request.base: 'a b' is not a branch name"),
        ({"title": "a\nb"}, "pull_request.title"),
        ({"body": "x" * 10_001}, "pull_request.body"),
        ({"labels": ["a", "b,c"]}, "pull_request.labels[1]"),
        ({"reviewers": ["acme/web", "@ann"]}, "pull_request.reviewers[1]"),
        ({"remote": "origin"}, "pull_request.remote: 'origin' is not a URL"),
        ({"remote": "https://ann:secret@forge.invalid/a/b"}, "pull_request.remote: the URL holds a password"),
        ({"ci": {"round": 1}}, "pull_request.ci.round: there is no such field. Did you mean rounds?"),
        ({"ci": {"rounds": -1}}, "pull_request.ci.rounds: -1 is out of range"),
        ({"ci": {"deadline_seconds": 0}}, "pull_request.ci.deadline_seconds: 0 is out of range"),
        ({"ci": {"checks": ["test", " "]}}, "pull_request.ci.checks[1]: it is not a single line"),
        ({"ci": {"trust": ["ann"] * 201}}, "pull_request.ci.trust: it has more than 200"),
        ({"fork": "mine"}, "Give the fork's URL as `repository`"),
    ],
)
def test_a_mistake_is_named(given, message):
    with pytest.raises(BadInput) as refused:
        raise next(pull_request_problems(as_spec({**JOB, "pull_request": given})))
    assert message in str(refused.value)


@pytest.mark.parametrize(("key", "value"), [("upkeep", "x"), ("cause", ["x"])])
def test_a_submitter_cannot_pose_as_an_upkeep(key, value):
    assert next(pull_request_problems(as_spec({**JOB, "retry": {key: value}}))).field == f"retry.{key}"
