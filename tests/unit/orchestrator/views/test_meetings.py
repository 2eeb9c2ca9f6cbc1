"""A goal's meeting with the user's commit is in "Read first", however that commit reaches the result."""

import pytest

from codeconvoy.orchestrator.views.jobs.job_view import read_job_view
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.orchestrator.views.results.read_first import PointKind
from codeconvoy.orchestrator.views.results.summary import summarize_job, summarize_result
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow

BASE = "def price():\n    first(1)\n    middle()\n    more()\n    last(2)\n\n\ndef kg():\n    return 5\n"
EDITS = {"Vouchers": ("(2)", "(4)"), "Weight": ("5", "6")}
MINE = BASE.replace("(1)", "(3)")
MEETING = ("Vouchers", "price in a.py is also changed by the commit “Round”, and nobody has read both")


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    def edit(task, request, files):
        if request not in EDITS:
            return {"notes.txt": request}
        return {"a.py": files["a.py"].replace(*EDITS[request])}

    run_checks_on_host(monkeypatch)
    with goal_jobs(repository(tmp_path / "shop", {"a.py": BASE.encode()}), edit, "true") as running:
        yield running


def met(summary):
    return [(point.goal.title, point.text) for point in summary.points if point.kind is PointKind.MEETING]


def meetings(jobs):
    jobs.wait(jobs.memory.settle())
    return met(summarize_result(jobs.wait(read_inbox(jobs.fleet, jobs.repo)), 0))


@pytest.mark.smoke
def test_a_commit_that_only_apply_will_merge(jobs):
    jobs.run("Weight")
    job = jobs.run("Vouchers")
    commit(jobs.repo, {"a.py": BASE.replace("(1)", "(1)  # why").encode()}, "Explain")
    assert meetings(jobs) == []
    commit(jobs.repo, {"a.py": MINE.encode()}, "Round")
    commit(jobs.repo, {"a.py": f"# Prices\n{MINE}".encode()}, "Add a heading")
    assert meetings(jobs) == [MEETING]
    view = jobs.wait(read_job_view(jobs.fleet, job))
    assert met(summarize_job(view, jobs.wait(read_inbox(jobs.fleet, jobs.repo)), 0)) == [MEETING]


def test_a_commit_that_an_update_merges(jobs):
    job = jobs.run("Vouchers")
    commit(jobs.repo, {"a.py": MINE.encode()}, "Round")
    update = jobs.wait(read_job_view(jobs.fleet, jobs.update(job)))
    assert meetings(jobs) == [MEETING]
    assert met(summarize_job(update, jobs.wait(read_inbox(jobs.fleet, jobs.repo)), 0)) == [MEETING]
    assert met(summarize_job(jobs.wait(read_job_view(jobs.fleet, job)), None, 0)) == [MEETING]
    assert len(jobs.rounds) == 1


def test_a_commit_onto_which_the_goal_is_carried(jobs):
    commit(jobs.repo, {"b.txt": b"draft\n"}, "Draft")
    job = jobs.run("Vouchers")
    git(jobs.repo, "reset", "--hard", "HEAD~1")
    commit(jobs.repo, {"a.py": MINE.encode()}, "Round")
    jobs.update(job)
    ((title, text),) = meetings(jobs)
    assert (title, text.startswith("price in a.py"), "Round" in text) == ("Vouchers", True, True)
    assert len(jobs.rounds) == 1


def test_a_follow_up_that_names_the_function_does_not_hide_its_meeting(jobs):
    goal_id = goal_ids(jobs.run("Vouchers"))["Vouchers"]
    jobs.tell(goal_id, "Say in the notes that vouchers lower the price")
    commit(jobs.repo, {"a.py": MINE.encode()}, "Round")
    assert meetings(jobs) == [MEETING]


def test_apply_names_the_meeting(jobs):
    git(jobs.repo, "config", "user.name", "Ann")
    git(jobs.repo, "config", "user.email", "ann@example.org")
    jobs.run("Vouchers")
    commit(jobs.repo, {"a.py": MINE.encode()}, "Round")
    assert f"In “Vouchers”, {MEETING[1]}" in jobs.apply().notes
