"""A goal that is neither carried nor known to be applied is named, with a command that brings it."""

import re

import pytest

from codeconvoy.orchestrator.ui.cli.terminal.inbox import other_lines
from codeconvoy.orchestrator.ui.cli.terminal.job_events import lasting_notices, notices
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import main_inbox, read_inboxes
from codeconvoy.orchestrator.views.results.user_branch import jobs_in_view
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import status_screen
from tests.support.servers.private_git_server import WRITER, serve_privately
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = [pytest.mark.slow, pytest.mark.extended]
OWN = {"owner": "ann", "has_default_owner": True}


def code(word, lines=6):
    return "".join(f"{word}_value_{number} = compute({number})\n" for number in range(lines))


def agent(task, request, files):
    return {request[0]: code(request), f"{request[0]}.md": "notes\n"}


@pytest.fixture
def repo(tmp_path):
    path = repository(tmp_path / "shop", {"base": b"base"})
    git(path, "config", "user.name", "Ann")
    git(path, "config", "user.email", "ann@example.org")
    git(path, "switch", "-qc", "feature")
    return path


@pytest.fixture
def jobs(repo, monkeypatch):
    monkeypatch.setenv("CONVOY_OWNER", "ann")
    recent = StoredJobs.recent  # results must be found however old they are
    monkeypatch.setattr(StoredJobs, "recent", lambda self, ended=0: recent(self, 0))
    with goal_jobs(repo, agent, "") as running:
        yield running


def status(jobs):
    found = jobs.wait(jobs_in_view(jobs.fleet.jobs(), jobs.repo))
    inboxes = jobs.wait(read_inboxes(jobs.fleet, found, jobs.repo))
    main = main_inbox(inboxes)
    lines = [*status_screen(main, 0, 200, 99), *other_lines(inboxes, main, 0, 200)]
    return "\n".join(map(str, lines))


def advised(job, title):
    (line,) = lasting_notices(None, JobView(job))
    assert line in notices(None, JobView(job))
    assert f"“{title}”" in line
    return re.search(r"convoy apply (\S+)$", line)[1]


def rename_without_trace(repo):
    git(repo, "branch", "-m", "better")
    git(repo, "reflog", "expire", "--expire=all", "--all")


@pytest.mark.parametrize("was_carried", [False, True])
def test_goals_of_a_lost_branch_are_named_until_they_are_applied(repo, jobs, was_carried):
    first = jobs.run("a", **OWN)
    jobs.run("b", **OWN)
    if was_carried:
        git(repo, "commit", "--amend", "-m", "Reworded")
        jobs.update(first)
    rename_without_trace(repo)
    assert "feature is gone, so later jobs will not include “a”" in status(jobs)
    job = jobs.run("c", **OWN)
    assert "a" not in texts_of(repo, job.published.branch)
    assert "feature is gone, so later jobs will not include “a”" in status(jobs)
    jobs.apply(advised(job, "a"))
    assert {"a", "b"} <= texts_of(repo, "HEAD").keys()
    assert "gone" not in status(jobs)
    assert not jobs.run("d", **OWN).imported.left_out


def test_a_lost_branch_is_not_named_to_others_or_after_its_result_is_deleted(repo, jobs):
    first = jobs.run("a", **OWN)
    rename_without_trace(repo)
    assert not jobs.run("b", owner="bob").imported.left_out
    git(repo, "branch", "-D", first.published.branch)
    assert not jobs.run("c", **OWN).imported.left_out


@pytest.mark.parametrize("named", [{}, {"workspace": "mine"}])
def test_an_edited_squash_is_applied_and_has_a_way_back(repo, jobs, named):
    first = jobs.run("a", **OWN, **named)
    jobs.run("b", **OWN, **named)
    git(repo, "merge", "--squash", first.published.commit)
    edited = code("a", 5) + "mine\n"
    commit(repo, {"a": edited.encode(), "a.md": None}, "In my own words")
    way_back = f"convoy apply {goal_ids(first)['a'][:8]}"
    assert way_back in status(jobs)
    job = jobs.run("c", **OWN, **named)
    assert len(jobs.rounds) == 3
    assert way_back in status(jobs)
    notes = jobs.apply_as_advised().notes
    assert named or any(way_back in note for note in notes)  # an id brings no notes on other goals
    files = texts_of(repo, "HEAD")
    assert (files["a"], files.keys()) == (edited, {"base", "a", "b", "b.md", "c", "c.md"})
    assert not jobs.run("d", **OWN, **named).imported.left_out
    assert jobs.apply(advised(job, "a")).conflicts == ("a",)
    assert (repo / "a.md").exists()
    assert jobs.audit().clean


def test_an_edited_squash_includes_the_version_that_a_follow_up_has_replaced(repo, jobs):
    jobs.tell(goal_ids(jobs.run("a", **OWN))["a"], "again")
    commit(repo, {"a": code("again", 5).encode()})
    assert jobs.apply().outcome == "already_applied"
    job = jobs.run("b", **OWN)
    assert len(jobs.rounds) == 3
    commit(repo, {"a": None})
    jobs.apply(advised(job, "a"))
    assert texts_of(repo, "HEAD")["a"] == code("again")


@pytest.mark.parametrize("mine", [{"a": code("a", 3)}, {"a": code("own"), "a.md": "own"}, {"z": code("a")}])
def test_a_goal_stays_pending_beside_work_that_is_only_a_little_like_it(repo, jobs, mine):
    jobs.run("a", **OWN)
    commit(repo, {path: text.encode() for path, text in mine.items()})
    assert "applied" not in status(jobs)


def test_the_users_own_version_of_an_undone_goal_is_not_taken_out(repo, jobs):
    jobs.undo(goal_ids(jobs.run("a", "b", **OWN))["a"])
    commit(repo, {"a": code("a", 5).encode()})
    assert jobs.apply().outcome == "merged"
    assert texts_of(repo, "HEAD")["a"] == code("a", 5)


def test_a_running_job_names_a_goal_that_is_squashed_meanwhile(repo, jobs):
    first = jobs.run("a", **OWN)
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec("b", **OWN))
    jobs.wait(jobs.memory.until(lambda: jobs.fleet.jobs().imported(job_id)))
    commit(repo, {"a": code("a", 5).encode()})
    jobs.memory.pause.release()
    assert advised(jobs.wait(jobs.memory.end_of(job_id)), "a") == goal_ids(first)["a"][:8]
    assert len(jobs.rounds) == 2


def test_goals_of_a_branch_that_was_renamed_at_a_url_are_named(repo, jobs, tmp_path, monkeypatch):
    git(tmp_path, "clone", "--bare", str(repo), "shop.git")
    with serve_privately(tmp_path) as host:
        (tmp_path / "logins").write_text(f"http://{WRITER}@{host}\n")
        (tmp_path / "config").write_text(f"[credential]\nhelper = store --file {tmp_path}/logins\n")
        monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "config"))
        jobs.repo = f"http://{host}/shop.git"
        jobs.run("a", **OWN)
        git(tmp_path / "shop.git", "branch", "-m", "better")
        job = jobs.run("b", **OWN)
        jobs.repo = repo
        assert "feature · 1 of 1 ready" in status(jobs)
        jobs.apply(advised(job, "a"))
    assert texts_of(repo, "HEAD")["a"] == code("a")
