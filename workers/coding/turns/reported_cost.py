"""The cost of an agent that calls its vendor itself, from the agent's own reports.

Claude Code and Codex report the sums of their whole session, also after they have resumed it. Codex
reports only tokens. Their price depends on the size of each call, which its session file shows.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.llm.prices import budget_price
from codeconvoy.workers.llm.usage import Tokens, total

ORDINARY_INPUT_TOKENS = 100_000
"""The most input tokens assumed for one call if only totals are known. No long-context price applies yet."""


@dataclass(slots=True)
class ReportedCost:
    """Adds up the turns of one round."""

    usage: Usage | None = None
    _sums: dict[str, tuple[float, int, int, int]] = field(default_factory=dict)
    """The dollars and tokens that are counted already, by session."""

    def resume(self, session: str, stored: Sequence[Progress]) -> None:
        """Leave out what a session has cost in earlier rounds."""
        if stored:
            self._sums[session] = (stored[-1].cost_usd, *stored[-1].tokens)

    def add(
        self, role: Role, session: str, printed: Progress, seconds: float, stored: Sequence[Progress] = ()
    ) -> tuple[Amounts, str]:
        """Count a turn by its session file and its last event. Return its cost, and any assumed price."""
        usages = []
        assumption = ""
        for report in (*stored, printed):
            role = replace(role, model=report.model or role.model)
            usd, tokens = self._advance(session, report)
            if tokens.into and not report.cost_usd:
                price = budget_price(role)
                # The tokens that the file lacks are those of an unknown number of calls.
                calls = math.ceil(tokens.into / ORDINARY_INPUT_TOKENS) if report is printed else 1
                each = Tokens(tokens.into // calls, tokens.cached // calls, tokens.out // calls)
                usd = calls * price.nano_usd(each) / NANO
                assumption = price.assumption if role.model else f"role {role.name} names no model"
            if usd or tokens.into:
                usages.append(_usage(role, usd, tokens))
        if usages:
            self.usage = total([*filter(None, [self.usage]), *usages])
        spent = Amounts(
            nano_usd=round(NANO * sum(usage.cost_usd for usage in usages)),
            tokens=sum(usage.tokens_in + usage.tokens_out for usage in usages),
            ms=round(1000 * seconds),
        )
        return spent, assumption

    def _advance(self, session: str, report: Progress) -> tuple[float, Tokens]:
        """Return the dollars and tokens of a report that were not counted yet, and mark them as counted."""
        before = self._sums.get(session, (0.0, 0, 0, 0))
        into, cached, out = (max(0, now - then) for now, then in zip(report.tokens, before[1:], strict=True))
        usd = max(0.0, report.cost_usd - before[0])
        cached = min(cached, into)
        self._sums[session] = (before[0] + usd, before[1] + into, before[2] + cached, before[3] + out)
        return usd, Tokens(into, cached, out)


def _usage(role: Role, usd: float, tokens: Tokens) -> Usage:
    return Usage(
        provider=role.provider,
        model=role.model,
        tokens_in=tokens.into,
        tokens_cached=tokens.cached,
        tokens_out=tokens.out,
        cost_usd=usd,
        prompt_sha256="",
    )
