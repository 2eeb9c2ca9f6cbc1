"""The field `pull_request` of a job."""

import pytest

from codeconvoy.orchestrator.job_file.job_yaml import as_spec
from codeconvoy.orchestrator.job_file.pull_request_checks import pull_request_problems
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec

JOB = {"repository": "https://forge.invalid/ann/shop", "tasks": [{"role": "r", "id": "one"}]}


@pytest.mark.parametrize(
    ("given", "wanted"), [(True, PullRequestSpec()), ({}, PullRequestSpec()), (False, None)]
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
        ({"remote": "origin"}, "pull_request.remote: 'origin' is not a URL"),
        ({"remote": "https://ann:secret@forge.invalid/a/b"}, "pull_request.remote: the URL holds a password"),
        ({"fork": "mine"}, "Give the fork's URL as `repository`"),
    ],
)
def test_a_mistake_is_named(given, message):
    with pytest.raises(BadInput) as refused:
        raise next(pull_request_problems(as_spec({**JOB, "pull_request": given})))
    assert message in str(refused.value)
