"""Connects a coding agent's sandbox to its model, and starts its program there."""

import asyncio
import math
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from codeconvoy.workers.coding.programs.managed_settings import install_managed_settings
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.presets.presets import Start
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.downloads import ListFiles
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS, Limits
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.sandbox.scratch import ScratchDirectory
from codeconvoy.workers.sandbox.session import Session


@dataclass(frozen=True, slots=True)
class AgentNetwork:
    """How an agent reaches its model and the web."""

    forwarding: Forwarding
    url: str
    """The address of the model proxy; empty if the agent uses a subscription instead."""
    web_variables: Mapping[str, str]
    user_variables: Mapping[str, str]
    """The user's preferences, and the token of a subscription."""


def agent_limits(program: AgentProgram, cpu_seconds: int) -> Limits:
    return replace(
        FOR_CHECKOUTS,
        wall_seconds=math.inf,  # the caller keeps the time, which outages may extend
        cpu_seconds=cpu_seconds,
        memory_bytes=program.memory_bytes,
        disk_bytes=program.memory_bytes,
        processes=program.processes,
        file_bytes=program.memory_bytes,
    )


async def make_socket_path(stack: AsyncExitStack) -> Path:
    """Return a path for the model proxy's socket, in a folder that exists until `stack` closes."""
    scratch = await asyncio.to_thread(ScratchDirectory)
    stack.push_async_callback(asyncio.to_thread, scratch.remove)
    return scratch.path / "model"


async def connect_agent(
    stack: AsyncExitStack,
    program: AgentProgram,
    sandbox: Sandbox,
    socket: Path,
    user: UserSetup,
    warnings: list[str],
    copies: PersonalCopies | None = None,
    servers: Sequence[str] = (),
    users_files: ListFiles = tuple,
) -> AgentNetwork:
    """Copy the user's and the administrator's settings into a sandbox, and connect it to the network.

    Until `stack` closes, the sandbox reaches the model, and either the web or only package registries.
    `servers` are those from which the project's install downloads, and `users_files` lists the files of the
    user's commit. Failed requests and managed settings that don't apply are added to `warnings`.
    """
    subscription = program.subscription
    forwarding = Forwarding(sandbox, subscription.servers if subscription else ())
    stack.push_async_callback(forwarding.close)
    url = "" if subscription else await forwarding.to_socket(socket)
    personal = await asyncio.to_thread(user.install, program, sandbox.home, copies)
    warnings.extend(await sandbox.in_thread(install_managed_settings, program, sandbox))
    if program.has_internet:
        variables = await forwarding.to_internet(sandbox.policy.refused)
    else:
        variables = await forwarding.to_registries(servers, users_files)
    stack.callback(lambda: warnings.extend(map(str, forwarding.failures)))
    login = subscription.variables if subscription else {}
    return AgentNetwork(forwarding, url, variables, {**personal, **login})


async def start_agent(
    program: AgentProgram,
    sandbox: Sandbox,
    start: Start,
    variables: Mapping[str, str],
    read_only: Sequence[str] = (),
    directory: str = "",
) -> Session:
    for path, content in start.files.items():
        with Directory(sandbox.home) as home:
            home.write(path, content.encode())
    return await sandbox.start(
        (program.path, *start.argv[1:]),
        {**variables, **start.environment},
        read_only=(*program.read_only, *read_only),
        directory=directory,
        has_input=bool(start.stdin) or program.preset.listens,
    )
