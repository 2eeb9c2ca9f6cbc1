"""What the user learns when a job ends or needs a person."""

import asyncio
import json
import os
import sys
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.ui.cli import notifications
from codeconvoy.orchestrator.ui.cli.notifications import Notifier, notifications_of, run_command
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.budget import Amounts, Ceilings
from codeconvoy.schemas.job.state import JobState, Tally, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import Closing, ConversationState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import Budget, JobSpec
from codeconvoy.schemas.parts.messages import AgentQuestion
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.tasks import EditWork, PublishWork, Task
from codeconvoy.workers.job_projection.protocol import RECENT_JOBS
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.safeguards.budget_scopes import ANYTHING, refusal, scopes_of
from tests.support.fakes.jobs import projection_of

SPEC = JobSpec(repository="/r", workspace="w", goal="g")


def job_with(status, work=None, **fields):
    task = Task(
        task_id="t", job_id="j", workspace="w", role="r", path="", goal="g", round=1, work=work or EditWork()
    )
    state = TaskState(task=task, unit="", status=status, **fields)
    return JobState(job_id="j", spec=SPEC, tasks=PersistentMap({"t": state}), facts=1)


ASKING = job_with(
    TaskStatus.ASKING, conversation=ConversationState(question=AgentQuestion(number=1, text="$(touch x)?"))
)
FAILED = replace(ASKING, status=JobStatus.FAILED, facts=3)


def notify(tmp_path, *observers):
    """Show each observer its states of a job, and return what the command has got."""
    claimed = set()

    async def claim(name, value, **options):
        is_first = name not in claimed
        claimed.add(name)
        return is_first

    async def run():
        fleet = SimpleNamespace(redis=SimpleNamespace(set=claim), redis_prefix="p", redact=str)
        for states in observers:
            notifier = Notifier(fleet, {**os.environ, "HOME": str(tmp_path), "CONVOY_NOTIFY": "cat >> got"})
            for state in states:
                notifier.update(state)
            await notifier.finish()

    (tmp_path / "got").touch()
    asyncio.run(run())
    return [json.loads(line) for line in (tmp_path / "got").read_text().splitlines()]


def test_each_event_runs_the_command_once_and_rings_at_each_terminal(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setattr(notifications, "read_ended_result", AsyncMock(return_value=None))
    states = (ASKING, replace(ASKING, facts=2), FAILED)
    question, end = notify(tmp_path, states, states)
    assert (question["event"], question["message"]) == ("question", "Job j asks: $(touch x)?")
    assert (end["event"], end["job"]["status"], end["commands"]) == ("ended", "failed", ["convoy retry j"])
    assert capsys.readouterr().err == "\a" * 4


def test_a_look_at_a_job_that_has_ended_earlier_is_no_event(tmp_path):
    assert notify(tmp_path, [FAILED]) == []


def test_a_conflict_needs_a_person_and_a_running_task_does_not():
    assert [one.event for one in notifications_of(job_with(TaskStatus.HUMAN))] == ["conflict"]
    assert not list(notifications_of(job_with(TaskStatus.DISPATCHED)))


def test_a_command_that_fails_or_hangs_is_reported(clock):
    assert asyncio.run(run_command("cat; exit 3", b"why", os.environ)).endswith("exit status 3: why")
    hanging = run_command("sleep 500", b"", os.environ)
    assert "was stopped" in asyncio.run(clock.expiring(notifications.COMMAND_SECONDS, hanging))


@pytest.mark.parametrize(
    ("status", "publishing", "commands"),
    [
        (JobStatus.SUCCEEDED, TaskStatus.DONE, []),
        (JobStatus.RUNNING, TaskStatus.FAILED, []),
        (JobStatus.FAILED, TaskStatus.DONE, ["convoy retry j"]),
        (JobStatus.TIMED_OUT, TaskStatus.FAILED, ["convoy retry j", "convoy publish j"]),
        (JobStatus.BUDGET_EXHAUSTED, TaskStatus.DONE, ["convoy retry j --budget DOLLARS"]),
    ],
)
def test_each_end_names_the_commands_for_its_work(status, publishing, commands):
    job = replace(job_with(publishing, PublishWork()), status=status, tally=Tally(changes=1))
    assert job_json(JobView(job), 0)["commands"] == commands


@pytest.mark.parametrize(("ceiling", "option"), [(5, ""), (0, " --budget DOLLARS")])
def test_a_larger_budget_is_advised_only_if_it_helps(ceiling, option):
    origin = Origin("w", "j", "t", 1, Budget(usd=20), ceilings=Ceilings(job_usd=ceiling))
    closing = Closing(ceiling=refusal(scopes_of(origin, 0)[0], Amounts(), ANYTHING, 0).ceiling)
    job = replace(
        job_with(TaskStatus.DONE, PublishWork()), status=JobStatus.BUDGET_EXHAUSTED, closing=closing
    )
    assert job_json(JobView(job), 0)["commands"] == [f"convoy retry j{option}"]


def test_a_fleet_notifies_of_every_end_if_many_jobs_end_at_once(monkeypatch):
    job_ids = {f"j{number}" for number in range(RECENT_JOBS + 1)}
    stop = asyncio.Event()
    ended = set()
    projections = [
        asyncio.run(projection_of(*(replace(state, job_id=job_id) for job_id in job_ids)))
        for state in (JobState(job_id="", facts=1), JobState(job_id="", facts=2, status=JobStatus.FAILED))
    ]

    def next_projection():
        if len(projections) == 1:
            stop.set()
        return projections.pop(0)

    async def send(self, notification, job):
        ended.add(job.job_id)

    monkeypatch.setenv("CONVOY_NOTIFY", "true")
    monkeypatch.setattr(notifications, "FLEET_POLL_SECONDS", 0)
    monkeypatch.setattr(Notifier, "_send", send)
    asyncio.run(notifications.follow_all(SimpleNamespace(jobs=next_projection), 0, stop))
    assert ended == job_ids
