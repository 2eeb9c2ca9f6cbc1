"""The limits of owners and labels, and how a client fills them in."""

import json

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.options import read_job
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.service import submissions
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import Retry
from tests.support.samples.git_repos import repository

JOB = {
    "repository": "/repo",
    "goal": "g",
    "files": ["*.py"],
    "pipeline": {"generate": ["isort"], "review": [], "test": []},
}


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"owner": "a" * 101}, "owner"),
        ({"owner": "a\nb"}, "owner"),
        ({"owner": "ann "}, "owner"),
        ({"owner": "(other)"}, "owner"),
        ({"labels": ["team"]}, "labels"),
        ({"labels": {"a=b": "c"}}, "labels"),
        ({"labels": {"ticket": 7}}, "labels['ticket']"),
        ({"labels": {"team": "a" * 101}}, "labels['team']"),
        ({"labels": dict.fromkeys("abcdefghijk", "")}, "labels"),
    ],
)
def test_a_bad_owner_or_label_is_refused(fields, field):
    with pytest.raises(BadInput) as refused:
        submissions.read_job(json.dumps(JOB | fields).encode(), roles_of(Settings()))
    assert refused.value.field == field


def test_a_client_fills_in_the_owner_of_a_new_job_only(tmp_path, monkeypatch):
    file = tmp_path / "job.json"
    repo = repository(tmp_path / "repo", {"a.py": b""})
    file.write_text(json.dumps(JOB | {"repository": str(repo), "labels": {"a": "1", "b": "2"}}))
    spec = read_job(file, {"label": ["b=x=y"]}, tmp_path, print)
    assert spec.labels == {"a": "1", "b": "x=y"}

    def owner_of(job):
        submitted = JobControl(Settings(cache=tmp_path), print).preview(job, is_dry_run=True).submitted
        return submitted.owner, submitted.has_default_owner

    monkeypatch.setenv("LOGNAME", "ann")
    assert owner_of(spec) == ("ann", True)
    monkeypatch.setenv("CONVOY_OWNER", "team")
    assert owner_of(spec) == ("team", True)
    assert owner_of(read_job(file, {"owner": "bob"}, tmp_path, print)) == ("bob", False)
    assert owner_of(replace(spec, retry=Retry(follow_up="key"))) == ("", False)
