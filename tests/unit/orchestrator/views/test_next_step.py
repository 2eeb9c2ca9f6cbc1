"""One table gives the next step, and its advice moves on after a refusal."""

from functools import partial
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, checking_here
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.pages.result import ShownResult
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.orchestrator.views.results.job_result import read_job_changes
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.next_step import ResultFacts, decide_step
from codeconvoy.schemas.results import Asked
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import named_rows
from tests.support.week.front_ends import agreed_command
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

CHECK = '[ ! -e red ] && for f in *.call; do [ ! -e "$f" ] || cmp "$f" api || exit 1; done'
RENAMED = {"api": b"sum\n"}


@pytest.mark.parametrize(
    ("facts", "kind", "command"),
    [
        ({}, "nothing", ""),
        ({"asking_goal": "g", "open_job": "j"}, "answer", 'convoy answer g "…"'),
        ({"blocked_goal": "g", "has_work_left": True}, "tell", 'convoy tell g "…"'),
        ({"open_job": "j", "ready_job": "r"}, "wait", "convoy watch j"),
        ({"open_job": "j", "is_idle": True}, "retry", "convoy retry j"),
        ({"stopped_job": "j", "has_work_left": True, "ready_job": "r"}, "retry", "convoy retry j"),
        ({"ready_job": "r", "outdated_job": "j"}, "update", "convoy update j"),
        ({"ready_job": "r", "has_conflict": True, "is_current": True}, "apply", "convoy apply --no-check"),
        ({"ready_job": "r", "has_pull_request": True}, "pull_request", ""),
        ({"ready_job": "r", "has_pull_request": True, "awaits_ci": True}, "wait", "convoy watch r"),
        ({"ready_job": "r", "other_worktree": "'/a?  {b}'"}, "switch", "cd '/a?  {b}'"),
    ],
)
def test_the_first_row_that_holds_gives_the_step(facts, kind, command):
    step = decide_step(ResultFacts(**facts))
    assert (step.kind, step.command, step.before) == (kind, command, "")


def test_the_result_of_a_remote_repository_is_applied_in_a_clone():
    step = decide_step(ResultFacts(ready_job="r", is_local=False))
    assert (step.before, step.command) == ("go to a clone of the repository", "convoy apply r")


def call_api(task, request, files):
    if request in ("blocked", "asking"):
        return Asked(question="Which?", is_blocker=request == "blocked")
    return {f"{task.goal}.call": files["api"]}


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"api": b"total\n"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, call_api, CHECK) as running:
        yield running


def step(jobs):
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
    assert agreed_command(jobs, inbox) == inbox.next_step.command
    return inbox.next_step


def check_with(jobs, spec, root, commit, trust):
    return checking_here(Settings(cache=jobs.fleet.cache), CommandLog())(spec, root, commit, trust)


def after_refusal(jobs, wanted=None, run=check_with):
    with pytest.raises(BadInput):
        jobs.apply(wanted, check=ApplyCheck(partial(run, jobs)), leaves_conflicts=False)
    return step(jobs)


@pytest.mark.extended
def test_a_refusal_holds_until_the_branch_or_the_result_changes(jobs):
    job = jobs.run("a")
    commit(jobs.repo, RENAMED)
    assert step(jobs).command == "convoy apply"
    refused = after_refusal(jobs)
    assert refused.command == "convoy update"
    assert "would make main fail the check" in refused.refusal
    commit(jobs.repo, {"mine": b"mine\n"})
    assert step(jobs).command == "convoy apply"
    assert after_refusal(jobs).command == "convoy update"
    jobs.update(job)
    assert (step(jobs).command, step(jobs).refusal) == ("convoy apply", "")
    assert jobs.audit().clean


@pytest.mark.extended
@pytest.mark.parametrize("goals", [("a",), ("a", "b")])
def test_an_update_that_has_not_helped_is_not_advised_again(jobs, monkeypatch, goals):
    def fails_only_here(jobs, spec, root, commit, trust):
        return check_with(jobs, replace(spec, check="[ ! -e a.call ]"), root, commit, trust)

    monkeypatch.setattr("codeconvoy.orchestrator.actions.applying.merge_check.passed_commits", lambda *_: ())
    job = jobs.run(*goals)
    assert after_refusal(jobs, run=fails_only_here).command == "convoy update"
    assert jobs.update(job) is not None
    advice = after_refusal(jobs, run=fails_only_here)
    assert advice.command == f'convoy tell {goal_ids(job)[goals[-1]][:8]} "…"'
    assert bool(advice.before) == (len(goals) > 1), "among several goals, the user has to choose"


@pytest.mark.extended
def test_the_user_has_to_mend_a_branch_that_fails_by_itself(jobs):
    job = jobs.run("a")
    commit(jobs.repo, {"red": b""})
    assert "on your own branch" in after_refusal(jobs).before
    assert jobs.update(job).status == "failed"
    assert "on your own branch" in step(jobs).before
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
    assert job_json(inbox.views[-1], 0, inbox)["commands"] == ["convoy update"]
    commit(jobs.repo, {"red": None})
    assert step(jobs).before == ""


@pytest.mark.extended
def test_separate_jobs_are_tried_one_by_one_and_then_told(jobs):
    git(jobs.repo, "switch", "--detach")
    first = jobs.run("a")
    commit(jobs.repo, RENAMED)
    jobs.run("b")
    assert after_refusal(jobs).command == f"convoy apply {first.job_id[:8]}"
    assert after_refusal(jobs, first.job_id).command == f'convoy tell {goal_ids(first)["a"][:8]} "…"'


def last_screen(jobs):
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
    return dict(named_rows(inbox.views[-1], 0, inbox=inbox))


@pytest.mark.extended
@pytest.mark.parametrize(("goal", "verb"), [("blocked", "tell"), ("asking", "answer")])
def test_a_goal_that_needs_the_user_does_not_hold_back_later_jobs(jobs, goal, verb):
    job = jobs.run(goal)
    short = goal_ids(job)[goal][:8]
    reply = f'convoy {verb} {short} "…"'
    assert step(jobs).command == reply
    jobs.run("a")
    assert step(jobs).command == "convoy apply"
    assert last_screen(jobs)["drop"].startswith(f"convoy undo {short}, to drop the goal: “{goal}”")
    jobs.apply()
    assert (step(jobs).command, last_screen(jobs)["for"]) == (reply, f"“{goal}”")
    jobs.undo(short)
    assert step(jobs).command == ""


@pytest.mark.extended
def test_apply_and_diff_advise_the_reply_that_is_still_missing(jobs):
    job = jobs.run("asking", "blocked")
    ids = goal_ids(job)
    jobs.tell(ids["asking"], "This one")
    (note,) = jobs.wait(read_job_changes(jobs.fleet, job)).notes
    assert note.endswith(f'For “blocked”: convoy tell {ids["blocked"][:8]} "…"')


@pytest.mark.parametrize(
    ("facts", "conflicts", "can_update", "offer"),
    [
        ({"blocked_goal": "g"}, (), True, "apply"),
        ({"blocked_goal": "g"}, ("api",), True, "update"),
        ({"outdated_job": "j"}, (), True, "update"),
        ({"outdated_job": "j"}, (), False, "nothing"),
        ({"refused_goal": "g", "refusal": "it fails"}, (), True, "nothing"),
    ],
)
def test_the_board_offers_no_button_that_would_be_refused(facts, conflicts, can_update, offer):
    result = Mock(target=Mock(plan=Mock(conflicts=conflicts, can_update=can_update)))
    assert ShownResult.offer(result, decide_step(ResultFacts(ready_job="r", **facts))) == offer
