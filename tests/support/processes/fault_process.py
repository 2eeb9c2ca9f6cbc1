"""Runs `convoy` in a process that stops at an exact step.

    Fleet(…, program=trapped(traps))

A trap is a file in TRAPS, set by a test for one process: at this step, for the so-manieth time,
that process sends itself this signal. The program is the product's own; around its agents and around what
it writes there is a look at the trap, and nothing else.
"""

import os
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from pathlib import Path
from signal import Signals, pthread_kill
from threading import get_ident
from typing import Any
from unittest.mock import patch

from codeconvoy.schemas.proposals import ProposalRecord
from codeconvoy.workers.agents.contract import Agent, Answer, Context
from codeconvoy.workers.roles import handlers
from codeconvoy.workers.roles.factory import make_agent
from codeconvoy.workers.runtime.bus.kafka.consumer import KafkaConsumer
from codeconvoy.workers.runtime.bus.kafka.producer import KafkaProducer
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.store.partition_state import RedisStore
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from tests.support.processes.command_line import run_command_line
from tests.support.processes.fleets import Program, forked


class Step(StrEnum):
    """Where a process can be stopped."""

    REPLIED = "replied"
    """The model has answered; nothing of it is on the log."""
    STORED = "stored"
    """The agent's result is on the log, and nothing was proposed."""
    HALVED = "halved"
    """Half of the outputs are on the log."""
    WRITTEN = "written"
    """The outputs are on the log; a worker's offsets, or a fold's state, are not stored."""
    COMMITTED = "committed"
    """All is stored, and the process does not know it yet."""


WRITING = (Step.HALVED, Step.WRITTEN, Step.COMMITTED)
"""Every process comes to these."""


@dataclass(frozen=True)
class Sprung:
    """A trap that has done its work."""

    name: str
    signal: Signals
    pid: int
    at: int
    """Nanoseconds of the monotonic clock."""


class Traps:
    """The test's side: sets traps by the name of a process in its fleet (`ROLE`, `ROLE/1`)."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)

    def set(self, name: str, step: Step, signal: Signals, nth: int = 1) -> None:
        """At the `nth` `step` from now on the process sends itself the signal."""
        file = self._file(name)
        partial = file.with_name(f".{file.name}")
        partial.write_text(f"{step} {nth} {signal.value}")
        partial.rename(file)

    def remove(self, name: str) -> None:
        """Set no trap for this process any more."""
        self._file(name).unlink(missing_ok=True)

    def sprung(self) -> list[Sprung]:
        """Those that have done their work."""
        found = []
        for file in self.directory.glob("sprung-*"):
            process, pid, at = file.name.removeprefix("sprung-").rsplit("-", 2)
            role, _, instance = process.rpartition(".")
            number = instance.removeprefix("test-")
            signal = Signals(int(file.read_text().split()[2]))
            found.append(Sprung(role if number == "0" else f"{role}/{number}", signal, int(pid), int(at)))
        return found

    def _file(self, name: str) -> Path:
        role, _, number = name.partition("/")
        return self.directory / f"{role}.test-{number or 0}"

    def clear(self) -> None:
        """Remove all, set or sprung."""
        for file in self.directory.iterdir():
            file.unlink()


class Trap:
    """The process's side: the trap that is set for it, if one is."""

    def __init__(self, file: Path) -> None:
        self._file = file

    def is_set(self, step: Step) -> bool:
        """Whether it waits for this step."""
        return self._read()[0] == step

    def at(self, step: Step) -> None:
        """The process is at this step: stop here, if it is the one."""
        wanted, left, number = self._read()
        if wanted != step:
            return
        sprung = self._file.with_name(f"sprung-{self._file.name}-{os.getpid()}-{time.monotonic_ns()}")
        try:
            if left > 1:
                with self._file.open("r+") as file:
                    file.write(f"{wanted} {left - 1} {number}")
                    file.truncate()
                return
            self._file.rename(sprung)
        except FileNotFoundError:  # the test has just removed the trap
            return
        # Not to the process: another of its threads would be woken to stop it, while this one goes on.
        pthread_kill(get_ident(), number)

    def _read(self) -> tuple[str, int, int]:
        try:
            wanted, left, number = self._file.read_text().split()
        except FileNotFoundError:
            return "", 0, 0
        return wanted, int(left), int(number)


class TrappedAgent:
    """An agent after whose answers there may be a trap."""

    def __init__(self, agent: Agent, trap: Trap) -> None:
        self._agent = agent
        self._trap = trap

    async def work(self, context: Context) -> Answer:
        """See `Agent`."""
        answer = await self._agent.work(context)
        self._trap.at(Step.REPLIED)
        return answer

    async def close(self) -> None:
        """See `Agent`."""
        await self._agent.close()


def storing(trap: Trap) -> Callable[[ProposalWriter, ProposalRecord], Awaitable[None]]:
    """What stores results, with a trap after each."""
    store = ProposalWriter.store

    async def stored(writer: ProposalWriter, record: ProposalRecord) -> None:
        await store(writer, record)
        trap.at(Step.STORED)

    return stored


def writing(trap: Trap) -> Callable[[KafkaProducer, Sequence[Outgoing]], Awaitable[None]]:
    """What writes records, with a trap among the outputs of an engine."""
    write = KafkaProducer.write

    async def written(producer: KafkaProducer, outputs: Sequence[Outgoing]) -> None:
        # What a task writes by itself goes by the name of its agent, ROLE/INSTANCE.
        if trap.is_set(Step.HALVED) and "/" not in producer.client_id:
            await write(producer, outputs[: (len(outputs) + 1) // 2])
            trap.at(Step.HALVED)
        await write(producer, outputs)

    return written


def committing(trap: Trap, commit: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
    """What stores how far an engine has come, with a trap before and after it."""

    async def committed(*arguments: Any) -> None:
        trap.at(Step.WRITTEN)
        await commit(*arguments)
        trap.at(Step.COMMITTED)

    return committed


def trapped(traps: Traps) -> Program:
    """Starts the processes of a fleet, each with the trap that is set for it."""
    return forked(partial(run_trapped, traps.directory))


def run_trapped(directory: Path) -> None:
    """Run the command line with the trap of its process."""
    is_worker = sys.argv[1] == "worker"
    kind = sys.argv[2] if is_worker else sys.argv[1]
    instance = sys.argv[sys.argv.index("--instance") + 1]
    trap = Trap(directory / f"{kind}.{instance}")

    def make(*given: Any, **named: Any) -> Agent:
        return TrappedAgent(make_agent(*given, **named), trap)

    # A fold has come as far as its state says, a worker as far as its offsets.
    store: type[KafkaConsumer | RedisStore] = KafkaConsumer if is_worker else RedisStore
    with (
        patch.object(handlers, "make_agent", make),
        patch.object(ProposalWriter, "store", storing(trap)),
        patch.object(KafkaProducer, "write", writing(trap)),
        patch.object(store, "commit", committing(trap, store.commit)),
    ):
        run_command_line()
