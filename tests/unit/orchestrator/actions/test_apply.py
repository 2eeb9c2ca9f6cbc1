"""`convoy diff` and `convoy apply`, judged by plain git."""

import io
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
import typer

from codeconvoy.orchestrator.actions.applying.apply import (
    Applied,
    ApplyOptions,
    ApplyOutcome,
    find_applied_work,
    find_apply_target,
    prepare_apply,
    prepare_changes,
)
from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck
from codeconvoy.orchestrator.actions.applying.record_applied import record_applied
from codeconvoy.orchestrator.actions.by_hand import rescue
from codeconvoy.orchestrator.actions.by_hand.take_over import open_job
from codeconvoy.orchestrator.actions.project.worktrees import Worktree, WorktreeVersion
from codeconvoy.orchestrator.actions.publishing.undo import undo
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.cli.commands import result
from codeconvoy.orchestrator.ui.cli.commands.why import why_lines
from codeconvoy.orchestrator.ui.cli.terminal.tasks import task_lines
from codeconvoy.orchestrator.views.history.history import causes_of
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.job_report import report_of
from codeconvoy.orchestrator.views.jobs.job_view import read_job_views
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.orchestrator.views.results.inbox import goals_now, read_inboxes
from codeconvoy.orchestrator.views.results.job_result import JobChanges, JobDiff, read_job_changes
from codeconvoy.orchestrator.views.results.result_commit import result_commit
from codeconvoy.orchestrator.views.results.undone import undone_files
from codeconvoy.orchestrator.views.tasks import drafts
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec, Pipeline, RetriedTask, Retry, TaskSpec
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import Edit, LeftOut, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.forge.user_directory import working_in
from tests.support.agents import shop_agent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import DailyJobs, daily_jobs, texts_of
from tests.support.worlds.goal_jobs import goal_jobs

pytestmark = pytest.mark.slow

FILES = {"a.txt": "one\n", "src/b.txt": "two\n", ".gitignore": "*.log\nbuild\n"}
BOTH_WAYS = pytest.mark.parametrize("squash", [False, True], ids=["merge", "squash"])


@pytest.fixture
def jobs(tmp_path: Path) -> Iterator[DailyJobs]:
    repo = repository(tmp_path / "repo", {path: text.encode() for path, text in FILES.items()})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with daily_jobs(repo) as running:
        yield running


def run(jobs: DailyJobs, path: str, text: str, **fields) -> JobState:
    return jobs.end_of(jobs.submit(path, text, **fields))


def applied(jobs: DailyJobs, job: JobState, directory: Path | None = None, squash: bool = False) -> Applied:
    return jobs.wait(prepare_apply(jobs.fleet, job, directory, squash=squash)).apply()


def diff(jobs: DailyJobs, job: JobState | str | None, directory: Path | None = None) -> JobDiff:
    wanted = job.job_id if isinstance(job, JobState) else job
    return jobs.wait(read_diff(jobs.fleet, wanted, directory or jobs.repo))


def goals(jobs: DailyJobs, *edits: tuple[str, str]) -> JobState:
    """Run one job with a goal for each file and text."""
    spec = JobSpec(
        repository=str(jobs.repo),
        workspace="w",
        tasks=tuple(TaskSpec(role="writer", path=path, goal=text) for path, text in edits),
        pipeline=Pipeline(generate=(), review=(), test=()),
    )
    return jobs.wait(jobs.fleet.do("j", spec))


def task_of(job: JobState, path: str):
    return next(state for state in job.tasks.values() if state.task.path == path)


@BOTH_WAYS
def test_a_job_is_applied_once_from_a_subdirectory_beside_uncommitted_work(jobs, squash):
    repo = jobs.repo
    job = run(jobs, "a.txt", "1\n")
    subprocess.run(["git", "apply", "--check"], input=diff(jobs, job).patch, cwd=repo, check=True)
    own = commit(repo, {"mine.txt": b"mine\n"})
    (repo / "src/b.txt").write_text("unsaved\n")
    done = applied(jobs, job, repo / "src", squash)
    assert texts_of(repo, "main") == {**FILES, "a.txt": "1\n", "mine.txt": "mine\n"}
    assert git(repo, "log", "-1", "--format=%P").split() == [own, *[job.published.commit] * (not squash)]
    assert git(repo, "status", "--porcelain") == "M src/b.txt"
    for again in (False, True):
        assert applied(jobs, job, squash=again).outcome is ApplyOutcome.ALREADY_APPLIED
    assert git(repo, "rev-parse", "HEAD") == done.commit
    assert "starts" in run(jobs, "c.txt", "3\n").imported.start  # the next job knows that it was applied


@pytest.mark.extended
@BOTH_WAYS
@pytest.mark.parametrize(
    ("written", "mine", "is_staged"),
    [
        ("a.txt", "a.txt", False),
        ("new.txt", "new.txt", False),
        ("new.log", "new.log", False),
        ("build/x.txt", "build", False),
        ("build", "build/deep/x.o", False),
        ("a.txt", "a.txt", True),
        ("new/x.txt", "new", True),
        ("new", "new/deep/x.txt", True),
        ("other.txt", "src/b.txt", True),  # the commit after a conflict would take it
    ],
)
def test_uncommitted_work_is_never_touched(jobs, squash, written, mine, is_staged):
    repo = jobs.repo
    job = run(jobs, written, "agent\n")
    head = commit(repo, {"other.txt": b"so that it is no fast-forward\n"})
    (repo / mine).parent.mkdir(parents=True, exist_ok=True)
    (repo / mine).write_text("precious\n")
    if is_staged:
        git(repo, "add", mine)
    before = git(repo, "status", "--porcelain", "--ignored")
    with pytest.raises(BadInput, match=f"(overwritten|staged): {mine}"):
        applied(jobs, job, squash=squash)
    assert (repo / mine).read_text() == "precious\n"
    assert (git(repo, "rev-parse", "HEAD"), git(repo, "status", "--porcelain", "--ignored")) == (head, before)


@BOTH_WAYS
@pytest.mark.parametrize("flag", ["--assume-unchanged", "--skip-worktree"])
def test_an_edit_that_git_status_hides_is_not_touched(jobs, squash, flag):
    repo = jobs.repo
    job = run(jobs, "a.txt", "1\n")
    commit(repo, {"other.txt": b"so that it is no fast-forward\n"})
    git(repo, "update-index", flag, "a.txt")
    (repo / "a.txt").write_text("precious\n")
    with pytest.raises(BadInput, match=r"overwritten: a\.txt"):
        applied(jobs, job, squash=squash)
    assert (repo / "a.txt").read_text() == "precious\n"


@BOTH_WAYS
def test_a_commit_that_cannot_be_signed_changes_nothing(jobs, squash):
    repo = jobs.repo
    job = run(jobs, "a.txt", "1\n")
    commit(repo, {"other.txt": b"so that it is no fast-forward\n"})
    git(repo, "config", "commit.gpgSign", "true")
    git(repo, "config", "gpg.program", "false")
    before = git(repo, "rev-parse", "HEAD")
    with pytest.raises(BadInput, match=r"failed to sign.*Nothing was changed"):
        applied(jobs, job, squash=squash)
    assert (git(repo, "rev-parse", "HEAD"), git(repo, "status", "--porcelain")) == (before, "")


@pytest.mark.smoke
def test_a_partial_clone_that_lacks_the_base_needs_its_remote(jobs, tmp_path):
    job = run(jobs, "a.txt", "1\n")
    commit(jobs.repo, {"a.txt": b"uno\n"})
    git(jobs.repo, "config", "uploadpack.allowFilter", "true")
    identity = ("-c", "user.name=Ann", "-c", "user.email=ann@example.org")
    git(tmp_path, "clone", *identity, "--filter=blob:none", jobs.repo.as_uri(), "clone")
    clone = tmp_path / "clone"

    async def prepare():
        with working_in(clone):
            return await prepare_apply(jobs.fleet, job, clone)

    git(clone, "remote", "set-url", "origin", (tmp_path / "gone").as_uri())
    with pytest.raises(BadInput, match="partial clone"):
        jobs.wait(prepare())
    git(clone, "remote", "set-url", "origin", jobs.repo.as_uri())
    assert jobs.wait(prepare()).apply().conflicts == ("a.txt",)


@pytest.mark.smoke
def test_an_ignored_file_in_a_renamed_folder_is_not_touched(jobs):
    repo = jobs.repo
    job = run(jobs, "src/new.log", "agent\n")
    git(repo, "mv", "src", "lib")
    commit(repo, {})
    (repo / "lib/new.log").write_text("precious\n")
    with pytest.raises(BadInput, match=r"overwritten: lib/new\.log"):
        applied(jobs, job)


@BOTH_WAYS
def test_conflicts_are_left_as_git_leaves_them(jobs, squash):
    repo = jobs.repo
    job = run(jobs, "a.txt", "1\n")
    head = commit(repo, {"a.txt": b"uno\n"})
    done = applied(jobs, job, squash=squash)
    assert (done.outcome, done.conflicts, done.commit) == (ApplyOutcome.CONFLICTS, ("a.txt",), head)
    assert git(repo, "status", "--porcelain") == "UU a.txt"
    assert "<<<<<<<" in (repo / "a.txt").read_text()
    with pytest.raises(BadInput, match=r"unresolved conflicts|a merge is in progress"):
        applied(jobs, job)
    (repo / "a.txt").write_text("both\n")
    git(repo, "commit", "--all", "--no-edit")
    assert applied(jobs, job).outcome is ApplyOutcome.ALREADY_APPLIED


@pytest.mark.extended
@BOTH_WAYS
def test_jobs_that_share_a_workspace_are_shown_and_applied_apart(jobs, squash):
    repo = jobs.repo
    first = run(jobs, "a.txt", "1\n")
    second = run(jobs, "a.txt", "2\n")
    third = run(jobs, "c.txt", "3\n")
    run(jobs, "d.txt", "4\n")
    assert diff(jobs, first).patch.endswith(b"-one\n+1\n")
    assert diff(jobs, second).patch.endswith(b"-1\n+2\n")
    assert diff(jobs, third).files == ("c.txt",)
    assert applied(jobs, first, squash=squash).notes == ()
    assert texts_of(repo, "main") == {**FILES, "a.txt": "1\n"}
    (note,) = applied(jobs, third, squash=squash).notes
    assert note == "With it came “2”, in a.txt"
    assert texts_of(repo, "main") == {**FILES, "a.txt": "2\n", "c.txt": "3\n"}
    assert applied(jobs, second, squash=squash).outcome is ApplyOutcome.ALREADY_APPLIED


def test_undone_work_is_neither_shown_nor_applied(jobs):
    first = run(jobs, "a.txt", "1\n")
    second = run(jobs, "c.txt", "3\n")
    jobs.wait(undo(jobs.fleet, first, ()))
    assert (diff(jobs, first).patch, diff(jobs, first).is_undone) == (b"", True)
    with pytest.raises(BadInput, match="was dropped"):
        applied(jobs, first)
    applied(jobs, second)
    assert texts_of(jobs.repo, "main") == {**FILES, "c.txt": "3\n"}
    jobs.wait(undo(jobs.fleet, second, ()))
    assert "the drop of" in applied(jobs, second).summary
    assert texts_of(jobs.repo, "main") == FILES


def test_a_partial_job_is_applied_with_a_note_and_its_retry_belongs_to_it(jobs):
    tasks = (TaskSpec(role="writer", path="a.txt", goal="1\n"),)
    spec = JobSpec(
        repository=str(jobs.repo),
        workspace="w",
        tasks=tasks,
        pipeline=Pipeline(generate=(), review=(), test=()),
    )
    job = jobs.wait(jobs.fleet.do("j", spec))
    partial = msgspec.structs.replace(job, status=JobStatus.PARTIAL)
    assert "convoy retry j" in applied(jobs, partial).notes[0]
    with pytest.raises(BadInput, match="still running"):
        applied(jobs, msgspec.structs.replace(job, status=JobStatus.RUNNING))
    retry = run(jobs, "c.txt", "3\n", workspace="w", retry=Retry(job="j"))
    assert diff(jobs, partial).files == diff(jobs, retry).files == ("a.txt", "c.txt")
    assert applied(jobs, partial).notes == ()
    assert texts_of(jobs.repo, "main") == {**FILES, "a.txt": "1\n", "c.txt": "3\n"}


@pytest.mark.extended
@pytest.mark.parametrize("what", ["deleted", "reset", "extended", "reworded"])
def test_a_branch_that_a_person_has_changed(jobs, what):
    repo = jobs.repo
    job = run(jobs, "a.txt", "1\n")
    branch = job.published.branch
    mine = {}
    if what in ("deleted", "reset"):
        git(repo, "branch", *(("-D", branch) if what == "deleted" else ("-f", branch, "main")))
    else:
        git(repo, "switch", branch)
        (repo / "mine.txt").write_text("mine\n")
        git(repo, "add", ".")
        git(repo, "commit", "-m", "Mine", *["--amend"] * (what == "reworded"))
        git(repo, "switch", "main")
        mine = {"mine.txt": "mine\n"}
    assert diff(jobs, job).files == ("a.txt",)
    assert len(applied(jobs, job).notes) == 1 + (what == "reworded")
    assert texts_of(repo, "main") == {**FILES, "a.txt": "1\n", **mine}


@pytest.mark.parametrize(("status", "advice"), [(JobStatus.RUNNING, "watch"), (JobStatus.FAILED, "publish")])
def test_only_an_ended_job_without_a_commit_is_advised_to_publish(status, advice):
    with pytest.raises(BadInput, match=f"convoy {advice} job"):
        result_commit(JobChanges([JobState(job_id="job", status=status)]), source=None)


def test_pruned_commits_and_other_repositories_are_refused(jobs, tmp_path):
    job = run(jobs, "a.txt", "1\n")
    with pytest.raises(BadInput, match="on which the job builds"):
        applied(jobs, job, repository(tmp_path / "other", {"x": b"x"}))
    git(jobs.repo, "branch", "-D", job.published.branch)
    git(jobs.repo, "gc", "--prune=now")
    with pytest.raises(BadInput, match=r"commits are gone.*convoy publish"):
        applied(jobs, job)


@pytest.mark.parametrize("is_repository", [False, True])
def test_a_target_is_applied_from_the_directory_of_its_group(jobs, tmp_path, is_repository):
    directory = repository(tmp_path / "other", {"x": b"x"}) if is_repository else tmp_path
    job = run(jobs, "a.txt", "1\n")
    spec = msgspec.structs.replace(job.spec, group=GroupSpec(name="httpx"))  # this fleet runs no groups
    changes = jobs.wait(read_job_changes(jobs.fleet, job))
    changes = replace(changes, jobs=[msgspec.structs.replace(job, spec=spec)])
    done = jobs.wait(prepare_changes(jobs.fleet, changes, directory, is_named=True)).apply()
    assert texts_of(jobs.repo, "main") == {**FILES, "a.txt": "1\n"}
    assert f"The target's repository is {jobs.repo}" in done.notes


def test_a_clone_with_a_detached_head_gets_the_result_and_runs_no_hook(jobs, tmp_path):
    git(tmp_path, "clone", "--no-local", str(jobs.repo), "clone")
    clone = tmp_path / "clone"
    job = run(jobs, "a.txt", "1\n")
    git(clone, "switch", "--detach")
    hook = clone / ".git/hooks/post-merge"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\ntouch ran\n")
    hook.chmod(0o755)
    done = applied(jobs, job, clone)
    assert (done.branch, done.notes) == ("", ("No branch holds the result yet: git switch -c NAME",))
    assert (clone / "a.txt").read_text() == "1\n"
    assert not (clone / "ran").exists()
    assert texts_of(clone, "main") == texts_of(jobs.repo, "main") == FILES


def test_the_default_target_is_the_current_branch_of_the_repository(jobs):
    job = run(jobs, "a.txt", "1\n")

    def target():
        return find_apply_target(jobs.wait(read_job_changes(jobs.fleet, job)), jobs.fleet.cache)

    assert (target().root, target().branch, target().plan.is_applied) == (jobs.repo, "main", False)
    applied(jobs, job, squash=True)
    assert target().plan.is_applied
    git(jobs.repo, "switch", "--detach")
    assert target() is None


def test_a_job_counts_as_undone_only_if_none_of_its_files_is_left(jobs):
    job = run(jobs, "a.txt", "1\n")

    def changes():
        return jobs.wait(read_job_changes(jobs.fleet, job)).changes

    assert undone_files(job, changes()) is None
    jobs.wait(undo(jobs.fleet, job, ()))
    own, revert = changes()
    assert undone_files(job, [own, revert]).status == "undone"
    further = msgspec.structs.replace(own, files=(own.files[0]._replace(path="b.txt"),))
    partly = undone_files(job, [own, further, revert])
    assert (partly.status, partly.paths, partly.left) == ("partly undone", ["a.txt"], ["b.txt"])


@pytest.mark.extended
@pytest.mark.parametrize("where", ["repository", "clone", "elsewhere"])
def test_diff_names_every_file_that_apply_then_changes(jobs, tmp_path, where):
    repo = jobs.repo
    git(tmp_path, "clone", "--no-local", str(repo), "clone")
    rejected = run(jobs, "a.txt", "bad\n")
    undone = run(jobs, "c.txt", "gone\n")
    jobs.wait(undo(jobs.fleet, undone, ()))
    job = run(jobs, "c.txt", "3\n")
    git(repo, "switch", job.published.branch)
    (repo / "slipped.txt").write_text("x")
    git(repo, "add", ".")
    git(repo, "commit", "--amend", "--no-edit")
    git(repo, "switch", "main")
    tree = tmp_path / "clone" if where == "clone" else repo
    shown = diff(jobs, job, tmp_path if where == "elsewhere" else tree)
    head = git(tree, "rev-parse", "HEAD")
    assert (shown.files, shown.other_jobs) == (("c.txt",), (rejected.job_id,))
    assert [extra.rpartition(", in ")[2] for extra in shown.extras] == ["a.txt", "slipped.txt"]
    assert applied(jobs, job, tree).other_jobs == shown.other_jobs
    assert git(tree, "diff", "--name-only", head).split() == ["a.txt", "c.txt", "slipped.txt"]
    assert diff(jobs, job, tree).extras == ()


def test_a_job_alone_is_checked_as_it_is_committed_and_the_other_job_is_kept(jobs):
    repo = jobs.repo
    other = run(jobs, "a.txt", "1\n")
    job = run(jobs, "c.txt", "3\n")
    head = commit(repo, {"mine.txt": b"mine\n"})
    checked = []
    pending = jobs.wait(prepare_apply(jobs.fleet, job))
    with_check = msgspec.structs.replace(job, spec=msgspec.structs.replace(job.spec, check="make test"))
    pending = replace(pending, changes=replace(pending.changes, jobs=[with_check]))

    def passing(spec, root, commit_id, trust):
        assert trust == Trust(users_commit=head)  # so the merge's install does not get the web
        checked.append(texts_of(root, commit_id))
        return CommandOutcome(CheckOutcome.PASSED)

    def failing(spec, root, commit_id, trust):
        return CommandOutcome(CheckOutcome.PASSED if commit_id == head else CheckOutcome.FAILED, cause="no a")

    with pytest.raises(BadInput, match="alone would make main fail the check: no a"):
        pending.apply_alone(ApplyOptions(ApplyCheck(failing)))
    assert (git(repo, "rev-parse", "HEAD"), git(repo, "status", "--porcelain")) == (head, "")
    pending.apply_alone(ApplyOptions(ApplyCheck(passing)))
    assert checked == [texts_of(repo, "main")] == [{**FILES, "c.txt": "3\n", "mine.txt": "mine\n"}]
    assert applied(jobs, job).outcome is ApplyOutcome.ALREADY_APPLIED
    applied(jobs, other)
    assert texts_of(repo, "main") == {**checked[0], "a.txt": "1\n"}


def test_a_job_that_builds_on_another_is_not_offered_alone(jobs):
    run(jobs, "a.txt", "1\n")
    assert not jobs.wait(prepare_apply(jobs.fleet, run(jobs, "a.txt", "2\n"))).can_separate


def test_nothing_is_applied_if_head_has_moved_since_the_question(jobs):
    pending = jobs.wait(prepare_apply(jobs.fleet, run(jobs, "a.txt", "1\n")))
    commit(jobs.repo, {"mine.txt": b"mine\n"})
    with pytest.raises(BadInput, match="HEAD has moved"):
        pending.apply()


@pytest.mark.extended
@pytest.mark.parametrize("has_later_job", [False, True])
@pytest.mark.parametrize("by", ["take_out", "apply"])
@pytest.mark.parametrize("how", ["merge", "squash", "by hand", "alone"])
def test_undone_work_is_taken_out_of_the_branch_that_has_it(jobs, how, by, has_later_job):
    repo = jobs.repo
    if how == "alone":
        run(jobs, "rejected.txt", "no\n")
    job = run(jobs, "a.txt", "1\n")
    if has_later_job:
        run(jobs, "later.txt", "no\n")
    if how == "by hand":
        commit(repo, {"a.txt": b"1\n"})
    elif how == "alone":
        assert "has no check of its own" in jobs.wait(prepare_apply(jobs.fleet, job)).apply_alone().notes[-1]
    else:
        applied(jobs, job, squash=how == "squash")
    commit(repo, {"mine.txt": b"mine\n"})
    jobs.wait(undo(jobs.fleet, job, ()))
    assert "main still has work" in diff(jobs, job).notes[-1]
    pending = jobs.wait(find_applied_work(jobs.fleet, job, repo))
    (repo / "a.txt").write_text("precious\n")
    with pytest.raises(BadInput, match=r"overwritten: a\.txt"):
        getattr(pending, by)()
    git(repo, "checkout", "a.txt")
    getattr(pending, by)()
    assert texts_of(repo, "main") == {**FILES, "mine.txt": "mine\n"}
    assert jobs.wait(find_applied_work(jobs.fleet, job, repo)) is None


def test_a_branch_that_never_had_the_work_is_not_said_to_have_it(jobs):
    job = run(jobs, "a.txt", "1\n")
    commit(jobs.repo, {"a.txt": b"uno\n"})
    jobs.wait(undo(jobs.fleet, job, ()))
    assert jobs.wait(find_applied_work(jobs.fleet, job, jobs.repo)) is None


def test_a_branch_is_not_said_to_have_a_job_that_only_restored_what_it_has(jobs):
    run(jobs, "a.txt", "1\n")
    job = run(jobs, "a.txt", FILES["a.txt"])
    jobs.wait(undo(jobs.fleet, job, ()))
    assert jobs.wait(find_applied_work(jobs.fleet, job, jobs.repo)) is None


def test_an_undo_leaves_the_commits_that_its_job_has_taken_in(jobs):
    run(jobs, "a.txt", "1\n")
    commit(jobs.repo, {"mine.txt": b"mine\n"})
    job = run(jobs, "c.txt", "3\n")
    jobs.wait(undo(jobs.fleet, job, ()))
    assert texts_of(jobs.repo, job.published.branch) == {**FILES, "a.txt": "1\n", "mine.txt": "mine\n"}


@BOTH_WAYS
def test_one_goal_is_read_and_dropped_and_the_rest_is_applied(jobs, squash):
    job = goals(jobs, ("a.txt", "1\n"), ("c.txt", "3\n"))
    dropped = task_of(job, "a.txt")
    short = dropped.task.task_id[:6]
    assert diff(jobs, short).files == ("a.txt",)
    jobs.wait(undo(jobs.fleet, job, (), dropped))
    assert diff(jobs, short).is_undone
    assert not diff(jobs, task_of(job, "c.txt").task.task_id).is_undone
    assert (diff(jobs, None).files, diff(jobs, None).extras) == (("c.txt",), ())
    applied(jobs, job, squash=squash)
    assert texts_of(jobs.repo, "main") == {**FILES, "c.txt": "3\n"}


def test_a_goal_is_dropped_with_its_follow_up_and_only_as_a_whole(jobs):
    job = goals(jobs, ("a.txt", "1\n"), ("c.txt", "3\n"))
    first = task_of(job, "a.txt")
    continued = Retry(tasks=(RetriedTask(index=0, continues=(first.task.task_id,)),), follow_up="f")
    run(jobs, "more.txt", "4\n", workspace="w", retry=continued)
    assert diff(jobs, first.task.task_id).files == ("a.txt", "more.txt")
    later = run(jobs, "a.txt", "9\n", workspace="w")
    with pytest.raises(BadInput, match=r"others have built on a\.txt"):
        jobs.wait(undo(jobs.fleet, job, (), first))
    assert "more.txt" in texts_of(jobs.repo, job.published.branch)
    jobs.wait(undo(jobs.fleet, later, ()))
    jobs.wait(undo(jobs.fleet, job, (), first))
    assert texts_of(jobs.repo, job.published.branch) == {**FILES, "c.txt": "3\n"}


def test_an_undo_names_the_job_that_was_applied_with_it_and_stays(jobs):
    job = goals(jobs, ("a.txt", "1\n"))
    continued = Retry(
        tasks=(RetriedTask(index=0, continues=(task_of(job, "a.txt").task.task_id,)),), follow_up="f"
    )
    later = run(jobs, "more.txt", "4\n", workspace="w", retry=continued)
    assert f"convoy undo {job.job_id[:8]}" in jobs.wait(undo(jobs.fleet, later, ())).summary
    assert "convoy undo" not in jobs.wait(undo(jobs.fleet, job, ())).summary


@pytest.mark.extended
@pytest.mark.parametrize(("text", "is_follow_up"), [("9\n", True), ("one\n", True), ("one\n", False)])
def test_a_goal_is_undone_after_a_later_edit_of_it_was(jobs, text, is_follow_up):
    job = goals(jobs, ("a.txt", "1\n"))
    state = task_of(job, "a.txt")
    continued = Retry(tasks=(RetriedTask(index=0, continues=(state.task.task_id,)),), follow_up="f")
    later = run(jobs, "a.txt", text, workspace="w", retry=continued if is_follow_up else Retry())
    jobs.wait(undo(jobs.fleet, later, ()))
    assert b"-one\n+1\n" in diff(jobs, state.task.task_id).patch
    jobs.wait(undo(jobs.fleet, job, (), state))
    assert texts_of(jobs.repo, job.published.branch) == FILES


def test_a_whole_job_is_undone_with_its_rescued_draft(jobs, monkeypatch):
    job = goals(jobs, ("a.txt", "1\n"), ("c.txt", "three\n"), ("src/b.txt", "two\n"))
    failed = msgspec.structs.replace(task_of(job, "src/b.txt"), status=TaskStatus.FAILED)
    edit = Edit(path="d.txt", base=None, result=Entry(blob=blob_id(b"4\n")), content=b"4\n")

    async def read_draft(fleet, state):
        return Proposed(snapshot=job.change, terms=failed.task.terms, edits=(edit,), result=Worked()), ()

    def status():
        return jobs.wait(read_job_views(jobs.fleet, [job]))[0].status

    monkeypatch.setattr(rescue, "read_draft", read_draft)
    jobs.wait(rescue.rescue(jobs.fleet, failed, Settings()))
    jobs.wait(undo(jobs.fleet, job, ("a.txt", "c.txt")))
    assert status() == "partly dropped"
    assert "d.txt" in texts_of(jobs.repo, job.published.branch)
    jobs.wait(undo(jobs.fleet, job, ()))
    assert status() == "dropped"
    assert texts_of(jobs.repo, job.published.branch) == FILES


@pytest.mark.extended
def test_a_rescued_goal_has_its_drafts_report_and_names_what_is_left_out(jobs, monkeypatch):
    job = goals(jobs, ("a.txt", "1\n"))
    failed = msgspec.structs.replace(task_of(job, "a.txt"), status=TaskStatus.FAILED)
    job = msgspec.structs.replace(job, tasks=job.tasks.updated({failed.task.task_id: failed}))
    edit = Edit(path="d.txt", base=None, result=Entry(blob=blob_id(b"4\n")), content=b"4\n")
    worked = Worked(report=AgentReport(caveats=("Slow",)))
    draft = Proposed(snapshot=job.change, terms=failed.task.terms, edits=(edit,), result=worked)
    left_out = (LeftOut(path="w.py", reason="in worktree /w", patch=b"+"),)

    async def latest_draft(records, task):
        record = SimpleNamespace(payload=draft, workspace=task.workspace)
        return SimpleNamespace(proposal=record, left_out=left_out)

    async def read_draft(fleet, state):
        return draft, left_out

    def caveats():
        [inbox] = jobs.wait(read_inboxes(jobs.fleet, [job]))
        return inbox.history[0].caveats

    monkeypatch.setattr(drafts, "latest_draft", latest_draft)
    monkeypatch.setattr(rescue, "read_draft", read_draft)
    assert caveats() == ()
    jobs.wait(rescue.rescue(jobs.fleet, failed, Settings()))
    assert caveats() == ("Earlier edits of w.py are left out: the agent did not apply them.", "Slow")


def test_in_an_opened_worktree_the_users_own_branch_is_meant(jobs, tmp_path):
    run(jobs, "b.txt", "2\n")
    job = run(jobs, "c.txt", "3\n")
    notes = []
    steering = Steering(jobs.fleet, SimpleNamespace(data=tmp_path / "data"), notes.append)
    worktree = jobs.wait(open_job(jobs.fleet, job, steering.settings.data, jobs.repo)).path
    assert diff(jobs, job, worktree).other_jobs
    assert applied(jobs, job, worktree).branch == "main"
    assert "c.txt" in texts_of(jobs.repo, "main")
    (worktree / "c.txt").write_text("mine\n")
    jobs.wait(steering._note_edits_left(job))
    assert len(notes) == 1
    assert str(worktree) in notes[0]
    git(worktree, "switch", "-c", "mine")
    assert applied(jobs, job, worktree).branch == "mine"


def test_the_views_show_an_undone_goal_and_an_undone_job(jobs):
    job = goals(jobs, ("a.txt", "1\n"), ("c.txt", "3\n"))

    def shown():
        (view,) = jobs.wait(read_job_views(jobs.fleet, [job]))
        values = job_json(view, 0)
        report = report_of(view, 0)
        assert values["status"] == report.status == "succeeded"  # programs rely on it
        assert report.undone == (values["undone"]["status"] if values["undone"] else "")
        return view.status, [goal.status for goal in goals_now(view)], report.files

    assert shown() == ("succeeded", ["ready", "ready"], ("a.txt", "c.txt"))
    jobs.wait(undo(jobs.fleet, job, (), task_of(job, "a.txt")))
    assert shown() == ("partly dropped", ["dropped", "ready"], ("c.txt",))
    changes = jobs.wait(read_job_changes(jobs.fleet, job)).changes
    body = WorkspaceReport([job], job.published, job.tasks.keys(), changes).sections()["goals"]
    assert [(line[:5], line.endswith("dropped")) for line in body.split("\n")[2:]] == [
        ("- [ ]", True),
        ("- [x]", False),
    ]
    jobs.wait(undo(jobs.fleet, job, ()))
    assert shown() == ("dropped", ["dropped", "dropped"], ())
    goal = goals_now(jobs.wait(read_job_views(jobs.fleet, [job]))[0])[0]
    assert {"status  dropped", f"job     {job.job_id}  dropped"} <= set(
        task_lines(goal.authors[0], (), (), goal, goal.job_view.status)
    )
    causes = jobs.wait(causes_of(jobs.fleet, reader_of(jobs.fleet), "w", "c.txt", 1, job.change))
    assert any(f"{job.job_id}  dropped" in line for line in why_lines(causes))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("typed", "gets"),
    [("what\nj\n", {"c.txt"}), ("a\n", {"b.txt", "c.txt"}), ("\n", set()), (None, {"b.txt", "c.txt"})],
    ids=["alone", "all", "nothing", "script"],
)
def test_a_terminal_is_asked_about_other_jobs_and_a_script_is_told(jobs, monkeypatch, capsys, typed, gets):
    other = run(jobs, "b.txt", "2\n")
    job = run(jobs, "c.txt", "3\n")
    monkeypatch.chdir(jobs.repo)
    monkeypatch.setattr(result, "with_fleet", lambda work: jobs.wait(work(jobs.fleet)))
    monkeypatch.setattr(result, "is_attended", lambda: typed is not None)
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    with suppress(typer.Abort):
        result.apply_job(job.job_id if typed else None)  # without an id, the whole result is meant
    assert texts_of(jobs.repo, "main").keys() - FILES.keys() == gets
    shown = capsys.readouterr()
    assert "b.txt" in (shown.err if typed else shown.out)
    assert other.job_id[:8] not in shown.out + shown.err


def test_the_commit_of_an_updated_result_is_named_after_its_goals(tmp_path):
    repo = repository(tmp_path / "shop", shop_agent.FILES)
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, shop_agent.ShopAgent(), "") as jobs:
        first = jobs.run("sign bob", "write b")
        commit(repo, {"list": b"names: ann\n"}, "Sign the list")
        jobs.wait(prepare_apply(jobs.fleet, jobs.update(first), squash=True)).apply()
    subject = git(repo, "log", "-1", "--format=%s").strip()
    assert subject in ("sign bob, and 1 more goal", "write b, and 1 more goal")


def test_a_goal_that_could_not_be_carried_is_named_with_the_update(tmp_path):
    def stubborn(task, request, files):
        if task.carried:
            raise AgentError("too hard")
        return {"list": "names: bob\n"}

    repo = repository(tmp_path / "shop", shop_agent.FILES)
    with goal_jobs(repo, stubborn, "") as jobs:
        first = jobs.run("sign bob")
        commit(repo, {"list": b"names: ann\n"}, "Sign the list")
        with pytest.raises(BadInput, match=r"“sign bob”.*convoy update"):
            jobs.wait(prepare_apply(jobs.fleet, jobs.update(first)))


def test_why_finds_the_job_of_a_line_that_was_applied_before_the_latest_result_began(jobs):
    def find(line, **options):
        read = causes_of(jobs.fleet, reader_of(jobs.fleet), "third", "a.txt", line, None, **options)
        return jobs.wait(read).change.job_id

    first = run(jobs, "a.txt", "one\nfee\n", workspace="first")
    applied(jobs, first)
    jobs.wait(record_applied(jobs.fleet, first))
    run(jobs, "a.txt", "one\nfee\ntax\n", workspace="never-applied")
    commit(jobs.repo, {"a.txt": b"one\nfee\ntax\n"})
    third = run(jobs, "a.txt", "head\none\nfee\ntax\n", workspace="third")

    assert [find(line, with_applied=True) for line in (1, 3)] == [third.job_id, first.job_id]
    for line, options in ((2, {"with_applied": True}), (4, {"with_applied": True}), (3, {})):
        with pytest.raises(BadInput, match="base commit has it"):
            find(line, **options)


def test_why_finds_the_job_that_created_a_file_before_the_latest_result_began(jobs):
    first = run(jobs, "new.txt", "fee\n", workspace="first")
    applied(jobs, first)
    jobs.wait(record_applied(jobs.fleet, first))
    run(jobs, "new.txt", "fee\ntax\n", workspace="second")
    read = causes_of(jobs.fleet, reader_of(jobs.fleet), "second", "new.txt", 1, None, with_applied=True)
    assert jobs.wait(read).workspace == "first"


def test_a_commit_in_a_goals_worktree_is_named_with_the_way_to_hand_it_back(jobs, tmp_path):
    job = goals(jobs, ("a.txt", "ONE\n"))
    name = next(state for state in job.tasks.values() if state.unit).task.goal_id[:8]
    head = git(jobs.repo, "rev-parse", "HEAD").strip()
    worktree = Worktree(tmp_path / "worktrees" / name)
    worktree.open(jobs.repo, WorktreeVersion(head, head, head))
    commit(worktree.path, {"mine.txt": b"mine\n"})
    assert any(note.endswith(f"To add that too: convoy retry {name}") for note in applied(jobs, job).notes)


def test_a_job_without_a_change_has_no_working_tree_to_apply_to(jobs):
    run(jobs, "a.txt", "ONE\n")
    idle = run(jobs, "a.txt", "ONE\n")
    assert find_apply_target(jobs.wait(read_job_changes(jobs.fleet, idle)), jobs.fleet.cache) is None
