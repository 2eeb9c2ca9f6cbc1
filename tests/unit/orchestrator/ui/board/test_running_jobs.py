"""What a person does while a job still runs: apply its ready goals, and correct a resolution."""

import html
import re
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from codeconvoy.orchestrator.actions.continuing.tell import tell
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.actions import resolve_conflict
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.pages import conflict as conflict_page
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.ui.cli.live.actions import Actions
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_spec import HumanSpec
from codeconvoy.schemas.results import Asked
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.board_visits import visit
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.extended

LIST = "first\n2\n3\n4\n5\nlast\n"
WAITS = HumanSpec(wait_for_answers=True)


def agent(task, request, files):
    if request == "ask":
        return Asked(question="What?")
    old, new = request.split()
    return {"list": files["list"].replace(old, new)}


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"list": LIST.encode()})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, "! grep BROKEN list") as running:
        yield running


def wait_for(jobs, job_id, *statuses):
    """Return the job once its goals have these statuses."""

    async def has_them():
        job = await jobs.fleet.jobs().job(job_id)
        return job and sorted(state.status for state in job.tasks.values() if state.unit) == sorted(statuses)

    jobs.wait(jobs.memory.until(has_them))
    return jobs.wait(jobs.fleet.jobs().job(job_id))


@pytest.mark.parametrize("fields", [{}, {"check": ""}], ids=["gate", "no check"])
def test_a_ready_goal_is_applied_while_another_waits_and_that_one_follows(jobs, fields):
    job_id = jobs.submit(jobs.spec("first ann", "ask", human=WAITS, **fields))
    job = wait_for(jobs, job_id, TaskStatus.DONE, TaskStatus.ASKING)
    assert "more may follow" in jobs.apply().notes[0]
    assert (jobs.repo / "list").read_text() == LIST.replace("first", "ann")
    jobs.wait(tell(jobs.fleet, goal_ids(job)["ask"], "last bob"))
    assert jobs.wait(jobs.memory.end_of(job_id)).status == "succeeded"
    jobs.apply()
    assert (jobs.repo / "list").read_text() == "ann\n2\n3\n4\n5\nbob\n"
    assert git(jobs.repo, "log", "--no-merges", "--format=%s").count("first ann") == 1


@pytest.mark.parametrize("fields", [{}, {"workspace": "shop"}], ids=["branch", "named workspace"])
def test_the_live_screen_applies_the_ready_goal_that_it_has_offered(jobs, monkeypatch, fields):
    monkeypatch.chdir(jobs.repo)
    job_id = jobs.submit(jobs.spec("first ann", "ask", human=WAITS, **fields))
    wait_for(jobs, job_id, TaskStatus.DONE, TaskStatus.ASKING)
    view = Mock(inbox=jobs.wait(read_inbox(jobs.fleet, jobs.repo)))
    control = MagicMock(steering=lambda _: Mock(fleet=jobs.fleet, settings=Settings(cache=jobs.fleet.cache)))
    actions = Actions(view, control)
    assert actions.can_apply
    actions.apply()
    [dialog] = view.form.open.call_args.args
    assert dialog.label == "Apply 1 goal to main?"
    jobs.wait(dialog.send({}))
    assert (jobs.repo / "list").read_text() == LIST.replace("first", "ann")


def test_nothing_is_applied_of_a_job_that_is_checked_only_at_its_end(jobs):
    job_id = jobs.submit(jobs.spec("first ann", "ask", human=WAITS, gate=False))
    wait_for(jobs, job_id, TaskStatus.DONE, TaskStatus.ASKING)
    with pytest.raises(BadInput, match="still running"):
        jobs.apply()


def test_a_failed_resolution_returns_with_its_output_and_with_what_has_landed_since(jobs, monkeypatch):
    monkeypatch.setattr(JobControl, "resume", resume := AsyncMock())
    strategies = (Strategy.THREE_WAY, Strategy.HUMAN)
    job_id = jobs.submit(jobs.spec("first ann", "first bob", "ask", human=WAITS, strategies=strategies))
    job = wait_for(jobs, job_id, TaskStatus.DONE, TaskStatus.HUMAN, TaskStatus.ASKING)
    monkeypatch.setattr(Visit, "jobs", lambda visit: visit.fleet.jobs().recent(ended=0))
    [task] = [state.task for state in job.tasks.values() if state.status is TaskStatus.HUMAN]
    place = {"workspace": task.workspace, "task": task.task_id}

    def read(**query):
        page = Renderer(str, is_read_only=False).page(visit(jobs, job, conflict_page.show, **place, **query))
        return html.unescape(page), html.unescape(re.search(r"(?s)<textarea.*?>\n(.*?)</textarea>", page)[1])

    def land(text):
        fields = dict(re.findall(r'(?s)name="(version|seen-0)" value="(.*?)">', read()[0]))
        form = Form({name: [value] for name, value in (fields | {"take": "edited", "file-0": text}).items()})
        return visit(jobs, job, lambda visit: resolve_conflict(visit, form), **place)

    refused = land(LIST.replace("first", "both BROKEN"))
    assert refused.is_warning
    assert "both BROKEN" in refused.message
    page, text = read()
    assert re.search("(?s)failed the check.*both BROKEN.*</pre>", page)
    assert text == LIST.replace("first", "both BROKEN")
    assert read(anew=str(task.round + 1))[1].startswith("<<<<<<<")

    jobs.wait(tell(jobs.fleet, goal_ids(job)["ask"], "last cay"))
    wait_for(jobs, job_id, TaskStatus.DONE, TaskStatus.HUMAN, TaskStatus.DONE)
    assert not land(read()[1].replace(" BROKEN", "")).is_warning
    assert resume.call_count == 1
    ended = jobs.wait(jobs.memory.end_of(job_id))
    assert git(jobs.repo, "show", f"{ended.published.branch}:list").split() == [
        "both",
        "2",
        "3",
        "4",
        "5",
        "cay",
    ]
    assert [one.task_id for one in jobs.rounds].count(task.task_id) == 1
