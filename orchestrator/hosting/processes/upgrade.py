"""Lets a fleet be upgraded one process at a time.

1. A process that is newer than the fleet waits outside its consumer groups. It writes no record, so the older
   processes never meet one that they can't read.
2. The first newer orchestrator publishes its version, and the waiting processes start.
3. When the last older process has ended, the orchestrator retires the older layouts in Redis. Older clients
   would otherwise show those states for ever.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.fleet_version import (
    OLDER_LAYOUTS,
    mismatch,
    own_version,
    publish_version,
    read_version,
)
from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.orchestrator.service.submissions import Submissions
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.consumers.projector import RESULTS, WORKSPACES
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.projection.change_feed import count_listeners
from codeconvoy.workers.runtime.store.partition_state import load_live_marks
from codeconvoy.workers.waiting.backoff import sleep_unless

POLL_SECONDS = 1.0
PUBLISH_SECONDS = 10.0
"""Redis may lose the version at any time."""
STORES = (ORCHESTRATOR, Submissions.name, DETECTOR, JOBS, WORKSPACES, RESULTS)
"""The names under which the folds store their states."""
_OUTAGES = (RedisError, OSError, Unavailable)

logger = logging.getLogger(__name__)


async def wait_for_upgrade(fleet: Fleet, healths: Sequence[Health], stop: asyncio.Event) -> None:
    """Wait while the fleet is older than this process, which stays healthy so that a rollout goes on.

    Raises:
        BadInput: the fleet has gone on to a still newer version.
    """
    own = own_version()
    current = await read_version(fleet.redis, fleet.redis_prefix)
    if current is None or not current.is_older_than(own):
        return
    logger.warning(
        "the fleet runs codeconvoy %s, so this process takes no work until the orchestrator runs %s. "
        "Upgrade the orchestrator, or install version %s here",
        current.version,
        own.version,
        current.version,
    )
    while current.is_older_than(own) and not stop.is_set():
        for health in healths:
            health.note_iteration(progressed=False, behind=False)
        await sleep_unless(stop, POLL_SECONDS)
        with suppress(*_OUTAGES):
            current = await read_version(fleet.redis, fleet.redis_prefix) or current
    if error := mismatch(own, current, may_be_newer=True):
        raise error
    logger.info("the fleet runs codeconvoy %s", current.version)


async def keep_version(fleet: Fleet, stop: asyncio.Event) -> None:
    """Keep writing this orchestrator's version to Redis as the fleet's, until `stop` is set.

    Once no older process runs, also replace the states that older versions have left in Redis with a notice.
    """
    is_retired = False
    while not stop.is_set():
        with suppress(*_OUTAGES):  # the engines report them
            await publish_version(fleet.redis, fleet.redis_prefix)
            is_retired = is_retired or await retire_older_layouts(fleet)
        await sleep_unless(stop, PUBLISH_SECONDS if is_retired else POLL_SECONDS)


async def retire_older_layouts(fleet: Fleet) -> bool:
    """Replace the states of older versions with a notice. Return False while a process still needs them."""
    partitions = range(fleet.topics.partitions)
    stores = [fleet.store(name, layout) for layout in OLDER_LAYOUTS for name in STORES]
    if not await fleet.redis.exists(*(store.key(number) for store in stores for number in partitions)):
        return True
    if await _has_older_processes(fleet):
        return False
    notice = f"The fleet was upgraded. Install codeconvoy version {own_version().version}"
    for store in stores:
        if not await fleet.redis.exists(*map(store.key, partitions)):
            continue
        for number in partitions:
            await store.retire(number, notice)
    return True


async def _has_older_processes(fleet: Fleet) -> bool:
    """An older worker listens to its change feed until it has drained, and an older fold holds partitions."""
    if await count_listeners(fleet.redis, fleet.redis_prefix, OLDER_LAYOUTS):
        return True
    for name in STORES:
        marks = await load_live_marks(fleet.store(name), fleet.topics.partitions)
        # A user's client may have created the topic of submissions with fewer partitions.
        if name != Submissions.name and not all(mark.owner for mark in marks.values()):
            return True
    return False
