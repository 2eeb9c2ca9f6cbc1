"""A campaign in the terminal."""

import pytest

from codeconvoy.orchestrator.job_file.accept_checks import accept_warnings
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events
from codeconvoy.orchestrator.ui.cli.terminal.screen import branch_screen, screen
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.results.summary import summarize_result
from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.parts.problems import Problem
from tests.support.samples.screens import inbox_of, partial_result
from tests.support.samples.summaries import piped_rows
from tests.support.worlds.campaign_world import CampaignWorld, problems_in


def test_the_screen_and_a_pipe_show_the_count_its_cost_and_the_forecast():
    world = CampaignWorld(problems_in(60, 20), parallel=2, budget=Budget(usd=200))
    world.serve()
    before = JobView(world.state)
    task = world.agents[0]
    dollar = Amounts(nano_usd=NANO)
    world.say(CallBegun(call_id="c", task_id=task.task_id, round=1, worst=dollar))
    world.say(CallEnded(call_id="c", spent=dollar))
    world.now += 60_000
    world.fixes(task)
    world.serve()
    view = JobView(world.state)
    headline, outlook, *goals = (line.plain for line in screen(view, goals_now(view), world.now, 100, 24))
    assert "1,180 of 1,200 problems left" in headline
    assert len(goals) == 3
    assert outlook.startswith("  $0.05 a problem · about $59.00 and 30")
    assert any(
        line.startswith("1,180 of 1,200 problems left, $0.05") for line in everyday_events(before, view)
    )
    for others, row in (((), 0), (partial_result().views, 1)):
        inbox = inbox_of(*others, view)
        lines = branch_screen(inbox, summarize_result(inbox, world.now), world.now, 80, 14, "")
        assert "1,180 of 1,200 problems left" in lines[row].plain
        assert lines[row + 1].plain.startswith("  $0.05 a problem")


@pytest.mark.parametrize("count", [0, 1])
def test_the_summary_warns_if_the_finder_has_never_listed_a_problem(count):
    world = CampaignWorld(problems_in(count, 1))
    world.play(world.fixes)
    text = " ".join(value for _, value in piped_rows(JobView(world.state), world.now))
    assert ("no problem from the start" in text) == (count == 0)


def test_the_summary_names_what_has_resisted_and_keeps_a_finders_text_inert():
    world = CampaignWorld([Problem("a.py", line, "\x1b[2Jodd") for line in range(1, 13)])
    world.play(lambda task: world.void(task, "too hard"))
    text = "\n".join(f"{name} {value}" for name, value in piped_rows(JobView(world.state), world.now))
    assert "problems 12 of 12 problems left, 12 resisting" in text
    assert "and 2 more, which `lint` lists" in text
    assert text.count("odd") == 10
    assert "\x1b" not in text
    assert "accept for a false positive, commit its line from above in convoy-accepted.txt" in text


def test_a_rise_is_shown_as_such():
    world = CampaignWorld(problems_in(2, 20), parallel=1)
    world.serve()
    before = JobView(world.state)
    world.problems += [Problem("caller.py", line, f"None {line}") for line in range(50)]
    world.fixes(world.agents[0])
    world.serve()
    view = JobView(world.state)
    count = "70 of 70 problems left (40 at the start, 30 revealed)"
    assert count in next(iter(screen(view, goals_now(view), world.now, 160, 24))).plain
    assert any(line.startswith(count) for line in everyday_events(before, view))
    assert dict(piped_rows(view, world.now))["problems"].startswith(count)


@pytest.mark.parametrize("check", ["", "make test"])
def test_a_campaign_without_a_check_warns_before_its_start_and_at_its_end(check):
    world = CampaignWorld([], check=check)
    warnings = list(accept_warnings(world.state.spec))
    assert ["can't prove that the code still works" in warning for warning in warnings] == [True] * (
        not check
    )
    assert [
        text for name, text in piped_rows(JobView(world.state), world.now) if name == "warning"
    ] == warnings
