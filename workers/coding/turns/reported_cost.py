"""The cost of an agent that calls its vendor itself, from the agent's own reports.

Claude Code and Codex report the sums of their whole session, also after they have resumed it.
"""

from dataclasses import dataclass, field

from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.llm.prices import budget_price
from codeconvoy.workers.llm.usage import Tokens, total


@dataclass(slots=True)
class ReportedCost:
    """Adds up the turns of one round."""

    usage: Usage | None = None
    _sums: dict[str, tuple[float, int, int, int]] = field(default_factory=dict)
    """The dollars and tokens that are counted already, by session."""

    def resume(self, session: str, earlier: Progress) -> None:
        """Leave out what a session has cost in earlier rounds."""
        self._sums[session] = (earlier.cost_usd, *earlier.tokens)

    def add(self, role: Role, session: str, report: Progress, seconds: float) -> tuple[Amounts, str]:
        """Count a turn. Return its cost, and the reason if the price is assumed."""
        before = self._sums.get(session, (0.0, 0, 0, 0))
        into, cached, out = (max(0, now - then) for now, then in zip(report.tokens, before[1:], strict=True))
        usd, cached, assumption = max(0.0, report.cost_usd - before[0]), min(cached, into), ""
        self._sums[session] = (before[0] + usd, before[1] + into, before[2] + cached, before[3] + out)
        if into and not report.cost_usd:  # Codex reports only tokens
            price = budget_price(role)
            usd = price.nano_usd(Tokens(into, cached, out)) / NANO
            assumption = price.assumption if role.model else f"role {role.name} names no model"
        if usd or into:
            turn = Usage(
                provider=role.provider,
                model=role.model,
                tokens_in=into,
                tokens_cached=cached,
                tokens_out=out,
                cost_usd=usd,
                prompt_sha256="",
            )
            self.usage = total([*filter(None, [self.usage]), turn])
        return Amounts(nano_usd=round(usd * NANO), tokens=into + out, ms=round(1000 * seconds)), assumption
