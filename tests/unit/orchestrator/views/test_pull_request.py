"""What a pull request says about its jobs."""

from msgspec.structs import replace

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job.work_kinds import lane_of
from codeconvoy.schemas.job_facts import JobStatus, RoundAnswered, StopRequested
from codeconvoy.schemas.job_spec import AcceptSpec, IssueLink, PullRequestSpec, TaskSpec
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Published, PullRequestLink, Reviewed, Worked
from codeconvoy.schemas.tasks import AddTestsWork, EditWork, PublishWork, ReleaseWork, ReviewWork
from codeconvoy.workers.forge.markdown import new_body
from tests.support.samples.submitted import submitted
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, cast, spec

PUBLISHED = Published(branch="b", commit="beef", base_commit="c0ffee", commits=1, change=1)


def begun(*goals, closes=(), **fields):
    tasks = tuple(TaskSpec(role="author", goal=goal, id=f"t{n}") for n, goal in enumerate(goals))
    wanted = PullRequestSpec(closes=closes)
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, pull_request=wanted, **fields))
    world.imports()
    return world


def report_of(world, *, undone=()):
    world.closes()
    landed = {one for one, state in world.state.tasks.items() if state.changed and state.name not in undone}
    return WorkspaceReport([world.state], PUBLISHED, landed)


def paid(world, kind, usd, answer=AnswerKind.HELD, **fields):
    task, _ = world.one(kind)
    tokens = dict.fromkeys(("tokens_in", "tokens_cached", "tokens_out"), 1)
    usage = Usage(provider="p", model="m", cost_usd=usd, prompt_sha256="", **tokens)
    given = Answer(kind=answer, change=0, held=len(world.log))
    world.say(RoundAnswered(task_id=task.task_id, round=task.round, answer=given, usage=usage, **fields))


def test_reviews_are_quoted_and_each_cost_counts_once():
    world = begun("Add paging\n\nDetails", accept=AcceptSpec(tester="t", reviewers=("codex",)))
    paid(world, EditWork, 1.0)
    paid(world, AddTestsWork, 1.5)
    vote = Reviewed(approved=True, lens="", comments=("@ann, fixes #3",), held=world.one(ReviewWork)[1].held)
    paid(world, ReviewWork, 0.25, AnswerKind.LANDED, result=vote)
    paid(world, ReleaseWork, 1.5, AnswerKind.LANDED, result=Worked(), changed=("a.py",))
    report = report_of(world)
    sections = report.sections()
    assert (report.title(), report.is_draft) == ("Add paging", False)
    assert "- Add paging: codex approved: @\u200bann, fixes #\u200b3" in sections["reviews"]
    assert "At least $1.75 in 1 job." in sections["cost"]


def test_only_work_in_the_diff_closes_an_issue():
    closes = (*(IssueLink(issue=10 + n, task=f"t{n}") for n in range(4)), IssueLink(issue=99))
    world = begun("landed", "undone", "needed nothing", "failed", closes=closes)
    world.writes(world.one(EditWork), "a.py")
    world.writes(world.one(EditWork), "b.py")
    world.answer(world.one(EditWork)[0], result=Worked())
    world.void(world.one(EditWork)[0], "Closes #7")
    report = report_of(world, undone=["t1"])
    assert report.is_draft
    assert report.sections()["issues"] == "Closes #10"
    assert report.sections()["caveats"].endswith(
        "Read first:\n\n- **Failed** (failed): failed: Closes #\u200b7"
    )
    assert goals_now(JobView(world.state))[-1].reason == "failed: Closes #7"
    assert "- [ ] failed (author): not done, failed: Closes #\u200b7" in report.sections()["goals"]


def test_a_red_check_makes_a_draft_with_its_output():
    world = begun("one", check="make test")
    world.passes_preflight()
    world.writes(world.one(EditWork), "a.py")
    world.closes()
    world.checks(passed=False)
    report = WorkspaceReport([world.state], PUBLISHED, ())
    assert report.is_draft
    assert "- **Red**: the last check has not passed" in report.sections()["caveats"]
    assert "exit status 1.\n\n```text\nmake test\n```\n\n```text\nlog" in report.sections()["check"]


def test_the_text_of_a_large_job_fits_github():
    world = begun(*(f"goal {n} " + "*" * 400 for n in range(120)))
    text = new_body(WorkspaceReport([world.state], PUBLISHED, ()).sections())
    assert len(text) < 20_000
    assert " more\n" in text


def test_a_job_fails_if_its_pull_request_is_missing():
    world = begun("one")
    world.writes(world.one(EditWork), "a.py")
    world.closes()
    assert lane_of(world.one(PublishWork)[0]) == "w", "the updates of one pull request run one by one"
    link = PullRequestLink(problem="the forge is down")
    world.answer(world.one(PublishWork)[0], result=replace(PUBLISHED, pull_request=link))
    world.ended(JobStatus.FAILED, "the work is on b, but the forge is down")


def test_weakened_tests_are_named_with_the_caveats():
    world = begun("one")
    findings = (CheckFinding(kind=FindingKind.SKIPPED, name="adds", reason="Closes #3"),)
    world.answer(world.one(EditWork)[0], result=Worked(), changed=["a.py"], weakened=findings)
    assert (
        report_of(world)
        .sections()["caveats"]
        .endswith("- **Weakened**: skipped: adds; reason: Closes #\u200b3")
    )


def test_an_incomplete_goal_closes_no_issue():
    closes = (IssueLink(issue=10, task="t0"), IssueLink(issue=11, task="t1"), IssueLink(issue=99))
    world = begun("whole", "half", closes=closes)
    world.writes(world.one(EditWork), "a.py")
    half = Worked(report=AgentReport(is_incomplete=True))
    world.answer(world.one(EditWork)[0], result=half, changed=["b.py"])
    report = report_of(world)
    assert (report.sections()["issues"], report.is_draft) == ("Closes #10", True)


def test_no_later_job_ends_the_draft_of_an_incomplete_goal():
    first = begun("half")
    half = Worked(report=AgentReport(is_incomplete=True))
    first.answer(first.one(EditWork)[0], result=half, changed=["b.py"])
    first.closes()
    later = JobWorld()
    later.state = replace(later.state, job_id="later")
    later.say(submitted(replace(first.state.spec, tasks=(TaskSpec(role="agent", goal="other"),))))
    later.imports()
    later.writes(later.one(EditWork), "a.py")
    alone = report_of(later)
    assert not alone.is_draft
    assert WorkspaceReport([first.state, later.state], PUBLISHED, alone.landed).is_draft


def test_a_stopped_goal_makes_no_draft_and_closes_no_issue():
    world = begun("whole", "stopped", closes=(IssueLink(issue=99),))
    world.writes(world.one(EditWork), "a.py")
    cast(world, StopRequested(task_id=world.one(EditWork)[0].task_id, by="ann"))
    world.answer_voids()
    report = report_of(world)
    assert (report.sections()["issues"], report.is_draft) == ("", False)
