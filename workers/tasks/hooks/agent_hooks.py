"""Applies a job's hooks to an agent's checkout: a formatter's edits are kept, and a refusal goes back."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from codeconvoy.workers.agents.coding import messages
from codeconvoy.workers.agents.coding.run import Objection
from codeconvoy.workers.checkouts.checkout import Checkout, Collected
from codeconvoy.workers.checkouts.update import with_edits
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.tasks.hooks.runner import HookEdit, HookRunner


@dataclass(frozen=True, slots=True)
class AgentHooks:
    """The hooks of a job, as one task runs them."""

    runner: HookRunner
    may_write: Callable[[str], bool]
    """Whether the task may edit a path. The hooks' edits of other files are dropped."""
    report: Callable[[str], Awaitable[None]]
    """Passes a warning on to the job."""

    async def apply(self, checkout: Checkout, made: Collected) -> tuple[Collected, Objection | None]:
        """Run the hooks on the edits of an agent whose turn has ended. Return the edits as they are then."""
        if not (self.runner.hooks and made.edits):
            return made, None
        result = await self.runner.run(checkout.tree, with_edits(checkout.tree, made.edits))
        if result.obstacle:
            await self.report(self.runner.warning(result.obstacle))
        edits = {path: edit for path, edit in result.edits.items() if self.may_write(path)}
        if edits:
            await asyncio.to_thread(_write, checkout, edits)
            made = await checkout.collect()
        if result.refusal:
            message = messages.hook_message(result.refusal, list(edits))
            return made, Objection(
                f"the project's pre-commit hook refuses its edits: {result.cause}", message
            )
        if made.left_out:
            named = messages.listed(messages.with_reasons(made.left_out))
            return made, Objection(
                f"the hooks' edits can't be taken: {named}", messages.left_out_message(named)
            )
        return made, None


def _write(checkout: Checkout, edits: Mapping[str, HookEdit | None]) -> None:
    with Directory(checkout.path) as directory:
        for path in (path for path, edit in edits.items() if edit is None):
            directory.remove(path)
        for path, edit in edits.items():
            if edit is not None:
                directory.write(path, edit.content, mode=edit.mode)
