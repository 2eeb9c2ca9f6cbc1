"""Tests each configured coding agent with one tiny, paid turn, for `convoy doctor`."""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Callable, Sequence

from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, bad, good
from codeconvoy.orchestrator.admin.operations.model_health import remedy_for_call
from codeconvoy.schemas.errors import ConvoyError, OverBudget
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.programs.subscriptions import check_subscription
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.coding.turns.trial_turn import TRIAL_SECONDS, TrialTurn
from codeconvoy.workers.credentials.redact import Redactor
from codeconvoy.workers.llm.provider import CallFailed, Credentials
from codeconvoy.workers.machine.run_program import run_program
from codeconvoy.workers.roles.factory import agent_access, coding_agent
from codeconvoy.workers.roles.sandboxes import policy_of
from codeconvoy.workers.roles.worker_settings import WorkerSettings

VERSION_SECONDS = 20.0
_WHAT = "agent turn"
_VERSION = re.compile(r"\d+(?:\.\d+)+(?:-[\w.]+)?")


async def try_agents(
    roles: Sequence[Role],
    settings: WorkerSettings,
    credentials: Credentials,
    user: UserSetup,
    redact: Redactor,
    on_note: Callable[[str], None],
) -> AsyncIterator[Finding]:
    """Run one paid trial turn of each coding agent that has a model, and yield the findings.

    Roles with the same model and options share one turn.
    """
    alike: dict[object, list[Role]] = {}
    for role in roles:
        if role.provider == CODING_AGENT and role.options.keys() & {"preset", "key"}:
            alike.setdefault((role.model, frozenset(role.options.items())), []).append(role)
    if not alike:
        text = "not tried: no coding agent with a model can run here"
        yield Finding(_WHAT, Grade.NOTE, text, "Install one and set its key; see the notes on roles")
        return
    policy = await asyncio.to_thread(policy_of, settings)
    for group in alike.values():
        role = group[0]
        names = ", ".join(member.name for member in group)
        program, _ = coding_agent(role, credentials)
        if program.preset.needs_model and not role.model:
            remedy = f"Set model under [roles.{role.name}] in the roles file (CONVOY_ROLES)"
            yield Finding(_WHAT, Grade.NOTE, f"not tried for {names}: it needs a model", remedy)
            continue
        on_note(f"Trying one turn of {names}, for up to {TRIAL_SECONDS} s")
        trial = TrialTurn(program, agent_access(role, credentials), policy, user, redact)
        title = await asyncio.to_thread(_title_with_version, program)
        yield await _run_trial(role, trial, f"{names} ({title})")
        for warning in dict.fromkeys(trial.warnings):
            yield Finding(_WHAT, Grade.NOTE, f"{names}: {warning}", "Expect this warning in jobs, too")


async def _run_trial(role: Role, trial: TrialTurn, subject: str) -> Finding:
    try:
        check_subscription(role, is_own_machine=trial.user.is_personal)
        await trial.run()
    except ConvoyError as error:
        cause = bad(_WHAT, error)
        text = f"{subject} failed{_describe_cost(trial)}: {cause.says}"
        return Finding(_WHAT, Grade.BAD, text, cause.remedy or _remedy_for_turn(error))
    return good(_WHAT, f"{subject} answered{_describe_cost(trial)}")


def _remedy_for_turn(error: ConvoyError) -> str:
    if isinstance(error, CallFailed):
        return remedy_for_call(error)
    if isinstance(error, OverBudget):
        return "This test has a fixed budget. Try the role in a small job: convoy run --budget USD GOAL"
    return "Check the role's model and login. If the agent works by itself, report a bug with this output"


def _describe_cost(trial: TrialTurn) -> str:
    if trial.program.subscription:
        return " on its subscription, without the proxy"
    if usage := trial.usage:
        return f", {usage.tokens_in} tokens in, {usage.tokens_out} out, ${usage.cost_usd:.4f}"
    return ""


def _title_with_version(program: AgentProgram) -> str:
    title = program.preset.title
    if program.preset.has_own_arguments:  # it may be a wrapper with a version of its own
        return title
    try:
        printed = run_program([program.path, "--version"], VERSION_SECONDS, directory=os.sep).check().stdout
    except OSError:
        return title
    version = _VERSION.search(printed.decode(errors="replace"))
    return f"{title} {version[0]}" if version else title
