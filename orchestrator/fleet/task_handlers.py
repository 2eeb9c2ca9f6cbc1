"""Makes the handler of a worker: the executor of its role, in what all tasks have in common."""

import os

from codeconvoy.orchestrator.fleet.sandboxes import preparations_of
from codeconvoy.orchestrator.fleet.worker_parts import WorkerParts
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, RUNNER_ROLE
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.workers.agents.coding.progress import RedisActivities
from codeconvoy.workers.agents.coding.user_setup import UserSetup
from codeconvoy.workers.agents.model.default_prompts import DEFAULT_PROMPTS
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.checkouts.snapshots import Snapshots
from codeconvoy.workers.llm.provider import Credentials
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.llm.proxy.pause import Pause
from codeconvoy.workers.llm.safeguards.chain import Chain
from codeconvoy.workers.llm.safeguards.recorded_replies import TTL_SECONDS
from codeconvoy.workers.repo_map.mapper import Mapper, RedisMaps
from codeconvoy.workers.roles.factory import agent_access, coding_agent, make_agent, map_tokens
from codeconvoy.workers.tasks.agent_context import ContextReader
from codeconvoy.workers.tasks.agent_tasks import AgentTasks
from codeconvoy.workers.tasks.coding.executor import CodingAgentTasks
from codeconvoy.workers.tasks.coding.runs import Tools
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.gate.checker import SandboxChecker
from codeconvoy.workers.tasks.gate.executor import GateTasks
from codeconvoy.workers.tasks.gate.gate import Gate
from codeconvoy.workers.tasks.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.tasks.git.git_tasks import GitTasks
from codeconvoy.workers.tasks.git.workspace_access import WorkspaceAccess
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.merge_tasks import MergeTasks
from codeconvoy.workers.tasks.runner_tasks import RunnerTasks
from codeconvoy.workers.tasks.task_handler import TaskHandler


def service_handler(parts: WorkerParts, role: str) -> TaskHandler:
    """The handler of a service role. Call it in a running event loop."""
    if role == GIT_ROLE:
        access = WorkspaceAccess(parts.workspaces, parts.writer, parts.cache, parts.tracing, parts.identity)
        return parts.handler(GitTasks(access, parts.jobs, os.environ))
    if role == MERGE_ROLE:
        return parts.handler(MergeTasks(parts.files, parts.records))
    assert role == RUNNER_ROLE, role
    outputs = CommandOutputs(parts.writer, parts.redact)
    preparations, snapshots = _preparations(parts), Snapshots(parts.files)
    runner = RunnerTasks(
        parts.files,
        parts.agent_id,
        preparations,
        snapshots=snapshots,
        outputs=outputs,
        held=HeldProposals(parts.files, parts.records),
    )
    checks = RecordedChecks(SandboxChecker(snapshots, preparations, outputs), parts.writer, parts.redact)
    gate = Gate(parts.files, parts.records, checks, parts.gate_checks, snapshots)
    return parts.handler(GateTasks(gate, parts.workspaces, runner, parts.agent_id, outputs))


def agent_handler(
    parts: WorkerParts, role: Role, credentials: Credentials, chain: Chain, pause: Pause | None = None
) -> TaskHandler:
    """The handler of a role with an agent.

    Raises:
        BadInput: the role can't be done as it is declared.
    """
    if role.provider == CODING_AGENT:
        return _coding_agent_handler(parts, role, credentials, chain, pause)
    agent = make_agent(
        role,
        credentials,
        wrap=chain.around,
        count=chain.count,
        switched=chain.switched,
        measure=chain.metrics.saw,
    )
    if role.kind is RoleKind.MERGE:
        return parts.handler(MergeTasks(parts.files, parts.records, agent))
    contexts = ContextReader(parts.files, parts.records)
    mapper = _mapper(parts, role)
    calls, agent_id = chain.metrics.moved, parts.agent_id
    tasks = AgentTasks(role, agent, contexts, calls, agent_id, parts.waiters, mapper, parts.tracing)
    return parts.handler(tasks)


def _coding_agent_handler(
    parts: WorkerParts, role: Role, credentials: Credentials, chain: Chain, pause: Pause | None
) -> TaskHandler:
    program, _ = coding_agent(role, credentials)
    proxy = ModelProxy(
        program.model, agent_access(role, credentials), chain, has_internet=program.has_internet, pause=pause
    )
    tools = Tools(
        program,
        # The default for models asks for Python's unittest, whatever the project uses.
        "" if role.prompt == DEFAULT_PROMPTS[RoleKind.TEST] else role.prompt,
        parts.workspaces,
        parts.records,
        Checkouts(parts.files),
        _preparations(parts),
        proxy,
        parts.writer,
        RedisActivities(parts.redis, parts.redis_prefix, parts.redact),
        parts.agent_id,
        parts.redact,
        UserSetup(os.environ, parts.own_machine),
        jobs=parts.jobs,
        transcripts=parts.transcripts,
        lens=role.lens,
        folders=parts.folders,
    )
    return parts.handler(CodingAgentTasks(tools))


def _preparations(parts: WorkerParts) -> Preparations:
    return preparations_of(parts.sandbox, parts.cache, parts.servers, unsandboxed=parts.unsandboxed)


def _mapper(parts: WorkerParts, role: Role) -> Mapper | None:
    """What makes the repository's maps for a role, if its agent is shown one."""
    if not (tokens := map_tokens(role)):
        return None
    # As long as the replies to the prompts that hold them.
    ttl = int(role.options.get("reply_ttl_seconds", TTL_SECONDS))
    return Mapper(parts.jobs, parts.workspaces, RedisMaps(parts.redis, parts.redis_prefix, ttl), tokens)
