"""A failure ends its round, moves its task or delays it, depending on its type and on the other workers."""

import shutil

import pytest

from codeconvoy.schemas.errors import (
    AgentError,
    CacheEmptied,
    DiskFull,
    GitUnavailable,
    NoSandbox,
    Outage,
    Relocated,
    Unavailable,
)
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.relocation import FailedTry, Relocation, relocatable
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
