"""A Redis primary and its replica behind one address, as a managed service offers them."""

import asyncio
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from redis import Redis

from codeconvoy.orchestrator.hosting.local.kafka_and_redis import redis_answers
from tests.soak.proxy import forward
from tests.support.processes.fault_world import own_redis
from tests.support.processes.fleets import until
from tests.support.servers.ports import reserve_port

HOST = "127.0.0.1"


@dataclass
class RedisPair:
    """New connections to `url` lead to the primary. Those that exist stay where they are."""

    url: str
    primary: int
    replica: int

    def fail_over(self, stale_seconds: float = 0.0) -> None:
        """Swap the roles by `FAILOVER`. The address leads to the old primary for `stale_seconds` more."""
        with Redis(HOST, self.primary) as old, Redis(HOST, self.replica) as new:
            until(lambda: old.info("replication").get("slave0", {}).get("state") == "online", "it replicates")
            # A replica that is online may still be loading, and would then abort the failover.
            until(lambda: new.info("replication")["master_link_status"] == "up", "the replica is in sync")
            old.execute_command("FAILOVER")
            until(lambda: new.info("replication")["role"] == "master", "the replica is promoted")
        time.sleep(stale_seconds)
        self.primary, self.replica = self.replica, self.primary


@contextmanager
def redis_pair(directory: Path) -> Iterator[RedisPair]:
    """Start both servers, and serve their address on a thread."""
    with own_redis(directory / "first") as first, own_redis(directory / "second") as second:
        port = reserve_port()
        ports = [urlsplit(one.url).port or 0 for one in (first, second)]
        pair = RedisPair(f"redis://{HOST}:{port}/0", *ports)
        with Redis(HOST, pair.primary) as primary, Redis(HOST, pair.replica) as replica:
            for server in (primary, replica):
                server.config_set("repl-diskless-sync-delay", "0")
            replica.replicaof(HOST, str(pair.primary))
        runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        loop = runner.get_loop()
        serving = loop.create_task(forward(port, lambda: pair.primary))

        def serve() -> None:
            with runner, suppress(asyncio.CancelledError):
                loop.run_until_complete(serving)

        thread = threading.Thread(target=serve, name="redis-address", daemon=True)
        thread.start()
        try:
            until(lambda: redis_answers(pair.url), "the address leads to the primary")
            yield pair
        finally:
            loop.call_soon_threadsafe(serving.cancel)
            thread.join()
