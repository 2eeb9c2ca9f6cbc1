"""How commands start a fleet on demand, and what a signal does to their job."""

import asyncio
import shutil
import signal
from contextlib import ExitStack, nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest
import typer
from msgspec.structs import replace
from redis.exceptions import ConnectionError as RedisConnectionError

from codeconvoy.orchestrator.client import steering
from codeconvoy.orchestrator.client.tickets.intake import PollReport
from codeconvoy.orchestrator.fleet.addresses import FLEET_FILE, ON_DEMAND_LOCK, Connection, connection_file
from codeconvoy.orchestrator.fleet.file_locks import lock
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local import job_fleet, reservations
from codeconvoy.orchestrator.hosting.local.fingerprints import VERSION
from codeconvoy.orchestrator.hosting.local.job_fleet import (
    FleetKind,
    fleet_for_job,
    resumed_jobs,
)
from codeconvoy.orchestrator.hosting.local.life_cycle import LocalFleet
from codeconvoy.orchestrator.job_file.loading import roles_asked, spec_of_goals
from codeconvoy.orchestrator.ui.cli import interrupts
from codeconvoy.orchestrator.ui.cli.commands import down
from codeconvoy.orchestrator.ui.cli.interrupts import attend, interruptible
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted, open_job_lines
from codeconvoy.orchestrator.ui.cli.run.tickets import TicketsCommand
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec
from tests.support.samples.git_repos import git
from tests.support.servers.ports import CLOSED
from tests.support.worlds.job_world import JobWorld, spec

CONNECTION = Connection(kafka=CLOSED, redis=f"redis://{CLOSED}", prefix="p", partitions=1)


@pytest.fixture
def settings(tmp_path):
    return load_settings(data=tmp_path, kafka=CLOSED)


def test_a_standing_fleet_is_used(settings):
    with connection_file(settings.data, CONNECTION), fleet_for_job(settings, ["codex"], 0, print) as kind:
        assert kind is FleetKind.STANDING


def test_busy_workers_of_another_version_refuse_a_job_from_a_terminal(settings, monkeypatch):
    grant = reservations.FleetGrant(frozenset(), outdated=frozenset({"PATH", VERSION}))
    monkeypatch.setattr(job_fleet, "reserve", lambda *_, **__: nullcontext(grant))
    with pytest.raises(Unavailable, match=VERSION), fleet_for_job(settings, [], 0, print, lingers=True):
        pass


def test_a_command_that_only_reads_starts_no_fleet_without_a_history(settings):
    with reservations.reserve_stored(settings, pytest.fail, writes=False, lingers=True) as grant:
        assert grant is None
        assert not list(settings.data.iterdir())


def test_a_fleet_that_is_stopping_gets_no_job(settings, monkeypatch):
    # The wait reads no clock, but counts its pauses. Here each one is long, and passes at once.
    monkeypatch.setattr(reservations, "_POLL_SECONDS", 10)
    monkeypatch.setattr(reservations, "select", Mock(poll=lambda: Mock(poll=lambda milliseconds: [])))
    with connection_file(settings.data, CONNECTION), (settings.data / ON_DEMAND_LOCK).open("wb") as held:
        assert lock(held)
        with pytest.raises(Unavailable, match="not ready after 600 s"), fleet_for_job(settings, [], 0, print):
            pass


@pytest.mark.parametrize(
    ("script", "kind", "message"),
    [
        ("echo 'Out of memory'; exit 1", Unavailable, "Out of memory. See"),
        (
            'mv "${0%/*}/noted" "${0%/*}/logs/own-fleet.failure"; echo Bye; exit 2',
            BadInput,
            "data: old. Migrate$",
        ),
    ],
)
def test_a_fleet_that_does_not_start_is_reported_with_its_reason(
    settings, monkeypatch, script, kind, message
):
    (settings.data / "logs").mkdir(exist_ok=True)
    with pytest.raises(BadInput), reservations.noting_failure(settings.data):
        raise BadInput("data", "old", "Migrate")
    # One copy is left from an earlier start, and must not be reported.
    shutil.copy(settings.data / "logs" / "own-fleet.failure", settings.data / "noted")
    program = settings.data / "python"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    monkeypatch.setattr(reservations, "PROGRAM", (str(program),))
    with pytest.raises(kind, match=message), fleet_for_job(settings, [], 0, print):
        pass


def test_only_jobs_that_will_spend_again_are_announced(tmp_path):
    git(tmp_path, "init")
    codex, aider = (spec_of_goals(tmp_path, ["goal"], [role]) for role in ("codex", "aider"))
    jobs = [
        JobState(job_id="open", spec=codex),
        JobState(job_id="of-another-role", spec=aider),
        JobState(job_id="cancelled", spec=codex, ends_as=JobStatus.CANCELLED),
    ]
    [line] = resumed_jobs(jobs, ["codex"])
    assert line.endswith("convoy cancel open")
    _, line = resumed_jobs(jobs, ["codex"], ["aider"])
    assert line.endswith("needs role aider, and may cost money.\nCancel it: convoy cancel of-another-role")


def test_a_job_at_work_for_a_group_is_announced_without_the_advice_to_cancel():
    job = JobWorld(spec(group=GroupSpec(name="backlog"))).state
    job = replace(job, membership=replace(job.membership, is_waiting=False))
    [line] = resumed_jobs([job], roles_asked(job.spec))
    assert line.endswith("convoy status backlog")


def test_a_job_is_announced_if_only_one_of_its_roles_has_no_worker_yet(tmp_path):
    git(tmp_path, "init")
    job = JobState(job_id="open", spec=spec_of_goals(tmp_path, ["a", "b"], ["codex", "aider"]))
    [line] = resumed_jobs([job], [], ["aider", "claude"])
    assert "if an earlier goal or a pull request needs role aider, and" in line


@pytest.mark.parametrize("error", [asyncio.CancelledError, RedisConnectionError])
def test_a_job_of_a_standing_fleet_can_be_watched_again(monkeypatch, capsys, error):
    monkeypatch.setenv("CONVOY_REDIS", CONNECTION.redis)
    with pytest.raises(error), interruptible("j-1"):
        raise error
    assert "convoy watch j-1" in capsys.readouterr().err


def test_only_a_killed_local_fleet_ends_a_watch_with_the_error_of_redis(monkeypatch, capsys, settings):
    local = settings.model_copy(update={"redis": ""})
    monkeypatch.setattr(interrupts, "terminal_control", lambda: Mock(settings=local))
    with pytest.raises(typer.Exit) as raised, interruptible("j-1"):
        raise RedisConnectionError
    assert (raised.value.exit_code, capsys.readouterr().err) == (
        1,
        f"{Interrupted.STOPPED.describe('j-1')}\n",
    )
    (settings.data / FLEET_FILE).touch()
    with pytest.raises(RedisConnectionError), interruptible("j-1"):
        raise RedisConnectionError


def interrupt(monkeypatch, first, second):
    """Attend a job with one signal during its submission, and another during its cancellation."""
    ended = asyncio.Event()
    job = JobState(job_id="j-1", status=JobStatus.CANCELLED)

    async def submit():
        signal.raise_signal(first)
        return "j-1"

    async def cancel(*_):
        signal.raise_signal(second)
        if second != signal.SIGINT:
            ended.set()

    async def watch(_):
        await ended.wait()
        return job

    async def read(_):
        return job

    monkeypatch.setattr(steering, "cancel", cancel)
    fleet = Mock(jobs=lambda: SimpleNamespace(job=read))
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    try:
        asyncio.run(attend(fleet, submit(), watch, Interrupted.IS_KEPT, watch))
    finally:
        signal.signal(signal.SIGHUP, before)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_a_signal_cancels_the_job_and_names_the_command_that_continues(monkeypatch, capsys, number):
    with pytest.raises(typer.Exit) as raised:
        interrupt(monkeypatch, number, signal.SIGHUP)
    assert raised.value.exit_code == 128 + number
    assert "until you run: convoy retry j-1" in capsys.readouterr().err


@pytest.mark.parametrize("error", [RedisConnectionError(), Unavailable("Redis", "it is gone", "Start it")])
def test_a_job_whose_fleet_stops_first_names_the_command_that_continues(monkeypatch, capsys, error):
    monkeypatch.setattr(steering.Steering, "interrupt", AsyncMock(side_effect=error))
    with pytest.raises(typer.Exit):
        interrupt(monkeypatch, signal.SIGHUP, signal.SIGHUP)
    assert "Or continue it: convoy retry j-1" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("number", "notice"), [(signal.SIGINT, "convoy retry"), (signal.SIGTERM, "still waits")]
)
def test_only_ctrl_c_cancels_a_job_that_waits_for_a_person(monkeypatch, capsys, number, notice):
    monkeypatch.setattr(interrupts, "awaits_person", bool)
    with pytest.raises(typer.Exit):
        interrupt(monkeypatch, number, signal.SIGHUP)
    assert notice in capsys.readouterr().err


def test_down_cancels_no_job_of_a_group_and_does_not_advise_that(monkeypatch):
    alone = JobWorld(spec()).state
    members = [replace(JobWorld(spec(group=GroupSpec(name="backlog"))).state, job_id=key) for key in "12"]
    jobs = AsyncMock(**{"recent.return_value": [alone, *members]})
    monkeypatch.setattr(down, "cancel_and_wait", cancel := AsyncMock(return_value=True))
    paused, kept = asyncio.run(down._cancel_jobs(Mock(jobs=lambda: jobs), roles_asked(alone.spec)))
    assert [call.args[1] for call in cancel.call_args_list] == [alone.job_id]
    assert paused.endswith("convoy status backlog")
    assert kept.endswith(f"convoy retry {alone.job_id}")
    assert open_job_lines([*members, alone]) == [paused, Interrupted.UNFINISHED.describe(alone.job_id)]


def test_only_a_second_request_to_stop_cuts_the_drain_short(settings):
    fleet = LocalFleet(settings, CONNECTION)
    fleet.stopping.set()  # as by SIGHUP
    fleet.stop()
    assert not fleet._skip_grace.is_set()
    fleet.stop()
    assert fleet._skip_grace.is_set()


def test_an_intake_ends_with_its_fleet_on_demand(settings):
    command = MagicMock(_control=Mock(settings=settings))
    with ExitStack() as fleet:
        fleet.enter_context(connection_file(settings.data, CONNECTION))
        assert lock(fleet.enter_context((settings.data / ON_DEMAND_LOCK).open("wb")))
        intake = Mock(repositories=(), poll=AsyncMock(side_effect=[PollReport(), PollReport()]))
        monitor = Mock(record=lambda *_: intake.poll.call_count == 2 and fleet.close())
        with pytest.raises(Unavailable, match="run this command again"):
            asyncio.run(TicketsCommand._keep_polling(command, Mock(), intake, 0, monitor, has_metrics=False))
    assert intake.poll.call_count == 2


def test_a_second_ctrl_c_ends_the_wait(monkeypatch, capsys):
    with pytest.raises(KeyboardInterrupt):
        interrupt(monkeypatch, signal.SIGINT, signal.SIGINT)
    assert "Publish it: convoy cancel j-1" in capsys.readouterr().err
