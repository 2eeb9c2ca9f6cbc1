"""What people and programs are shown of a job, from its submission to its end."""

from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.orchestrator.ui.cli.commands.tasks import TaskFilter
from codeconvoy.orchestrator.ui.cli.terminal.job_events import verbose_events
from codeconvoy.orchestrator.ui.cli.terminal.tasks import unique_length
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.cost import spending
from codeconvoy.orchestrator.views.jobs.job_report import report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.tasks.waiting import Observations, awaited_roles
from codeconvoy.orchestrator.views.titles import goal_of, short_goal
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobStatus
from codeconvoy.schemas.job_spec import AcceptSpec, Budget, Pipeline, Retry, TaskSpec
from codeconvoy.schemas.results import Reviewed, Worked
from codeconvoy.schemas.tasks import EditWork, ReviewWork, TestWork
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.samples.submitted import submitted
from tests.support.samples.summaries import piped_rows
from tests.support.worlds.begun_jobs import NEXT_WORKSPACE
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


def standstill(job: JobState, running: list[str]) -> str:
    return JobView(job, Observations(absent_roles=awaited_roles(job) - set(running))).standstill


def finished(repository: str = "/repo") -> JobWorld:
    world = JobWorld(spec(repository=repository, pipeline=Pipeline(review=("reviewer",), test=())))
    world.imports("a.py", "b.py")
    for path in ("a.py", "b.py"):
        world.writes(world.one(EditWork, path))
    world.now += 65_000
    for path in ("a.py", "b.py"):
        world.votes(path=path)
    world.ends(JobStatus.SUCCEEDED)
    return world


def test_a_job_is_shown_from_look_to_look() -> None:
    world = JobWorld(spec(pipeline=EDITS_ONLY))
    looks = [world.state]
    world.imports("a.py", "b.py")
    looks.append(world.state)
    world.writes(world.one(EditWork, "a.py"))
    looks.append(world.state)
    world.void(world.one(EditWork, "b.py")[0], "the model\x1b[2J refused\nat length")
    world.imports_again()
    looks.append(world.state)
    world.ends(JobStatus.PARTIAL)
    looks.append(world.state)
    shown = [list(verbose_events(JobView(before), JobView(after))) for before, after in pairwise(looks)]
    assert shown == [
        ["begins at commit c0ffee, 2 files"],
        ["generator a.py: landed: change 1", "a.py done"],
        [
            "generator b.py: failed: the model\\x1b[2J refused",
            "b.py failed: generator: the model\\x1b[2J refused",
            "job ending",
        ],
        ["job partial: b.py: generator: the model\\x1b[2J refused"],
    ]
    assert list(verbose_events(JobView(world.state), JobView(world.state))) == []


def test_conflicts_and_further_rounds_are_shown_with_their_reason() -> None:
    world = JobWorld(spec(pipeline=EDITS_ONLY))
    world.imports("a.py")
    looks = [world.state]
    task, _ = world.one(EditWork)
    world.merges(task)
    looks.append(world.state)
    world.send_back(task, "both changed f", Strategy.THREE_WAY)
    looks.append(world.state)
    shown = [list(verbose_events(JobView(before), JobView(after))) for before, after in pairwise(looks)]
    assert shown == [
        ["generator a.py: merging", "conflict on a.py: trying to merge it with git"],
        ["generator a.py: round 2: both changed f", "conflict on a.py: it goes back to its author"],
    ]
    world.writes(world.one(EditWork))
    world.ends(JobStatus.SUCCEEDED)
    lines = dict(piped_rows(JobView(world.state), 0))
    assert lines["merged"] == "1 edit of files that others edited at once: 1 by the later agent"
    assert "by git" not in str(lines), "a try that has failed does not matter any more"


def test_the_steps_of_a_review_have_the_words_of_the_board() -> None:
    tasks = (TaskSpec(role="codex", goal="Tax", id="a"), TaskSpec(role="codex", goal="Fee", needs=("a",)))
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, accept=AcceptSpec(reviewers=("r",))))
    looks = [world.state]
    world.imports()
    looks.append(world.state)
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=1)
    looks.append(world.state)
    task, work = world.one(ReviewWork)
    world.answer(task, result=Reviewed(approved=False, lens="", comments=("Too high",), held=work.held))
    looks.append(world.state)
    shown = [list(verbose_events(JobView(before), JobView(after))) for before, after in pairwise(looks)]
    assert shown[:2] == [
        ["begins at commit c0ffee", "codex Fee: waiting: waits for a"],
        ["codex [a] Tax: in review"],
    ]
    vote, further_round = shown[2]
    assert vote == "r review of Tax: rejected: Too high"
    assert further_round.startswith("codex [a] Tax: round 2")
    reviews = dict(piped_rows(JobView(world.state), 0))["reviews"]
    assert reviews == "0 of 1 change accepted; 0 approvals, 1 rejection"


def test_a_job_that_moves_to_a_new_branch_reports_that_once() -> None:
    job = finished().state
    imported = msgspec.structs.replace(job.imported, choice=NEXT_WORKSPACE, start="starts convoy/b")
    moved = JobView(msgspec.structs.replace(job, imported=imported))
    assert list(verbose_events(JobView(job), moved)) == ["The job now starts convoy/b"]
    assert list(verbose_events(moved, moved)) == []


def test_coding_agents_are_shown_at_work() -> None:
    task = TaskSpec(role="claude-code", goal="Add type hints\nto storage")
    world = JobWorld(spec(files=(), tasks=(task,)))
    world.imports()
    job = world.state
    task_id = world.one(EditWork)[0].task_id
    before = JobView(job)
    look = JobView(
        job, Observations({task_id: Activity(step="Edit a.py", files=("a.py",), cost_usd=0.125, tokens=9)})
    )
    line = "claude-code Add type hints: 1 file edited, $0.12: Edit a.py"
    assert list(verbose_events(before, look)) == [line]
    assert list(verbose_events(look, look)) == []


def test_the_answer_of_an_agent_that_has_edited_nothing_is_shown() -> None:
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="codex", goal="Why is it slow?"),)))
    world.imports()
    before = world.state
    (task, _) = world.one(EditWork)
    found = msgspec.structs.replace(
        before.tasks[task.task_id], status=TaskStatus.DONE, result=Worked(summary="**ANSWER:** It is not.")
    )
    after = msgspec.structs.replace(before, tasks=before.tasks.updated({task.task_id: found}))
    assert list(verbose_events(JobView(before), JobView(after))) == [
        "codex Why is it slow?: done: **ANSWER:** It is not."
    ]
    assert dict(piped_rows(JobView(after), 0))["answer"] == "“Why is it slow?”: It is not."


def test_new_files_and_ignored_ones_are_listed() -> None:
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="codex"),), pipeline=EDITS_ONLY))
    world.imports()
    task, _ = world.one(EditWork)
    dropped = ("**/__pycache__/", "__pycache__/", "a/__pycache__/", "dist/")
    result = Worked(
        new_files=("new.py", "of_an_earlier_job.py"), ignored_files=("lib/a.js",), dropped_output=dropped
    )
    world.answer(task, result=result, changed=["new.py", "old.py"])
    rows = list(piped_rows(JobView(world.state), 0))
    values = job_json(JobView(world.state), 0)
    assert {("new", "new.py"), ("not kept", "ignored files: dist/")} <= set(rows)
    assert values["dropped_output"] == list(dropped)
    report = report_of(JobView(world.state), 0)
    assert report.dropped_output == dropped
    assert not any("dist/" in warning for warning in report.warnings)
    assert ToolResults(str).job(report)["data"]["ignored_output"].endswith("dist/")
    command = f"convoy task show {task.task_id[:8]} --diff"
    assert dict(rows)["ignored"] == f"lib/a.js: not on the branch, but in `{command}`"
    assert values["new_files"] == ["new.py"]
    assert values["ignored_files"] == [{"task_id": task.task_id, "path": "lib/a.js"}]


def test_a_job_with_only_prepare_says_that_fresh_check_is_off() -> None:
    world = JobWorld(spec(pipeline=EDITS_ONLY, prepare="install", fresh_check=False))
    world.imports("a.py")
    world.passes_preflight()
    world.writes(world.one(EditWork, "a.py"))
    assert "check" not in dict(piped_rows(JobView(world.state), 0))
    world.ends(JobStatus.SUCCEEDED)
    assert "fresh_check is off" in dict(piped_rows(JobView(world.state), 0))["check"]


def test_the_time_of_the_end_stays() -> None:
    world = finished()
    assert JobView(world.state).elapsed_seconds(world.now + 10**9) == 65.0
    world.now += 50_000
    world.cancel()
    assert JobView(world.state).elapsed_seconds(world.now) == 65.0


def test_the_summary_says_what_became_of_it_and_how_to_look(tmp_path: Path) -> None:
    world = finished("/re po")
    lines = dict(piped_rows(JobView(world.state), world.now))
    assert "changed" not in lines, "only one role has changed files"
    assert "merged" not in lines
    assert "problem" not in lines
    assert "tests" not in lines
    assert lines["reviews"] == "2 of 2 changed files approved"
    assert lines["succeeded"].endswith(" · 2 files · 1:05")
    assert lines["branch"] == "b, 1 commit"
    assert list(piped_rows(JobView(world.state), 0))[-3:] == [
        ("diff", "convoy diff job"),
        ("open", "convoy open job"),
        ("next", "convoy apply job"),
    ]


def test_the_summary_of_goals_leaves_out_the_reviews_of_files() -> None:
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="codex"),), pipeline=Pipeline()))
    world.imports()
    assert "reviews" not in dict(piped_rows(JobView(world.state), world.now))


def test_the_summary_counts_what_is_on_the_branch_and_names_the_cause_of_the_rest() -> None:
    missing = "no module named urllib3 in the sandbox"
    world = JobWorld(spec(pipeline=Pipeline(test=("tester",)), max_rounds=1))
    world.imports("a.py", "b.py", "c.py", "d.py")
    for path, outcome in (("a.py", "passed"), ("b.py", "not_executed")):
        world.writes(world.one(EditWork, path))
        world.votes(path=path)
        world.writes(world.one(TestWork))
        world.runs(outcome, cause=missing if outcome != "passed" else "")
    world.reverts()
    world.writes(world.one(EditWork, "c.py"))
    world.votes(False, path="c.py")
    world.reverts()
    world.void(world.one(EditWork, "d.py")[0], "HTTP 401: wrong key")
    world.ends(JobStatus.PARTIAL)
    lines = list(piped_rows(JobView(world.state), world.now))
    assert ("reviews", "2 of 2 changed files approved") in lines
    assert ("tests", f"1 of 2 kept: {missing}") in lines
    assert ("problem", "generator: 1 task failed: HTTP 401: wrong key") in lines
    assert ("tasks", "`convoy tasks job` lists what is not done, and why") in lines
    told = msgspec.json.decode(msgspec.json.encode(job_json(JobView(world.state), world.now)))
    assert told["tests"] == {"asked": 2, "kept": 1, "missing": {missing: 1}}
    assert told["changed"] == {"generator": 2}
    assert told["troubles"] == [
        {"role": "generator", "status": "failed", "tasks": 1, "reason": "HTTP 401: wrong key"}
    ]


def test_delays_are_shown_as_they_come_a_line_for_each_cause() -> None:
    world = JobWorld(spec(pipeline=EDITS_ONLY))
    world.imports("a.py", "b.py", "c.py")
    before = world.state
    reasons = ("HTTP 503, next try in 3 s", "HTTP 503, next try in 9 s", "away")
    for task, reason in zip(world.waiting(), reasons, strict=True):
        world.delay(task, reason)
    assert list(verbose_events(JobView(before), JobView(world.state))) == [
        "generator a.py and 1 more: delayed: HTTP 503, next try in 3 s",
        "generator c.py: delayed: away",
    ]
    assert list(verbose_events(JobView(world.state), JobView(world.state))) == []
    delayed = world.state
    working = before
    assert standstill(delayed, ["generator"]).startswith("generator: 2 tasks delayed: HTTP 503")
    assert "None was found for generator" in standstill(working, ["git"])
    assert standstill(working, ["generator"]).startswith("Waiting for role generator")


def test_json_holds_the_same() -> None:
    world = finished()
    told = msgspec.json.decode(msgspec.json.encode(job_json(JobView(world.state), world.now)))
    assert told["status"] == "succeeded"
    assert told["ended"]
    assert told["elapsed_seconds"] == 65.0
    assert told["units"] == {"done": 2}
    assert told["tasks"] == {"generator": {"done": 2}, "git": {"done": 3}, "reviewer": {"done": 2}}
    assert (told["branch"], told["commits"], told["tally"]["changes"]) == ("b", 1, 2)
    empty = job_json(JobView(JobState(job_id="j")), 5)
    assert empty["status"] is JobStatus.RUNNING
    assert not empty["ended"]


def test_durations() -> None:
    assert [duration(s) for s in (0, 8.24, 59.94, 60, 185, 3600, 7800)] == [
        "0.0 s",
        "8.2 s",
        "59.9 s",
        "1 min 00 s",
        "3 min 05 s",
        "1 h 00 min",
        "2 h 10 min",
    ]


def test_what_is_spent_is_shown_beside_the_budget() -> None:
    world = JobWorld(spec(budget=Budget(usd=5.0, tokens=1_000)))
    world.imports("a.py")
    worst = Amounts(nano_usd=10**9, tokens=100, ms=2_000)
    cost = Amounts(nano_usd=10**8, tokens=10, ms=500)
    for name in ("one", "two"):
        world.say(CallBegun(call_id=name, task_id="t", round=1, worst=worst))
    world.say(CallEnded(call_id="one", spent=cost))
    told = job_json(JobView(world.state), world.now)
    no_turns = {"turns_usd": {}, "further_turns_usd": 0, "expired_caches_usd": 0}
    amounts = {"usd": 0.1, "tokens": 10, "seconds": 0.5, "calls": 2, "assumed_usd": 0}
    assert told["spent"] == amounts | no_turns
    caps = {"usd": 5.0, "tokens": 1_000, "seconds": 0, "task_usd": 0.0}
    assert msgspec.to_builtins(told["budget"]) == caps | {"is_unlimited": False, "is_default": False}
    shown = "$0.10 of $5.00, 10 of 1,000 tokens, $1.00 assumed for 1 unfinished call"
    assert spending(JobView(world.state)) == "$0.10 of $5.00"
    assert JobView(world.state).usd == 0.1
    assert "$1.00" not in dict(piped_rows(JobView(world.state), 0))["spent"]
    ended = JobView(msgspec.structs.replace(world.state, status=JobStatus.CANCELLED))
    assert ended.usd == 1.1
    assert job_json(ended, world.now)["spent"] == told["spent"] | {"usd": 1.1, "tokens": 110, "seconds": 2.5}
    assert dict(piped_rows(ended, 0))["spent"] == f"{shown}, in 2 calls"


@pytest.mark.parametrize(
    ("budget", "line", "header"),
    [
        (Budget(), "$0.25, without a budget", "$0.25"),
        (Budget(tokens=50), "10 of 50 tokens, $0.25, in 1 call", "10 of 50 tokens, $0.25"),
    ],
)
def test_a_job_without_a_budget_in_money_shows_its_cost(budget, line, header) -> None:
    world = JobWorld(spec(budget=budget))
    cost = Amounts(nano_usd=250_000_000, tokens=10)
    world.imports("a.py")
    world.say(CallBegun(call_id="one", task_id="t", round=1, worst=cost))
    world.say(CallEnded(call_id="one", spent=cost))
    view = JobView(world.state)
    assert (dict(piped_rows(view, 0))["spent"], spending(view)) == (line, header)
    assert job_json(view, 0)["spent"]["usd"] == 0.25


def test_a_job_without_a_budget_and_without_a_cost_shows_neither() -> None:
    world = finished()
    assert job_json(JobView(world.state), 0)["spent"] is None
    assert "spent" not in dict(piped_rows(JobView(world.state), 0))


def test_short_ids_of_tasks_tell_them_apart() -> None:
    assert unique_length([]) == unique_length(["5f0c81aa-1", "5f0c81ab-1"]) == 8
    assert unique_length(["5f0c81aa-1", "5f0c81aa-2", "6"]) == 10


def test_a_job_whose_tasks_have_the_goals_is_listed_with_the_first() -> None:
    tasks = (TaskSpec(role="generator", path="a.py"), TaskSpec(role="generator", goal="Add type hints"))
    assert goal_of(spec(goal="", tasks=tasks)) == "Add type hints"
    assert goal_of(spec(tasks=tasks)) == "improve it"
    assert goal_of(spec(tasks=tasks, retry=Retry(follow_up="key"))) == "Add type hints"
    assert len(short_goal("猫" * 100 + "\nmore")) == 60


def test_every_status_of_a_task_is_in_one_list() -> None:
    for status in TaskStatus:
        assert [shown for shown in TaskFilter if shown.includes(status)][1:] == [
            TaskFilter.OPEN if status.is_open else TaskFilter(status.value)
        ]


def test_a_long_preflight_is_named_as_the_cause_of_a_standstill() -> None:
    world = JobWorld()
    world.say(submitted(spec(prepare="cargo fetch", check="cargo test")))
    world.imports("a.py")
    cause = standstill(world.state, ["runner"])
    assert cause.startswith("Waiting for the trial run: `cargo fetch`, then `cargo test`")
