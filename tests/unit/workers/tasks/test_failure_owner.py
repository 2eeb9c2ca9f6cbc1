"""A failure ends its round, moves its task or delays it, depending on its type and on the other workers."""

import shutil
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import (
    AccessDenied,
    AgentError,
    BadInput,
    CacheEmptied,
    DiskFull,
    GitUnavailable,
    NoSandbox,
    Outage,
    Relocated,
    Unavailable,
)
from codeconvoy.schemas.tasks import EditWork, ImportWork
from codeconvoy.workers.consumers.git_worker import executor
from codeconvoy.workers.forge.api import ForgeRefusal
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.machine.relocation import FailedTry, Relocation, relocatable
from codeconvoy.workers.tasks.task_handler import TaskHandler
from tests.support.models.scripted_provider import virtually
from tests.support.worlds.task_world import JsonCodec, TaskWorld, a_task, task_record


def outcome_of(error, relocation, emptied_cache=None):
    """Return the record of a task that raises this error, or the type of the error that delays it."""

    class Failing:
        async def execute(self, task):
            if emptied_cache:
                shutil.rmtree(emptied_cache)
                (emptied_cache / "checkouts").mkdir(parents=True)  # as the next task does
            raise error

    async def run():
        world = TaskWorld({"a": b"1"})
        handler = TaskHandler(Failing(), JsonCodec(), world.log, world.log, world.writer, cache=emptied_cache)
        try:
            with relocatable(relocation):
                [output] = await handler.handle(task_record(a_task(EditWork())))
        except Unavailable as delay:
            return type(delay)
        return output.value

    return virtually(run)


def beside_another():
    return Relocation(other_workers=lambda: ["other"])


@pytest.mark.parametrize("error", [NoSandbox("none", "Install it"), GitUnavailable("any", "gone", "Look")])
def test_what_cannot_start_moves_and_then_fails_with_the_hosts(error):
    assert outcome_of(error, beside_another()) is Relocated
    last = Relocation([FailedTry("other", "host-1", "", 1)], lambda: ["other"], instance="host-2")
    assert b"Tried on: host-1, host-2" in outcome_of(error, last)


@pytest.mark.parametrize("error", [Outage("index", "down", "Wait"), DiskFull("full")])
def test_what_may_be_an_outage_moves_and_then_waits(error):
    assert outcome_of(error, beside_another()) is Relocated
    assert outcome_of(error, Relocation()) is type(error)


def test_failures_of_the_work_and_of_the_fleet_stay():
    assert b"not found" in outcome_of(AgentError("not found"), beside_another())
    assert outcome_of(Unavailable("github-models", "down", "Wait"), beside_another()) is Unavailable


@pytest.mark.parametrize("error", [AgentError("no"), KeyError("blob"), FileNotFoundError()])
def test_any_failure_is_repeated_if_the_cache_was_emptied(error, tmp_path):
    assert outcome_of(error, Relocation(), tmp_path / "cache") is CacheEmptied


def test_a_refused_token_moves_its_task_and_other_bad_input_does_not():
    refusal = ForgeRefusal(401, "bad credentials", "Renew the token")
    assert outcome_of(refusal, beside_another()) is Relocated
    assert b"Renew the token" in outcome_of(refusal, Relocation())
    assert b"no such ref" in outcome_of(BadInput("ref", "no such ref", "Correct it"), beside_another())


def test_an_import_moves_if_the_git_host_denies_access(tmp_path, monkeypatch):
    monkeypatch.setattr(executor, "import_files", AsyncMock(side_effect=AccessDenied("wrong password")))
    work = ImportWork(repository="/r", ref="main", branch="result", check="", files=(), exclude=(), paths=())

    async def run():
        world = TaskWorld({"a": b"1"})
        access = SimpleNamespace(workspaces=world.log, cache=tmp_path, allowed=AllowedPlaces())
        worker = world.handler(executor.GitTasks(access))
        with relocatable(beside_another()), pytest.raises(Relocated):
            await worker.handle(task_record(a_task(work)))
        [void] = await worker.handle(task_record(a_task(work)))
        assert b"wrong password" in void.value

    virtually(run)
