"""The cost of an agent that calls its vendor itself, from the agent's own reports. Pure.

Claude Code and Codex write each call to a session file as soon as it ends, also those of their subagents.
Those calls are counted first, at our prices. Both programs also report the sums of their whole session, even
after they have resumed it. If a sum is above the counted calls, the rest is added: Claude Code stores no call
for a compaction, and an older Codex stores only sums.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.programs.stored_calls import StoredCall
from codeconvoy.workers.llm.prices import budget_price
from codeconvoy.workers.llm.usage import Tokens, total

ORDINARY_INPUT_TOKENS = 100_000
"""The most input tokens assumed for one call if only totals are known. No long-context price applies yet."""
LEAST_USD = 0.0001
"""A smaller difference between a program's sum and ours comes from rounding."""


class Charge(NamedTuple):
    """The dollars and tokens that an agent with a subscription has used, to be added to its job's cost."""

    spent: Amounts
    model: str
    assumption: str
    """Why its price is assumed; empty if it is known."""


class _Sum(NamedTuple):
    usd: float = 0.0
    into: int = 0
    cached: int = 0
    out: int = 0

    def plus(self, other: _Sum) -> _Sum:
        return _Sum._make(own + more for own, more in zip(self, other, strict=True))

    def beyond(self, counted: _Sum) -> _Sum:
        return _Sum._make(max(0, own - known) for own, known in zip(self, counted, strict=True))


@dataclass(slots=True)
class ReportedCost:
    """Adds up the calls of one round. Reading a report twice changes nothing."""

    role: Role
    usage: Usage | None = None
    _sums: dict[str, _Sum] = field(default_factory=dict)
    """The dollars and tokens that are counted already, by session."""
    _calls: dict[str, _Sum] = field(default_factory=dict)
    """The same by call. Claude Code stores a reply in parts, each with the tokens up to there."""
    _earlier_calls: set[str] = field(default_factory=set)
    _model: str = ""
    """The model that a session file has named for its sums."""

    def resume(self, session: str, calls: Iterable[StoredCall], sums: Sequence[Progress]) -> None:
        """Mark the calls and totals of a resumed session as counted: earlier rounds have booked them."""
        self._earlier_calls.update(call.id for call in calls)
        if sums:
            self._sums[session] = _Sum(sums[-1].cost_usd, *sums[-1].tokens)

    def add(
        self, session: str, calls: Iterable[StoredCall], sums: Iterable[Progress], printed: Progress
    ) -> list[Charge]:
        """Return the charges for what a session has cost since the last call of this method.

        `calls` and the running totals in `sums` come from its session files. `printed` has the total from the
        program's output.
        """
        charges = [*self._add_calls(session, calls)]
        for report in sums:
            charges += self._add_sum(session, report, is_one_call=True)
        charges += self._add_sum(session, printed, is_one_call=False)
        return charges

    def _add_calls(self, session: str, calls: Iterable[StoredCall]) -> Iterator[Charge]:
        latest = {call.id: call for call in calls if call.id not in self._earlier_calls}
        for call in latest.values():
            role = replace(self.role, model=call.model)
            price = budget_price(role)
            tokens = call.tokens
            counted = self._calls.get(call.id, _Sum())
            new = _Sum(price.nano_usd(tokens) / NANO, tokens.into, tokens.cached, tokens.out).beyond(counted)
            if new.into or new.out:
                self._calls[call.id] = counted.plus(new)
                yield self._count(session, role, new, price.assumption)

    def _add_sum(self, session: str, report: Progress, *, is_one_call: bool) -> Iterator[Charge]:
        self._model = report.model or self._model
        role = replace(self.role, model=self._model or self.role.model)
        new = _Sum(report.cost_usd, *report.tokens).beyond(self._sums.get(session, _Sum()))
        new = new._replace(cached=min(new.cached, new.into))
        assumption = ""
        if new.into and not report.cost_usd:
            price = budget_price(role)
            calls = 1 if is_one_call else math.ceil(new.into / ORDINARY_INPUT_TOKENS)
            each = Tokens(new.into // calls, new.cached // calls, new.out // calls)
            new = new._replace(usd=calls * price.nano_usd(each) / NANO)
            assumption = price.assumption if role.model else f"role {role.name} names no model"
        if new.into or new.usd >= LEAST_USD:
            # The role's model may be an alias, and a sum may be that of several models.
            yield self._count(session, role, new, assumption)._replace(model=self._model)

    def _count(self, session: str, role: Role, new: _Sum, assumption: str) -> Charge:
        self._sums[session] = self._sums.get(session, _Sum()).plus(new)
        usage = Usage(
            provider=role.provider,
            model=role.model,
            tokens_in=new.into,
            tokens_cached=new.cached,
            tokens_out=new.out,
            cost_usd=new.usd,
            prompt_sha256="",
        )
        self.usage = total([self.usage, usage]) if self.usage else usage
        return Charge(
            Amounts(nano_usd=round(NANO * new.usd), tokens=new.into + new.out), role.model, assumption
        )
