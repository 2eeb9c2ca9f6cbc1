"""`convoy apply` joins a goal's follow-ups to it. Plain git judges the history and the files."""

import re
import subprocess

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.applying import joining
from codeconvoy.orchestrator.actions.applying.apply import ApplyOutcome
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.workers.consumers.git_worker import import_files, write_changes
from codeconvoy.workers.git.trailers import Trailers, join_messages, message
from codeconvoy.workers.git.writing.identity import read_identity
from codeconvoy.workers.git.writing.identity_settings import IdentitySettings
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow

LINES = "".join(f"line {number}\n" for number in range(9))
FIRST, OTHER, FOLLOW_UP = "a 1 first", "b 1 other", "a 1 better"
SEPARATE = [FIRST, OTHER, FOLLOW_UP]
NAMED = {"workspace": {"workspace": "named"}, "branch": {"branch": "convoy/named"}}


def agent(task, request, files):
    """A request names a file, one of its lines, and the new text of that."""
    path, number, text = request.split(" ", 2)
    lines = files[path].splitlines()
    lines[int(number)] = text
    return {path: "\n".join((*lines, ""))}


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"a": LINES.encode(), "b": LINES.encode()})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, "true") as running:
        yield running


def work(jobs, other=OTHER, follow_up=FOLLOW_UP, **fields):
    """Run a goal, another one, and a follow-up of the first. Return that goal's id, and the last job."""
    goal_id = goal_ids(jobs.run(FIRST, **fields))[FIRST]
    jobs.run(other, **fields)
    return goal_id, jobs.tell(goal_id, follow_up)


def history(jobs, ref="main"):
    return git(jobs.repo, "log", "--reverse", "--topo-order", "--format=%s", ref).splitlines()[1:]


def states(jobs):
    return [goal.status.value for goal in jobs.wait(read_inbox(jobs.fleet, jobs.repo)).history]


def assert_stays_applied(jobs):
    """The user takes all of it out again, and neither `apply` nor a new job brings it back."""
    assert states(jobs) == ["applied", "applied"]
    assert jobs.apply().outcome is ApplyOutcome.ALREADY_APPLIED
    commit(jobs.repo, {"a": LINES.encode(), "b": LINES.encode()})
    rounds = len(jobs.rounds)
    jobs.run("b 5 next")
    jobs.apply()
    assert texts_of(jobs.repo, "main")["a"] == LINES
    assert len(jobs.rounds) == rounds + 1
    assert jobs.audit().clean


@pytest.mark.smoke
def test_a_follow_up_joins_its_goal_and_the_result_branch_keeps_both(jobs):
    goal_id, job = work(jobs)
    result = job.published.commit
    assert jobs.apply().summary.endswith("into main: 2 commits")
    assert history(jobs) == [FIRST, OTHER]
    assert history(jobs, result) == SEPARATE
    assert texts_of(jobs.repo, "main") == texts_of(jobs.repo, result)
    assert texts_of(jobs.repo, "main~1") == {"a": LINES.replace("line 1", "better"), "b": LINES}
    text = git(jobs.repo, "log", "-1", "--format=%B", "main~1")
    assert re.fullmatch(rf"{FIRST}\n\n{FOLLOW_UP}\n\nConvoy: 1:{goal_id[:8]} 3:\w{{8}}", text)
    assert git(jobs.repo, "status", "--porcelain") == ""
    assert_stays_applied(jobs)


@pytest.mark.parametrize(
    ("other", "follow_up", "is_joined"),
    [
        ("a 7 other", "a 1 better", True),
        ("a 1 other", "a 1 better", False),
        ("a 7 other", "a 7 line 7", False),  # without the other goal, it would change nothing
    ],
)
def test_only_an_edit_of_the_same_lines_keeps_them_apart(jobs, other, follow_up, is_joined):
    _, job = work(jobs, other, follow_up)
    jobs.apply()
    assert texts_of(jobs.repo, "main") == texts_of(jobs.repo, job.published.commit)
    assert history(jobs) == [FIRST, other, *[follow_up] * (not is_joined)]
    assert (git(jobs.repo, "rev-parse", "main") != job.published.commit) is is_joined


def test_a_later_follow_up_joins_the_one_that_stayed_apart(jobs):
    goal_id, _ = work(jobs, "a 1 other")
    job = jobs.tell(goal_id, "a 1 best")
    jobs.apply()
    assert history(jobs) == [FIRST, "a 1 other", FOLLOW_UP]
    assert texts_of(jobs.repo, "main") == texts_of(jobs.repo, job.published.commit)
    assert git(jobs.repo, "rev-parse", "main~1") == git(jobs.repo, "rev-parse", f"{job.published.commit}~2")


@pytest.mark.parametrize("cause", ["pushed", "another branch", "workspace", "branch", "too long"])
def test_commits_that_live_on_elsewhere_keep_their_ids(jobs, tmp_path, monkeypatch, cause):
    _, job = work(jobs, **NAMED.get(cause, {}))
    if cause == "pushed":
        git(tmp_path, "init", "--bare", "origin")
        git(jobs.repo, "remote", "add", "origin", str(tmp_path / "origin"))
        git(jobs.repo, "push", "origin", f"{job.published.commit}~2:refs/heads/convoy/early")
    elif cause == "another branch":
        git(jobs.repo, "branch", "mine", job.published.commit)
    elif cause == "too long":
        monkeypatch.setattr(joining, "MAX_COMMITS", 2)
    jobs.apply_as_advised()
    assert git(jobs.repo, "rev-parse", "main") == job.published.commit


@pytest.mark.parametrize("fast_forward", ["true", "only", "false"])
def test_joined_goals_follow_the_user_s_commits_and_settings(jobs, fast_forward):
    work(jobs)
    mine = commit(jobs.repo, {"mine": b"1\n"}, "Mine")
    git(jobs.repo, "config", "merge.ff", fast_forward)
    jobs.apply()
    subjects = history(jobs)
    if fast_forward == "false":
        assert subjects.pop().startswith("Merge job ")
        assert git(jobs.repo, "rev-parse", "main^1") == mine
    assert subjects == ["Mine", FIRST, OTHER]
    assert states(jobs) == ["applied", "applied"]


def test_a_goal_that_is_applied_alone_is_one_commit(jobs):
    goal_id, job = work(jobs)
    assert jobs.apply(goal_id).summary.endswith("1 commit")
    assert (history(jobs), states(jobs)) == ([FIRST], ["applied", "ready"])
    jobs.apply()
    assert history(jobs) == [FIRST, OTHER]
    assert texts_of(jobs.repo, "main") == texts_of(jobs.repo, job.published.commit)


def test_a_dropped_goal_between_them_leaves_no_trace(jobs):
    goal_id = goal_ids(jobs.run(FIRST))[FIRST]
    dropped = goal_ids(jobs.run(OTHER))[OTHER]
    jobs.tell(goal_id, FOLLOW_UP)
    jobs.undo(dropped)
    jobs.apply()
    assert history(jobs) == [FIRST]
    assert texts_of(jobs.repo, "main") == {"a": LINES.replace("line 1", "better"), "b": LINES}


def test_the_log_in_a_merge_commit_names_no_dropped_goal(jobs):
    jobs.run(FIRST)
    jobs.undo(goal_ids(jobs.run(OTHER))[OTHER])
    git(jobs.repo, "config", "merge.ff", "false")
    git(jobs.repo, "config", "merge.log", "true")
    jobs.apply()
    assert history(jobs)[-1].startswith("Merge job ")
    assert OTHER not in git(jobs.repo, "log")


def test_a_goal_that_an_update_has_carried_is_one_commit(jobs):
    _, job = work(jobs, follow_up="b 7 more")
    git(jobs.repo, "commit", "--amend", "-m", "Another start")
    assert jobs.update(job).published.commits == 3
    jobs.apply()
    assert sorted(history(jobs)) == [FIRST, OTHER]  # goals that don't meet are carried at the same time


def test_applied_commits_are_never_rewritten(jobs):
    goal_id, _ = work(jobs)
    applied = jobs.apply().commit
    jobs.tell(goal_id, "a 1 best")
    jobs.tell(goal_id, "a 2 more")
    jobs.apply()
    assert history(jobs) == [FIRST, OTHER, "a 1 best"]
    assert git(jobs.repo, "rev-parse", "main~1") == applied


def test_a_joined_goal_can_be_undone(jobs):
    goal_id, job = work(jobs)
    jobs.apply()
    jobs.undo(goal_id)
    jobs.apply(job.job_id)
    assert texts_of(jobs.repo, "main") == {"a": LINES, "b": LINES.replace("line 1", "other")}


def test_git_alone_shows_joined_goals_after_a_pick_and_an_amendment(jobs):
    _, job = work(jobs)
    git(jobs.repo, "switch", "-c", "topic")
    jobs.apply(job.job_id)
    git(jobs.repo, "switch", "main")
    commit(jobs.repo, {"theirs": b"1\n"})
    assert states(jobs) == ["ready", "ready"]
    git(jobs.repo, "cherry-pick", "topic~1")
    (jobs.repo / "a").write_text("rewritten\n")
    git(jobs.repo, "commit", "--all", "--amend", "--no-edit")
    assert states(jobs) == ["applied", "ready"]


@pytest.mark.parametrize("way", ["apply", "squash", "git"])
def test_a_result_with_the_trailers_of_earlier_releases_goes_on(jobs, monkeypatch, way):
    new_base = import_files._new_base

    async def old_base(*arguments):
        return replace(await new_base(*arguments), has_short_trailers=False)

    with monkeypatch.context() as earlier:
        earlier.setattr(import_files, "_new_base", old_base)
        goal_id = goal_ids(jobs.run(FIRST))[FIRST]
    jobs.run(OTHER)
    result = jobs.tell(goal_id, FOLLOW_UP).published.commit
    assert git(jobs.repo, "log", result).count("Convoy-Change: ") == 3
    if way == "git":
        git(jobs.repo, "merge", "--squash", result)
        git(jobs.repo, "commit", "--no-edit")
    else:
        jobs.apply(squash=way == "squash")
        assert "Convoy-" not in git(jobs.repo, "log", "-1", "main~1" if way == "apply" else "main")
    assert_stays_applied(jobs)


@pytest.mark.ssh
@pytest.mark.parametrize("still_signs", [True, False])
def test_no_signature_is_lost(jobs, tmp_path, monkeypatch, still_signs):
    of_user = IdentitySettings(follows_user=True)
    monkeypatch.setattr(write_changes, "read_identity", lambda _, source: read_identity(of_user, source))
    key = tmp_path / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    (tmp_path / "signers").write_text(f"* {key.with_suffix('.pub').read_text()}")
    git(jobs.repo, "config", "gpg.ssh.allowedSignersFile", str(tmp_path / "signers"))
    git(jobs.repo, "config", "gpg.format", "ssh")
    git(jobs.repo, "config", "user.signingKey", str(key))
    git(jobs.repo, "config", "commit.gpgSign", "true")
    work(jobs)
    git(jobs.repo, "config", "commit.gpgSign", str(still_signs))
    jobs.apply()
    assert git(jobs.repo, "log", "--format=%G?").split()[:-1] == ["G"] * (2 if still_signs else 3)


def test_a_joined_message_has_each_trailer_once_and_only_the_reviewers_of_all_parts():
    skipped = [CheckFinding(kind=FindingKind.SKIPPED, name="test_tax", reason="It is slow")]
    sign_off = "Signed-off-by: Ann <ann@example.org>"
    texts = [
        message("Add tax", Trailers("w", 1, task="t1"), f"Why.\n\n{sign_off}", ["Bo <b>", "Cy <c>"]),
        message("Round it", Trailers("w", 3, task="t3"), sign_off, ["Cy <c>"], skipped, is_short=False),
        message("Round it", Trailers("w", 4, task="t3"), "", ["Cy <c>"], skipped),
    ]
    assert join_messages(texts) == (
        f"Add tax\n\nWhy.\n\nRound it\n\n{sign_off}\nReviewed-by: Cy <c>\n"
        "Convoy-Weakened: skipped: test_tax\nConvoy: 1:t1 3:t3 4:t3\n"
    )
