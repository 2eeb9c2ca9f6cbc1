"""Follows the logs of a fleet: which rounds of tasks have a stored result, and which were answered.

A call of an agent is paid for once: when its result is stored nobody makes it again.
"""

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass
from itertools import pairwise
from typing import Self

from confluent_kafka import Consumer, TopicPartition

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job_facts import JobFact, RoundAnswered
from codeconvoy.schemas.proposals import StoredResult
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.kafka.client import reader_settings
from tests.support.agents.gated_agent import Call

Round = tuple[str, int]
"""A task's id, and which round of it."""
_BATCH = 500
_LOOK_SECONDS = 0.05


@dataclass(frozen=True)
class Stored:
    """A result of a round of a task, once it is on the log."""

    agent_id: str
    seen: int
    """Nanoseconds of the monotonic clock: it was there by then."""


_BETWEEN_NS = 3 * 10**9
"""A worker looks for a result, reads the files, and starts its agent. A worker that was stopped may go on and
store its result in between. Whoever ignored results would call again after a session's end, 4.5 s later."""


class Ledger:
    """Follows a fleet's results and jobs on a thread of its own while its context is open."""

    def __init__(self, kafka: str, topics: Topics) -> None:
        self._codec = Codec.create()
        self._results = topics.results
        self._partitions = [
            TopicPartition(topic, number, 0)
            for topic in (topics.results, topics.jobs)
            for number in range(topics.partitions)
        ]
        self._consumer = Consumer(reader_settings({"bootstrap.servers": kafka}))
        self._stored: dict[Round, list[Stored]] = defaultdict(list)
        self._answered: set[Round] = set()
        self._failure: Exception | None = None
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._follow, name="ledger", daemon=True)

    def __enter__(self) -> Self:
        self._consumer.assign(self._partitions)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()
        self._consumer.close()

    def stored(self) -> Mapping[Round, list[Stored]]:
        """The results so far."""
        self._check()
        return {key: list(results) for key, results in list(self._stored.items())}

    def answered(self) -> frozenset[Round]:
        """The rounds that were answered so far."""
        self._check()
        return frozenset(self._answered)

    def _check(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _follow(self) -> None:
        try:
            while not self._over.is_set():
                for message in self._consumer.consume(_BATCH, _LOOK_SECONDS):
                    if message.error() is None:
                        self._take(message.topic() or "", message.value() or b"")
        except Exception as error:  # noqa: BLE001 - raised to whoever asks
            self._failure = error

    def _take(self, topic: str, value: bytes) -> None:
        if topic == self._results:
            made = self._codec.decode(value, StoredResult).proposal
            self._stored[made.task_id, made.round].append(Stored(made.source, time.monotonic_ns()))
            return
        fact = self._codec.decode(value, JobFact).payload
        if isinstance(fact, RoundAnswered):
            self._answered.add((fact.task_id, fact.round))


def by_round(calls: Iterable[Call]) -> Mapping[Round, list[Call]]:
    """The calls of each round of a task, in order."""
    found: dict[Round, list[Call]] = defaultdict(list)
    for call in sorted(calls, key=lambda call: call.began):
        found[call.task_id, call.round].append(call)
    return found


def wrong(
    calls: Iterable[Call],
    stored: Mapping[Round, list[Stored]],
    crashed: Set[int],
    agent_of: Callable[[int], str],
) -> list[str]:
    """Calls that were made in vain: again although there was a result, or although the worker was well; and
    results that are missing, or that nobody can have made.

    Args:
        calls: of tasks that have ended.
        stored: the results of each round.
        crashed: process ids of workers that were killed or stopped, or that could not reach the broker.
        agent_of: the agent's id that a worker of this process id has; empty if that is not known any more.
    """
    found = []
    for (task, round_), made in by_round(calls).items():
        name = f"{made[0].role} {made[0].path} {task} round {round_}"
        results = stored.get((task, round_), [])
        if not results:
            found.append(f"{name}: no result was stored")
            continue
        if late := [call for call in made if call.began > results[0].seen + _BETWEEN_NS]:
            found.append(f"{name}: called {len(late)} times after its result was stored")
        # A worker that was stopped between its look for a result and its call may well make the last one.
        if idle := [pair for pair in pairwise(made) if not crashed & {call.worker for call in pair}]:
            found.append(f"{name}: called again though its workers were well: {idle}")
        callers = {agent_of(call.worker) for call in made}
        strange = {result.agent_id for result in results} - callers
        if strange and "" not in callers:
            found.append(f"{name}: has results of {sorted(strange)}, called by {sorted(callers)}")
        if len(results) > 1 and not any(call.worker in crashed for call in made):
            found.append(f"{name}: {len(results)} results were stored")
    return found
