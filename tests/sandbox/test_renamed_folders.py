"""New files follow a folder that the user or an agent renames, and no agent is called for that."""

import pytest

from codeconvoy.orchestrator.actions.applying.apply import prepare_apply
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.job_facts import JobStatus
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

EDITS = {
    "add": {"pages/new": "refunds\n"},
    "add and edit": {"pages/new": "refunds\n", "pages/a": "orders\nsee new\n"},
    "rename": {"pages/a": None, "pages/b": None, "manual/a": "orders\n", "manual/b": "shipping\n"},
    "split": {"pages/a": None, "pages/b": None, "x/a": "orders\n", "y/b": "shipping\n"},
    "other": {"other": "other\n"},
}
FOLLOWED = {"manual/a", "manual/b", "manual/new"}


@pytest.fixture
def repo(tmp_path):
    return repository(tmp_path / "shop", {"pages/a": b"orders\n", "pages/b": b"shipping\n"})


@pytest.fixture
def meanwhile():
    """The edits that the user commits while an agent works."""
    return []


@pytest.fixture
def jobs(repo, meanwhile):
    def script(task, request, files):
        while meanwhile:
            commit_edit(repo, meanwhile.pop())
        return {"x/new": "refunds\n"} if "x/a" in files else EDITS[request]

    with goal_jobs(repo, script, "true") as running:
        yield running


def commit_edit(repo, name):
    commit(repo, {path: text and text.encode() for path, text in EDITS[name].items()}, name)


def paths_of(repo, job):
    assert job.status is JobStatus.SUCCEEDED, job.reason
    return set(texts_of(repo, job.published.branch))


@pytest.mark.parametrize("when", ["during the job", "afterwards", "on a named branch"])
@pytest.mark.parametrize(
    ("goal", "users"), [("add", "rename"), ("add and edit", "rename"), ("rename", "add")]
)
def test_a_new_file_follows_its_folder(repo, jobs, meanwhile, goal, users, when):
    if when == "during the job":
        meanwhile.append(users)
        job = jobs.run(goal)
    else:
        job = jobs.run(goal, branch="out" if when == "on a named branch" else "")
        commit_edit(repo, users)
        assert jobs.wait(read_inbox(jobs.fleet, repo)).next_step.command.startswith("convoy update")
        job = jobs.update(job)
    assert paths_of(repo, job) == FOLLOWED
    assert "convoy apply" in jobs.wait(read_inbox(jobs.fleet, repo)).next_step.command
    jobs.wait(prepare_apply(jobs.fleet, job, repo)).apply()
    assert texts_of(repo, "main").keys() == FOLLOWED
    assert texts_of(repo, "main")["manual/new"] == "refunds\n"
    assert len(jobs.rounds) == 1
    assert jobs.audit().clean


@pytest.mark.parametrize("branch", ["", "out"])
def test_the_author_decides_if_the_folder_was_split(repo, jobs, branch):
    job = jobs.run("add", branch=branch)
    commit_edit(repo, "split")
    assert paths_of(repo, jobs.update(job)) == {"x/a", "y/b", "x/new"}


def test_a_goal_whose_file_has_followed_is_dropped_for_good(repo, jobs, meanwhile):
    meanwhile.append("rename")
    job = jobs.run("add")
    last = jobs.run("other")
    jobs.undo(goal_ids(job)["add"])
    assert paths_of(repo, last) == {"manual/a", "manual/b", "other"}
    git(repo, "commit", "--amend", "-m", "Another title")
    assert paths_of(repo, jobs.update(last)) == {"manual/a", "manual/b", "other"}
