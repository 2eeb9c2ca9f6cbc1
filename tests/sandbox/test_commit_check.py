"""The check of a job that is applied alone runs on a commit that no branch has."""

import pygit2
import pytest

from codeconvoy.orchestrator.actions.project.commit_check import check_commit
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.schemas import job_spec
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.git.rebase.commits import pick
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.samples.git_repos import commit, git, repository

pytestmark = pytest.mark.sandbox


@pytest.mark.parametrize(
    ("needed", "expected"), [("own", CheckOutcome.PASSED), ("other", CheckOutcome.FAILED)]
)
def test_the_check_sees_only_the_picked_commits(tmp_path, needed, expected):
    root = repository(tmp_path / "repo", {"base": b"x"})
    base = git(root, "rev-parse", "HEAD")
    commit(root, {"other": b"x"})
    own = commit(root, {"own": b"x"})
    repo = pygit2.Repository(root)
    spec = JobSpec(repository=str(root), prepare="touch prepared", check=f"cat prepared {needed}")
    settings = load_settings(cache=tmp_path / "cache", data=tmp_path / "data")
    outcome = check_commit(settings, CommandLog(), spec, root, pick(repo, [repo[own]], base))
    assert outcome.status is expected, outcome.output


@pytest.mark.parametrize(
    ("check", "round_seconds", "cause"),
    [
        ("for n in $(seq 25); do echo $n; sleep 0.2; done", 0, ""),
        ("timeout 5 sh -c 'while :; do :; done'; true", 0, ""),
        ("echo begun; sleep 600", 0, "stopped after 2 s without output or use of a processor"),
        ("while echo on; do sleep 0.2; done", 1, "stopped after 1 s, its time limit"),
    ],
    ids=["prints", "computes", "hangs", "has the user's limit"],
)
def test_only_a_check_that_makes_progress_outlasts_a_default_limit(
    tmp_path, monkeypatch, check, round_seconds, cause
):
    monkeypatch.setattr(job_spec, "TASK_SECONDS", 3)  # the kernel counts the processor's time, so it is real
    root = repository(tmp_path / "repo", {"base": b"x"})
    spec = JobSpec(repository=str(root), check=check, task_deadline_seconds=round_seconds)
    settings = load_settings(cache=tmp_path / "cache", data=tmp_path / "data")
    assert check_commit(settings, CommandLog(), spec, root, git(root, "rev-parse", "HEAD")).cause == cause
