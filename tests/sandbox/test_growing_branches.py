"""An update of a branch that only grows is one merge commit, with every goal and every commit of people."""

from random import Random

import pytest

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.continuing.update import update
from codeconvoy.orchestrator.actions.publishing.publish import publish_work_of
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas import ids
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.parts.gate_records import RED_HEAD
from codeconvoy.schemas.results import Asked
from codeconvoy.workers.consumers.git_worker.moving import plan
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.git.trees import entry_at
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.extended import rotated
from tests.support.samples.git_repos import commit, git, repository
from tests.support.seeds import seeds
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import ROLE, goal_ids, goal_jobs

pytestmark = [pytest.mark.node, pytest.mark.journey]
PR = {"pull_request": PullRequestSpec()}
NAMED = {"workspace": "named"}
SIGNED = {"list": b"names: ann\n"}
RENAMED = {"api": b"sum\n"}
REWORDED = {"list": b"names: BOB\n"}


class Agent(ShopAgent):
    """Further requests: `shout X` capitalises a name, and `join X` both signs and calls."""

    asks_about = ""
    """The requests that it can't adapt without the user."""

    def __call__(self, task, request, files):
        verb, name = request.split()
        if task.carried and request in self.asks_about:
            return Asked(question="Who comes first?", is_blocker=True)
        if verb == "shout":
            return {"list": files["list"].replace(name, name.upper())}
        if verb == "join":
            return self(task, f"sign {name}", files) | self(task, f"call {name}", files)
        return super().__call__(task, request, files)


@pytest.fixture
def agent():
    return Agent()


@pytest.fixture
def jobs(tmp_path, agent):
    repo = repository(tmp_path / "shop", FILES)
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, CHECK) as running:
        yield running
        assert running.audit().clean


@pytest.fixture
def forge(tmp_path, monkeypatch):
    with github_stub(tmp_path) as stub:
        for name, value in {**stub.environment, "no_proxy": "127.0.0.1"}.items():
            monkeypatch.setenv(name, value)
        yield stub


@pytest.fixture
def server(jobs, forge, tmp_path):
    bare = forge.root / "acme" / "shop.git"
    git(tmp_path, "clone", "--bare", str(jobs.repo), str(bare))
    git(tmp_path, "clone", str(bare), str(bare.with_suffix("")))
    git(jobs.repo, "remote", "add", "origin", f"{forge.url}/acme/shop.git")
    return bare


def push(server, branch, files, message="Edit", *, merges=False):
    clone = server.with_suffix("")
    git(clone, "fetch")
    git(clone, "switch", "--detach", f"origin/{branch}")
    if merges:
        git(clone, "merge", "--no-commit", "-X", "ours", "origin/main")
    pushed = commit(clone, files, message)
    git(clone, "push", "origin", f"HEAD:{branch}")
    return pushed


def succeeded(job):
    assert job.status is JobStatus.SUCCEEDED, job.reason
    return job


def parents(repo, branch):
    return git(repo, "log", "-1", "--format=%P", branch).split()


def inbox_of(jobs):
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


@pytest.mark.parametrize("moved", [SIGNED, RENAMED, SIGNED | RENAMED], ids=["conflict", "failure", "both"])
def test_only_the_author_at_fault_is_called_and_the_update_is_one_merge(jobs, server, moved):
    first = jobs.run("join bob", "write b", **PR)
    branch = first.published.branch
    base = push(server, "main", moved)
    succeeded(jobs.update(first))
    files = texts_of(server, branch)
    assert (files["bob.call"], files["b"]) == (texts_of(server, "main")["api"], "b\n")
    assert files["list"] == texts_of(server, "main")["list"].replace("\n", " bob\n")
    assert [task.goal for task in jobs.rounds[2:]] == ["join bob"]
    assert parents(server, branch) == [first.published.commit, base]


@pytest.mark.parametrize("is_meanwhile", [False, True])
def test_a_reviewers_rewording_outlasts_two_conflicts(jobs, agent, forge, server, is_meanwhile):
    first = jobs.run("sign bob", **PR)
    branch = first.published.branch
    tips = []

    def reword():
        tips.append(push(server, branch, REWORDED, "shout bob"))

    if is_meanwhile:
        agent.meanwhile = reword
    else:
        reword()
    for names in ("names: ann", "names: amy ann"):
        base = push(server, "main", {"list": f"{names}\n".encode()})
        updated = succeeded(jobs.update(first))
        assert texts_of(server, branch)["list"] == f"{names} BOB\n"
        assert parents(server, branch) == [tips[-1], base]
        assert git(server, "log", "-1", "--format=%an", tips[0]) in jobs.rounds[-1].goal
        tips.append(updated.published.commit)
    assert tips[0][:12] in jobs.rounds[2].feedback[-1]
    [pull] = forge.pulls
    assert (pull["title"], pull["draft"], pull["body"].count("- [x]")) == ("sign bob", False, 1)


def test_a_failed_update_pushes_nothing_and_the_next_one_has_all_work(jobs, agent, server):
    jobs.run("call a", **PR)
    first = jobs.run("sign bob", **PR)
    branch = first.published.branch
    reviewed = push(server, branch, {"note": b"mine\n"})
    push(server, "main", SIGNED)
    agent.gives_up = True
    failed = jobs.update(first)
    assert failed.status is JobStatus.PARTIAL
    assert jobs.wait(publish_work_of(jobs.fleet, failed, PullRequestSpec())).has_failed
    assert git(server, "rev-parse", branch) == reviewed
    agent.gives_up = False
    base = push(server, "main", RENAMED)
    succeeded(jobs.update(first))
    expected = {"api": "sum\n", "a.call": "sum\n", "list": "names: ann bob\n", "note": "mine\n"}
    assert texts_of(server, branch) == expected
    assert parents(server, branch) == [reviewed, base]


def test_a_person_may_resolve_what_has_blocked_the_agent(jobs, agent, server):
    first = jobs.run("sign bob", "write b", **PR)
    branch = first.published.branch
    push(server, "main", SIGNED)
    agent.asks_about = "sign bob"
    jobs.update(first)
    resolved = push(server, branch, {"list": b"names: bob and ann\n"}, merges=True)
    succeeded(jobs.update(first))
    assert texts_of(server, branch) == texts_of(server, resolved)
    assert len(jobs.rounds) == 3


def test_an_answer_reaches_the_agent_that_adapts_a_reviewers_commit(jobs, agent, server):
    first = jobs.run("sign bob", **PR)
    push(server, first.published.branch, REWORDED, "shout bob")
    push(server, "main", SIGNED)
    agent.asks_about = "shout bob"
    jobs.update(first)
    succeeded(jobs.tell(jobs.rounds[-1].goal_id, "shout ann"))
    assert texts_of(server, first.published.branch)["list"] == "names: ANN bob\n"


def test_commits_of_a_pushed_branch_and_the_goals_of_a_deleted_local_branch_stay(jobs, server):
    commit(jobs.repo, {"mine": b"mine\n"})
    git(server, "fetch", "--quiet", str(jobs.repo), "main:feature")
    first = jobs.run("sign bob", "write b", **PR)
    git(jobs.repo, "branch", "-D", first.published.branch)
    push(server, "main", SIGNED)
    succeeded(jobs.update(first))
    expected = {"api": "total\n", "b": "b\n", "list": "names: ann bob\n", "mine": "mine\n"}
    assert texts_of(server, first.published.branch) == expected


@pytest.mark.parametrize("fails_first", [False, True])
def test_an_underlying_commit_that_conflicts_is_adapted_before_the_goals(jobs, agent, server, fails_first):
    mine = commit(jobs.repo, {"list": b"names: me\n", "me.call": FILES["api"]}, "join me")
    git(server, "fetch", "--quiet", str(jobs.repo), "main:feature")
    first = jobs.run("sign bob", "write b", **PR)
    branch = first.published.branch
    tip = first.published.commit
    for names in ("names: ann", "names: amy ann"):
        base = push(server, "main", {"list": f"{names}\n".encode(), **RENAMED})
        if fails_first:
            agent.gives_up = True
            jobs.update(first)
            assert git(server, "rev-parse", branch) == tip
            agent.gives_up = False
        updated = succeeded(jobs.update(first))
        expected = {"api": "sum\n", "b": "b\n", "list": f"{names} me bob\n", "me.call": "sum\n"}
        assert texts_of(server, branch) == expected
        assert parents(server, branch) == [tip, base]
        tip = updated.published.commit
    assert mine[:12] in jobs.rounds[2].feedback[-1]


def test_new_work_between_two_carried_goals_repeats_no_commit(jobs, agent):
    first = jobs.run("sign bob", "write b", **NAMED)
    commit(jobs.repo, SIGNED)
    agent.gives_up = True
    jobs.run("write c", **NAMED)
    agent.gives_up = False
    branch = succeeded(jobs.update(first)).published.branch
    subjects = git(jobs.repo, "log", "--format=%s", f"main..{branch}").splitlines()
    assert [subjects.count(goal) for goal in ("sign bob", "write b", "write c")] == [1, 1, 1]
    assert git(jobs.repo, "rev-list", "--count", "--merges", branch) == "1"
    jobs.apply_as_advised()
    assert texts_of(jobs.repo, "main") == {
        "api": "total\n",
        "b": "b\n",
        "c": "c\n",
        "list": "names: ann bob\n",
    }


def test_an_update_carries_more_changes_than_one_import_can_list(jobs, server, monkeypatch):
    monkeypatch.setattr(plan, "MAX_PLAN_BYTES", 1)
    first = jobs.run("sign bob", "write b", **PR)
    base = push(server, "main", SIGNED)
    succeeded(jobs.update(first))
    assert parents(server, first.published.branch) == [first.published.commit, base]


@pytest.mark.parametrize("moves_again", [False, True])
def test_an_update_that_an_earlier_version_has_begun_with_one_file_is_finished(jobs, moves_again):
    first = jobs.run("join bob", **NAMED)
    base = commit(jobs.repo, SIGNED)
    handlers = jobs.memory.handlers("git/old")
    access = WorkspaceAccess(handlers.workspaces, handlers.writer, jobs.fleet.cache)
    source = open_source(str(jobs.repo), "main", jobs.fleet.cache)
    lineage = jobs.wait(access.lineage(jobs.wait(access.view("named")), source))
    sides = {"list": tuple(entry_at(source.repo, one, "list") for one in (first.published.commit, base))}
    task_id = ids.derived("displace", "named", base)
    assert not jobs.wait(access.propose_commit(source, lineage, task_id, sides, base, "main"))
    if moves_again:
        succeeded(jobs.update(first))
        commit(jobs.repo, {"list": b"names: amy ann\n"})
    files = texts_of(jobs.repo, succeeded(jobs.update(first)).published.branch)
    assert files["list"].endswith(" ann bob\n")
    assert "bob.call" in files


def start_update(jobs, job):
    """Return an update that has reached its agent, which waits for `jobs.memory.pause`."""
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.wait(update(jobs.fleet, job)).successor)

    async def with_agent():
        running = await jobs.fleet.jobs().job(job_id)
        return running if running and any(one.task.role == ROLE for one in running.tasks.values()) else None

    return jobs.wait(jobs.memory.until(with_agent))


def test_a_cancelled_update_leaves_the_branch_and_the_next_job_finishes_it(jobs):
    first = jobs.run("sign bob", "write b", **NAMED)
    branch = first.published.branch
    base = commit(jobs.repo, SIGNED)
    running = start_update(jobs, first)
    jobs.wait(cancel(jobs.fleet, running.job_id, "ann", ""))
    assert jobs.wait(jobs.memory.end_of(running.job_id)).status is JobStatus.CANCELLED
    assert git(jobs.repo, "rev-parse", branch) == first.published.commit
    jobs.memory.pause.release()
    succeeded(jobs.run("write c", **NAMED))
    assert parents(jobs.repo, f"{branch}~") == [first.published.commit, base]
    assert texts_of(jobs.repo, branch).keys() == {*FILES, "b", "c"}


def test_jobs_that_are_submitted_together_carry_once_and_see_all_goals(jobs):
    first = jobs.run("sign bob", **NAMED)
    commit(jobs.repo, SIGNED)
    for job_id in [jobs.submit(jobs.spec(goal, **NAMED)) for goal in ("write b", "sign cay")]:
        succeeded(jobs.wait(jobs.memory.end_of(job_id)))
    assert texts_of(jobs.repo, first.published.branch)["list"] == "names: ann bob cay\n"
    assert len(jobs.rounds) == 4


@pytest.mark.parametrize(
    ("undone", "gives_up"), [("sign bob", False), ("sign bob", True), ("write b", False)]
)
def test_a_goal_is_dropped_after_an_update_and_the_rest_is_applied(jobs, agent, undone, gives_up):
    first = jobs.run("sign bob", "write b", "call a", **NAMED)
    commit(jobs.repo, SIGNED if gives_up else SIGNED | RENAMED)
    agent.gives_up = gives_up
    jobs.update(first)
    jobs.undo(goal_ids(first)[undone])
    jobs.apply_as_advised()
    files = texts_of(jobs.repo, "main")
    assert ("bob" in files["list"], "b" in files) == (undone != "sign bob", undone != "write b")
    assert files["a.call"] == files["api"]
    assert {goal.title: goal.status for goal in inbox_of(jobs).history}[undone] == "dropped"


def test_a_goal_that_is_picked_after_an_update_counts_as_applied(jobs):
    picked = jobs.run("write b", **NAMED)
    last = jobs.run("sign bob", **NAMED)
    commit(jobs.repo, SIGNED)
    jobs.update(last)
    git(jobs.repo, "cherry-pick", picked.published.commit)
    assert [goal.status for goal in inbox_of(jobs).history] == ["applied", "ready"]
    git(jobs.repo, "revert", "--no-edit", "HEAD")
    jobs.run("write c", **NAMED)
    jobs.apply_as_advised()
    assert texts_of(jobs.repo, "main") == {"api": "total\n", "c": "c\n", "list": "names: ann bob\n"}
    jobs.apply(goal_ids(picked)["write b"])
    assert "b" in texts_of(jobs.repo, "main")


def test_a_goal_that_was_blocked_during_an_update_waits_for_the_user(jobs, agent):
    first = jobs.run("sign bob")
    goal_id = goal_ids(first)["sign bob"]
    commit(jobs.repo, SIGNED)
    agent.asks_about = "sign bob"
    jobs.update(first)
    later = succeeded(jobs.run("write c"))
    assert f"convoy tell {goal_id[:8]}" in later.imported.left_out[0]
    assert [task.goal for task in jobs.rounds[2:]] == ["write c"]
    jobs.apply()
    assert inbox_of(jobs).next_step.command.startswith(f"convoy tell {goal_id[:8]}")
    succeeded(jobs.tell(goal_id, "sign rob"))
    jobs.apply()
    assert texts_of(jobs.repo, "main") == {"api": "total\n", "c": "c\n", "list": "names: ann rob\n"}


@pytest.mark.parametrize(("place", "is_answered"), [(NAMED, False), (PR, True)])
def test_a_branch_that_waits_for_an_answer_refuses_work_at_no_cost(jobs, agent, server, place, is_answered):
    first = jobs.run("sign bob", "write b", **place)
    goal_id = goal_ids(first)["sign bob"]
    commit(jobs.repo, SIGNED)
    git(jobs.repo, "push", str(server), "main")
    agent.asks_about = "sign bob"
    jobs.update(first)
    other = goal_ids(first)["write b"]
    for refused in (jobs.run("write c", **place), jobs.update(first), jobs.tell(other, "write d")):
        assert f"convoy tell {goal_id[:8]}" in refused.refusal.remedy
    assert len(jobs.rounds) == 3
    assert inbox_of(jobs).next_step.command.startswith(f"convoy tell {goal_id[:8]}")
    if is_answered:
        succeeded(jobs.tell(goal_id, "sign rob"))
    else:
        jobs.undo(goal_id)
    succeeded(jobs.tell(other, "write d"))
    files = texts_of(jobs.repo, succeeded(jobs.run("write c", **place)).published.branch)
    assert files.keys() == {*FILES, "b", "c", "d"}
    assert files["list"] == ("names: ann rob\n" if is_answered else "names: ann\n")


def test_two_blocked_goals_are_answered_one_at_a_time(jobs, agent):
    first = jobs.run("sign bob", "sign cay", parallel=1, **NAMED)
    commit(jobs.repo, SIGNED)
    agent.asks_about = "sign bob, sign cay"
    jobs.update(first)
    assert jobs.tell(goal_ids(first)["sign bob"], "sign rob").refusal is None
    succeeded(jobs.tell(goal_ids(first)["sign cay"], "sign kay"))
    assert texts_of(jobs.repo, first.published.branch)["list"] == "names: ann rob kay\n"


EVENTS = ("review", "conflict", "failure", "red base", "drop", "report")
REPORTED = {
    "check": 'code=0; { echo "<testsuite>"; for file in api *.call; do [ -e "$file" ] || continue; '
    """echo "<testcase name='$file'>"; cmp -s "$file" api || { echo "<failure/>"; code=1; }; """
    'echo "</testcase>"; done; echo "</testsuite>"; } > junit.xml; exit $code',
    "check_report": "junit.xml",
}


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(2 ** len(EVENTS)), 2, once_failed=[6, 23]))
def test_any_update_of_a_pull_request_calls_its_authors_and_is_one_merge(jobs, server, seed):
    # An odd factor reaches every combination, and gives the first seeds many events.
    events = {event for bit, event in enumerate(EVENTS) if (23 + seed * 39) >> bit & 1}
    goals = Random(seed).sample(["join bob", "call cay", "write b"], 3)
    first = jobs.run(*goals, parallel=1, **PR, **(REPORTED if "report" in events else {}))
    branch = succeeded(first).published.branch
    if "review" in events:
        push(server, branch, REWORDED, "shout bob")
    if "drop" in events:
        jobs.undo(goal_ids(first)["call cay"])
    tip = git(server, "rev-parse", branch)
    moved = {"news": b"1\n"}
    at_fault = set()
    if "conflict" in events:
        moved |= SIGNED
        at_fault.add("join bob")
    if "failure" in events:
        moved |= RENAMED
        at_fault |= {"join bob"} if "drop" in events else {"join bob", "call cay"}
    if "red base" in events:
        moved["old.call"] = b"typo\n"
    base = push(server, "main", moved)

    updated = jobs.update(first)
    checked = last_check(updated)
    is_called_red = RED_HEAD in updated.reason or bool(checked and checked.is_ref_red)
    assert is_called_red == ("red base" in events), (events, updated.reason)
    if "red base" in events:
        if git(server, "rev-parse", branch) != tip:
            assert parents(server, branch) == [tip, base]
            tip = git(server, "rev-parse", branch)
        base = push(server, "main", {"old.call": None}, "Repair")
        updated = jobs.update(first)
    succeeded(updated)

    assert {task.goal for task in jobs.rounds[3:]}.intersection(goals) == at_fault, events
    expected = texts_of(server, "main")
    name = "BOB" if "review" in events else "bob"
    expected |= {"b": "b\n", "bob.call": expected["api"], "list": f"{expected['list'].strip()} {name}\n"}
    if "drop" not in events:
        expected["cay.call"] = expected["api"]
    assert texts_of(server, branch) == expected, events
    assert parents(server, branch) == [tip, base], events
    subjects = git(server, "log", "--format=%s", f"main..{branch}").splitlines()
    assert len(set(subjects)) == len(subjects), events
