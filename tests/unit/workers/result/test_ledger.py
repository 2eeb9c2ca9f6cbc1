"""Applied work stays the user's, and a result is their tip plus the pending goals. Plain git is the judge."""

import pytest

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.publishing.undo import undo
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import AgentError, BadInput
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import named_rows
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow


def agent(task, request, files):
    """Further goals: `unsign X` and `uncall X` move a name into a file, and `need X` fails without X."""
    verb, name = request.split()
    if verb == "need" and name not in files:
        raise AgentError(f"{name} is missing")
    if verb == "uncall":
        return {f"{name}.call": None, name: "moved\n"}
    if verb == "unsign":
        return {"list": files["list"].replace(f" {name}", ""), name: "moved\n"}
    if verb == "sign" and name in files["list"]:
        return {}
    return ShopAgent()(task, request, files)


@pytest.fixture
def repo(tmp_path):
    path = repository(tmp_path / "shop", FILES)
    git(path, "config", "user.name", "Ann")
    git(path, "config", "user.email", "ann@example.org")
    return path


@pytest.fixture
def jobs(repo):
    with goal_jobs(repo, agent, "") as running:
        yield running


def added(repo, ref="HEAD"):
    return texts_of(repo, ref).keys() - FILES.keys()


def shown(jobs):
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
    return {goal.title: goal.status for goal in inbox.history}, inbox.next_step.command


def diff(jobs):
    return jobs.wait(read_diff(jobs.fleet, None, jobs.repo)).files


def pick(repo, job, path):
    # Without `-x`, a pick within the same second could be the very same commit.
    git(repo, "cherry-pick", "-x", git(repo, "log", "-1", "--format=%H", job.published.branch, "--", path))


@pytest.mark.smoke
@pytest.mark.parametrize("by_git", [False, True])
def test_a_goal_that_was_tidied_away_returns_only_by_its_id(repo, jobs, by_git):
    start = git(repo, "rev-parse", "HEAD")
    first = jobs.run("write a", "write b")
    if by_git:
        git(repo, "merge", first.published.branch)
    else:
        assert "“write b”" in jobs.apply().summary
        git(repo, "reflog", "expire", "--expire=all", "--all")  # only the record is left
    git(repo, "reset", "--soft", start)
    commit(repo, {"a": b"tidied\n", "b": None})
    assert shown(jobs) == ({"write a": "applied", "write b": "applied"}, "")
    assert jobs.apply().outcome == "already_applied"

    assert added(repo, jobs.run("write c").published.branch) == {"a", "c"}
    assert len(jobs.rounds) == 3
    assert jobs.apply(goal_ids(first)["write b"]).outcome == "squashed"
    assert jobs.apply(goal_ids(first)["write b"]).outcome == "already_applied"
    assert added(repo) == {"a", "b"}
    assert jobs.audit().clean


def test_a_job_that_was_reset_away_returns_without_the_others(repo, jobs):
    jobs.run("write a")
    second = jobs.run("write b")
    jobs.apply()
    git(repo, "reset", "--hard", "ORIG_HEAD")
    jobs.apply(second.job_id)
    assert added(repo) == {"b"}


@pytest.mark.parametrize("removal", [("revert", "--no-edit", "HEAD"), ("reset", "--hard", "HEAD~")])
def test_a_picked_goal_leaves_the_result_and_stays_out(repo, jobs, removal):
    first = jobs.run("write a", "write b")
    commit(repo, {"mine": b"mine\n"})
    pick(repo, first, "a")
    assert diff(jobs) == ("b",)
    git(repo, *removal)
    assert added(repo, jobs.run("write c").published.branch) == {"mine", "b", "c"}
    jobs.apply()
    assert added(repo) == {"mine", "b", "c"}


def test_applying_to_another_branch_leaves_the_result_pending(repo, jobs):
    job = jobs.run("write a")
    git(repo, "switch", "-c", "trial")
    jobs.apply(job.job_id)
    git(repo, "switch", "main")
    assert shown(jobs) == ({"write a": "ready"}, "convoy apply")


@pytest.mark.parametrize("by_git", [False, True])
def test_a_dropped_goal_does_not_reach_the_history(repo, jobs, by_git):
    job = jobs.run("write a", "write dump")
    _, state = jobs.wait(find_job_or_task(jobs.fleet.jobs(), goal_ids(job)["write dump"]))
    assert "“write dump”" in jobs.wait(undo(jobs.fleet, job, (), state)).summary
    if by_git:
        git(repo, "merge", jobs.update(job).published.branch)
    else:
        jobs.apply()
    assert added(repo) == {"a"}
    assert "dump" not in git(repo, "rev-list", "--objects", "HEAD") + git(repo, "log")
    assert shown(jobs) == ({"write a": "applied", "write dump": "dropped"}, "")


def test_the_users_commits_stay_on_the_first_parent_line(repo, jobs):
    job = jobs.run("write a")
    mine = commit(repo, {"mine": b"mine\n"})
    jobs.update(job)
    jobs.apply()
    assert git(repo, "rev-parse", "HEAD^1") == mine


def test_no_author_adapts_a_version_that_its_follow_up_has_replaced(repo, jobs):
    commit(repo, {"mine": b"mine\n"})
    job = jobs.run("sign bob", "write b")
    jobs.tell(goal_ids(job)["sign bob"], "unsign bob")
    git(repo, "reset", "--soft", "HEAD~")
    commit(repo, {"list": b"names: ann\n"})
    assert added(repo, jobs.update(job).published.branch) == {"mine", "b", "bob"}
    assert len(jobs.rounds) == 3
    assert jobs.update(job) is None


@pytest.mark.parametrize("names", ["names:", "names: ann"])
def test_a_follow_up_can_be_undone_after_it_was_carried(repo, jobs, names):
    commit(repo, {"mine": b"mine\n"})
    job = jobs.run("sign bob")
    follow_up = jobs.tell(goal_ids(job)["sign bob"], "sign cay")
    for text in (b"amended\n", b"amended again\n"):
        git(repo, "reset", "--soft", "HEAD~")
        commit(repo, {"mine": text, "list": f"{names}\n".encode()})
        assert texts_of(repo, jobs.update(job).published.branch)["list"] == f"{names} bob cay\n"
    assert len(jobs.rounds) == (2 if names == "names:" else 4)
    jobs.undo(follow_up.job_id)
    jobs.apply()
    assert texts_of(repo, "HEAD")["list"] == f"{names} bob\n"


def test_only_the_follow_up_that_a_goal_needs_is_joined_with_it(repo, jobs):
    job = jobs.run("sign bob")
    needed = jobs.tell(goal_ids(job)["sign bob"], "unsign bob")
    last = jobs.tell(goal_ids(job)["sign bob"], "write bob")
    commit(repo, {"list": b"names: ann\n"})
    git(repo, "rebase", "--signoff", "--root")
    assert texts_of(repo, jobs.update(job).published.branch)["bob"] == "bob\n"
    assert len(jobs.rounds) == 3
    jobs.undo(last.job_id)
    with pytest.raises(BadInput, match="convoy tell"):
        jobs.undo(needed.job_id)
    jobs.apply()
    assert texts_of(repo, "HEAD")["bob"] == "moved\n"
    assert jobs.audit().clean


@pytest.mark.sandbox
def test_no_author_mends_a_failure_that_its_follow_up_has_removed(repo, jobs):
    job = jobs.run("call bob", check=CHECK)
    jobs.tell(goal_ids(job)["call bob"], "uncall bob")
    commit(repo, {"api": b"sum\n"})
    git(repo, "rebase", "--signoff", "--root")
    assert added(repo, jobs.update(job).published.branch) == {"bob"}
    assert len(jobs.rounds) == 2


def test_a_goal_of_which_its_author_keeps_nothing_is_done(repo, jobs):
    job = jobs.run("sign bob")
    commit(repo, {"list": b"names: ann bob\n"})
    assert shown(jobs) == ({"sign bob": "in conflict"}, "convoy update")
    jobs.update(job)
    assert shown(jobs) == ({"sign bob": "done"}, "")


def test_a_conflict_in_a_script_offers_the_update(repo, jobs):
    jobs.run("sign bob")
    commit(repo, {"list": b"names: ann\n"})
    assert "convoy update" in jobs.apply().notes[-1]


@pytest.mark.parametrize("verb", ["write", "sign"])
def test_jobs_on_a_detached_head_are_applied_together_or_not_at_all(repo, jobs, verb):
    git(repo, "switch", "--detach")
    jobs.run(f"{verb} bob")
    head = commit(repo, {"mine": b"mine\n"})
    jobs.run(f"{verb} cay")
    if verb == "write":
        assert diff(jobs) == ("bob", "cay")
        jobs.apply()
        assert added(repo) == {"mine", "bob", "cay"}
        assert shown(jobs)[1] == ""
    else:
        with pytest.raises(BadInput, match="apply them one by one"):
            jobs.apply()
        assert git(repo, "rev-parse", "HEAD") == head
    assert git(repo, "status", "--porcelain") == ""


@pytest.mark.parametrize("squash", [False, True])
@pytest.mark.parametrize("goals", [("sign bob", "write a", "write b"), ("write a", "sign bob", "write b")])
def test_without_the_check_the_first_conflict_of_several_jobs_is_left(repo, jobs, goals, squash):
    git(repo, "switch", "--detach")
    for number, goal in enumerate(goals):
        last = jobs.run(goal)
        commit(repo, {"list": b"names: %d\n" % number})
    assert shown(jobs)[1] == "convoy apply --no-check"
    applied = jobs.apply(check=None, squash=squash)
    assert (applied.conflicts, applied.commit) == (("list",), git(repo, "rev-parse", "HEAD"))
    assert last.job_id[:8] in applied.notes[-1]
    assert git(repo, "status", "--porcelain") == "UU list"
    assert (repo / "a").exists() == (goals[0] == "write a")
    (repo / "list").write_text("names: 2 bob\n")
    git(repo, "commit", "--all", "--no-edit")
    assert shown(jobs)[1] == "convoy apply"
    jobs.apply()
    assert (added(repo), shown(jobs)[1]) == ({"a", "b"}, "")


@pytest.mark.parametrize("squash", [False, True])
def test_finished_goals_are_applied_while_another_job_runs(repo, jobs, squash):
    jobs.run("write a")
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec("write b"))
    jobs.wait(jobs.memory.until(lambda: jobs.fleet.jobs().imported(job_id)))
    assert "more may follow" in jobs.apply(squash=squash).notes[0]
    commit(repo, {"a": None})
    jobs.memory.pause.release()
    assert added(repo, jobs.wait(jobs.memory.end_of(job_id)).published.branch) == {"b"}
    jobs.apply()
    assert added(repo) == {"b"}


def test_an_undo_drops_the_follow_up_of_an_applied_goal(repo, jobs):
    job = jobs.run("write a")
    goal_id = goal_ids(job)["write a"]
    jobs.apply()
    jobs.tell(goal_id, "write dump")
    assert jobs.wait(read_diff(jobs.fleet, goal_id, repo)).files == ("dump",)
    assert "git revert" in jobs.wait(undo(jobs.fleet, job, (), job.tasks[goal_id])).summary
    jobs.run("write b")
    jobs.apply()
    assert added(repo) == {"a", "b"}


def partly_undone(repo, jobs, path):
    commit(repo, {"list": b"names: bob\n"})
    job = jobs.run("unsign bob", "write b")
    goal_id = goal_ids(job)["unsign bob"]
    jobs.wait(undo(jobs.fleet, job, (path,), job.tasks[goal_id]))
    return goal_id


@pytest.mark.parametrize("path", ["bob", "list"])
def test_a_goal_returns_without_its_undone_file(repo, jobs, path):
    goal_id = partly_undone(repo, jobs, path)
    jobs.apply()
    applied = texts_of(repo, "HEAD")
    git(repo, "reset", "--hard", "ORIG_HEAD")
    commit(repo, {"b": b"b\n"})
    jobs.apply(goal_id)
    assert texts_of(repo, "HEAD") == applied


def test_the_advice_for_an_undone_goal_brings_it_back(repo, jobs):
    goal_id = goal_ids(jobs.run("write a"))["write a"]
    jobs.apply()
    jobs.undo(goal_id)
    jobs.apply()
    with pytest.raises(BadInput, match="was dropped") as refused:
        jobs.apply(goal_id)
    git(repo, *refused.value.remedy.partition("git ")[2].split())
    assert added(repo) == {"a"}


def test_a_partly_undone_goal_is_named_when_it_is_applied(repo, jobs):
    partly_undone(repo, jobs, "bob")
    assert "“unsign bob”" in jobs.apply().summary
    assert "* unsign bob" in git(repo, "log", "-1")
    assert "bob" not in git(repo, "rev-list", "--objects", "HEAD")


@pytest.mark.parametrize("by_goal", [False, True])
def test_the_ids_of_applied_work_lead_to_its_follow_up(repo, jobs, by_goal):
    job = jobs.run("write a")
    goal_id = goal_ids(job)["write a"]
    jobs.apply()
    jobs.tell(goal_id, "write b")
    jobs.apply(goal_id if by_goal else job.job_id)
    assert added(repo) == {"a", "b"}


@pytest.mark.parametrize("squash", [False, True])
def test_a_reverted_job_names_the_goal_that_brings_it_back(repo, jobs, squash):
    job = jobs.run("write a")
    short = goal_ids(job)["write a"][:8]
    jobs.apply(squash=squash)
    git(repo, "revert", "--no-edit", "HEAD")
    (advice,) = jobs.apply(job.job_id).notes
    assert short in advice
    assert job.job_id[:8] not in advice
    jobs.apply(short)
    assert added(repo) == {"a"}


def test_a_goal_can_be_dropped_after_its_carrying_was_cancelled(repo, jobs):
    first = jobs.run("sign bob")
    commit(repo, {"list": b"names: ann\n"})
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec("write b"))
    jobs.wait(jobs.memory.until(lambda: jobs.fleet.jobs().imported(job_id)))
    jobs.wait(cancel(jobs.fleet, job_id, "ann", ""))
    jobs.wait(jobs.memory.end_of(job_id))
    jobs.memory.pause.release()
    jobs.undo(goal_ids(first)["sign bob"])
    states, command = shown(jobs)
    assert states["sign bob"] == "dropped"
    assert command != "convoy update"


def test_a_goal_stays_applied_if_only_its_follow_up_is_undone(jobs):
    goal_id = goal_ids(jobs.run("write a"))["write a"]
    jobs.apply()
    jobs.undo(jobs.tell(goal_id, "write b").job_id)
    assert shown(jobs) == ({"write a": "applied"}, "")


def test_a_discarded_result_comes_only_by_its_id(repo, jobs):
    job = jobs.run("write a")
    git(repo, "branch", "-D", job.published.branch)
    with pytest.raises(BadInput, match=f"convoy apply {job.job_id[:8]}"):
        jobs.apply()
    assert not added(repo)
    jobs.apply(job.job_id)
    assert added(repo) == {"a"}


def test_work_on_one_branch_is_not_called_applied_to_another(repo, jobs):
    git(repo, "branch", "release")
    job = jobs.run("write a")
    jobs.apply()
    git(repo, "switch", "release")
    with pytest.raises(BadInput, match=f"convoy apply {job.job_id[:8]}"):
        jobs.apply()
    jobs.apply(job.job_id)
    assert added(repo) == {"a"}
    assert jobs.apply().outcome == "already_applied"


def test_a_rewritten_job_that_conflicts_names_its_follow_up(repo, jobs):
    job = jobs.run("sign bob")
    jobs.apply()
    git(repo, "reset", "HEAD~")
    commit(repo, {"list": b"names: Bob\n"})
    follow_up = jobs.tell(goal_ids(job)["sign bob"], "sign cay")
    with pytest.raises(BadInput, match=f"convoy apply {follow_up.job_id[:8]}"):
        jobs.apply(job.job_id, leaves_conflicts=False)
    jobs.apply(follow_up.job_id)
    assert texts_of(repo, "HEAD")["list"] == "names: Bob cay\n"


@pytest.mark.parametrize("place", ["main worktree", "linked worktree"])
def test_a_resolved_squash_is_applied_without_its_trailers(repo, jobs, place):
    jobs.run("sign bob", "write b")
    commit(repo, {"list": b"names: ann\n"})
    if place == "linked worktree":
        git(repo, "switch", "-c", "other")
        jobs.repo = repo.parent / "linked"
        git(repo, "worktree", "add", str(jobs.repo), "main")
    assert jobs.apply(squash=True, check=None).outcome == "conflicts"
    commit(jobs.repo, {"list": b"names: Ann, Bob\n", "b": None}, "In my own words")
    assert shown(jobs) == ({"sign bob": "applied", "write b": "applied"}, "")
    assert jobs.apply().outcome == "already_applied"
    git(repo, "reflog", "expire", "--expire=all", "--all")
    assert added(repo, jobs.run("write c").published.branch) == {"c"}
    assert len(jobs.rounds) == 3


@pytest.mark.parametrize(("command", "path"), [("reset --merge", "list"), ("restore -SW .", "mine")])
def test_a_squash_that_was_given_up_stays_pending(repo, jobs, command, path):
    jobs.run("sign bob", "write b")
    commit(repo, {"list": b"names: ann\n"})
    jobs.apply(squash=True, check=None)
    git(repo, *command.split())
    commit(repo, {path: b"names: ann cay\n"})
    assert shown(jobs) == ({"sign bob": "in conflict", "write b": "ready"}, "convoy update")


def test_goals_that_were_edited_on_another_branch_are_applied_by_its_squash(repo, jobs):
    job = jobs.run("write a", "write b")
    git(repo, "switch", "-c", "feature")
    jobs.apply(job.job_id)
    commit(repo, {"a": b"edited\n", "b": None})
    git(repo, "switch", "main")
    commit(repo, {"mine": b"mine\n"})
    assert shown(jobs)[1] == "convoy apply"
    git(repo, "merge", "--squash", "feature")
    commit(repo, {}, "In my own words")
    git(repo, "branch", "-D", "feature")
    git(repo, "branch", "-m", "trunk")  # this leaves an entry without a commit in the reflog
    assert added(repo, jobs.run("write c").published.branch) == {"mine", "a", "c"}
    assert len(jobs.rounds) == 3


def test_a_carried_goal_comes_again_only_in_its_last_version(repo, jobs):
    commit(repo, {"old/index": b"pages\n"})
    job = jobs.run("write old/page")
    git(repo, "mv", "old", "new")
    commit(repo, {})
    git(repo, "rebase", "--signoff", "HEAD~2")
    jobs.update(job)
    jobs.apply()
    commit(repo, {"new/page": None})
    jobs.apply(goal_ids(job)["write old/page"])
    assert added(repo) == {"new/index", "new/page"}


@pytest.mark.parametrize("named", [{"workspace": "mine"}, {"branch": "work"}])
@pytest.mark.parametrize("removal", ["revert --no-edit HEAD", "reset --hard HEAD~"])
@pytest.mark.parametrize("others", [(), ("write b",)])
def test_a_named_result_loses_a_removed_goal_and_only_grows(repo, jobs, named, removal, others):
    first = jobs.run("sign bob", *others, **named)
    pick(repo, first, "list")
    git(repo, *removal.split())
    branch = jobs.run("sign cay", **named).published.branch
    assert texts_of(repo, branch)["list"] == "names: cay\n"
    git(repo, "merge-base", "--is-ancestor", first.published.commit, branch)
    jobs.run("write c", **named)
    assert git(repo, "log", branch).count(" includes=") == 1
    assert jobs.apply_as_advised().outcome == "merged"
    assert texts_of(repo, "HEAD") == texts_of(repo, branch)
    assert len(jobs.rounds) == 3 + len(others)
    assert shown(jobs)[1] == ""
    assert jobs.audit().clean


def test_a_goal_that_builds_on_a_removed_one_is_adapted_in_a_named_result(repo, jobs):
    first = jobs.run("sign bob", workspace="mine")
    second = jobs.run("sign cay", workspace="mine")
    git(repo, "cherry-pick", "-x", first.published.commit)
    git(repo, "revert", "--no-edit", "HEAD")
    assert shown(jobs)[1] == f"convoy update {second.job_id[:8]}"
    command = f"convoy apply {jobs.update(second).job_id[:8]}"
    assert shown(jobs) == ({"sign bob": "applied", "sign cay": "ready"}, command)
    jobs.apply_as_advised()
    assert texts_of(repo, "HEAD")["list"] == "names: cay\n"


@pytest.mark.parametrize("was_removed", [False, True])
def test_a_named_result_does_not_take_out_a_goal_that_the_user_has(repo, jobs, was_removed):
    first = jobs.run("write a", "write b", workspace="mine")
    pick(repo, first, "a")
    if was_removed:
        git(repo, "reset", "--hard", "HEAD~")
    branch = jobs.run("write c", workspace="mine").published.branch
    assert ("a" not in added(repo, branch)) == was_removed
    jobs.apply(goal_ids(first)["write a"])
    jobs.apply_as_advised()
    assert added(repo) == {"a", "b", "c"}
    assert added(repo, jobs.run("write d", workspace="mine").published.branch) == {"a", "b", "c", "d"}


def test_a_named_result_loses_a_picked_goal_that_is_removed_after_another_job(repo, jobs):
    pick(repo, jobs.run("sign bob", "write b", workspace="mine"), "list")
    jobs.run("write c", workspace="mine")
    git(repo, "revert", "--no-edit", "HEAD")
    assert texts_of(repo, jobs.run("sign cay", workspace="mine").published.branch)["list"] == "names: cay\n"
    jobs.apply_as_advised()
    assert texts_of(repo, "HEAD")["list"] == "names: cay\n"


def test_an_update_without_agents_counts_no_files(repo, jobs):
    job = jobs.run("write a")
    commit(repo, {"mine": b"mine\n"})
    rows = dict(named_rows(JobView(jobs.update(job)), jobs.fleet.now()))
    assert rows["changed"] == "no goal was adapted by its agent"


def test_a_goal_that_is_typed_again_replaces_only_a_stopped_one(repo, jobs):
    jobs.run("need a")
    jobs.run("need a")
    commit(repo, {"a": b"mine\n"})
    jobs.run("need a")
    jobs.run("need a")
    goals = jobs.wait(read_inbox(jobs.fleet, repo)).history
    assert [(goal.status, len(goal.jobs)) for goal in goals] == [("ready", 3), ("done", 1)]
