"""Keeps conversations in memory."""

import asyncio
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.prompt_store import KeptCall, KeptPrompt
from codeconvoy.workers.llm.provider import Origin


@dataclass
class MemoryPrompts:
    """Conversations in memory."""

    kept: list[tuple[Origin, KeptCall, KeptPrompt, str]] = field(default_factory=list)
    away: bool = False
    seconds: float = 0.0

    async def keep(self, origin: Origin, call: KeptCall, prompt: KeptPrompt, reply: str) -> bool:
        await asyncio.sleep(self.seconds)
        if self.away:
            raise Unavailable("store", "it is away", "Wait")
        self.kept.append((origin, call, prompt, reply))
        return True

    async def calls(self, workspace: str, task_id: str) -> tuple[KeptCall, ...]:
        return tuple(call for _, call, _, _ in self.kept)

    async def prompt(self, workspace: str, sha: str) -> KeptPrompt | None:
        return next((prompt for _, call, prompt, _ in self.kept if call.prompt == sha), None)

    async def reply(self, workspace: str, sha: str) -> str | None:
        return next((reply for _, call, _, reply in self.kept if call.reply == sha), None)

    async def forget(self, workspace: str) -> int:
        return 0
