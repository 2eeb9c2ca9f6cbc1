"""The first messages to coding agents and to models, for a job with three goals on a small project."""

from dataclasses import replace

import msgspec
import pytest

from codeconvoy.schemas.job_spec import CiSpec, PullRequestSpec, TaskSpec
from codeconvoy.schemas.parts.project_setup import CheckCounts, CheckWrites
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.results import Checked, Imported
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.tasks import CheckWork, EditWork, ImportWork, PlanWork, ReviewWork, TestWork
from codeconvoy.workers.agents.model.prompts import build
from codeconvoy.workers.coding.rounds.briefing import briefing_of
from codeconvoy.workers.coding.rounds.reviewing import VOTE
from codeconvoy.workers.coding.wording import review_messages
from codeconvoy.workers.coding.wording.first_message import (
    Network,
    first_message,
    other_goals_note,
    standing_rules,
)
from codeconvoy.workers.coding.wording.plan_format import plan_message
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.tasks.held_proposals import compare_files
from tests.support.agents import contexts
from tests.support.samples.submitted import submitted
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

GOALS = (
    "Add a discount to total()\n\nIt is a percentage, and 0 by default.",
    "Round prices to whole cents. Use banker's rounding everywhere.",
    "Document the cart in the README",
)
CHECK = ".venv/bin/python -m pytest -q"
PREPARE = "python3 -m venv .venv && .venv/bin/pip install -e . pytest"
CART = b'''"""A shopping cart."""

from decimal import Decimal

SHIPPING = Decimal("4.90")


def total(prices):
    """Return the amount to pay."""
    return sum(prices) + SHIPPING
'''
DISCOUNTED = CART.replace(b"total(prices)", b"total(prices, discount=0)").replace(
    b"sum(prices)", b"sum(prices) * (1 - discount)"
)
BEFORE, AFTER = (contexts.seen(content, "src/shop/cart.py") for content in (CART, DISCOUNTED))
CHANGE = compare_files(
    [BEFORE], [AFTER], report=AgentReport(did="Added a discount.", caveats=("It is not rounded.",))
)
REJECTION = Ballot(voter="codex", approved=False, comments="src/shop/cart.py:10: divide the discount by 100")
REVIEWS = {
    "reviewer": ReviewWork(since=0),
    "reviewer_again": ReviewWork(since=0, earlier_votes=(REJECTION,), reply="Callers pass a fraction."),
    "arbiter": ReviewWork(since=0, ballots=(REJECTION, Ballot(voter="gemini", approved=True))),
}


def briefed(work=None, preflight=None, network=Network.REGISTRIES, goals=GOALS, **fields):
    """Return the job's first task, and the briefing of its agent."""
    tasks = tuple(TaskSpec(role="claude-code", goal=goal) for goal in goals)
    usual = {"goal": "\n".join(goals), "check": CHECK, "prepare": PREPARE}
    job = spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, **usual | fields)
    world = JobWorld()
    world.say(submitted(job))
    world.answer(world.one(ImportWork)[0], result=Imported(commit="c0ffee", files=(), has_gate=True))
    checked = preflight or Checked(passed=True, executed=True, exit_code=0, seconds=41.7)
    world.answer(world.one(CheckWork)[0], result=checked)
    task = world.one(EditWork)[0]
    if work is not None:
        task = msgspec.structs.replace(task, work=msgspec.structs.replace(work, prepare=job.prepare))
    paths = {"package.json", "web/package.json", ".github/PULL_REQUEST_TEMPLATE.md"}
    files = ProjectFiles(paths, lambda path: b'{"scripts": {"test": "vitest run"}}')
    return task, briefing_of(task, job, [world.state], files, network)


def test_standing_rules(message):
    message("first/rules", standing_rules(may_ask=True))


def test_author(message):
    task, briefing = briefed()
    message("first/author", first_message(task, task.work, briefing))


def test_author_of_a_step(message):
    task, briefing = briefed(goal="Add discounts. All amounts are in cents.")
    message("first/step", first_message(task, task.work, briefing))
    for_script = first_message(task, task.work, briefing, calls_model=False)
    assert "in cents" not in for_script
    assert "~/convoy-plan.txt" in for_script


@pytest.mark.parametrize("fields", [{"check": ""}, {"gate": False}], ids=str)
def test_a_step_is_promised_no_check_of_its_merge_if_none_runs(fields):
    task, briefing = briefed(goal="Add discounts. All amounts are in cents.", **fields)
    assert "benchmark or comparison of your own.\n" in first_message(task, task.work, briefing)


def test_author_in_a_folder_with_named_checks(message):
    task, briefing = briefed(
        network=Network.NONE,
        check={"lint": "npm run lint", "test": "npm test"},
        prepare="npm ci",
        directory="web",
        protect=("web/migrations/",),
    )
    message("first/author_in_folder", first_message(task, task.work, briefing))


def test_author_of_a_pull_request(message):
    task, briefing = briefed(pull_request=PullRequestSpec(), directory="web")
    message("first/author_of_pull_request", first_message(task, task.work, briefing))


def test_an_author_hears_that_ci_will_judge():
    task, briefing = briefed(check="", pull_request=PullRequestSpec(ci=CiSpec()))
    assert "CI judges the work" in first_message(task, task.work, briefing)
    assert not briefed(pull_request=PullRequestSpec())[1].has_ci


def test_a_check_that_was_stopped_has_no_duration():
    stopped = Checked(passed=False, executed=True, exit_code=137, seconds=120.0)
    assert briefed(preflight=stopped)[1].check_seconds == 0


@pytest.mark.parametrize(
    ("goal", "shown"),
    [
        (
            "Job has seven properties.\n\nGenerate them. Add tests.",
            "Job has seven properties: Generate them.",
        ),
        ("# Pause jobs\n\nIt is awkward now. Add `Job.pause()`. Add tests.", "Pause jobs: Add Job.pause()."),
        ("Add paging\n\n- 20 orders a page\n- a link to the next", "Add paging: 20 orders a page"),
        ("Add paging", "Add paging"),
        ("Add paging\n\nCo-Authored-By: Ann <ann@example.org>", "Add paging"),
    ],
)
def test_another_goal_gets_its_title_and_one_sentence(goal, shown):
    task, briefing = briefed(goals=[GOALS[0], goal])
    assert first_message(task, task.work, briefing).endswith(f"to them:\n* {shown}")


def test_only_a_script_is_pointed_to_the_file_of_other_goals():
    task, briefing = briefed(goals=[GOALS[0], "It is slow.\n" + "Very slow " * 200 + "indeed. Add an index."])
    told = first_message(task, task.work, briefing)
    assert "~/" not in told
    assert len(told.rpartition("\n")[2]) < 250
    assert "~/convoy-other-tasks.txt" in first_message(task, task.work, briefing, calls_model=False)
    assert other_goals_note(briefing).endswith("indeed. Add an index.")


def test_our_own_text_for_one_goal_is_short():
    task, briefing = briefed(goals=GOALS[:1])
    told = first_message(task, task.work, msgspec.structs.replace(briefing, chromium="chromium"))
    assert len(standing_rules(may_ask=True)) + len(told) - len(task.goal) < 2_500


def test_another_goal_does_not_lose_half_of_its_sentence():
    goal = "Add Job.pause() and Job.resume(), and describe them on our wiki page about scheduling"
    task, briefing = briefed(goals=("Add paging", goal))
    assert first_message(task, task.work, briefing).endswith(f"\n* {goal}")


def test_many_other_goals_are_counted():
    task, briefing = briefed(goals=[f"Translate page {number}" for number in range(30)])
    assert first_message(task, task.work, briefing).endswith("\n* Translate page 10\n* and 19 more")


@pytest.mark.parametrize("kind", REVIEWS)
def test_reviewer(message, kind):
    task, briefing = briefed(REVIEWS[kind])
    message(f"first/{kind}", review_messages.review_message(task, task.work, briefing, CHANGE, VOTE.path))


def test_tester(message):
    task, briefing = briefed()
    message("first/tester", review_messages.tester_message(task, briefing, CHANGE, ("tests/",)))


def test_planner(message):
    task, briefing = briefed(goals=["Let customers redeem vouchers"])
    red = Checked(
        passed=False, executed=True, exit_code=1, is_red=True, counts=CheckCounts(passed=3, failed=9)
    )
    path = "~/convoy-plan.json"
    message("first/planner", plan_message(task, ("claude-code", "codex"), briefing, path, 5, red))
    alone = plan_message(task, ("codex",), briefing, path, 1, None)
    assert "Only one agent can work" in alone
    assert "not known yet whether the check passes" in alone


def shown(work, **parts):
    return contexts.context(work, goal=GOALS[0], **parts)


def named(context, role):
    return replace(context, task=msgspec.structs.replace(context.task, role=role))


MODEL_CONTEXTS = {
    "author": shown(EditWork(), file=BEFORE),
    "reviewer_of_file": shown(ReviewWork(since=0), file=AFTER, base=BEFORE),
    "reviewer": replace(named(shown(ReviewWork(since=0), file=AFTER), "reviewer"), change=CHANGE),
    "planner": shown(PlanWork(files=("src/shop/cart.py", "README.md"), roles=("generator",))),
    "tester": replace(
        shown(TestWork(since=0, test_path="tests/convoy/test_src_shop_cart.py"), file=AFTER, base=BEFORE),
        test_command="python3 -m unittest tests/convoy/test_src_shop_cart.py",
        import_root="src",
    ),
}


@pytest.mark.parametrize("kind", MODEL_CONTEXTS)
def test_model(message, kind):
    context = MODEL_CONTEXTS[kind]
    prompt = build(context, Role(kind, context.kind, "", "openai"))
    message(f"first/model_{kind}", f"[system]\n{prompt.system}\n\n[user]\n{prompt.message}")


@pytest.mark.parametrize("browser", [{}, {"chromium": "chromium"}, {"has_playwright_browsers": True}])
def test_screenshots_are_offered_only_with_a_browser(browser):
    task, briefing = briefed(goals=["Center the logo of the web page"])
    text = first_message(task, task.work, msgspec.structs.replace(briefing, **browser))
    assert ("![" in text) == bool(browser)


@pytest.mark.parametrize(
    ("path", "has_pages"), [("app/Cart.tsx", True), ("docs/_templates/page.html", False), ("cart.py", False)]
)
def test_the_advice_on_a_browser_needs_web_pages(path, has_pages):
    task, _ = briefed()
    briefing = briefing_of(task, None, [], ProjectFiles({path}, bytes), Network.NONE)
    text = first_message(task, task.work, msgspec.structs.replace(briefing, chromium="chromium"))
    assert ("chromium" in text) == has_pages


@pytest.mark.parametrize(("seconds", "is_explained"), [(1.0, False), (40.0, True)])
def test_only_a_slow_check_needs_a_way_to_run_some_tests(seconds, is_explained):
    task, briefing = briefed(preflight=Checked(passed=True, executed=True, exit_code=0, seconds=seconds))
    assert ("only some tests" in first_message(task, task.work, briefing)) == is_explained


def test_the_findings_of_a_preflight_reach_an_agent_but_its_writes_no_script():
    writes = CheckWrites(created=("results.csv",))
    checked = Checked(passed=True, executed=True, exit_code=0, scratch_seconds=50.0, writes=writes)
    _, briefing = briefed(preflight=checked)
    assert (briefing.check_writes, briefing.scratch_seconds) == (writes, 50.0)
    assert briefed(EditWork(script="make format"), checked)[1].check_writes == CheckWrites()
