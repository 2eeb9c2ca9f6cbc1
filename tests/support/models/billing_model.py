"""A model for coding agents that behaves as a vendor does: it takes its time, refuses requests, breaks
streams, and keeps a bill of its own. It shares no code with the product's prices."""

import json
import threading
from dataclasses import dataclass, field, replace
from random import Random

from tests.support.models.agent_model import editor
from tests.support.models.llm_server import Model, Paced, status
from tests.support.models.llm_shapes import Said

PRICES = {
    # https://platform.claude.com/docs/en/about-claude/pricing
    "claude-opus-5-5": (4, 0.20, 5, 20),
    "claude-opus-5-6": (4, 0.20, 5, 20),
    "claude-sonnet-4-5": (3, 0.30, 3.75, 15),
    "claude-sonnet-5-6": (2, 0.10, 2.5, 10),
    # https://developers.openai.com/api/docs/models/gpt-6.3-astra
    "gpt-6.3-astra": (8, 0.40, 10, 40),
}
"""Dollars for a million tokens of input, cache reads, cache writes and output."""
UNCACHED = 3
MOST_BOOKED = 1.2
"""The promised limit on the books, as a multiple of the bill."""
_REFUSALS = {"messages": status(529, type="overloaded_error"), "responses": status(503, type="server_error")}


@dataclass
class BillingModel:
    """Counts a token for four bytes. A session's last request is read from the cache, the rest is written.

    A refused request is free. Any other costs its input, and the output until its connection ended.
    """

    model: Model = editor
    output: int = 400
    """The tokens of each reply, most of which are reasoning that is not shown."""
    tokens_per_second: float = float("inf")
    refuses: float = 0.0
    """The share of requests."""
    breaks: float = 0.0
    """The share of replies."""
    seed: int = 0
    costs: list = field(default_factory=list)
    contexts: dict = field(default_factory=dict)
    refused: list = field(default_factory=list)
    broken: list = field(default_factory=list)
    truncated: list = field(default_factory=list)

    def __post_init__(self):
        self._random, self._lock = Random(self.seed), threading.Lock()

    @property
    def usd(self):
        return sum(self.costs)

    def __call__(self, asked):
        with self._lock:
            refusal, failure, place = (self._random.random() for _ in range(3))
        if refusal < self.refuses:
            self.refused.append(asked)
            return _REFUSALS[asked.api]
        said = self.model(asked)
        breaks_at = None
        if failure < self.breaks:
            self.broken.append(asked)
            breaks_at = max(0.0, 1.25 * place - 0.25)  # a fifth of them before the first byte
        output = min(
            self.output, asked.body.get("max_tokens") or asked.body.get("max_output_tokens") or 10**9
        )
        if output < self.output:
            self.truncated.append(asked)
            said = Said("The first part of", stop="truncated")
        return self._billed(asked, said, output, breaks_at)

    def _billed(self, asked, said, output, breaks_at):
        session = asked.headers.get("x-claude-code-session-id") or asked.headers["session-id"]
        context = len(json.dumps(asked.body)) // 4
        with self._lock:
            cached = min(context, self.contexts.get(session, 0))
            self.contexts[session], line = context, len(self.costs)
            self.costs.append(0.0)

        def bill(share):
            counts = (UNCACHED, cached, context - cached, int(share * output))
            tokens = zip(counts, PRICES[asked.body["model"]], strict=True)
            self.costs[line] = sum(count * price for count, price in tokens) / 1e6

        bill(0)
        said = replace(said, usage=(context + UNCACHED, cached, output), written=context - cached)
        return Paced(said, output / self.tokens_per_second, bill, breaks_at)

    def find_faults(self, booked_usd):
        """Return how the books differ from the bill, if they are below it or too far above."""
        if self.usd - 1e-6 <= booked_usd <= MOST_BOOKED * self.usd:
            return []
        return [f"${booked_usd:.4f} is booked for a bill of ${self.usd:.4f}"]
