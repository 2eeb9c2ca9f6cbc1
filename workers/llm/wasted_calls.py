"""Prometheus metrics of the calls that were wasted because their files changed meanwhile."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from prometheus_client import CollectorRegistry, Counter

from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.llm.provider import Call, input_tokens


@dataclass(slots=True, eq=False)
class Spent:
    """The tokens of one attempt at a task."""

    used: int = 0
    """Input and output tokens of finished calls, plus the estimated input of cancelled ones."""


class MovedCalls:
    """Prometheus counters of the model calls and tokens that were wasted because files changed meanwhile."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._calls = Counter(
            "convoy_moved_calls",
            "Calls whose files changed meanwhile, by the action that the job's on_move chose",
            ["role", "policy"],
            registry=registry,
        )
        self._wasted = Counter(
            "convoy_wasted_tokens",
            "Tokens of calls whose work was done again, since files had changed",
            ["role"],
            registry=registry,
        )
        self._goes: dict[tuple[str, int], Spent] = {}
        """The spending of each task and round."""

    def expose(self, role: str) -> None:
        """Export a role's wasted tokens as 0, since Prometheus' `increase` ignores a first value."""
        self._wasted.labels(role)

    @contextmanager
    def go(self, task: Task) -> Iterator[Spent]:
        """Yield a counter of the tokens that the task's model calls use during the `with` block."""
        key = (task.task_id, task.round)
        spent = Spent()
        self._goes[key] = spent
        try:
            yield spent
        finally:
            if self._goes.get(key) is spent:
                del self._goes[key]

    def _use(self, request: Call, tokens: int) -> None:
        origin = request.origin
        if origin is not None and (spent := self._goes.get((origin.task_id, origin.round))) is not None:
            spent.used += tokens

    def finished(self, request: Call, usage: Usage) -> None:
        self._use(request, usage.tokens_in + usage.tokens_out)

    def cancelled(self, request: Call) -> None:
        self._use(request, input_tokens(request))

    def moved(self, role: str, policy: str) -> None:
        self._calls.labels(role, policy).inc()

    def wasted(self, role: str, tokens: int) -> None:
        self._wasted.labels(role).inc(tokens)
