"""The Python client, on a standing fleet and a repository that is not the working directory."""

import asyncio
import json
import signal
import threading

import pytest

from codeconvoy.orchestrator.client import AsyncClient, BadInput, Client, GoalState, JobStatus
from codeconvoy.orchestrator.hosting.local import job_fleet
from tests.support.processes.handed_work import ASKING, STUCK, git, project, script_fleet, use_environment
from tests.support.waits import WAIT_SECONDS


@pytest.fixture(scope="module")
def fleet(kafka, redis_server, tmp_path_factory):
    with script_fleet(kafka, redis_server, tmp_path_factory) as fleet:
        yield fleet


@pytest.fixture
def repo(fleet, tmp_path, monkeypatch):
    use_environment(monkeypatch, fleet.environment)
    return project(tmp_path / "shop", **{"a.txt": b"TODO\n", "b.txt": b"TODO\n"})


def test_a_question_is_answered_by_a_follow_up_and_nothing_is_printed(repo, capfd, monkeypatch):
    handlers = []
    notes = []
    monkeypatch.setattr(signal, "signal", lambda *arguments: handlers.append(arguments))
    (repo / "draft.txt").write_text("mine")
    convoy = Client(repo, on_note=notes.append)
    job = convoy.start(ASKING, key=repo.parent.name)
    assert convoy.start(ASKING, key=repo.parent.name) == job
    *_, last = convoy.events(job)
    [question] = last.job.questions
    assert last.job.has_ended
    assert not last.job.has_succeeded
    assert "Which database?" in question.text

    result = convoy.wait(convoy.tell(question.task_id, "PostgreSQL"), WAIT_SECONDS)
    assert result.has_succeeded
    assert result.job_id != job
    assert result.files == ("db.txt",)
    assert git(repo, "show", f"{result.branch}:db.txt") == "pg\n"
    assert b"+pg\n" in convoy.diff(job).patch
    assert convoy.why("db.txt", 1, job).change.job_id == result.job_id
    assert convoy.jobs()[0].job_id == result.job_id
    assert any("draft.txt" in note for note in notes)
    assert (capfd.readouterr(), handlers) == (("", ""), [])


def test_a_job_file_is_cancelled_and_retried_with_a_rule(repo):
    job_file = {"repository": ".", "tasks": [{"role": "script", "goal": STUCK}]}
    (repo / "job.yaml").write_text(json.dumps(job_file | {"pipeline": {"review": [], "test": []}}))

    async def scenario():
        convoy = AsyncClient(repo)
        job = await convoy.start_file("job.yaml")
        async for event in convoy.events(job):
            if event.goal and event.goal.state is GoalState.WORKING:
                break
        assert not (await convoy.wait(job, timeout=0)).has_ended
        with pytest.raises(BadInput, match="keeps its budget"):
            await convoy.retry(job, budget=9)
        assert await convoy.tell(job, "Go on") == job
        assert (await convoy.cancel(job)).status is JobStatus.CANCELLED
        return await convoy.wait(await convoy.retry(job), WAIT_SECONDS)

    result = asyncio.run(scenario())
    assert result.has_succeeded
    assert git(repo, "show", f"{result.branch}:late.txt") == "late\n"


def test_a_start_that_is_cancelled_while_the_fleet_starts_submits_nothing(repo, monkeypatch):
    is_starting = threading.Event()
    is_up = threading.Event()

    def start_slowly(*arguments):
        is_starting.set()
        is_up.wait(WAIT_SECONDS)

    async def scenario():
        start = asyncio.create_task(AsyncClient(repo).start("Never wanted"))
        await asyncio.to_thread(is_starting.wait, WAIT_SECONDS)
        start.cancel()
        await asyncio.wait([start])
        is_up.set()

    monkeypatch.setattr(job_fleet, "_report_capacity", start_slowly)
    asyncio.run(scenario())  # which waits for the threads that work
    Client(repo).wait(Client(repo).start("One"), WAIT_SECONDS)
    assert "Never wanted" not in [job.title for job in Client(repo).jobs()]


def test_a_campaign(repo):
    convoy = Client(repo)
    job = convoy.start("RUN sed -i s/TODO/done/ a.txt b.txt", until="grep -n TODO a.txt b.txt")
    result = convoy.wait(job, WAIT_SECONDS)
    assert result.has_succeeded
    assert (result.campaign.start, result.campaign.left) == (2, 0)
    assert git(repo, "show", f"{result.branch}:b.txt") == "done\n"


@pytest.mark.parametrize(
    ("goals", "options", "reason"),
    [
        ((), {}, "there is none"),
        ((" ",), {}, "is empty"),
        ((["One", "Two"],), {}, "is not a text"),
        (("One",), {"agent": ()}, "no agent is named"),
        (("One",), {"agent": "nobody"}, "nobody"),
        (("One",), {"budget": -1}, "budget"),
        (("One", "Two"), {"until": "true"}, "a campaign has one goal"),
    ],
)
def test_bad_input_starts_nothing(repo, goals, options, reason):
    convoy = Client(repo)
    before = len(convoy.jobs())
    with pytest.raises(BadInput, match=reason):
        convoy.start(*goals, **options)
    assert len(convoy.jobs()) == before
