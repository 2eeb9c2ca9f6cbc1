"""A person's resolution on the result branch is carried as a part of the goals that it resolves."""

import subprocess

import pytest

from codeconvoy.orchestrator.actions.by_hand.resolve import resolve as resolve_conflict
from codeconvoy.orchestrator.views.needs_person.conflict_sides import load_conflict
from codeconvoy.orchestrator.views.needs_person.conflicts import open_conflicts
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.result.resolved_lines import TextEdit, share_of
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = [pytest.mark.slow, pytest.mark.journey]


def listing(top="", end=""):
    return f"top:{top}\n1\n2\n3\n4\nend:{end}\n"


def agent(task, request, files):
    """The goals `top X` and `end X` write the file X, and add its name to that line of the list."""
    line, name = request.split()
    return {name: name, "list": files["list"].replace(f"{line}:", f"{line}: {name}")}


def save(repo, **texts):
    commit(repo, {path: text and text.encode() for path, text in texts.items()}, f"Write {texts}")


@pytest.fixture
def repo(tmp_path):
    path = repository(tmp_path / "shop", {"list": listing().encode()})
    git(path, "config", "user.name", "Ann")
    git(path, "config", "user.email", "ann@example.org")
    save(path, mine="first")
    return path


@pytest.fixture
def jobs(repo, monkeypatch):
    run_checks_on_host(monkeypatch)
    with goal_jobs(repo, agent, "") as running:
        yield running


def resolve(repo, job, how="merge", **texts):
    git(repo, "switch", job.published.branch)
    assert subprocess.run(["git", how, "main"], cwd=repo, capture_output=True, check=False).returncode == 1
    for path, text in texts.items():
        if text is None:
            (repo / path).unlink()
        else:
            (repo / path).write_text(text)
    git(repo, "add", "--all")
    git(repo, "-c", "core.editor=true", how, "--continue")
    git(repo, "switch", "main")


def carry(jobs, job, calls=0, **texts):
    """Rewrite all of the user's commits, and update the result."""
    git(jobs.repo, "reset", "--soft", git(jobs.repo, "rev-list", "--max-parents=0", "HEAD"))
    save(jobs.repo, mine=job.job_id, **texts)
    jobs.rounds.clear()
    updated = jobs.update(job)
    assert (updated.status, len(jobs.rounds)) == (JobStatus.SUCCEEDED, calls), updated.reason
    return updated


def applied(jobs):
    jobs.apply()
    return texts_of(jobs.repo, "main")


@pytest.mark.parametrize("how", ["merge", "rebase"])
@pytest.mark.parametrize("names", [" Bob, ann", " bob", " ann"])
def test_a_resolution_outlives_two_carries_as_a_part_of_its_goal(repo, jobs, how, names):
    job = jobs.run("top bob")
    save(repo, list=listing(" ann"))
    resolve(repo, job, how, list=listing(names))
    job = carry(jobs, carry(jobs, job))
    assert git(repo, "log", "--format=%s", f"main..{job.published.branch}") == "top bob"
    assert applied(jobs)["list"] == listing(names)


@pytest.mark.parametrize("how", ["merge", "rebase"])
@pytest.mark.parametrize("names", [" Bob, ann", " bob"])
def test_a_follow_up_builds_on_the_resolution(repo, jobs, how, names):
    job = jobs.run("top bob")
    save(repo, list=listing(" ann"))
    resolve(repo, job, how, list=listing(names))
    carry(jobs, jobs.tell(goal_ids(job)["top bob"], "top cy"))
    assert applied(jobs)["list"] == listing(f" cy{names}")


def test_a_second_resolution_counts_and_removed_lines_stay_away(repo, jobs):
    job = jobs.run("top bob")
    save(repo, list=listing(" ann", " debug"))
    resolve(repo, job, list=listing(" Bob, ann", " debug"))
    job = jobs.run("top cy")
    save(repo, list=listing(" Anna", " debug"))
    resolve(repo, job, list=listing(" Cy, Bob, Anna", " debug"))
    carry(jobs, job, list=listing(" Anna"))
    assert applied(jobs)["list"] == listing(" Cy, Bob, Anna")


def test_two_goals_of_a_resolved_file_can_be_undone_apart(repo, jobs):
    first = jobs.run("top bob")
    job = jobs.run("end cy")
    save(repo, list=listing(" ann", " ann"))
    resolve(repo, job, list=listing(" Bob, ann", " Cy, ann"))
    carry(jobs, job)
    jobs.undo(goal_ids(first)["top bob"])
    assert applied(jobs)["list"] == listing(" ann", " Cy, ann")


@pytest.mark.parametrize("carries", [0, 2])
def test_goals_of_one_resolved_line_are_not_undone_apart(repo, jobs, carries):
    goals = goal_ids(jobs.run("top bob"))
    job = jobs.run("top cy")
    goals |= goal_ids(job)
    save(repo, list=listing(" ann"))
    resolve(repo, job, list=listing(" ann bob cy"))
    job = jobs.update(job)
    for _ in range(carries):
        job = carry(jobs, job)
    for goal_id in goals.values():
        with pytest.raises(BadInput, match="has resolved list for this work and other goals"):
            jobs.undo(goal_id, keeps_drop=True)
    assert applied(jobs)["list"] == listing(" ann bob cy")


def test_a_goal_that_was_undone_does_not_return_with_the_resolution(repo, jobs):
    first = jobs.run("end cy")
    job = jobs.run("top bob")
    save(repo, list=listing(" ann"))
    resolve(repo, job, list=listing(" Bob, ann", " cy"))
    jobs.undo(goal_ids(first)["end cy"])
    carry(jobs, job)
    assert applied(jobs)["list"] == listing(" Bob, ann")


def test_goals_of_one_resolved_line_that_pass_only_together_need_no_agent(repo, jobs):
    jobs.check = "for name in $(sed -n s/top://p list); do test -e $name || exit 1; done"
    jobs.run("top bob")
    job = jobs.run("top cy")
    save(repo, list=listing(" ann"), ann="ann")
    resolve(repo, job, list=listing(" ann bob cy"))
    carry(jobs, carry(jobs, job))
    assert applied(jobs)["list"] == listing(" ann bob cy")
    history = jobs.wait(read_inbox(jobs.fleet, repo)).history
    assert {goal.title: goal.status for goal in history} == {"top bob": "applied", "top cy": "applied"}


def test_work_that_the_person_has_moved_to_another_file_is_kept(repo, jobs):
    job = jobs.run("top bob")
    save(repo, list=None, people="ann\n")
    resolve(repo, job, list=None, people="ann\nbob\n")
    carry(jobs, job)
    files = applied(jobs)
    assert (files["people"], files.get("list")) == ("ann\nbob\n", None)


def test_a_new_conflict_goes_once_to_the_author_who_is_told_of_the_resolution(repo, jobs):
    job = jobs.run("top bob")
    save(repo, list=listing(" ann"))
    resolve(repo, job, list=listing(" Bob, ann"))
    carry(jobs, job, calls=1, list=listing(" Anna"))
    assert "a person's resolution" in jobs.rounds[0].carried.cause


@pytest.mark.parametrize("after", [b"", b"new\na\nb", b"b", b"a\nb\nc\r\n", b"a\n\0"])
def test_the_only_change_of_a_file_gets_all_of_its_resolution(after):
    assert share_of([1], TextEdit(b"a\nb", after), {1: TextEdit(b"x\n", b"y\n")}) == after


def test_the_lines_of_a_goal_that_was_undone_earlier_are_the_persons(repo, jobs):
    first = jobs.run("end cy")
    job = jobs.run("top bob")
    jobs.undo(goal_ids(first)["end cy"])
    save(repo, list=listing(" ann"))
    resolve(repo, job, list=listing(" Bob, ann", " mine"))
    carry(jobs, job)
    assert applied(jobs)["list"] == listing(" Bob, ann", " mine")


def test_a_goal_whose_only_line_has_gone_to_another_is_still_applied(repo):
    with goal_jobs(repo, lambda *given: {"list": agent(*given)["list"]}, "") as jobs:
        jobs.run("top bob")
        job = jobs.run("top cy")
        save(repo, list=listing(" ann"))
        resolve(repo, job, list=listing(" ann bob cy"))
        carry(jobs, carry(jobs, job))
        assert applied(jobs)["list"] == listing(" ann bob cy")
        history = jobs.wait(read_inbox(jobs.fleet, repo)).history
        assert {goal.title: goal.status for goal in history} == {"top bob": "applied", "top cy": "applied"}


def test_a_named_branch_keeps_the_resolution_beside_a_new_conflict(repo, jobs):
    job = jobs.run("top bob", branch="work")
    save(repo, list=listing(" ann"))
    resolve(repo, job, list=listing(" Bob, ann"))
    job = jobs.run("end cy", branch="work")
    save(repo, list=listing(" ann", " ann"))
    jobs.rounds.clear()
    jobs.update(job)
    assert [task.goal for task in jobs.rounds] == ["end cy"]
    assert applied(jobs)["list"] == listing(" Bob, ann", " cy ann")


def save_on_result(repo, job, **texts):
    git(repo, "switch", job.published.branch)
    save(repo, **texts)
    git(repo, "switch", "main")


@pytest.mark.parametrize("how", ["merge", "rebase"])
def test_a_persons_commit_after_the_resolution_stays_theirs(repo, jobs, how):
    save(repo, notes=listing())
    first = jobs.run("top bob")
    job = jobs.run("none cy")
    save(repo, list=listing(" ann"), notes=listing(" ann"))
    resolve(repo, job, how, list=listing(" ann bob"))
    save_on_result(repo, job, notes=listing(" ann", " mine"), cy="tidied")
    carry(jobs, job, notes=listing())
    jobs.undo(goal_ids(first)["top bob"])
    files = applied(jobs)
    assert (files["notes"], files["cy"]) == (listing("", " mine"), "tidied")


def test_commits_that_conflict_with_an_undo_are_not_left_behind(repo, jobs):
    first = jobs.run("top bob")
    job = jobs.run("none cy")
    save(repo, list=listing(" ann"))
    resolve(repo, job, "rebase", list=listing(" ann bob"))
    save_on_result(repo, job, notes="mine", cy="tidied")
    jobs.undo(goal_ids(first)["top bob"])
    assert "convoy conflicts" in jobs.update(job).reason
    [conflict] = jobs.wait(open_conflicts(jobs.fleet))
    opened = jobs.wait(load_conflict(jobs.fleet, conflict))
    jobs.wait(resolve_conflict(jobs.fleet, opened, lambda clash: listing(" ann").encode()))
    carry(jobs, job)
    files = applied(jobs)
    assert (files["notes"], files["cy"], files["list"]) == ("mine", "tidied", listing(" ann"))


@pytest.mark.parametrize("how", ["merge", "rebase"])
def test_a_resolution_keeps_its_new_deleted_and_executable_files(repo, jobs, how):
    save(repo, old="old", tool="tool")
    job = jobs.run("top bob")
    save(repo, list=listing(" ann"), debug="debug")
    resolve(repo, job, how, list=listing(" ann bob"), new="new", old=None, debug=None, bob=None)
    git(repo, "switch", job.published.branch)
    for path in ("list", "tool"):
        (repo / path).chmod(0o755)
    git(repo, "commit", "--all", "--amend", "--no-edit")
    git(repo, "switch", "main")
    carry(jobs, carry(jobs, job))
    assert applied(jobs).keys() == {"list", "mine", "new", "tool"}
    assert git(repo, "ls-tree", "main").count("100755") == 2


@pytest.mark.parametrize("how", ["merge", "rebase"])
def test_a_resolution_and_a_merged_side_branch_are_both_kept(repo, jobs, how):
    job = jobs.run("top bob")
    git(repo, "switch", "-c", "side")
    save(repo, side="side", list=listing("", " side"))
    git(repo, "switch", "main")
    save(repo, list=listing(" ann"))
    resolve(repo, job, how, list=listing(" Bob, ann"))
    git(repo, "switch", job.published.branch)
    git(repo, "merge", "--no-edit", "side")
    git(repo, "switch", "main")
    carry(jobs, job)
    files = applied(jobs)
    assert (files["list"], files.get("side")) == (listing(" Bob, ann", " side"), "side")


@pytest.mark.parametrize("how", ["merge", "rebase"])
def test_a_resolution_outlives_an_update_a_further_commit_and_a_further_goal(repo, jobs, how):
    job = jobs.run("top bob")
    save_on_result(repo, job, early="early")
    save(repo, list=listing(" ann"))
    resolve(repo, job, how, list=listing(" Bob, ann"), new="new")
    save(repo, other="other")
    job = jobs.update(job)
    save_on_result(repo, job, list=listing(" Bob, Ann"), new="newer")
    carry(jobs, jobs.run("end cy"))
    files = applied(jobs)
    assert [files[path] for path in ("list", "new", "early")] == [
        listing(" Bob, Ann", " cy"),
        "newer",
        "early",
    ]
