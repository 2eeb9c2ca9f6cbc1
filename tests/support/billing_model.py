"""A model for coding agents that reports usage as a vendor does, and keeps a bill of its own."""

import json
from dataclasses import replace

from tests.support.agent_model import editor

PRICES = {
    # https://platform.claude.com/docs/en/about-claude/pricing
    "claude-opus-5-5": (4, 0.20, 5, 20),
    "claude-opus-5-6": (4, 0.20, 5, 20),
    # https://developers.openai.com/api/docs/models/gpt-6.3-astra
    "gpt-6.3-astra": (8, 0.40, 10, 40),
}
"""Dollars for a million tokens of input, cache reads, cache writes and output."""
UNCACHED, OUTPUT = 3, 400


class BillingModel:
    """Counts a token for four bytes. A session's last request is read from the cache, the rest is written."""

    def __init__(self):
        self.costs, self.contexts = [], {}

    def __call__(self, asked):
        session = asked.headers.get("x-claude-code-session-id") or asked.headers["session-id"]
        context = len(json.dumps(asked.body)) // 4
        cached = min(context, self.contexts.get(session, 0))
        self.contexts[session] = context
        tokens = zip((UNCACHED, cached, context - cached, OUTPUT), PRICES[asked.body["model"]], strict=True)
        self.costs.append(sum(count * price for count, price in tokens) / 1e6)
        return replace(editor(asked), usage=(context + UNCACHED, cached, OUTPUT), written=context - cached)
