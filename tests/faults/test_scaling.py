"""Workers join and stop, and Redis fails over, while Codex works. See `cluster` for the checks at the end."""

import signal
import threading
from pathlib import Path

import pytest

from tests.support.processes.cluster import SLOTS, WAIT_SECONDS, Cluster, cluster
from tests.support.processes.fleets import PARTITIONS, until

pytestmark = pytest.mark.agents

STEPS = 10_000
"""No agent ends before the model lets it."""


def wait_for_steps(here: Cluster, agents: int) -> None:
    """Wait until so many agents have each got another reply."""
    before = here.model.steps()
    until(lambda: len(here.model.steps() - before) >= agents, here.fleet.logs, WAIT_SECONDS)


def test_scaling_and_a_failover_cost_no_work(kafka: str, tmp_path: Path) -> None:
    with cluster(kafka, tmp_path, "codex") as here:
        first = here.add_worker(1, grace_seconds=15)
        here.submit({f"task{number}": STEPS for number in range(SLOTS * PARTITIONS)})
        wait_for_steps(here, SLOTS)

        second = here.add_worker(2, grace_seconds=3_600)
        # The first worker's slots stay taken, so a further agent can only run in the second one.
        wait_for_steps(here, 2 * SLOTS)
        here.redis.fail_over(stale_seconds=1.0)
        wait_for_steps(here, 2 * SLOTS)
        assert not any(here.model.interruptions.values())

        assert first.terminate(seconds=WAIT_SECONDS) == 0
        assert f"handing over {SLOTS} tasks" in first.log()

        third = here.add_worker(3, grace_seconds=3_600)
        wait_for_steps(here, 2 * SLOTS)
        second.signal(signal.SIGTERM)
        until(lambda: "running tasks" in second.log(), second.log)
        assert second.health()[0] == 200
        here.model.is_finishing = True
        assert second.terminate(seconds=WAIT_SECONDS) == 0
        assert "handing over" not in second.log()

        assert here.find_faults() == []
        assert sum(here.model.interruptions.values()) == SLOTS, "their conversations were continued"
        assert third.runs


def test_replacing_a_worker_with_default_settings_pays_for_no_call_twice(kafka: str, tmp_path: Path) -> None:
    may_reply = threading.Event()
    with cluster(kafka, tmp_path, "codex") as here:

        def think_long(asked):
            said = here.model(asked)
            may_reply.wait(WAIT_SECONDS)
            return said

        here.vendor.model = think_long
        del here.fleet.environment["CONVOY_GRACE_SECONDS"]
        old = here.launch("codex/1")
        here.submit({"task": STEPS})
        until(here.model.steps, here.fleet.logs)

        old.signal(signal.SIGTERM)
        here.launch("codex/2")
        until(lambda: "pausing the agents" in old.log() or not old.runs, old.log)
        here.model.is_finishing = True
        assert old.terminate(during=may_reply.set) == 0

        assert here.find_faults() == []
        assert here.model.answered == {("task", 0): 1, ("task", 1): 1}
        assert here.model.interruptions == {"task": 1}, "the new worker has made the second call"
