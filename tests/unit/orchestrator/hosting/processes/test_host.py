"""Runs components that fail in one process: each is restarted by itself, and all drain in order."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import pytest

from codeconvoy.orchestrator.fleet.logs import COMPONENT
from codeconvoy.orchestrator.hosting.processes.components import Component, Engine, run_all
from codeconvoy.orchestrator.hosting.processes.host import Host
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.runtime.engine.health import Health
from tests.support.waits import WAIT_SECONDS

QUICK = (0.001, 0.01)
NO_KEY = BadInput("roles.isort.key", "no key is set", "Set ISORT_API_KEY")


@dataclass
class Part:
    """A component that does as it is told, and what happened to it."""

    name: str
    said: list[str]
    stage: int = 0
    start_failures: list[Exception] = field(default_factory=list)
    """Raised by its first starts."""
    fails: asyncio.Event = field(default_factory=asyncio.Event)
    """Set: its engine fails."""
    runs: asyncio.Event = field(default_factory=asyncio.Event)
    health: Health = field(default_factory=lambda: Health(lambda: 0.0))

    @property
    def component(self) -> Component:
        return Component(self.name, self.stage, {self.name: self.health}, self.start)

    async def start(self) -> Engine:
        if self.start_failures:
            raise self.start_failures.pop(0)
        return self.run

    async def run(self, stop: asyncio.Event) -> None:
        self.said.append(f"{COMPONENT.get()} runs")
        self.runs.set()
        stopping = asyncio.create_task(stop.wait())
        failing = asyncio.create_task(self.fails.wait())
        await asyncio.wait([stopping, failing], return_when=asyncio.FIRST_COMPLETED)
        self.runs.clear()
        if self.fails.is_set():
            self.fails.clear()
            raise RuntimeError(f"{self.name} has the password sesame")
        self.said.append(f"{COMPONENT.get()} drained")


def hosting(parts: list[Part], body: Callable[[], Awaitable[None]]) -> None:
    """Run the parts in one process while `body` runs, then drain them."""

    async def run() -> None:
        stop = asyncio.Event()
        host = Host([part.component for part in parts], lambda text: text.replace("sesame", "***"), QUICK)
        async with asyncio.timeout(WAIT_SECONDS):
            await host.start()
            running = asyncio.create_task(host.run(stop))
            done, _ = await asyncio.wait(
                [running, asyncio.ensure_future(body())], return_when=asyncio.FIRST_COMPLETED
            )
            stop.set()
            await running
            for each in done:
                each.result()

    asyncio.run(run())


def test_a_component_that_fails_is_restarted_and_the_others_go_on(caplog: pytest.LogCaptureFixture) -> None:
    said: list[str] = []
    detector = Part("detector", said)
    isort = Part("isort", said)
    problems: set[str] = set()

    async def body() -> None:
        await isort.runs.wait()
        while said.count("detector runs") < 4:
            if detector.runs.is_set():
                detector.fails.set()
            await asyncio.sleep(0)
            problems.update(detector.health.problems())

    with caplog.at_level(logging.ERROR):
        hosting([detector, isort], body)
    assert said.count("isort runs") == 1
    assert problems == {"failed: RuntimeError: detector has the password ***"}
    assert not detector.health.problems()
    assert "detector failed, restarting in 0.0 s: RuntimeError" in caplog.text


def test_a_component_that_cannot_start_names_its_cause_and_is_tried_again() -> None:
    said: list[str] = []
    isort = Part("isort", said, start_failures=[NO_KEY] * 4)
    problems: set[str] = set()

    async def body() -> None:
        while not isort.runs.is_set():
            problems.update(isort.health.problems())
            await asyncio.sleep(0)

    # The one that fails comes first: nothing else has run by then.
    hosting([isort, Part("git", said)], body)
    assert problems == {f"failed: {NO_KEY}"}
    assert said.count("git runs") == 1


def test_a_process_whose_last_component_fails_ends_with_its_error() -> None:
    async def forever() -> None:
        await asyncio.Event().wait()

    with pytest.raises(BadInput, match="no key is set"):
        hosting([Part("isort", [], start_failures=[NO_KEY])], forever)
    failing = Part("isort", [])
    failing.fails.set()
    with pytest.raises(RuntimeError, match="sesame"):
        hosting([failing], forever)


def test_components_drain_stage_by_stage() -> None:
    said: list[str] = []
    parts = [Part("projector", said, 3), Part("detector", said, 1), Part("isort", said), Part("git", said)]

    async def body() -> None:
        for part in parts:
            await part.runs.wait()

    hosting(parts, body)
    assert set(said[4:6]) == {"isort drained", "git drained"}
    assert said[6:] == ["detector drained", "projector drained"]


def test_an_engine_that_fails_ends_only_when_the_others_of_its_component_have() -> None:
    said: list[str] = []

    async def fails(stop: asyncio.Event) -> None:
        raise Unavailable("Redis", "it is away", "Start it")

    async def drains(stop: asyncio.Event) -> None:
        await stop.wait()
        await asyncio.sleep(0)
        said.append("drained")

    with pytest.raises(Unavailable):
        asyncio.run(run_all([fails, drains], asyncio.Event()))
    assert said == ["drained"]
