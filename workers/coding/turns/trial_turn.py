"""One tiny turn of a coding agent in an empty sandbox, through the model proxy, and without a fleet."""

import asyncio
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from typing import override

import msgspec
from prometheus_client import CollectorRegistry

from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.coding.programs.instructions import install_instructions
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.coding.turns.agent_run import PLACEHOLDER_KEY
from codeconvoy.workers.coding.turns.failures import failure_of
from codeconvoy.workers.coding.turns.launch import (
    AgentNetwork,
    agent_limits,
    connect_agent,
    make_socket_path,
    start_agent,
)
from codeconvoy.workers.coding.turns.turn import AgentTurn, Ended
from codeconvoy.workers.credentials.redact import Redactor
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.provider import CallFailed, Failure, Origin
from codeconvoy.workers.llm.providers.servers import ServerAccess
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.llm.safeguards.budget import BudgetLog
from codeconvoy.workers.llm.safeguards.chain import Chain
from codeconvoy.workers.presets.presets import PresetValues, start_of
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox

TRIAL_SECONDS = 120
TRIAL_BUDGET = Budget(usd=2.0, task_usd=0.25)
"""The hard limit has to cover the reservation for a first request, which is several times its cost."""
RETRY_SECONDS = 15
"""The time for which a failing request is repeated."""
_ORIGIN = Origin("trial", "trial", "trial", 1, TRIAL_BUDGET)
_INSTRUCTIONS = "This is a test of the connection."
_MESSAGE = "Reply with the one word yes. Use no tool."


class _UnstoredLog(BudgetLog):
    """A `BudgetLog` that stores nothing. The trial's budget ends with its process, and is never rebuilt."""

    @override
    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        return

    @override
    async def ledger(self, job_id: str) -> Ledger:
        return Ledger()


@dataclass(slots=True)
class TrialTurn:
    """Tests a coding agent's connection to its model, by asking it in a sandbox to reply "yes"."""

    program: AgentProgram
    access: ServerAccess
    policy: SandboxPolicy
    user: UserSetup
    redact: Redactor
    warnings: list[str] = field(default_factory=list)
    _calls: AgentCalls | None = None
    _outage: CallFailed | None = None

    @property
    def usage(self) -> Usage | None:
        """The cost that the proxy has counted, also after a failure."""
        return self._calls.spent if self._calls else None

    async def run(self) -> None:
        """Raise `ConvoyError` unless the agent gets a reply from its model, and ends its turn in time."""
        program = self.program
        async with AsyncExitStack() as stack:
            sandbox = await open_sandbox(agent_limits(program, TRIAL_SECONDS), self.policy)
            await stack.enter_async_context(sandbox)
            proxy = self._make_proxy()
            stack.push_async_callback(proxy.close)
            socket = await make_socket_path(stack)
            serving = proxy.open(_ORIGIN, socket, TRIAL_SECONDS, self._note_outage)
            calls = await stack.enter_async_context(serving)
            self._calls = calls
            network = await connect_agent(stack, program, sandbox, socket, self.user, self.warnings)
            try:
                async with asyncio.timeout(TRIAL_SECONDS):
                    ended = await self._run_turn(sandbox, network, calls)
            except TimeoutError:
                cause = f": {calls.waiting}" if calls.waiting else ""
                raise AgentError(f"the turn has not ended after {TRIAL_SECONDS} s{cause}") from None
        if failure := calls.failure or self._outage or failure_of(program.preset, self._redacted(ended)):
            raise failure
        if calls.spent is None and program.subscription is None:
            raise AgentError("the program has ended without a reply from its model")

    def _make_proxy(self) -> ModelProxy:
        metrics = ModelMetrics(CollectorRegistry())
        chain = Chain(None, "", metrics, time.monotonic, budget_log=_UnstoredLog(), redact=self.redact)
        model = self.program.model
        model = replace(model, options={**model.options, "wait_seconds": str(RETRY_SECONDS)})
        return ModelProxy(model, self.access, chain, has_internet=self.program.has_internet)

    async def _note_outage(self, cause: str) -> None:
        self._outage = CallFailed(Failure.SERVER, cause)

    async def _run_turn(self, sandbox: Sandbox, network: AgentNetwork, calls: AgentCalls) -> Ended:
        async def stop_if_failed(_: Progress) -> str:
            if failure := calls.failure or self._outage:
                raise failure
            return ""

        program = self.program
        preset = program.preset
        values = PresetValues(
            url=network.url, key=PLACEHOLDER_KEY, model=program.model.model, session="", message=_MESSAGE
        )
        start = start_of(preset, values, install_instructions(preset, _INSTRUCTIONS, sandbox, ""))
        variables = {**network.web_variables, **network.user_variables}
        session = await start_agent(program, sandbox, start, variables)
        turn = AgentTurn(preset, session, stop_if_failed, lambda: calls.in_flight > 0, TRIAL_SECONDS)
        return await turn.run(start.stdin)

    def _redacted(self, ended: Ended) -> Ended:
        """Remove secrets before the texts are shortened: a part of one would not be recognised."""
        progress = msgspec.structs.replace(ended.progress, failure=self.redact(ended.progress.failure))
        return replace(ended, progress=progress, errors=self.redact(ended.errors))
