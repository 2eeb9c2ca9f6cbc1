"""What `convoy task show` prints about a reviewed goal."""

from unittest.mock import AsyncMock

import pytest

from codeconvoy.orchestrator.ui.cli.commands import tasks
from codeconvoy.schemas.job_spec import AcceptSpec
from tests.support.samples.git_repos import repository
from tests.support.worlds.goal_jobs import REVIEWER, goal_jobs

pytestmark = pytest.mark.extended


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    repo = repository(tmp_path / "shop", {"notes": b"one\n"})
    with goal_jobs(repo, lambda task, request, files: {task.goal: f"{request}\n"}, "") as running:
        for name in ("with_fleet", "read_fleet"):
            monkeypatch.setattr(tasks, name, lambda work: running.wait(work(running.fleet)))
        monkeypatch.setattr(tasks, "read_calls", AsyncMock(return_value=()))
        monkeypatch.setattr(type(running.fleet), "prompts", lambda _: None)
        yield running


@pytest.fixture
def goal(jobs):
    jobs.run("a", accept=AcceptSpec(reviewers=(REVIEWER,)))
    return jobs.rounds[0].goal_id[:8]


def test_a_follow_up_has_the_votes_on_the_earlier_changes_of_its_goal(jobs, goal, capsys):
    jobs.tell(goal, "More")
    tasks.show(goal)
    assert capsys.readouterr().out.count(f"{REVIEWER} approved") == 2


def test_landing_an_approved_change_is_no_further_round(jobs, goal, capsys):
    tasks.show(goal)
    assert "round 1:" in capsys.readouterr().out
    tasks.tasks(jobs.rounds[0].job_id)
    assert f"{goal} coder a 1 done" in " ".join(capsys.readouterr().out.split())
