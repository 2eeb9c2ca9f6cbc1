"""A user's week in random order, judged by plain git: jobs, commits, and all ways to join the two."""

import random
import subprocess
from dataclasses import dataclass, field
from itertools import count

import pytest

from codeconvoy.orchestrator.actions.apply import ApplyOptions, prepare_apply
from codeconvoy.orchestrator.actions.apply_check import MergeRefused
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.views.inbox import ResultState, read_inbox
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.seeds import seeds
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

STEPS = 18


@dataclass
class Goal:
    goal_id: str
    requests: list[str]
    """The goal and its follow-ups."""
    is_undone: bool = False

    def found_in(self, files):
        """Return those of the requests whose work is in some files."""
        words = {*files["list"].split(), *(path.removesuffix(".call") for path in files)}
        return [request for request in self.requests if request.split()[1] in words]


@dataclass
class Branch:
    goals: list[Goal] = field(default_factory=list)
    job: object = None
    """The latest job."""


class Week:
    def __init__(self, seed, jobs, agent):
        self.random = random.Random(seed)
        self.jobs = jobs
        self.agent = agent
        self.repo = jobs.repo
        self.numbers = count()
        self.branches = {"main": Branch(), "feature": Branch()}
        self.name = "main"
        self.origin = self.repo.with_name("origin")
        git(self.repo.parent, "clone", "--quiet", str(self.repo), "origin")
        self.git("branch", "feature")

    @property
    def branch(self):
        return self.branches[self.name]

    @property
    def kept(self):
        return [goal for goal in self.branch.goals if not goal.is_undone]

    def git(self, *arguments):
        return git(self.repo, *arguments)

    def succeeds(self, *arguments):
        try:
            self.git(*arguments)
        except AssertionError:
            return False
        return True

    def is_green(self):
        return not subprocess.run(
            ["sh", "-c", CHECK], cwd=self.repo, capture_output=True, check=False
        ).returncode

    def play(self):
        own = [self.commit, self.conflict, self.rename, self.amend, self.pull, self.switch]
        with_result = [self.follow_up, self.undo, self.update, self.squash, self.apply]
        self.commit()
        for _ in range(STEPS):
            step = self.random.choice([self.job, self.job, *own, *with_result] if self.kept else [self.job])
            print(step.__name__)
            step()
            assert self.is_green()
            self.check_commits("HEAD")
            self.check_status()
        for name in self.branches:
            self.switch(name)
            self.apply()

    # What must hold

    def check_goals(self, ref):
        files = texts_of(self.repo, ref)
        for goal in self.branch.goals:
            assert goal.found_in(files) == ([] if goal.is_undone else goal.requests)

    def check_commits(self, ref):
        subjects = self.git("log", "--no-merges", "--format=%s", ref).splitlines()
        assert sorted(subjects) == sorted(set(subjects))

    def check_job(self, job):
        """A job ends on the tip of the user's branch, with every kept goal."""
        print("  ", job.imported.start)
        assert job.status is JobStatus.SUCCEEDED, job.reason
        self.branch.job = job
        self.check_goals(job.published.commit)
        self.check_commits(job.published.commit)
        assert self.git("rev-list", f"{job.published.commit}..HEAD") == ""
        # Nothing can conflict with a goal that only writes its own file, or break it.
        assert not [task for task in self.jobs.rounds if task.carried and self.only_writes(task.goal_id)]

    def only_writes(self, goal_id):
        goals = (goal for branch in self.branches.values() for goal in branch.goals)
        requests = next(goal.requests for goal in goals if goal.goal_id == goal_id)
        return all(request.startswith("write") for request in requests)

    def states(self):
        inbox = self.jobs.wait(read_inbox(self.jobs.fleet, self.repo))
        if inbox:
            return {goal.goal_id: goal.state for goal in inbox.history}
        return {}

    def check_status(self):
        files = texts_of(self.repo, "HEAD")
        states = self.states()
        assert states.keys() == {goal.goal_id for goal in self.branch.goals}
        for goal in self.branch.goals:
            if goal.is_undone:
                assert states[goal.goal_id] is ResultState.DROPPED
            elif goal.found_in(files) == goal.requests:
                assert states[goal.goal_id] is ResultState.APPLIED
            else:
                assert states[goal.goal_id] in (ResultState.READY, ResultState.CONFLICTS)

    # What the user does with codeconvoy

    def request(self):
        return f"{self.random.choice(['call', 'sign', 'write'])} n{next(self.numbers)}"

    def job(self):
        requests = [self.request() for _ in range(self.random.randint(1, 2))]
        if self.random.random() < 0.3:
            self.agent.meanwhile = self.random.choice([self.commit, self.conflict, self.rename, self.amend])
            print("   meanwhile", self.agent.meanwhile.__name__)
        job = self.jobs.run(*requests, owner=current_owner(), has_default_owner=True)
        self.branch.goals += [Goal(goal_ids(job)[request], [request]) for request in requests]
        self.check_job(job)

    def follow_up(self):
        goal = self.random.choice(self.kept)
        goal.requests.append(self.request())
        self.check_job(self.jobs.tell(goal.goal_id[:8], goal.requests[-1]))

    def undo(self):
        goal = self.random.choice(self.kept)
        if goal.found_in(texts_of(self.repo, "HEAD")):
            return
        try:
            self.jobs.undo(goal.goal_id[:8])
        except BadInput as refusal:  # others have signed the same line since
            print("  ", refusal)
            assert any(request.startswith("sign") for request in goal.requests)
        else:
            goal.is_undone = True

    def update(self):
        if (job := self.jobs.update(self.branch.job)) is not None:
            self.check_job(job)

    def apply(self):
        if not self.kept:
            return
        has_conflict = ResultState.CONFLICTS in self.states().values()
        try:
            self.apply_once()
            assert not has_conflict
        except MergeRefused as refusal:
            print("  ", refusal.reason)
            assert self.git("status", "--porcelain") == ""
            self.update()
            self.apply_once()
        assert self.is_green()
        self.check_goals("HEAD")

    def apply_once(self):
        pending = self.jobs.wait(prepare_apply(self.jobs.fleet, self.branch.job, self.repo))
        pending.apply(ApplyOptions(leaves_conflicts=False))

    # What the user does with git

    def write(self, files):
        commit(self.repo, {path: text.encode() for path, text in files.items()}, f"Mine {next(self.numbers)}")

    def commit(self):
        self.write({f"mine{next(self.numbers)}": "mine\n"})

    def conflict(self):
        self.write({"list": f"{(self.repo / 'list').read_text().strip()} ann{next(self.numbers)}\n"})

    def rename(self):
        callers = [path.name for path in self.repo.glob("*.call")]
        self.write(dict.fromkeys(["api", *callers], f"name{next(self.numbers)}\n"))

    def amend(self):
        if not self.git("log", "-1", "--format=%s").startswith("Mine"):
            self.commit()
        (self.repo / f"amended{next(self.numbers)}").write_text("amended\n")
        self.git("add", "--all")
        self.git("commit", "--amend", "--no-edit")

    def pull(self):
        number = next(self.numbers)
        commit(self.origin, {f"theirs{number}": b"theirs\n"}, f"Theirs {number}")
        before = self.git("rev-parse", "HEAD")
        if not self.succeeds("pull", "--quiet", "--rebase", str(self.origin), "main"):
            self.git("rebase", "--abort")
        elif not self.is_green():  # a rebase drops what a merge commit has changed
            self.git("reset", "--hard", before)

    def switch(self, name=""):
        self.name = name or next(other for other in self.branches if other != self.name)
        self.git("switch", "--quiet", self.name)

    def squash(self):
        branch = self.branch.job.published.branch
        if (
            self.succeeds("merge", "--squash", branch)
            and self.is_green()
            and self.git("status", "--porcelain")
        ):
            self.git("commit", "-m", f"Squash {next(self.numbers)}")
        else:
            self.git("reset", "--hard")


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(2))
def test_a_week(tmp_path, seed):
    agent = ShopAgent()
    with goal_jobs(repository(tmp_path / "shop", FILES), agent, CHECK) as jobs:
        Week(seed, jobs, agent).play()
