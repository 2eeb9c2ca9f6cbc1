"""One summary serves four front ends: what it ranks first, that none loses a warning, and that it fits."""

import dataclasses
import html
import io
import re
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace
from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.projection_copy import NotCopied
from codeconvoy.orchestrator.ui.board.pages import result as result_page
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.cli.commands import jobs as jobs_command
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import summary_lines
from codeconvoy.orchestrator.views.jobs.cost import total_seconds
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_view import JobView, view_with_changes
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.orchestrator.views.results import diff_size, read_first
from codeconvoy.orchestrator.views.results import inbox as inboxes
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox
from codeconvoy.orchestrator.views.results.read_first import PointKind
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.orchestrator.views.results.summary import (
    DiffSize,
    summarize,
    summarize_job,
    summarize_result,
    with_branch,
)
from codeconvoy.schemas.job.state import Stage, TaskStatus
from codeconvoy.schemas.job.steering.conversations import NO_ANSWER
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.parts.messages import AgentQuestion, UserMessage
from codeconvoy.schemas.parts.plan_records import PlanVerdict
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.ticket_records import IssueProgress, IssueReading, TicketIssue
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.results import Checked, Overlap, Published, SkippedFile, Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.workspace.state import NEW_GATE
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import repository
from tests.support.samples.summaries import last_screen, named_rows, piped_rows, status_screen
from tests.support.worlds.board_visits import visit
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

LONG = "The goal left a detail open, so I chose the behaviour of the nearest handler, which differs. " * 2
SKIPPED = CheckFinding(kind=FindingKind.SKIPPED, name="test_tax")
FAILED = {"status": TaskStatus.FAILED, "reason": "too hard", "changed": ()}
LINES = "".join(f"line {number}\n" for number in range(30))


def with_goals(job, changes):
    """Return a job whose goals have other fields, by title. Five of the keys are no fields."""
    tasks = dict(job.tasks.items())
    units = dict(job.units.items())
    for task_id, state in tasks.items():
        if not state.unit or not (fields := dict(changes.get(state.task.goal, {}))):
            continue
        fields["cost"] = state.cost.updated(usd=fields.pop("usd", 0))
        turns = state.paid_turns
        if path := fields.pop("conflict", ""):
            turns = turns.updated(counts={"first": 1, "conflict": 1}, conflicts=(path,))
        if question := fields.pop("question", None):
            fields["conversation"] = state.conversation.updated(question=question)
        work = replace(
            state.task.work, report=fields.pop("report", None), messages=fields.pop("messages", ())
        )
        task = replace(state.task, work=work)
        tasks[task_id] = replace(state, task=task, paid_turns=turns, **fields)
        if "status" in fields:
            units[state.unit] = replace(units[state.unit], stage=Stage.FAILED, reason=fields["reason"])
    usd = sum(state.cost.usd for state in tasks.values())
    return replace(job, tasks=PersistentMap(tasks), units=PersistentMap(units), unlogged_usd=usd)


def result_of(goals):
    tasks = tuple(TaskSpec(role="agent", goal=title) for title in goals)
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY))
    world.imports()
    while tasks := [task for task in world.waiting() if task.role == "agent"]:
        for task in tasks:
            world.answer(task, result=Worked(), changed=["mux.go"])
    world.ends(JobStatus.SUCCEEDED)
    status = (
        JobStatus.PARTIAL if any("status" in fields for fields in goals.values()) else JobStatus.SUCCEEDED
    )
    view = JobView(replace(with_goals(world.state, goals), status=status))
    return BranchInbox("/shop", "main", True, True, [view], follow_goals([view], {}, "main"), {})


def caveats(*texts):
    return {"report": AgentReport(caveats=texts)}


def screens(inbox, width=80, height=24):
    """Return the last screen of a job and that of `status`, and how many lines each leaves to others."""
    console = Console(file=io.StringIO(), width=width, height=height)
    ended = last_screen(inbox.views[0], inbox, 0, console)
    status = status_screen(inbox, 0, width, height - 3, can_review=True)
    return [([line.plain for line in ended], 2), ([line.plain for line in status], 3)]


def with_meeting(inbox, *, is_commit=False):
    (view,) = inbox.views
    first, second = (task_id for task_id, state in view.job.tasks.items() if state.unit)
    other = "" if is_commit else first
    meeting = Meeting(
        path="a.py", function="Cart.total", task_id=second, other_task_id=other, other_title="Fix"
    )
    return dataclasses.replace(inbox, views=[dataclasses.replace(view, meetings=[meeting])])


def test_what_a_tickets_agent_lacks_of_its_issue_is_to_be_read_first():
    (view,) = result_of({"Cart": {}}).views
    reading = IssueReading(missing_files=("the branch cart: it is not merged",))
    issue = TicketIssue(name="acme/shop#1", event=1, progress=IssueProgress(reading=reading))
    job = replace(view.job, spec=replace(view.job.spec, issue=issue))
    (point,) = read_first.list_job_points(JobView(job))
    assert point.text == "the agent did not get the branch cart: it is not merged"
    assert point.kind.is_warning
    assert not point.public_text, "a pull request shows the same text"


def test_a_meeting_and_all_caveats_come_before_a_refused_download():
    result = Worked(warnings=("refused: example.org", "no hook"), refused_requests=("refused: example.org",))
    goals = {"Vouchers": {"result": result}, "Rates": caveats("a", "b")}
    points = summarize_result(with_meeting(result_of(goals)), 0).points
    assert [point.text for point in points] == [
        "Cart.total in a.py is also changed by “Vouchers”, and nobody has read both: "
        "this agent can't resume its conversation",
        "no hook",
        "a",
        "b",
        "refused: example.org",
    ]
    assert points[0].goal.title == "Rates"


def test_a_meeting_with_a_commit_names_that():
    (point,) = summarize_result(with_meeting(result_of({"a": {}, "b": {}}), is_commit=True), 0).points
    assert "also changed by the commit “Fix”" in point.text


@pytest.mark.parametrize("dropped", [0, 1])
def test_a_meeting_ends_if_either_goal_is_dropped(dropped):
    inbox = with_meeting(result_of({"a": {}, "b": {}}))
    goals = list(inbox.goals)
    goals[dropped] = goals[dropped].with_status(GoalStatus.DROPPED)
    assert summarize(goals, inbox.views, 0).points == []


def test_warnings_come_before_first_caveats_and_conflicts_before_second_caveats():
    goals = {
        "cheap": caveats("a1", "a2", "a3"),
        "dear": caveats("b1", "b2") | {"usd": 2, "conflict": "mux.go"},
    }
    goals |= {"fails": FAILED, "fails too": FAILED, "cheats": {"weakened": (SKIPPED,)}}
    summary = summarize_result(result_of(goals), 0)
    assert [point.text for point in summary.read_first] == [
        "too hard",
        "skipped: test_tax; no reason was given",
        "too hard",
        "b1",
        "a1",
    ]
    assert [point.text for point in summary.rest] == [
        "mux.go: 3 goals edit it; 1 agent resolved a conflict",
        "b2",
        "a2",
        "a3",
    ]


def test_a_question_that_the_agent_had_to_decide_itself_is_read_first():
    messages = (
        UserMessage(number=1, text="Euros", question="Which currency?"),
        UserMessage(number=2, text=NO_ANSWER, question="Drop the old table?"),
    )
    (point,) = summarize_result(result_of({"migrate": {"messages": messages}}), 0).read_first
    assert point.kind.is_warning
    assert point.text.endswith("decided its own question: Drop the old table?")


def test_a_result_looks_like_this():
    goals = {
        "Allow header on 405": {"usd": 1.05, "conflict": "mux.go"},
        "Request tracing": caveats("Clients see **route patterns**.", LONG) | {"usd": 0.55},
    }
    inbox = result_of(goals)
    first, second = (goal.goal_id[:8] for goal in inbox.goals)
    summary = dataclasses.replace(summarize_result(inbox, 0), size=DiffSize(12, 1394, 22), seconds=741)
    assert [line.plain for line in summary_lines(summary, Text("main"), 80, 9, "convoy status job")] == [
        "main · 2 of 2 ready · no check · 12 files, +1,394 −22 · $1.60 · 12:21",
        f"  ✓ Allow header on 405  1 file; 2 turns: conflict in mux.go  $1.05  {first}",
        f"  ✓ Request tracing      1 file                               $0.55  {second}",
        "Read first",
        f"caveat    {second}  Clients see route patterns.",
        "conflict  mux.go: 2 goals edit it; 1 agent resolved a conflict",
        f"caveat    {second}  The goal left a detail open, so I chose the behaviour of",
        "                    the nearest handler, which differs. The goal left a detail…",
        "more      convoy status job",
    ]


@pytest.mark.extended
@pytest.mark.parametrize("title", ["Add paging", "Add paging " * 30, "注文の一覧にページ分けを追加" * 9])
@pytest.mark.parametrize("last", [{}, FAILED])
def test_ten_goals_fit_with_the_next_command(title, last):
    goals = {f"{n} {title}": caveats(LONG, LONG + "2") | {"usd": 1, "conflict": "mux.go"} for n in range(10)}
    goals[f"9 {title}"] |= last
    inbox = result_of(goals)
    for lines, reserved in screens(inbox):
        assert len(lines) + reserved <= 24, lines
        assert max(map(cell_len, lines)) <= 80
        assert all(goal.goal_id[:8] in "".join(lines[1:11]) for goal in inbox.goals), lines
        assert any(line.startswith("next ") for line in lines)
    for width in (10, 24, 40):
        for lines, _ in screens(inbox, width, 40):
            goal_lines = [line for line in lines if line.startswith(("  ✓", "  ✗"))]
            assert goal_lines
            assert width < 24 or max(map(cell_len, goal_lines)) <= width


def test_a_pipe_has_the_state_of_each_goal_in_words():
    lines = status_screen(result_of({"Add a fee": {}}), 0, 80, None)
    assert re.fullmatch(r"  ✓ Add a fee  ready, 1 file  \w{8}", lines[1].plain)


@pytest.mark.parametrize(("details", "is_whole"), [("", True), (f"\n\n{LONG}" * 6, False)])
def test_a_question_is_read_first_and_does_not_push_the_verdict_away(details, is_whole):
    asks = FAILED | {"question": AgentQuestion(number=1, text=f"Sort them last?{details}")}
    for lines, reserved in screens(result_of({"lands": caveats(LONG), "asks": asks})):
        assert sum(-(-len(line) // 80) for line in lines) + reserved <= 24, lines
        assert re.match(r"question +\w{8}  Sort them last\?", lines[lines.index("Read first") + 1])
        assert any(line.startswith("next      convoy answer") for line in lines)
    assert ("The agent of “asks” asks" in lines) == is_whole


@pytest.mark.extended
def test_a_hundred_goals_are_counted_except_for_the_failed_and_the_dearest():
    goals = {f"Goal {n}": {"usd": n / 100} | (FAILED if n < 7 else {}) for n in range(100)}
    for lines, reserved in screens(result_of(goals)):
        assert len(lines) + reserved <= 24
        table = [" ".join(line.split()[:3]) for line in lines if line.startswith(("  ✓", "  ✗"))]
        assert (table[0], table[7:]) == ("✗ Goal 6", ["✓ Goal 99", "✓ Goal 98"])
        assert "  … 91 others: 91 ready" in lines


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    def edit(task, request, files):
        return {"old.txt": None, "new.txt": LINES + "more\n"} if request == "move" else {task.goal: request}

    run_checks_on_host(monkeypatch)
    with goal_jobs(repository(tmp_path / "shop", {"old.txt": LINES.encode()}), edit, "true") as running:
        yield running


def with_every_warning(job):
    overlaps = tuple(Overlap(path="a", change=1, title="<i>", is_undone=undone) for undone in (True, False))
    result = Worked(warnings=("SECRET hook", "SECRET host"), refused_requests=("SECRET host",))
    result = replace(result, ignored_files=("SECRET.env",), dropped_output=("SECRET/",))
    blocker = AgentQuestion(number=1, text="SECRET words", is_blocker=True)
    goals = {
        "a": {"weakened": (SKIPPED,), "overlaps": overlaps, "result": result, "conflict": "a"},
        "b": {"report": AgentReport(caveats=("<b>Guessed</b>",), notes=("Noted",), is_incomplete=True)},
        "c": FAILED | {"status": TaskStatus.CANCELLED, "queued": True},
        "d": FAILED | {"question": blocker},
        "e": FAILED | {"status": TaskStatus.ASKING, "question": AgentQuestion(number=1, text="SECRET")},
    }
    job = with_goals(job, goals)
    tasks = dict(job.tasks.items())
    for task_id, state in tasks.items():
        if isinstance(state.result, Checked):
            tasks[task_id] = replace(state, result=replace(state.result, is_remembered=True))
    imported = replace(job.imported, skipped=(SkippedFile(path="SECRET.bin", reason="too large"),))
    planning = job.planning.updated(verdict=PlanVerdict(missing="<b> is missing", remarks="Polish <b>"))
    return replace(job, tasks=PersistentMap(tasks), imported=imported, planning=planning)


@pytest.mark.extended
@pytest.mark.parametrize(("red_branch", "absent"), [("convoy/red", "withheld"), ("", "red")])
def test_no_front_end_lacks_a_warning(jobs, monkeypatch, red_branch, absent):
    ended = jobs.run("a", "b", "c", "d", "e")
    job = with_every_warning(ended)
    ((name, ledger),) = jobs.wait(read_inbox(jobs.fleet, jobs.repo)).workspaces.items()
    published = replace(job.published, withheld=1, red_branch=red_branch)
    gate = replace(ledger.view.gate, flaky=1)
    ledger = dataclasses.replace(
        ledger, view=dataclasses.replace(ledger.view, published=published, gate=gate)
    )
    task_id = next(task_id for task_id, state in job.tasks.items() if state.task.goal == "a")
    meeting = Meeting(path="a", function="<b>", task_id=task_id, other_task_id="", other_title="Fix")
    changes = [replace(ledger.changes[0], meetings=(meeting,))]
    view = with_branch(view_with_changes(job, changes), published, gate)
    preflight = Checked(passed=False, executed=True, exit_code=1, reason="SECRET output")
    monkeypatch.setattr(read_first, "preflight_of", lambda _: preflight)
    monkeypatch.setattr(inboxes, "_read_view", AsyncMock(return_value=view_with_changes(job, changes)))
    monkeypatch.setattr(inboxes, "_read_workspaces", AsyncMock(return_value={name: ledger}))
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))

    # A campaign, a failure and a partial drop need other jobs, and reach the front ends in the same list.
    kinds = set(PointKind) - {absent, PointKind.SILENCED, PointKind.FAILED, PointKind.DROPPED}
    kinds -= {PointKind.NEEDS_YOU, PointKind.IN_CONFLICT}
    page = Renderer(str, is_read_only=False).page(visit(jobs, ended, result_page.show))
    pull = WorkspaceReport([job], published, set(job.tasks), gate=gate, changes=changes).sections()
    status = status_screen(inbox, 0, 10_000, None)
    assert {name for name, _ in piped_rows(view, 0, inbox)} >= kinds
    assert {line.plain[:10].strip() for line in status} >= kinds
    assert set(re.findall(r'<span class="badge">(.*?)</span><a', page)) == kinds
    assert set(re.findall(r"(?m)^- \*\*(.*?)\*\*", pull["caveats"].lower())) == kinds - {PointKind.REPORT}
    assert "Noted" in pull["description"]
    assert "- [x] a (coder) · 2 turns: conflict in a\n" in pull["goals"]

    assert "SECRET" not in str(pull)
    assert "<b>" not in page + pull["caveats"]
    assert pull["caveats"].partition("<details>")[0].count("\n- ") == 5
    warnings = sum(point.kind.is_warning for point in summarize_job(view, inbox, 0).rest)
    assert f"More: {warnings} warnings, 1 caveat, " in page
    console = Console(file=io.StringIO(), width=80, height=24)
    for lines in (last_screen(view, inbox, 0, console), status_screen(inbox, 0, 80, 21, can_review=True)):
        assert any(line.plain.startswith(f"more      {warnings} warnings, 1 caveat") for line in lines)

    links = dict(re.findall(r'<span class="badge">(.*?)</span><a href="(.*?)"', html.unescape(page)))
    goal_id = goal_ids(ended)["b"]
    assert links["caveat"] == f"?goal={goal_id}#goal-{goal_id}"
    assert links["conflict"] == "?file=a#opened"
    assert 'id="opened"' in Renderer(str, is_read_only=False).page(
        visit(jobs, ended, result_page.show, file="a")
    )
    opened = Renderer(str, is_read_only=False).page(visit(jobs, ended, result_page.show, goal=goal_id))
    assert re.findall(r'id="report-(\S*)" open', opened) == [goal_id]


def test_moves_change_only_a_count_of_files_that_a_ready_goal_states():
    moves = [("old.txt", "new.txt")]
    (ready,) = result_of({"Move it": {}}).goals
    goal = dataclasses.replace(ready, detail="3 files", paths={"old.txt", "new.txt", "user.py"})
    assert goal.with_moves(moves).phrase == "ready, 2 files"
    applied = goal.with_status(GoalStatus.APPLIED)
    for other in (applied, dataclasses.replace(goal, detail="with weakened tests")):
        assert other.with_moves(moves) is other


@pytest.mark.extended
def test_a_moved_file_counts_once_and_is_not_new(jobs, monkeypatch):
    job = jobs.run("move")
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
    summary = summarize_result(inbox, 0)
    assert [text for text, _ in summary.verdict[:3]] == ["1 of 1 ready", "check passes", "2 files"]
    for subject, unmeasured in ((inbox, summary), (job, summarize_job(JobView(job), None, 0))):
        measured = jobs.wait(diff_size.with_diff_size(jobs.fleet, unmeasured, subject))
        size = measured.size
        assert size == DiffSize(1, 1, 0, [("old.txt", "new.txt")])
        assert [(goal.short_phrase, goal.phrase) for goal in measured.goals] == [("1 file", "ready, 1 file")]
    others = DiffSize(3, moves=[("old.txt", "of another goal.txt")])
    assert summary.with_size(others).goals == summary.goals
    page = Renderer(str, is_read_only=False).page(visit(jobs, job, result_page.show))
    assert 'title="coder: 1 file"' in page
    assert "2 files" not in page
    view = JobView(with_goals(job, {"move": {"result": Worked(new_files=("new.txt",))}}))
    rows = dict(named_rows(view, 0, moves=size.moves))
    assert (rows["moved"], rows.get("new")) == ("old.txt to new.txt", None)
    monkeypatch.setattr(diff_size, "measure_diff", AsyncMock(side_effect=NotCopied))
    assert jobs.wait(diff_size.with_diff_size(jobs.fleet, summary, inbox)) is summary, "no fleet is started"


@pytest.mark.extended
def test_a_follow_up_keeps_the_findings_of_earlier_jobs_and_adds_to_the_cost(jobs, monkeypatch):
    async def read_view(fleet, job, workspace):
        weakened = () if job.purpose.is_follow_up else (SKIPPED,)
        return JobView(with_goals(job, {"a": {"usd": 1, "weakened": weakened}}))

    jobs.tell(goal_ids(jobs.run("a"))["a"], "again")
    monkeypatch.setattr(inboxes, "_read_view", read_view)
    inbox = jobs.wait(read_inbox(jobs.fleet, jobs.repo))
    for summary, usd in ((summarize_result(inbox, 0), 2), (summarize_job(inbox.views[1], inbox, 0), 1)):
        assert (summary.usd, summary.goals[0].usd) == (usd, usd)
        assert summary.points[0].kind is PointKind.WEAKENED


def test_a_job_without_work_does_not_claim_the_pass_of_others():
    assert summarize_result(result_of({"fails": FAILED}), 0).check is None
    assert summarize_result(result_of({"fails": FAILED, "lands": {}}), 0).check is not None


@pytest.mark.parametrize(("change", "phrase"), [(1, "check fails"), (2, "check passes")])
def test_a_failed_check_is_forgotten_once_a_later_change_has_passed(change, phrase):
    world = JobWorld(spec(pipeline=EDITS_ONLY, check="make test"))
    world.imports("a.py")
    world.passes_preflight()
    world.writes(world.one(EditWork, "a.py"))
    world.closes()
    world.answer(world.waiting()[0], result=Checked(passed=False, executed=True, exit_code=1, snapshot=1))
    published = Published(branch="b", commit="c", base_commit="a", commits=1, change=change)
    view = with_branch(JobView(world.state), published, replace(NEW_GATE, green=change))
    summary = summarize_job(view, None, 0)
    assert summary.check.phrase == phrase
    assert [point.kind for point in summary.points] == ([PointKind.RED] if change == 1 else [])


def test_the_last_screen_has_the_rows_that_call_for_a_decision_and_repeats_no_reason():
    inbox = result_of({"fails": FAILED, "lands": {}})
    job = inbox.views[0].job

    def read_names(job):
        lines = last_screen(JobView(job), inbox, 0, Console(file=io.StringIO(), width=80, height=24))
        return {line.plain[:10].strip() for line in lines}

    assert {"failed", "branch"} <= read_names(job)
    assert not {"reason", "limit", "changed"} & read_names(job)
    late = replace(job, status=JobStatus.TIMED_OUT, closing=job.closing.updated(remarks=("the time is up",)))
    assert {"reason", "limit"} <= read_names(late)


@pytest.mark.parametrize("last", [{}, FAILED])
def test_status_names_a_job_only_if_it_has_not_succeeded(last):
    lines = status_screen(result_of({"lands": {}, "last": last}), 0, 80, 21)
    assert any(line.plain.startswith("job ") for line in lines) == bool(last)


def timed(view, name, began, ended, **fields):
    """Return a copy of a job with another id, from one minute to another."""
    times = {"submitted_at": 60_000 * began, "updated_at": 60_000 * ended}
    return JobView(replace(view.job, job_id=name, **times, **fields))


def test_time_that_jobs_share_counts_once_and_a_gap_does_not_count():
    (view,) = result_of({"a": {}}).views
    views = [timed(view, "job", *span) for span in ((20, 22), (0, 10), (2, 4), (5, 12))]
    assert total_seconds(views, 0) == 60 * 14
    assert (
        total_seconds([*views, timed(view, "open", 21, 21, status=JobStatus.RUNNING)], 60_000 * 30) == 60 * 22
    )


def test_a_result_costs_what_its_jobs_and_their_plans_have_cost(capsys):
    inbox = result_of({"a": {"usd": 0.77}})
    (view,) = inbox.views
    job = timed(view, view.job.job_id, 5, 7)
    (planner,) = result_of({"plan": {"usd": 0.08}}).views
    plan = timed(planner, "plan", 0, 1)
    inbox = dataclasses.replace(inbox, views=[job], plans=[plan])
    assert [text for text, _ in summarize_result(inbox, 0).verdict][-2:] == ["$0.85", "3:00"]
    assert summarize_result(inbox, 0, earlier=[]).usd == 0
    jobs_command._print_jobs([(job, None), (plan, None)], {})
    heading, first, _, total = capsys.readouterr().out.splitlines()
    assert heading.split()[1] == "started"
    assert re.match(r"job +(Jan 01|Dec 31) \d\d:\d\d  succeeded", first)
    assert total.split() == ["total", "3:00", "$0.85"]


def test_a_result_has_only_the_plans_for_its_own_branch_and_owner(jobs):
    job = jobs.run("a.txt")
    plans = [
        replace(job, job_id=name, spec=replace(job.spec, plan_only=True, **fields))
        for name, fields in (("own", {}), ("other ref", {"ref": "other"}), ("of bob", {"owner": "bob"}))
    ]
    (inbox,) = jobs.wait(inboxes.read_inboxes(jobs.fleet, [job, *plans]))
    assert [view.job.job_id for view in inbox.plans] == ["own"]


def test_an_incomplete_goal_stays_marked_after_it_is_applied():
    inbox = result_of({"half": {"report": AgentReport(is_incomplete=True)}})
    (goal,) = inbox.goals
    applied = goal.with_status(GoalStatus.APPLIED)
    lines = status_screen(dataclasses.replace(inbox, history=[applied]), 0, 80, 24)
    assert "1 of 1 applied, 1 of them incomplete" in lines[0].plain
    assert lines[1].plain.startswith("  ! half  incomplete; applied")


@pytest.mark.parametrize("is_local", [False, True])
def test_a_local_status_shows_a_running_job_only_by_its_goals(is_local):
    inbox = result_of({"lands": {}})
    running = JobView(replace(inbox.job, status=JobStatus.RUNNING, ends_as=None))
    lines = status_screen(dataclasses.replace(inbox, views=[running], is_local=is_local), 0, 80, 21)
    assert any(line.plain.startswith("job ") for line in lines) != is_local


@pytest.mark.parametrize("last", [{}, FAILED])
def test_a_pipe_has_the_verdict_once(last):
    inbox = result_of({"lands": {}, "last": last})
    text = "\n".join(map("".join, piped_rows(inbox.views[0], 0, inbox)))
    assert text.count(inbox.job.status) == text.count("of 2 ready") == 1
    assert not re.search("(?m)^(reason|changed)", text)


def test_changed_files_are_counted_by_role_only_if_there_are_several(monkeypatch):
    (view,) = result_of({"a": {}}).views
    for changed, row in (({}, None), ({"one": {"a"}, "two": {"a", "b"}}, "files by role: one 1, two 2")):
        monkeypatch.setattr(JobView, "files_changed", changed)
        assert dict(named_rows(view, 0)).get("changed") == row


def test_a_point_is_listed_once_for_each_goal():
    summary = summarize_result(result_of({"a": caveats("same", "same"), "b": caveats("same")}), 0)
    assert [point.goal.title for point in summary.points] == ["a", "b"]
    assert read_first.rank_points([*summary.points, *summary.points]) == summary.points


@pytest.mark.extended
def test_the_link_to_a_goal_opens_the_page_that_has_it(jobs, monkeypatch):
    monkeypatch.setattr(result_page, "GOALS_PER_PAGE", 1)
    job = jobs.run("a", "b")
    values = visit(jobs, job, result_page.show, goal=goal_ids(job)["b"]).values
    assert [goal.title for goal in values["goals"]] == ["b"]
