"""Decides whether a job names the user's clone by its path, or by the URL of its remote.

The path is the default. The URL is used if a worker that the job needs can't or may not read the path, or if
only the URL has a pool of workers.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.project.remote_job import choose_remote, describe_divergence, on_remote
from codeconvoy.orchestrator.fleet.addresses import find_connection
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.pools import find_pools
from codeconvoy.orchestrator.fleet.reach import ReachAnswer, ReachChannel, ReachQuestion, stamp_of
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.job_file.loading import possible_roles
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import GIT_ROLE, RUNNER_ROLE
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.forge.clones import Clone
from codeconvoy.workers.forge.user_directory import working_in
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.git.source import Local, locate, open_source
from codeconvoy.workers.roles.pools import NO_POOLS, PoolMap
from codeconvoy.workers.tasks.proposal_writer import wait_for

START_SECONDS = 5.0
"""How long to wait for a git worker that is starting, or reconnecting to Redis."""

type Ask = Callable[[Sequence[str], ReachQuestion], Sequence[ReachAnswer]]
"""Puts a question to the workers of some roles."""


def place_job(spec: JobSpec, settings: Settings, on_note: Callable[[str], None]) -> JobSpec:
    """Replace the path of a job's clone with the URL of its remote, if a deployed fleet needs that.

    Warn of the unpushed commits that the job will then not see.

    Raises:
        BadInput: the fleet needs the remote, and that is not allowed, or lacks the job's start.
        Unavailable: the remote can't be reached.
    """
    if not settings.names_fleet or spec.group:
        return spec
    if not spec.purpose.is_continuation:  # that stays with its result
        spec = _place(spec, settings, on_note)
    for note in describe_divergence(spec, settings.cache):
        on_note(note)
    return spec


def _place(spec: JobSpec, settings: Settings, on_note: Callable[[str], None]) -> JobSpec:
    try:
        if not isinstance(location := locate(spec.repository), Local):
            return spec
        source = open_source(spec.repository, spec.ref, settings.cache)
        question = ReachQuestion(path=str(location.path), stamp=stamp_of(str(location.path)))
    except BadInput, OSError:
        return spec  # reported with the job's other mistakes, in their usual order
    ask = partial(_ask, settings)
    clone = choose_remote(source, spec)
    if not (answers := ask([GIT_ROLE], question, START_SECONDS if clone else 0)):
        if clone is not None:
            on_note(
                "Note: no git worker answers, so the job names this clone by its path.\n"
                "If the fleet can't read that, run the job again when a git worker is up"
            )
        return spec
    answers = [*answers, *ask(_roles_with_checkouts(spec, roles_of(settings)), question)]
    places = AllowedPlaces(repositories=answers[0].allowed)
    pools = asyncio.run(find_pools(settings, find_connection(settings)))
    if all(answer.readable for answer in answers) and not needs_url_for_pool(clone, places, pools):
        return spec
    if clone is None:
        on_note(
            f"Warning: the fleet can't use {spec.repository}, which has no remote on a server.\n"
            "Add one that the fleet can reach, and push to it: git remote add NAME URL"
        )
        return spec
    url = choose_url(clone, places, ask, pools)
    with working_in(clone.root):
        return on_remote(spec, source, clone, url, settings.cache)


def needs_url_for_pool(clone: Clone | None, places: AllowedPlaces, pools: PoolMap) -> bool:
    """Return whether CONVOY_POOLS assigns a pool of workers to a clone's URL, but none to its path."""
    if clone is None or not pools.rules or pools.pool_of(str(clone.root)):
        return False
    return any(pools.pool_of(url) for url in clone.spellings(places.servers) if places.allows(url))


def choose_url(clone: Clone, places: AllowedPlaces, ask: Ask, pools: PoolMap = NO_POOLS) -> str:
    """Return the URL by which the fleet reaches a clone's remote. A URL that has a pool is preferred.

    Raises:
        BadInput: the fleet allows none.
    """
    urls = tuple(filter(places.allows, clone.spellings(places.servers)))
    if not urls:
        places.check_repository(clone.urls[0])
    urls = tuple(filter(pools.pool_of, urls)) or urls
    if len(urls) == 1:
        return urls[0]
    readable = {answer.readable for answer in ask([GIT_ROLE], ReachQuestion(urls=urls))}
    # If none can be read, the job waits for the server, or reports git's own reason.
    return next((url for url in urls if url in readable), urls[0])


def _roles_with_checkouts(spec: JobSpec, roles: Mapping[str, Role]) -> list[str]:
    names = [
        name for name in possible_roles(spec, roles) if name in roles and roles[name].provider == CODING_AGENT
    ]
    if any((spec.check, spec.prepare, spec.until, spec.awaits_settings)):
        names.append(RUNNER_ROLE)
    return names


def _ask(
    settings: Settings, roles: Sequence[str], question: ReachQuestion, patience: float = 0
) -> Sequence[ReachAnswer]:
    async def ask() -> Sequence[ReachAnswer]:
        connection = find_connection(settings)
        async with open_redis(connection.redis) as redis:
            channel = ReachChannel(redis, connection.prefix)
            await wait_for(lambda: channel.find_listener(roles), patience)
            return await channel.ask(roles, question)

    try:
        return asyncio.run(ask()) if roles else ()
    except RedisError, OSError:  # a dry run needs no fleet, and a submission reports this itself
        return ()
