"""Keeps a worker's tasks away from a host that is silent, or whose rate limit is used up.

Each request to a silent host holds a slot until it times out. So after the first time-out, one task at a time
probes the host, and the others wait without a slot. A host that fails quickly pauses nobody else.
"""

import time
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from cachetools import LRUCache

from codeconvoy.schemas.errors import NoAnswer, Paused, RateLimited

_MAX_HOSTS = 1_000


@dataclass(slots=True)
class _Host:
    limit: RateLimited | None = None
    limited_until: float = 0.0
    silence: NoAnswer | None = None
    is_probed: bool = False


class HostPause:
    """Remembers which git hosts and forges are silent or rate-limited, so that a worker's tasks wait."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._hosts = LRUCache[Hashable, _Host](_MAX_HOSTS)

    @contextmanager
    def obeying(self, name: Hashable) -> Iterator[None]:
        """Run a block that uses the host `name`, unless the host is paused. Note its time-outs and limits.

        Raises:
            Paused: the host's rate limit is used up.
            NoAnswer: the host is silent, and another task is probing it.
        """
        host = self._hosts.setdefault(name, _Host())
        if host.limit is not None and self._clock() < host.limited_until:
            raise _pause_for(host.limit)
        if host.silence is not None and host.is_probed:
            raise NoAnswer(host.silence.service, host.silence.reason, host.silence.remedy)
        is_probe = host.silence is not None
        if is_probe:
            host.is_probed = True
        silence = None
        try:
            yield
        except NoAnswer as error:
            silence = error
            raise
        except RateLimited as limit:
            host.limit = limit
            host.limited_until = self._clock() + limit.seconds
            raise _pause_for(limit) from limit
        finally:
            host.silence = silence
            if is_probe:
                host.is_probed = False


def _pause_for(limit: RateLimited) -> Paused:
    return Paused(limit.service, limit.reason, "The job goes on when that limit has ended")
