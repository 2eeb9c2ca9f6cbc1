"""What a user does with codeconvoy during a week. Each command is compared with the model."""

import tomllib
from functools import partial

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, MergeRefused, checking_here
from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.publishing.choices import GoalNeeded
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GivenSettings
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.week.front_ends import agreed_command
from tests.support.week.model import (
    Goal,
    Request,
    Result,
    State,
    failing_tests,
    marks_in,
    marks_of,
    unordered,
    with_work,
)
from tests.support.worlds.goal_jobs import goal_ids

VERBS = ("call", "sign", "add", "note", "wire")
APPLY = "convoy apply"
UPDATE = "convoy update"
PATHS = ([APPLY], [UPDATE], [UPDATE, APPLY], [APPLY, UPDATE], [APPLY, UPDATE, APPLY])
"""The commands that may be advised in a row, if every job has succeeded."""


class ConvoyUser:
    def __init__(self, user, jobs, agent):
        self.user = user
        self.random = user.random
        self.agent = agent
        self._jobs = jobs

    @property
    def jobs(self):
        self._jobs.repo = self.user.here
        return self._jobs

    @property
    def result(self):
        return self.user.result

    def status(self):
        inbox = self.jobs.wait(read_inbox(self.jobs.fleet, self.user.here))
        shown = {goal.goal_id: goal.status.name for goal in inbox.history} if inbox else {}
        assert shown.keys() == {goal.goal_id for goal in self.result.goals}, f"status lists {shown}"
        for goal in self.result.goals:
            assert shown[goal.goal_id] in goal.labels, f"status shows {shown[goal.goal_id]} for {goal}"
        self.user.result_branch = inbox.result_branch if inbox else ""
        return inbox

    def follow_advice(self, *, to_the_end):
        """Run what the front ends advise: all of it, or what comes before `apply`.

        Each command has to change the advice. Only `apply` may return, after the update for its refusal.
        """
        followed = []
        while (inbox := self.status()) and (command := agreed_command(self.jobs, inbox)):
            if command == APPLY and not to_the_end:
                assert self.result.pending, "apply is advised, and nothing is pending"
                return
            print("  advised:", command)
            followed.append(command)
            assert followed in PATHS, f"the advice makes no progress: {followed}"
            {APPLY: self._apply_as_advised, UPDATE: self.update}[command]()
        assert not self.result.pending, "goals are pending, and nothing is advised"

    # Jobs

    def _request(self, verbs=VERBS):
        request = Request(self.random.choice(verbs), f"n{next(self.user.numbers)}")
        print("    request:", request)
        return request

    def _finish(self, start):
        self.result.record(State.SQUASHED)
        self.agent.result = self.result
        self.agent.visible = marks_of(self.result.tree_on(self.user.files()))
        if (first := start()) is None:
            return None
        job = first
        is_new_work = not job.purpose.is_update
        if job.status is JobStatus.FAILED and is_new_work and failing_tests(self.user.files()):
            job = self._mend_and_retry(job)
        assert not self.agent.faults, self.agent.faults
        assert job.status is JobStatus.SUCCEEDED, job.reason
        print("   ", job.imported.start)
        if self.result.pending and self.user.branch:
            assert_same(self.user.files(job.published.commit), self.result.tree_on(self.user.files()))
        return first

    def _mend_and_retry(self, job):
        """New work succeeds only if the whole check passes."""
        print("    mend and retry:", job.reason)
        self.user.mend_tests()
        jobs = self.jobs
        inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
        assert agreed_command(jobs, inbox) == f"convoy retry {job.job_id[:8]}", inbox.next_step
        return jobs.finish(jobs.wait(plan_retry(jobs.fleet, job)))

    def run(self, verbs=VERBS, most=3, least=1):
        goals = [Goal([self._request(verbs)]) for _ in range(self.random.randint(least, most))]
        self.result.goals += goals
        texts = [str(goal.requests[0]) for goal in goals]
        fields = tomllib.loads((self.user.here / "convoy.toml").read_text())
        fields |= {
            "owner": current_owner(),
            "has_default_owner": True,
            "given": GivenSettings(is_complete=True),
        }
        job = self._finish(partial(self.jobs.run, *texts, preflight=True, fresh_check=True, **fields))
        for goal, text in zip(goals, texts, strict=True):
            goal.goal_id = goal_ids(job)[text]

    def run_while_committing(self):
        user = self.user
        steps = [user.commit, user.conflict, user.rename_function, user.rename_folder, user.amend]
        self.agent.meanwhile = self.random.choice(steps)
        print("    meanwhile:", self.agent.meanwhile.__name__)
        self.run(most=2)

    def run_detached(self):
        """Two jobs on a detached HEAD stay apart, and one `apply` brings both."""
        user = self.user
        branch = user.branch
        user.git("switch", "--detach")
        user.commit()
        user.mend_tests()
        user.branch = ""
        user.results[""] = Result()
        self.run(most=1)
        self.random.choice([user.commit, user.edit_settings, user.clean])()  # nothing updates such a job
        self.run(("call", "add"), most=1)
        self.follow_advice(to_the_end=True)
        del user.results[""]
        user.branch = branch
        user.git("switch", branch)

    def tell(self):
        if goals := [goal for goal in self.result.goals if State.DROPPED not in goal.states]:
            goal = self.random.choice(goals)
            print("    goal:", goal.requests[0])
            goal.requests.append(self._request())
            self._finish(partial(self.jobs.tell, goal.goal_id, str(goal.requests[-1])))

    def update(self, job=None):
        self._finish(partial(self.jobs.update, job or self.status().job_to_update))

    def undo(self):
        if not (goals := [goal for goal in self.result.goals if goal.states == {State.PENDING}]):
            return
        goal = self.random.choice(goals)
        print("    goal:", goal.requests[0])
        self.result.record(State.SQUASHED)
        adapts = self.random.random() < 0.7
        is_needed = False
        try:
            self.jobs.undo(goal.goal_id, keeps_drop=adapts)
        except GoalNeeded:
            signed = [request in goal.requests for request in self.result.pending if "sign" in request.parts]
            if all(signed) or not any(signed):  # no other goal can have built on its line
                raise
            print("    needed; adapt:", adapts)
            if not adapts:
                return
            is_needed = True
        for request in goal.requests:
            request.state = State.DROPPED
        if is_needed:
            self.update()

    def restore(self):
        """Take a drop back. That has to work exactly if the screens offer it."""
        if not (goals := [goal for goal in self.result.goals if goal.states == {State.DROPPED}]):
            return
        goal = self.random.choice(goals)
        inbox = self.status()
        is_offered = inbox.can_restore(inbox.find_goal(goal.goal_id))
        print("    goal:", goal.requests[0], "offered:", is_offered)
        jobs = self.jobs
        steering = Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), print)
        try:
            successor = jobs.wait(steering.retry(goal.goal_id)).successor
        except BadInput:
            assert not is_offered, "the restore was offered, and is refused"
            return
        assert is_offered, "the restore works, and was not offered"
        for request in goal.requests:
            request.state = State.PENDING
        self._finish(partial(jobs.finish, successor))

    # Applying

    def apply_alone(self):
        if not (goals := [goal for goal in self.result.goals if goal.states == {State.PENDING}]):
            return
        goal = self.random.choice(goals)
        print("    goal:", goal.requests[0])
        before = self.user.files()
        check = ApplyCheck(checking_here(Settings(cache=self.jobs.fleet.cache), CommandLog()))
        try:
            self.jobs.apply(goal.goal_id, check=check, leaves_conflicts=False)
        except BadInput as refusal:
            print("    refused:", refusal.reason)
            assert any(request.verb != "note" for request in goal.requests), "a note fits alone"
            assert_same(self.user.files(), before)
            return
        after = self.user.files()
        assert failing_tests(after) <= failing_tests(before), f"apply has broken {failing_tests(after)}"
        assert_same(after, with_work(before, goal.requests))
        self.result.record(State.SQUASHED)
        for request in goal.requests:
            request.state = State.APPLIED

    def _apply_as_advised(self):
        try:
            self._apply_beside_own_work()
        except MergeRefused as refusal:
            print("    refused:", refusal.reason)

    def _apply_beside_own_work(self):
        try:
            self._apply_once()
        except BadInput as refusal:
            is_signed = any("sign" in request.parts for request in self.result.pending)
            if not (refusal.field == "repository" and is_signed and "list" in self.user.uncommitted):
                raise
            self.user.save()
            self._apply_once()

    def _apply_once(self):
        user = self.user
        head = user.git("rev-parse", "HEAD")
        before = user.files()
        diff = self.jobs.wait(read_diff(self.jobs.fleet, None, user.here))
        check = ApplyCheck(checking_here(Settings(cache=self.jobs.fleet.cache), CommandLog()))
        try:
            self.jobs.apply(squash=self.random.random() < 0.2, check=check, leaves_conflicts=False)
        except BadInput:
            assert user.git("rev-parse", "HEAD") == head, "a refused apply has moved the branch"
            raise
        finally:
            edited = [line.split()[-1] for line in user.git("status", "--porcelain").splitlines()]
            on_disk = {path: (user.here / path).read_text() for path in edited}
            assert on_disk == user.uncommitted, "apply has changed uncommitted work"
        after = user.files()
        assert failing_tests(after) <= failing_tests(before), f"apply has broken {failing_tests(after)}"
        assert_same(after, self.result.tree_on(before))
        assert added_marks(diff.patch) == self.result.marks(State.PENDING), f"diff shows {diff.patch}"
        dropped = user.history(f"{head}..") & self.result.marks(State.DROPPED)
        assert not dropped, f"the history has {dropped}, which was dropped"
        assert head in user.git("rev-list", "--first-parent", "HEAD"), "the tip has left the first parents"
        self.result.record(State.SQUASHED)
        self.result.record(State.PENDING)


def added_marks(patch):
    lines = patch.decode().splitlines()
    added = marks_in(*(line for line in lines if line.startswith("+")))
    return added - marks_in(*(line for line in lines if line.startswith("-")))


def assert_same(files, expected):
    files = unordered(files)
    expected = unordered(expected)
    pairs = {path: (files.get(path), expected.get(path)) for path in files | expected}
    different = {path: pair for path, pair in pairs.items() if pair[0] != pair[1]}
    assert not different, f"found and expected: {different}"
