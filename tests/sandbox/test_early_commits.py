"""The user commits while agents work: they get the commit at once if it is safe, or else at the job's end."""

import pytest

from codeconvoy.orchestrator.views.needs_person.conflicts import conflicts_without_job
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.git import source
from codeconvoy.workers.tasks import ref_watch
from codeconvoy.workers.tasks.proposal_writer import wait_for
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs


class Coder(ShopAgent):
    def __init__(self):
        super().__init__()
        self.during = {}
        """What the user does during the first round of each goal."""
        self.seen = {}
        """The files with which each goal began."""

    def __call__(self, task, request, files):
        self.seen.setdefault(request, files)
        self.meanwhile = self.during.pop(request, None)
        if request == "edit poem":
            super().__call__(task, request, files)
            return {"poem": files["poem"].replace("a", "A")}
        return super().__call__(task, request, files)


@pytest.fixture
def repo(tmp_path):
    return repository(tmp_path / "shop", {**FILES, "poem": b"a\nb\nc\nd\ne\n"})


@pytest.fixture
def coder():
    return Coder()


@pytest.fixture
def jobs(repo, coder, monkeypatch):
    monkeypatch.setattr(ref_watch, "LOOK_SECONDS", WAIT_SECONDS)  # only an agent's start reads the branch
    with goal_jobs(repo, coder, CHECK) as running:
        yield running


def result_of(repo, jobs, job):
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert git(repo, "rev-list", f"{job.published.branch}..main") == ""
    assert not jobs.wait(conflicts_without_job(jobs.fleet))
    assert jobs.audit().clean
    return texts_of(repo, job.published.branch)


@pytest.mark.parametrize("check", [pytest.param(CHECK, marks=pytest.mark.smoke), ""], ids=["gate", "no gate"])
def test_an_agent_starts_on_the_new_commit_merged_with_landed_work(repo, jobs, coder, check):
    edits = {"api": b"sum\n", "poem": b"a\nb\nc\nd\nE\n"}
    coder.during["edit poem"] = lambda: commit(repo, edits, "Rename total to sum")
    files = result_of(repo, jobs, jobs.run("edit poem", "call a", parallel=1, check=check))
    assert (files["a.call"], files["poem"]) == ("sum\n", "A\nb\nc\nd\nE\n")
    assert len(jobs.rounds) == 2


def test_a_push_to_a_url_reaches_the_next_agent(repo, jobs, coder, monkeypatch):
    for module in (source, ref_watch):
        monkeypatch.setattr(module, "locate", lambda _: source.Remote(f"file://{repo}"))
    monkeypatch.setattr(ref_watch, "REMOTE_SECONDS", 0)
    coder.during["write b"] = lambda: commit(repo, {"api": b"sum\n"}, "Rename total to sum")
    assert result_of(repo, jobs, jobs.run("write b", "call a", parallel=1))["a.call"] == "sum\n"
    assert len(jobs.rounds) == 2


def test_a_commit_lands_green_while_no_agent_starts_or_ends(clock, repo, jobs, monkeypatch):
    monkeypatch.setattr(ref_watch, "LOOK_SECONDS", 2.25)  # no other timer of the fleet has this length
    read_tip = ref_watch.read_tip
    looks = []

    def read_and_commit(*arguments):
        looks.append(read_tip(*arguments))
        if len(looks) == 2:
            commit(repo, {"api": b"sum\n"}, "Rename total to sum")
        return looks[-1]

    async def is_green():
        view = await jobs.memory.workspaces().view("shop")
        return view and view.gate.green

    monkeypatch.setattr(ref_watch, "read_tip", read_and_commit)
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec("call a", workspace="shop"))
    landing = wait_for(is_green, WAIT_SECONDS)
    assert jobs.wait(clock.expiring(ref_watch.LOOK_SECONDS, landing, lambda: len(looks) < 3)) == 1
    jobs.memory.pause.release()
    assert result_of(repo, jobs, jobs.wait(jobs.memory.end_of(job_id)))["a.call"] == "sum\n"
    assert len(jobs.rounds) == 1
    assert not git(repo, "rev-list", "--merges", "--branches")


@pytest.mark.parametrize("then", ["apply", "reset", "reset and run", "drop"])
def test_a_commit_before_all_work_causes_no_merge_and_stays_the_users(repo, jobs, monkeypatch, then):
    read_tip = ref_watch.read_tip

    def commit_and_read(*arguments):
        monkeypatch.setattr(ref_watch, "read_tip", read_tip)
        commit(repo, {"mine": b"1\n"}, "Mine")
        return read_tip(*arguments)

    monkeypatch.setattr(ref_watch, "read_tip", commit_and_read)
    job = jobs.run("write a", "write b", parallel=1)
    result_of(repo, jobs, job)
    expected = ["write b", "write a", "Mine"]
    if then.startswith("reset"):
        git(repo, "reset", "--quiet", "--hard", "HEAD~")
        expected.remove("Mine")
    if then == "reset and run":
        jobs.run("write c")
        expected.append("write c")
    if then == "drop":
        jobs.undo(goal_ids(job)["write a"])
        expected.remove("write a")
    jobs.apply()
    assert sorted(git(repo, "log", "--format=%s", "--min-parents=1").splitlines()) == sorted(expected)
    assert ("mine" in texts_of(repo, "main")) == ("Mine" in expected)


@pytest.mark.parametrize(
    ("goal", "edits", "path", "text"),
    [
        ("call a", {"api": b"sum\n"}, "a.call", "sum\n"),
        ("sign bob", {"list": b"names: ann\n"}, "list", "names: ann bob\n"),
    ],
)
def test_a_commit_that_does_not_fit_landed_work_costs_only_its_author(
    repo, jobs, coder, goal, edits, path, text
):
    coder.during[goal] = lambda: commit(repo, {**edits, "mine": b"1\n"}, "Mine")
    assert result_of(repo, jobs, jobs.run(goal, "write b", parallel=1))[path] == text
    assert "mine" not in coder.seen["write b"]
    assert [task.goal for task in jobs.rounds] == [goal, "write b", goal]
    label = f"The user's commit {git(repo, 'rev-parse', 'main')[:12]}: Mine"
    assert jobs.rounds[-1].carried.commits == (label if path in edits else "")


def test_a_red_commit_comes_only_with_its_repair(repo, jobs, coder):
    coder.during["write a"] = lambda: commit(repo, {"my.call": b"typo\n"}, "Break it")
    coder.during["write b"] = lambda: commit(repo, {"my.call": b"total\n"}, "Repair it")
    result_of(repo, jobs, jobs.run("write a", "write b", "write c", parallel=1))
    assert [files.get("my.call") for files in coder.seen.values()] == [None, None, "total\n"]
    assert len(jobs.rounds) == 3


def test_a_commit_that_was_taken_in_and_then_dropped_leaves_the_result(repo, jobs, coder):
    def rewrite():
        git(repo, "reset", "--quiet", "--hard", "HEAD~")
        commit(repo, {"second": b"2\n"}, "Second try")

    coder.during = {"write a": lambda: commit(repo, {"first": b"1\n"}, "First try"), "write b": rewrite}
    files = result_of(repo, jobs, jobs.run("write a", "write b", "write c", parallel=1))
    assert coder.seen["write c"].keys() & {"first", "second"} == {"first"}
    assert files.keys() == {*FILES, "poem", "a", "b", "c", "second"}
    assert len(jobs.rounds) == 3


def test_a_goal_that_is_picked_and_deleted_during_a_job_does_not_return(repo, jobs, coder):
    first = jobs.run("write a")

    def pick_and_delete():
        commit(repo, {"mine": b"1\n"}, "Mine")
        git(repo, "cherry-pick", first.published.commit)
        git(repo, "rm", "--quiet", "a")
        git(repo, "commit", "--quiet", "-m", "Tidy up")

    coder.during["write b"] = pick_and_delete
    assert "a" not in result_of(repo, jobs, jobs.run("write b", "write c", parallel=1))


def test_no_commit_lands_while_an_author_has_no_round_left(repo, jobs, coder):
    coder.during["write a"] = lambda: commit(repo, {"mine": b"1\n"}, "Mine")
    assert "mine" in result_of(repo, jobs, jobs.run("write a", "write b", parallel=1, max_rounds=1))
    assert "mine" not in coder.seen["write b"]


def test_goals_land_although_each_look_finds_a_new_commit(repo, jobs, coder, monkeypatch):
    read_tip = ref_watch.read_tip

    def commit_and_read(*arguments):
        commit(repo, {"mine": read_tip(*arguments).encode()}, "Once more")
        return read_tip(*arguments)

    monkeypatch.setattr(ref_watch, "read_tip", commit_and_read)
    result_of(repo, jobs, jobs.run("write a", "write b", "write c", "write d", parallel=2))
    assert all("mine" in files for files in coder.seen.values())
    assert len(jobs.rounds) == 4


def test_a_file_that_has_landed_follows_the_folder_that_a_commit_renames(repo, jobs, coder):
    commit(repo, {"lib/index": b"index\n"})
    coder.during["write lib/a"] = lambda: commit(repo, {"lib/index": None, "src/index": b"index\n"})
    files = result_of(repo, jobs, jobs.run("write lib/a", "write b", parallel=1, check=""))
    assert {path for path in files if "/" in path} == {"src/index", "src/a"}
    assert "src/a" in coder.seen["write b"]
    assert len(jobs.rounds) == 2
