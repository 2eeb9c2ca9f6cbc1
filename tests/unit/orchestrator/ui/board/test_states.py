"""A goal has one state and one set of buttons: on each page of the board, and in the terminal."""

import re
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from markupsafe import Markup

from codeconvoy.orchestrator.actions.continuing import retry as retrying
from codeconvoy.orchestrator.actions.continuing.review import send_review
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.pages import job as job_page
from codeconvoy.orchestrator.ui.board.pages import overview, result
from codeconvoy.orchestrator.ui.board.pages import task as task_page
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.board.server import ACTIONS
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.ui.cli.commands import tasks as task_commands
from codeconvoy.orchestrator.ui.cli.live.actions import Actions
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import MARKS
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_spec import HumanSpec, TaskSpec
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.schemas.results import Asked
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import status_screen
from tests.support.worlds.board_visits import visit
from tests.support.worlds.goal_jobs import ROLE, goal_ids, goal_jobs

RENDERER = Renderer(str, is_read_only=False)
GOAL_BUTTONS = ("Stop", "Retry", "Drop", "Restore")
CHECK = "test ! -e user || test -e library"


class User:
    """Reads the pages and clicks their buttons. Each goal writes the file of its name."""

    def __init__(self, capsys):
        self.capsys = capsys
        self.failing = {"broken"}
        self.jobs = None

    def script(self, task, request, files):
        if request in self.failing:
            raise AgentError("it does not work")
        if "asking" in request:
            return Asked(question="Which one?")
        if request == "user" and "library" not in files:
            return {"user": None, "standalone": "\n"} if "user" in files else {"standalone": "\n"}
        return {} if request == "idle" else {task.goal: f"{request}\n"}

    @property
    def steering(self):
        return Steering(self.jobs.fleet, Settings(cache=self.jobs.fleet.cache), print)

    async def steer(self, steer):
        continuation = await steer(self.steering)
        if continuation.successor is None:
            return continuation
        job = await self.jobs.memory.do(
            f"next-{len(await self.jobs.fleet.jobs().jobs())}", continuation.successor
        )
        return replace(continuation, taken_by=job.job_id)

    def wait_for(self, job_id, condition):
        async def met():
            job = await self.jobs.fleet.jobs().job(job_id)
            return job if job and job.units and condition(job) else None

        return self.jobs.wait(self.jobs.memory.until(met))

    @contextmanager
    def paused(self, *goals):
        """Start a job whose agents do nothing until the block ends."""
        self.jobs.wait(self.jobs.memory.pause.acquire())
        job = self.wait_for(self.jobs.submit(self.jobs.spec(*goals)), bool)
        yield job
        self.jobs.memory.pause.release()
        self.jobs.wait(self.jobs.memory.end_of(job.job_id))

    def read(self, page, job, **query):
        return RENDERER.content(visit(self.jobs, job, page.show, **query))

    def places(self, job, title):
        """Return the part of each page that is about a goal."""
        task_id = goal_ids(job)[title]
        return {
            "result": element(self.read(result, job), "li", f"goal-{task_id}"),
            "job": element(self.read(job_page, job), "li", f"lane-{task_id}"),
            "task": self.read(task_page, job, task=task_id).partition('id="details"')[0],
        }

    def assert_state(self, job, title, state, *offered):
        places = self.places(job, title)
        assert {name: badges(html)[0] for name, html in places.items()} == dict.fromkeys(places, state)
        for name in ("result", "task"):
            assert [one for one in buttons(places[name]) if one in GOAL_BUTTONS] == list(offered), name
        needs, _, rest = self.read(overview, job).partition('id="results"')
        rows = [row for row in rest.partition('id="jobs"')[0].split("<li>") if f">{title}</a>" in row]
        assert [badges(row)[0] for row in rows] in ([state], [])
        assert (f">{title}</a></h3>" in needs) == (state in ("failed", "needs you"))

        inbox = self.jobs.wait(read_inbox(self.jobs.fleet, self.jobs.repo))
        lines = [line.plain for line in status_screen(inbox, 0, 120, 40)]
        start = "dropped   " if state == "dropped" else f"  {MARKS[state][0]} {title} "
        assert any(line.startswith(start) and title in line for line in lines), lines
        self.capsys.readouterr()
        task_commands.show(goal_ids(job)[title])
        assert re.search(f"^status  {state}(:|$)", self.capsys.readouterr().out, re.MULTILINE)
        keys = Actions(Mock(inbox=inbox, chosen=inbox.find_goal(goal_ids(job)[title])), Mock())
        assert [one for one in GOAL_BUTTONS if keys.offers(one.lower())] == list(offered)

    def click(self, html, name):
        (form,) = (form for form in re.findall("<form.*?</form>", html, re.DOTALL) if name in buttons(form))
        url = re.search('action="(.*?)"', form)[1]
        fields = {key: [value] for key, value in re.findall(r'name="(\w+)" value="(.*?)"', form)}
        for route, action in ACTIONS.items():
            if found := re.fullmatch(route.replace("{", "(?P<").replace("}", ">[^/]+)"), url):
                given = found.groupdict()
                job = Mock(job_id=given.pop("job"))
                return visit(
                    self.jobs, job, lambda visit, action=action: action(visit, Form(fields)), **given
                )
        raise AssertionError(url)


def element(html, tag, name):
    return re.search(f'<{tag} [^>]*id="{name}".*?</{tag}>', html, re.DOTALL)[0]


def badges(html):
    return re.findall('<span class="badge[^>]*>(.*?)<', html)


def buttons(html):
    return re.findall("<button[^>]*>(.*?)<", html)


def questions(html):
    return [Markup(text).unescape() for text in re.findall('data-confirm="(.*?)"', html)]


@pytest.fixture
def user(tmp_path, monkeypatch, capsys):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"notes": b"one\n"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    monkeypatch.chdir(repo)
    user = User(capsys)
    with goal_jobs(repo, user.script, CHECK) as user.jobs:
        prompts = Mock(transcript=AsyncMock(return_value=([], "")))
        monkeypatch.setattr(type(user.jobs.fleet), "prompts", lambda _: prompts)
        for module in (task_page, task_commands):
            monkeypatch.setattr(module, "read_calls", AsyncMock(return_value=()))
        monkeypatch.setattr(task_commands, "with_fleet", lambda work: user.jobs.wait(work(user.jobs.fleet)))
        monkeypatch.setattr(retrying, "forget_usage_limits", AsyncMock())
        monkeypatch.setattr(Visit, "control", Mock(steer=user.steer, steering=lambda _: user.steering))
        yield user


def test_a_failed_goal_is_ready_everywhere_after_its_retry(user):
    job = user.jobs.run("good", "broken", "idle")
    user.assert_state(job, "good", "ready", "Drop")
    user.assert_state(job, "idle", "done")
    user.assert_state(job, "broken", "failed", "Retry", "Drop")
    assert badges(user.read(job_page, job))[0] == "partial"
    assert "stopped" not in badges(user.read(result, job))

    user.failing.clear()
    user.click(user.places(job, "broken")["task"], "Retry")
    user.assert_state(job, "broken", "ready", "Drop")
    page = user.read(job_page, job)
    assert badges(page)[0] == "ended"
    assert "Retry job" not in page
    assert "partial" not in page + user.read(overview, job) + user.read(result, job)
    assert "it does not work" not in user.places(job, "broken")["task"]


def test_retry_in_the_row_of_a_failed_goal_leaves_a_stopped_goal_alone(user):
    with user.paused("stopped", "broken") as job:
        user.assert_state(job, "stopped", "working", "Stop")
        user.jobs.wait(user.steering.tell(goal_ids(job)["stopped"], "Be brief"))
        page = user.read(task_page, job, task=goal_ids(job)["stopped"])
        assert re.findall('class="speaker">(.*?)<', page) == ["goal", "pending"]
        user.click(user.places(job, "stopped")["result"], "Stop")
    user.assert_state(job, "stopped", "stopped", "Retry", "Drop")
    history = element(user.read(task_page, job, task=goal_ids(job)["stopped"]), "section", "history")
    assert badges(history)[-1] == "stopped"
    assert "Retry the unfinished work of this job: “stopped”, “broken”?" in questions(
        user.read(job_page, job)
    )

    user.failing.clear()
    user.click(element(user.read(overview, job), "section", "needs"), "Retry")
    user.assert_state(job, "broken", "ready", "Drop")
    user.assert_state(job, "stopped", "stopped", "Retry", "Drop")
    assert "Retry the unfinished work of this job: “stopped”?" in questions(user.read(overview, job))


def test_a_job_names_only_the_goals_that_it_has_still_left(user):
    with user.paused("broken", "stopped", "good") as job:
        user.click(user.places(job, "stopped")["result"], "Stop")
    user.failing.clear()
    user.click(user.places(job, "broken")["result"], "Retry")
    for page in (overview, job_page):
        html = user.read(page, job)
        assert "“stopped”: stopped by" in element(html, "section", "needs")
        assert "it does not work" not in html.partition('id="timeline"')[0]


def test_a_retry_has_the_title_of_the_goal_that_it_runs(user):
    job = user.jobs.run("good", "broken", goal="good\nbroken")
    user.click(user.read(job_page, job), "Retry job")
    titles = re.findall('class="clip title".*?>(.*?)</a>', user.read(overview, job))
    assert titles == ["good, and 1 more goal", '<span class="kind">Retry</span> broken']


def test_a_failed_goal_of_an_ended_job_keeps_its_message_box_and_has_a_plain_reason(user):
    job = user.jobs.run("broken")
    page = user.read(result, job)
    assert re.search('<form id="message-[^>]*data-goal="broken"', element(page, "section", "needs"))
    assert "<span>it does not work</span>" in element(page, "section", "read-first")


def test_a_comment_waits_for_the_user_until_its_follow_up_is_dropped(user):
    job = user.jobs.run("good")
    review = {goal_ids(job)["good"]: [ReviewComment(id="first", text="asking")]}
    follow_up = user.jobs.finish(user.jobs.wait(send_review(user.jobs.fleet, review)).successor)
    assert "The agent needs you" in user.read(result, job)
    assert badges(element(user.read(result, job), "section", "read-first"))[0] == "question"
    assert badges(user.read(job_page, job))[0] == "ended"

    user.click(user.places(job, "good")["result"], "Drop")
    assert "The agent needs you" not in user.read(result, job)
    assert "work on this comment</a> was dropped" in user.read(result, job)
    assert badges(user.read(job_page, job))[0] == "succeeded"
    (task_id,) = (task_id for task_id, state in follow_up.tasks.items() if state.unit)
    assert "Answer" not in buttons(user.read(task_page, follow_up, task=task_id))


def test_a_job_is_not_called_dropped_after_its_goal_was_restored(user):
    job = user.jobs.run("good", "other")
    user.click(user.places(job, "other")["result"], "Drop")
    assert badges(user.read(job_page, job))[0] == "partly dropped"
    user.click(user.places(job, "other")["result"], "Restore")
    assert not re.search("Update(:|</span>) Update", user.read(result, job) + user.read(overview, job))
    user.jobs.apply()
    page = user.read(job_page, job)
    assert badges(page)[0] == "succeeded"
    assert "has taken back" not in page

    user.click(page, "Drop this job")
    assert "Take out of main" in buttons(user.read(result, job))


def test_cancelling_a_job_withdraws_its_question(user):
    job_id = user.jobs.submit(user.jobs.spec("asking", human=HumanSpec(wait_for_answers=True)))
    job = user.wait_for(
        job_id, lambda job: any(one.status is TaskStatus.ASKING for one in job.tasks.values())
    )
    user.assert_state(job, "asking", "needs you", "Stop")
    user.click(user.read(job_page, job), "Cancel job")
    user.jobs.wait(user.jobs.memory.end_of(job_id))
    user.assert_state(job, "asking", "stopped", "Retry", "Drop")
    assert "Answer" not in buttons(user.read(task_page, job, task=goal_ids(job)["asking"]))
    inbox = user.jobs.wait(read_inbox(user.jobs.fleet, user.jobs.repo))
    assert inbox.next_step.command.startswith("convoy retry")


def test_the_question_of_an_ended_job_waits_until_its_goal_is_dropped(user):
    job = user.jobs.run("asking", "good")
    user.assert_state(job, "asking", "needs you", "Retry", "Drop")
    assert user.click(user.places(job, "asking")["task"], "Drop").message == "Dropped."
    user.assert_state(job, "asking", "dropped", "Retry")
    assert not {"Answer", "Tell"} & {*buttons(user.read(task_page, job, task=goal_ids(job)["asking"]))}


def test_a_dropped_goal_that_another_needs_keeps_its_row_through_an_update(user):
    first = user.jobs.run("library")
    second = user.jobs.run("user")
    assert user.click(user.places(first, "library")["result"], "Drop").is_warning
    user.assert_state(first, "library", "dropped", "Restore")
    page = user.read(result, second)
    assert "Other work needs a dropped goal" in element(page, "h2", "verdict")

    user.click(page, "Update")
    user.assert_state(first, "library", "dropped", "Restore")
    user.click(user.places(first, "library")["result"], "Restore")
    user.assert_state(first, "library", "ready", "Drop")


def test_a_goal_in_conflict_is_ready_after_an_update_and_then_applied(user):
    job = user.jobs.run("good", "other")
    commit(user.jobs.repo, {"good": b"mine\n"})
    user.assert_state(job, "good", "in conflict", "Drop")
    user.click(user.read(result, job), "Update")
    user.assert_state(job, "good", "ready", "Drop")
    assert user.click(user.places(job, "other")["result"], "Drop").message == "Dropped."
    user.assert_state(job, "other", "dropped", "Restore")
    user.jobs.apply()
    user.assert_state(job, "good", "applied")


def test_a_skipped_goal_runs_only_with_the_goal_that_it_needs(user):
    tasks = (TaskSpec(role=ROLE, goal="broken", id="a"), TaskSpec(role=ROLE, goal="later", needs=("a",)))
    job = user.jobs.finish(msgspec.structs.replace(user.jobs.spec(), tasks=tasks))
    user.assert_state(job, "later", "stopped", "Drop")
    row = user.places(job, "broken")["result"]
    assert "Retry “broken”, and then run the goals that need it?" in questions(row)
    user.failing.clear()
    user.click(row, "Retry")
    user.assert_state(job, "later", "ready", "Drop")


def test_dropping_a_failed_follow_up_spares_the_earlier_work(user):
    job = user.jobs.run("good")
    user.jobs.tell(goal_ids(job)["good"], "broken")
    user.assert_state(job, "good", "failed", "Retry", "Drop")
    row = user.places(job, "good")["result"]
    assert questions(row) == ["“good”: drop the follow-up?"]
    user.click(row, "Drop")
    user.assert_state(job, "good", "ready", "Drop")
