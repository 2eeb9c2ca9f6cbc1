"""An agent that asks the providers of its role one after the other.

The next provider is asked if one is unavailable (its circuit breaker is open, or its queue is too long),
fails permanently, or gives only unusable answers. Each gets an equal share of the task's remaining time, so a
provider that hangs leaves time for the next. There is no failover if the budget is used up, or if the model
has made a decision, such as that a conflict can't be reconciled.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import override

import msgspec

from codeconvoy.schemas.errors import AgentError, OverBudget, Paused
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from codeconvoy.workers.agents.contract import Agent, Answer, Context
from codeconvoy.workers.agents.model.agent import Unusable
from codeconvoy.workers.failure_owner import lacks_model_access
from codeconvoy.workers.llm.provider import CallFailed, ModelUnavailable
from codeconvoy.workers.llm.safeguards.chain import Switch
from codeconvoy.workers.llm.usage import total
from codeconvoy.workers.machine.relocation import WHOLE_TASK, suspect_worker


@dataclass(frozen=True, slots=True)
class Choice:
    """One of the providers that a role can fail over between, with its model and the agent that calls it."""

    name: str
    """Provider, server and model."""
    provider: str
    model: str
    agent: Agent


type Failed = tuple[Choice, AgentError | ModelUnavailable]


def ignore_switch(switch: Switch) -> None:
    """Ignore a switch of providers. This is the default listener."""


class FailoverAgent(Agent):
    """Does a role's work by whichever of its providers can."""

    def __init__(self, choices: Sequence[Choice], switched: Callable[[Switch], None] = ignore_switch) -> None:
        """`choices` are asked in order, and closed with this agent. `switched` is called at each failover."""
        self._choices = tuple(choices)
        self._switched = switched

    @override
    async def work(self, context: Context) -> Answer:
        """Ask the role's providers in turn, within the task's deadline, and return the first usable answer.

        Raises:
            ModelUnavailable: no provider can be asked now: the task waits, without using up an attempt.
            Relocated: another worker may have the key or the connection that this one lacks.
        """
        seconds = context.task.deadline_seconds
        failed: list[Failed] = []
        try:
            async with asyncio.timeout(seconds):
                return await self._work(context, failed)
        except TimeoutError as error:
            late = AgentError(f"no usable answer within the task's {seconds} s", retryable=True)
            late.usage = spent(failed)
            raise late from error

    async def _work(self, context: Context, failed: list[Failed]) -> Answer:
        clock = asyncio.get_running_loop().time
        ends = clock() + context.task.deadline_seconds
        for i, choice in enumerate(self._choices):
            if failed:
                self._switched(switch(*failed[-1], choice))
            share = (ends - clock()) / (len(self._choices) - i)
            try:
                answer = await choice.agent.work(_within(context, share))
            except (AgentError, ModelUnavailable) as error:
                failed.append((choice, error))
                if isinstance(error, OverBudget) or (isinstance(error, AgentError) and error.is_answer):
                    error.usage = spent(failed)
                    raise
            else:
                return replace(answer, usage=summed(choice, answer.usage, failed))
        if any(lacks_model_access(error) for _, error in failed) and not _has_answer(failed):
            suspect_worker(WHOLE_TASK, _reasons_of(failed))
        raise verdict(failed)

    @override
    async def close(self) -> None:
        for choice in self._choices:
            await choice.agent.close()


def switch(choice: Choice, error: AgentError | ModelUnavailable, following: Choice) -> Switch:
    match error:
        case ModelUnavailable():
            why = "unavailable"
        case CallFailed(failure=failure):
            why = str(failure)
        case Unusable(outcome=outcome):
            why = str(outcome)
        case _:
            why = "error"
    return Switch(choice.name, following.name, why, error.reason)


def verdict(failed: Sequence[Failed]) -> AgentError | ModelUnavailable:
    """Return the error to raise if no provider could do the task.

    The task waits for an unavailable provider only if no other one has answered. Otherwise each retry would
    pay for that answer again.
    """
    waiting = [error for _, error in failed if isinstance(error, ModelUnavailable)]
    usage = spent(failed)
    if waiting and not _has_answer(failed) and usage is None:
        # A usage limit pauses the job only if no other provider can be back sooner.
        def pause_seconds(error: ModelUnavailable) -> float:
            if isinstance(error, Paused):
                return error.seconds
            return error.retry_after or 0.0

        return min(waiting, key=pause_seconds)
    may_pass = bool(waiting) or any(isinstance(e, AgentError) and e.retryable for _, e in failed)
    last = AgentError(f"none of the role's providers could do it: {_reasons_of(failed)}", retryable=may_pass)
    last.usage = usage
    return last


def _has_answer(failed: Sequence[Failed]) -> bool:
    return any(not isinstance(error, CallFailed | ModelUnavailable) for _, error in failed)


def _reasons_of(failed: Sequence[Failed]) -> str:
    return "; ".join(f"{choice.name}: {error.reason[: MAX_REASON_CHARS // 2]}" for choice, error in failed)


def summed(choice: Choice, usage: Usage | None, failed: Sequence[Failed]) -> Usage | None:
    """Return the usage of an answer and of the failed calls before it, under the provider that answered."""
    before = spent(failed)
    if before is None:
        return usage
    if usage is None:
        return msgspec.structs.replace(before, provider=choice.provider, model=choice.model, prompt_sha256="")
    return total((usage, before))


def spent(failed: Sequence[Failed]) -> Usage | None:
    return total([error.usage for _, error in failed if error.usage is not None])


def _within(context: Context, seconds: float) -> Context:
    return replace(context, task=msgspec.structs.replace(context.task, deadline_seconds=max(1, int(seconds))))
