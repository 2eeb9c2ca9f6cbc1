"""Checks pools for `convoy doctor`: which lack workers, and which have jobs from an older CONVOY_POOLS."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping

from redis.exceptions import RedisError

from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, good
from codeconvoy.orchestrator.fleet.connection import connect
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.views.tasks.waiting import awaited_roles, list_needed_in_pool
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import RUNNER_ROLE, JobState
from codeconvoy.schemas.queues import queue_name, split_queue
from codeconvoy.workers.roles.pools import PoolMap, pool_queues


async def diagnose_pools(settings: Settings, environment: Mapping[str, str], pools: PoolMap) -> list[Finding]:
    findings = []
    if settings.pools and settings.pool_map != pools:
        text = "CONVOY_POOLS here differs from the orchestrator's value, which is the one in effect"
        findings.append(
            Finding("pools", Grade.NOTE, text, "To change the pools, restart the orchestrator with it")
        )
    if not pools.rules:
        return findings
    try:
        async with connect(settings, environment) as fleet:
            jobs = await fleet.jobs().recent(ended=0)
            queues = set(pool_queues(fleet.roles, pools.names))
            running = await running_workers(fleet, queues | _list_used_queues(jobs))
    except (ConvoyError, RedisError, OSError) as error:
        text = f"their workers and jobs can't be listed: {error}"
        return [*findings, Finding("pools", Grade.NOTE, text, "Fix the other problems first")]
    return [*findings, *describe_pools(pools, running, jobs)]


def describe_pools(pools: PoolMap, running: Collection[str], jobs: Collection[JobState]) -> Iterator[Finding]:
    """Yield a finding for each pool: the roles that it runs, or those for which it lacks a worker.

    `running` names the task queues that have a worker. Each pool that still has open `jobs` although
    CONVOY_POOLS now sends their repository elsewhere gets a further note.
    """
    used = _list_used_queues(jobs)
    for pool in pools.names:
        patterns = ", ".join(pattern for name, pattern in pools.rules if name == pool)
        needed = {queue_name(RUNNER_ROLE, pool), *used}
        if absent := _roles_in(pool, needed.difference(running)):
            commands = ", ".join(f"`convoy worker {queue_name(role, pool)}`" for role in absent)
            text = f"{pool} ({patterns}) has no worker for: {', '.join(absent)}"
            yield Finding("pools", Grade.NOTE, text, f"Start {commands}")
        else:
            yield good("pools", f"{pool} ({patterns}) runs: {', '.join(_roles_in(pool, running))}")
    moved = Counter(job.pool for job in jobs if job.spec and job.pool != pools.pool_of(job.spec.repository))
    for pool, count in sorted(moved.items()):
        workers = f"of pool {pool}" if pool else "without a pool"
        text = f"the workers {workers} still have {counted(count, 'open job')} from before the map changed"
        yield Finding("pools", Grade.NOTE, text, "Keep them running until this note is gone")


def _list_used_queues(jobs: Iterable[JobState]) -> set[str]:
    return {queue for job in jobs for queue in awaited_roles(job) | list_needed_in_pool(job)}


def _roles_in(pool: str, queues: Iterable[str]) -> list[str]:
    return sorted(role for role, name in map(split_queue, queues) if name == pool)
