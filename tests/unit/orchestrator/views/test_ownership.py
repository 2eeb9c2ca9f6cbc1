"""A line, a comment and a failure stay with their goal through updates, drops and restores."""

from contextlib import suppress
from unittest.mock import AsyncMock

import pytest

from codeconvoy.orchestrator.actions.applying.apply import ApplyOutcome
from codeconvoy.orchestrator.actions.continuing import retry as retrying
from codeconvoy.orchestrator.actions.continuing.review import send_review
from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback
from codeconvoy.orchestrator.actions.pull_requests.fixes import PullRequestWork, plan_fix
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.pages import change as change_page
from codeconvoy.orchestrator.ui.board.pages import result
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.schemas.results import PullRequestLink
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.board_visits import visit
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow

LINES = "".join(f"line{number}\n" for number in range(20))
A, B, C = "list:line2>tax", "list:line9>fee", "list:line16>tip"


class Agent:
    """Follows a request such as `FILE:OLD>NEW`, which replaces a line. One that ends with `!` fails."""

    def __init__(self):
        self.is_able = False

    def __call__(self, task, request, files):
        edit = next(word for word in request.split() if ">" in word)
        if edit.endswith("!") and not self.is_able:
            raise AgentError("out of luck")
        path, _, change = edit.removesuffix("!").partition(":")
        old, new = change.split(">")
        return {
            path: files[path].replace(f"{old}\n", "".join(f"{line}\n" for line in new.split(",") if line))
        }


@pytest.fixture
def agent():
    return Agent()


@pytest.fixture
def jobs(tmp_path, monkeypatch, agent):
    run_checks_on_host(monkeypatch)
    monkeypatch.setattr(retrying, "forget_usage_limits", AsyncMock())
    repo = repository(tmp_path / "shop", {"list": LINES.encode(), "other": LINES.encode()})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, "true") as running:
        yield running


def run_each(jobs, *goals, **fields):
    return [goal_ids(jobs.run(goal, **fields))[goal] for goal in goals]


def status(jobs):
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


def details(jobs):
    return [goal.phrase for goal in status(jobs).history]


def steer(jobs):
    return Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), lambda note: None)


def retry(jobs, wanted):
    return jobs.finish(jobs.wait(steer(jobs).retry(wanted)).successor)


def review(jobs, requests):
    """Send one comment to each goal, and wait for the follow-up that they share."""
    comments = {goal_id: [ReviewComment(id=text, text=text)] for goal_id, text in requests.items()}
    return jobs.finish(jobs.wait(send_review(jobs.fleet, comments)).successor)


def recipient(jobs, text, **query):
    """Return the id of the goal that gets a comment on a row of the result's diff."""
    job = status(jobs).job
    section = visit(jobs, job, result.show, **query).values["diff"].section
    ((file, row),) = ((shown.file, row) for shown in section.shown for row in shown.rows if row.text == text)
    opened = visit(jobs, job, result.show, comment=f"{section.anchor(file)}-{row.key}", **query)
    found = opened.values["diff"].recipient
    return found and found.state.task.goal_id


def update(jobs, goal_id):
    """Edit the line of goal C, so that its agent adapts it, and git carries the other goals."""
    commit(jobs.repo, {"list": LINES.replace("line16\n", "mine\nline16\nmine too\n").encode()})
    assert jobs.update(status(jobs).job).status == "succeeded"


def restore(jobs, goal_id):
    jobs.undo(goal_id)
    assert retry(jobs, goal_id).status == "succeeded"


def put_first(jobs, goal_id):
    jobs.wait(steer(jobs).put_first(goal_id))
    jobs.update(status(jobs).job)


# Lines


@pytest.mark.parametrize(
    ("move", "workspace"),
    [(update, ""), (update, "named"), (restore, ""), (restore, "named"), (put_first, "")],
)
def test_a_comment_goes_to_the_goal_of_its_line_after_that_was_carried(jobs, move, workspace):
    a, b, c = run_each(jobs, A, B, C, workspace=workspace)
    move(jobs, b)
    rows = ("+tax", "-line2", "+fee", "-line9", "+tip", "-line16")
    assert [recipient(jobs, row) for row in rows] == [a, a, b, b, c, c]
    assert recipient(jobs, "+fee", goal=b) == b


def test_a_correction_stays_if_another_goal_is_dropped_after_an_update(jobs):
    *_, c = run_each(jobs, A, B, C)
    update(jobs, c)
    review(jobs, {recipient(jobs, "+tax"): "list:tax>vat"})
    jobs.undo(c)
    jobs.apply()
    assert "vat\n" in (jobs.repo / "list").read_text()


def drop_between(jobs, **fields):
    """Drop a goal that has changed a line of goal A, and restored one that goal B had removed."""
    a, b, dropped = run_each(jobs, A, "list:line9>", "list:tax>vat", **fields)
    jobs.tell(dropped, "list:line8>line8,line9")
    jobs.undo(dropped)
    return a, b, *run_each(jobs, C, **fields)


def test_a_drop_gives_lines_back_to_their_goals(jobs):
    a, b, c = drop_between(jobs)
    assert [recipient(jobs, row) for row in ("+tax", "-line9", " line3")] == [a, b, c]


def test_a_dropped_goal_gets_no_comment_on_an_unchanged_line(jobs):
    goals = goal_ids(jobs.run(A, "other:line1>x"))
    review(jobs, {goals[A]: "other:line9>y"})
    review(jobs, {goals[A]: "list:tax>vat", goals["other:line1>x"]: "list:line16>tip"})
    review(jobs, {goals["other:line1>x"]: "list:tip>gift"})
    jobs.undo(goals["other:line1>x"])
    assert recipient(jobs, " line3") == goals[A]


def test_a_line_keeps_its_goal_in_the_diff_since_the_last_review(jobs, monkeypatch):
    a, b = run_each(jobs, A, "list:line4>fee")
    monkeypatch.setattr(result.ShownReview, "reviewed_change", 1)
    assert [recipient(jobs, row, since="1") for row in (" tax", "+fee", "-line4")] == [a, b, b]


def test_the_page_of_a_carried_change_takes_comments_for_its_goal(jobs):
    a, _, c = run_each(jobs, A, B, C)
    update(jobs, c)
    inbox = status(jobs)
    goal = inbox.find_goal(a)
    (copy,) = inbox.list_changes(goal)
    assert copy.task_id != a
    page = visit(jobs, inbox.job, change_page.show, workspace=goal.workspace, change=str(copy.number))
    assert page.values["recipient"].state.task.task_id == a


def fixer_of(jobs, text):
    """Return the id of the goal that gets a failure from the CI of the workspace `named`."""
    workspaces = jobs.fleet.workspaces()
    view, changes = jobs.wait(workspaces.view("named")), jobs.wait(workspaces.changes("named"))
    link = PullRequestLink(settings=PullRequestSpec())
    work = PullRequestWork(view, link, [view.job for view in status(jobs).views], changes)
    spec = jobs.wait(plan_fix(jobs.fleet, work, [Feedback("ci", "CI", text)], "ann", None))
    return spec.retry.tasks[0].continues[-1]


def test_feedback_on_a_pull_request_goes_to_the_goal_of_its_line_and_never_to_a_dropped_one(jobs):
    a, _, c = drop_between(jobs, workspace="named")
    jobs.undo(*run_each(jobs, "list:line0>top", workspace="named"))
    texts = ("list:3: wrong", "list:1: wrong", "list:99: wrong", "list is wrong", "it is slow")
    assert [fixer_of(jobs, text) for text in texts] == [a, c, c, c, c]
    update(jobs, c)
    assert fixer_of(jobs, "list:3: wrong") == a


# Failures


@pytest.mark.parametrize("is_follow_up", [True, False])
def test_a_goal_stays_failed_if_the_other_goal_of_its_job_is_dropped(jobs, agent, is_follow_up):
    if is_follow_up:
        a, b = run_each(jobs, A, B)
        job = review(jobs, {a: "list:tax>vat", b: "list:fee>toll!"})
    else:
        job = jobs.run(A, "list:line9>toll!")
        a, b = goal_ids(job).values()
    before = status(jobs).find_goal(b).phrase
    jobs.undo(a)
    inbox = status(jobs)
    failed = inbox.find_goal(b)
    assert (failed.phrase, inbox.list_actions(failed)) == (before, ["retry", "drop"])
    assert inbox.views[-1].status == "partly dropped"
    assert "retry" in inbox.next_step.command
    agent.is_able = True
    retry(jobs, job.job_id)
    jobs.apply()
    assert (jobs.repo / "list").read_text() == LINES.replace("line9", "toll")


@pytest.mark.parametrize("move", [update, restore, put_first, lambda jobs, goal_id: jobs.apply(goal_id)])
def test_a_failed_follow_up_stays_failed_if_other_goals_move(jobs, agent, move):
    a, b, _ = run_each(jobs, A, B, C)
    review(jobs, {a: "list:tax>vat", b: "list:fee>toll!"})
    move(jobs, a)
    assert status(jobs).find_goal(b).phrase.startswith("follow-up failed")
    agent.is_able = True
    retry(jobs, b)
    jobs.apply()
    assert {"vat", "toll", "tip"} <= set((jobs.repo / "list").read_text().split())


def test_a_job_is_dropped_as_a_whole_or_goal_by_goal(jobs):
    jobs.undo(jobs.run(A, f"{B}!").job_id)
    for goal_id in goal_ids(jobs.run(C, "other:line1>x!")).values():
        jobs.undo(goal_id)
    assert details(jobs) == ["dropped"] * 4
    assert [view.status for view in status(jobs).views] == ["dropped"] * 2


# Goals that take themselves back

TAKEN_BACK = "no change: a follow-up took it back"


@pytest.mark.parametrize("has_new_commit", [False, True])
@pytest.mark.parametrize("options", [{}, {"squash": True}])
def test_a_goal_that_was_taken_back_gives_no_commit(jobs, has_new_commit, options):
    (a,) = run_each(jobs, A)
    job = jobs.tell(a, "list:tax>line2")
    if has_new_commit:
        commit(jobs.repo, {"other": b"mine\n"})
    head = git(jobs.repo, "rev-parse", "HEAD")
    assert details(jobs) == [TAKEN_BACK]
    assert not status(jobs).next_step.command
    for wanted in (None, job.job_id):
        assert jobs.apply(wanted, **options).outcome is ApplyOutcome.ALREADY_APPLIED
    with suppress(BadInput):  # it has no work to apply
        jobs.apply(a, **options)
    assert git(jobs.repo, "rev-parse", "HEAD") == head


@pytest.mark.parametrize("other", [B, "other:line9>fee"])
@pytest.mark.parametrize("is_updated", [False, True])
def test_only_the_other_goal_gets_a_commit(jobs, other, is_updated):
    a, _, c = run_each(jobs, A, other, C)
    jobs.tell(a, "list:tax>line2")
    if is_updated:
        update(jobs, c)
    assert details(jobs)[:2] == [TAKEN_BACK, "ready, 1 file"]
    head = git(jobs.repo, "rev-parse", "HEAD").strip()
    assert A not in jobs.apply().summary
    assert git(jobs.repo, "log", "--format=%s", f"{head}..").split() == [C, other]
    assert details(jobs) == [TAKEN_BACK, "applied", "applied"]
    assert not status(jobs).is_pending


def test_a_file_that_was_taken_back_is_not_counted(jobs):
    (a,) = run_each(jobs, A)
    jobs.tell(a, "other:line2>tax")
    jobs.tell(a, "list:tax>line2")
    assert details(jobs) == ["ready, 1 file"]


def test_taking_back_applied_work_is_a_change(jobs):
    a, _ = run_each(jobs, A, B)
    jobs.apply(a)
    jobs.tell(a, "list:tax>line2")
    assert details(jobs) == ["ready, 1 file"] * 2
    jobs.apply()
    assert (jobs.repo / "list").read_text() == LINES.replace("line9", "fee")
