"""A real Redis of one test's own, which stops answering for a while."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from redis import Redis

from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalRedis
from codeconvoy.orchestrator.hosting.local.server_programs import embedded_redis_binary
from tests.support.waits import WAIT_SECONDS


@dataclass(frozen=True)
class SlowRedis:
    address: str

    @property
    def url(self) -> str:
        """The URL for the product, with a timeout that a short pause exceeds."""
        return f"{self.address}?socket_timeout=2"

    def pause(self, seconds: float) -> None:
        with Redis.from_url(self.address, socket_timeout=WAIT_SECONDS) as redis:
            redis.client_pause(int(1000 * seconds))


@contextmanager
def slow_redis(data: Path) -> Iterator[SlowRedis]:
    binary = embedded_redis_binary() or shutil.which("redis-server")
    assert binary, "install redis-server"
    server = LocalRedis(binary, data)
    server.start()
    try:
        yield SlowRedis(server.url)
    finally:
        server.stop()
