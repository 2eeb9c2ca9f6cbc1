"""The rules of `tidy` as a rule set.

libcst, which applies them, takes half a second and 20 MB to load. It is loaded for the first file in which
a rule may find something.
"""

import asyncio
from collections.abc import Collection

from codeconvoy.workers.agents.codemod.parsed_source import Rewrite
from codeconvoy.workers.agents.codemod.tidy_candidates import may_be_tidied


class TidyRules:
    """`tidy` as a rule set. It runs on a thread: some 200 ms for 1,000 lines."""

    async def rewrite(self, path: str, content: bytes, rules: Collection[str] = ()) -> Rewrite:
        """Return the text with these rules (all of them if none is named) applied.

        Raises:
            AgentError: the text can't be read.
        """
        return await asyncio.to_thread(_rewrite, content, rules)


def _rewrite(content: bytes, rules: Collection[str]) -> Rewrite:
    if not may_be_tidied(content):
        return Rewrite(content, {})
    from codeconvoy.workers.agents.codemod.tidy import RULES, tidy

    changed, done = tidy(content, rules or RULES)
    return Rewrite(changed, done)
