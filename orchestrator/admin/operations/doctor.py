"""Finds what keeps a fleet from working here: broker, Redis, roles, forges, programs and settings.

Every finding that is not good has a remedy. Keys are never shown, only whether they are there.
"""

import asyncio
import os
import platform
import re
import shutil
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from itertools import groupby
from os.path import basename, dirname
from pathlib import Path

from codeconvoy.orchestrator.admin.operations.broker_health import diagnose_broker
from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, bad, good
from codeconvoy.orchestrator.admin.operations.forge_health import diagnose_forges
from codeconvoy.orchestrator.admin.operations.model_health import (
    call_models,
    diagnose_models,
    diagnose_servers,
)
from codeconvoy.orchestrator.admin.operations.pool_health import diagnose_pools
from codeconvoy.orchestrator.admin.operations.redis_health import diagnose_redis
from codeconvoy.orchestrator.admin.operations.version_health import diagnose_version
from codeconvoy.orchestrator.fleet.addresses import Connection, find_connection, is_deployed, is_users_machine
from codeconvoy.orchestrator.fleet.build import build_name
from codeconvoy.orchestrator.fleet.connection import credentials_of, find_redactor, redactor_of, roles_of
from codeconvoy.orchestrator.fleet.pools import find_pools
from codeconvoy.orchestrator.fleet.presence import deployed_roles
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.versions import oldest, why_too_old
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.queues import split_queue
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.subscriptions import MissingAccount, uses_subscription
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.machine.operating_system import container_remedy
from codeconvoy.workers.machine.run_program import run_program
from codeconvoy.workers.machine.run_ruff import run_ruff
from codeconvoy.workers.roles.factory import check_role
from codeconvoy.workers.roles.toolchains import toolchains_of
from codeconvoy.workers.sandbox.bubblewrap import system_files
from codeconvoy.workers.sandbox.host_view import interpreter_directories
from codeconvoy.workers.sandbox.sandbox import bubblewrap
from codeconvoy.workers.sandbox.toolchains.programs import outermost
from codeconvoy.workers.sandbox.toolchains.toolchains import Toolchains
lazy from codeconvoy.orchestrator.admin.operations.agent_health import try_agents

LITTLE_DISK = 1024**3
"""Bytes that should be free where repositories are mirrored."""
PROGRAM_SECONDS = 10.0
_URL_LOGIN = re.compile(r"(?<=://)[^\s/]+@")


def describe_view(toolchains: Toolchains) -> Iterator[Finding]:
    """Yield findings that list what sandboxes can see, such as PATH, read-only folders and mirrors.

    The values of variables and all logins are left out.
    """
    web = toolchains.web
    paths = outermost((*system_files(), *interpreter_directories(), *toolchains.paths))
    lists = {
        "PATH": toolchains.environment("~agent")["PATH"].split(":"),
        "read-only": ["/usr", *_by_folder(paths)],
        "shown empty": toolchains.hidden,
        "copied into checkouts, where agents can read them": [
            f"{file.source} as {file.name}" if file.name else file.source for file in toolchains.shared_files
        ],
        "variables": sorted(toolchains.variables),
        "settings, without logins": [f"~/{path}" for path in toolchains.settings_files],
        "mirrors": [
            f"{mirror} (the worker adds its login)" if mirror.authorization else str(mirror)
            for mirror in web.mirrors
        ],
        "proxies": [
            f"{url.rpartition('@')[2]} for {scheme}" for scheme, url in web.proxies.items() if scheme != "no"
        ],
        "certificates": web.certificates,
    }
    for title, entries in lists.items():
        if entries:
            yield good("toolchains", f"{title}: {', '.join(entries)}")
    for cause, remedy in toolchains.problems:
        yield Finding("toolchains", Grade.NOTE, cause, remedy)


def _by_folder(paths: Iterable[str]) -> Iterator[str]:
    """Write the paths of one folder as a shell would: `/opt/jdk/{bin,lib}`."""
    for folder, group in groupby(sorted(paths, key=dirname), key=dirname):
        first, *others = group
        yield f"{folder.rstrip('/')}/{{{','.join(map(basename, (first, *others)))}}}" if others else first


async def examine(
    settings: Settings,
    environment: Mapping[str, str],
    processes: Sequence[str] = (),
    *,
    calls_models: bool = False,
    on_note: Callable[[str], None] = lambda note: None,
    agents: Sequence[str] = (),
    has_commands: bool = False,
) -> list[Finding]:
    """Run all checks of `convoy doctor`, even after one has failed. The findings contain no secrets.

    Args:
        processes: the fleet's processes whose Kafka rights are checked; empty for all of them.
        calls_models: whether to try each model and coding agent, which costs a little.
        on_note: called before each turn of a coding agent.
        agents: the roles that the project names.
        has_commands: whether the project has a check or a `prepare`.

    Raises:
        BadInput: there is no such process.
    """
    findings: list[Finding] = []
    connection = None
    try:
        connection = find_connection(settings)
    except ConvoyError as error:
        expects_cluster = settings.kafka or settings.redis or processes
        is_unset = isinstance(error, Unavailable) and not expects_cluster
        findings.append(_no_fleet() if is_unset else bad("connection", error))
    else:
        findings.append(good("connection", f"prefix {connection.prefix}, {connection.partitions} partitions"))
        pools = await find_pools(settings, connection)
        findings += [
            finding async for finding in diagnose_broker(settings, connection, processes, pools.names)
        ]
        findings.append(await diagnose_redis(connection.redis, connection.prefix))
        findings += await diagnose_version(connection.redis, connection.prefix)
        findings += diagnose_bounds(settings)
        if not processes:  # their users of Kafka may not read the jobs
            findings += await diagnose_pools(settings, environment, pools)
    findings += [
        finding
        async for finding in _roles(
            settings, environment, connection, calls_models, on_note, agents, processes
        )
    ]
    findings += await diagnose_forges(environment)
    findings.append(_versions())
    is_client = connection is not None and is_deployed(settings) and not processes
    is_needed = partial(_needs_sandbox, settings, environment, processes, agents, has_commands)
    sandbox = partial(_sandbox, settings, is_client, is_needed)
    findings += [await asyncio.to_thread(look) for look in (_git, sandbox, _ruff)]
    findings += describe_view(await asyncio.to_thread(toolchains_of, settings.sandbox))
    findings.append(_cache(settings.cache))
    redactor = find_redactor(environment)

    def redact(text: str) -> str:
        return _URL_LOGIN.sub("", redactor(text))  # a user name may be a token, too

    return [
        replace(finding, says=redact(finding.says), remedy=redact(finding.remedy)) for finding in findings
    ]


def _versions() -> Finding:
    system = f"{platform.system()} {platform.release()} {platform.machine()}"
    return good("versions", f"codeconvoy {build_name()}, Python {platform.python_version()}, {system}")


def diagnose_bounds(settings: Settings) -> Iterator[Finding]:
    """On a shared fleet, yield a note for each unset limit on submitters, such as CONVOY_ALLOW_BRANCHES."""
    if is_users_machine(settings):
        return
    risks = {
        "allow_repositories": "use any repository that the fleet can reach",
        "allow_branches": "push to any branch, also main",
        "max_priority": "go ahead of all others",
        "max_open_jobs": "start any number of jobs",
    }
    for name, risk in risks.items():
        if name not in settings.model_fields_set:
            text = f"CONVOY_{name.upper()} is not set here. Without it, a submitter can {risk}"
            remedy = "Set it for orchestrators and git workers: docs/guides/shared-fleet.md"
            yield Finding("bounds", Grade.NOTE, text, remedy)


def _no_fleet() -> Finding:
    if remedy := container_remedy():
        return Finding("connection", Grade.NOTE, "no broker is set, and a local fleet needs Linux", remedy)
    return good("connection", "no fleet runs, and CONVOY_KAFKA is not set: `convoy run` starts a local one")


async def _roles(
    settings: Settings,
    environment: Mapping[str, str],
    connection: Connection | None,
    calls_models: bool,
    on_note: Callable[[str], None],
    agents: Sequence[str],
    processes: Sequence[str],
) -> AsyncIterator[Finding]:
    try:
        roles = roles_of(settings)
    except BadInput as error:
        yield bad("roles", error)
        return
    answers = role_problems(roles, settings, environment)
    # A machine that is to run processes of the fleet needs its own agents and keys.
    if not processes and (deployed := await deployed_roles(settings, answers)):
        yield good("roles", f"the fleet's workers run: {', '.join(deployed)}")
        answers = {name: why for name, why in answers.items() if why is None or name not in deployed}
    unused = [] if processes else _list_unused(roles, answers, agents)
    answers = {name: why for name, why in answers.items() if name not in unused}
    for finding in _keys(settings, roles, answers, agents):
        yield finding
    able = [name for name, why in answers.items() if why is None]
    yield good("roles", f"{len(able)} of {len(roles)} can run: {', '.join(able)}")
    if unused:
        yield good("roles", f"not used here, and not set up: {', '.join(unused)}; see `convoy roles`")
    unable = [(name, why) for name, why in answers.items() if why and not isinstance(why, MissingAccount)]
    for reason in dict.fromkeys(why.reason for _, why in unable):
        alike = [(name, why.remedy) for name, why in unable if why.reason == reason]
        names = ", ".join(name for name, _ in alike)
        yield Finding("roles", Grade.NOTE, f"{names} can't: {reason}", alike[0][1])
    credentials = credentials_of(settings, roles, environment)
    usable = [roles[name] for name in able]
    for finding in diagnose_servers(usable):
        yield finding
    async for finding in diagnose_models(usable, credentials, connection):
        yield finding
    if calls_models:
        for finding in await call_models(usable, credentials):
            yield finding
        user = UserSetup(environment, is_users_machine(settings))
        redact = redactor_of(settings, roles, environment, settings.redis)
        async for finding in try_agents(usable, settings.for_workers(), credentials, user, redact, on_note):
            yield finding


def _list_unused(
    roles: Mapping[str, Role], answers: Mapping[str, BadInput | None], agents: Sequence[str]
) -> list[str]:
    """Return the roles that can't run, and that the project does not name. A user without any agent is
    still choosing one, and needs the remedy for each."""
    has_agent = any(why is None and roles[name].provider == CODING_AGENT for name, why in answers.items())
    if not (agents or has_agent):
        return []
    return [name for name, why in answers.items() if why is not None and name not in agents]


def _keys(
    settings: Settings,
    roles: Mapping[str, Role],
    answers: Mapping[str, BadInput | None],
    agents: Sequence[str],
) -> Iterator[Finding]:
    """Report the keys, and the next step for each agent without one. The project's `agents` need theirs."""
    usable = [name for name, key in settings.model_keys.items() if key is not None]
    subscribed = (name for name, why in answers.items() if why is None and uses_subscription(roles[name]))
    usable += [f"a subscription for {name}" for name in subscribed]
    missing = {name: why for name, why in answers.items() if isinstance(why, MissingAccount)}
    if usable:
        yield good("keys", f"set: {', '.join(usable)}")
    elif not missing:
        yield good("keys", "none; rule-based agents need none")
    for name, why in missing.items():
        grade = Grade.BAD if name in agents and is_users_machine(settings) else Grade.NOTE
        yield Finding("keys", grade, f"{name} can't run: {why.reason}", why.remedy)


def role_problems(
    roles: Mapping[str, Role], settings: Settings, environment: Mapping[str, str]
) -> Mapping[str, BadInput | None]:
    credentials = credentials_of(settings, roles, environment)
    redact = redactor_of(settings, roles, environment, settings.redis)

    def reason_against(role: Role) -> BadInput | None:
        try:
            check_role(role, credentials)
        except MissingAccount as why:
            return why
        except BadInput as why:
            return BadInput(why.field, redact(why.reason), redact(why.remedy))
        return None

    names = sorted(roles)
    with ThreadPoolExecutor() as threads:  # some agents take seconds to print their help
        return dict(zip(names, threads.map(reason_against, map(roles.__getitem__, names)), strict=True))


def _git() -> Finding:
    remedy = f"Install {oldest('git')} or later"
    try:
        result = run_program(["git", "--version"], PROGRAM_SECONDS).check()
    except OSError:
        return Finding("git", Grade.BAD, "it is not installed", remedy)
    version = result.stdout.decode(errors="replace").strip().removeprefix("git version ")
    if reason := why_too_old("git", version):
        return Finding("git", Grade.BAD, reason, remedy)
    return good("git", version)


def _needs_sandbox(
    settings: Settings,
    environment: Mapping[str, str],
    processes: Sequence[str],
    agents: Sequence[str],
    has_commands: bool,
) -> bool:
    """Return whether the named processes need a sandbox, or else the project, or else the user's agents."""
    try:
        coding = {name: role for name, role in roles_of(settings).items() if role.provider == CODING_AGENT}
    except BadInput:  # that has a finding of its own
        coding = {}
    if processes:
        return any(split_queue(process)[0] in (RUNNER_ROLE, *coding) for process in processes)
    if has_commands:
        return True
    if agents:
        return any(agent in coding for agent in agents)
    return None in role_problems(coding, settings, environment).values()


def _sandbox(settings: Settings, is_client: bool, is_needed: Callable[[], bool]) -> Finding:
    try:
        program = bubblewrap()
    except Unavailable as error:
        if is_client:
            remedy = f"To check a worker's machine, run `convoy doctor {RUNNER_ROLE}` there"
            return Finding("sandbox", Grade.NOTE, "none here; jobs use those of the fleet's workers", remedy)
        effect = "run without one" if settings.unsandboxed else "don't run"
        reason = f"{error.reason}: coding agents and checks {effect} here"
        grade = Grade.BAD if not settings.unsandboxed and is_needed() else Grade.NOTE
        return Finding("sandbox", grade, reason, error.remedy)
    return good("sandbox", f"{program} works; agents' tests run in it")


def _ruff() -> Finding:
    try:
        result = run_ruff("--version", seconds=PROGRAM_SECONDS).check()
    except OSError as error:
        return Finding("ruff", Grade.BAD, f"it can't be run: {error}", "Install codeconvoy again")
    return good("ruff", result.stdout.decode(errors="replace").strip().removeprefix("ruff "))


def _cache(cache: Path) -> Finding:
    there = next(path for path in (cache, *cache.resolve().parents) if path.exists())
    if not os.access(there, os.W_OK):
        return Finding(
            "cache", Grade.BAD, f"{cache} can't be written", "Set CONVOY_CACHE to another directory"
        )
    free = shutil.disk_usage(there).free
    text = f"{free / 1024**3:.1f} GiB free at {cache}"
    if free < LITTLE_DISK:
        return Finding("cache", Grade.BAD, text, "Make room, or set CONVOY_CACHE to another disk")
    return good("cache", text)
