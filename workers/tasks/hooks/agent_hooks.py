"""Applies a job's hooks to an agent's edits: a formatter's edits are kept, and a refusal goes back."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from codeconvoy.workers.agents.coding import messages
from codeconvoy.workers.agents.coding.run import Objection
from codeconvoy.workers.checkouts.checkout import Collected
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.checkouts.update import FileChange, with_edits
from codeconvoy.workers.tasks.hooks.runner import HookRunner


@dataclass(frozen=True, slots=True)
class AgentHooks:
    """The hooks of a job, as one task runs them."""

    runner: HookRunner
    may_write: Callable[[str], bool]
    """Whether the task may edit a path. The hooks' edits of other files are dropped."""
    report: Callable[[str], None]
    """Passes a warning on to the job."""

    async def apply(
        self, tree: SnapshotTree, made: Collected
    ) -> tuple[Collected, Sequence[FileChange], Objection | None]:
        """Run the hooks on an agent's edits of a snapshot. Its checkout stays as it is.

        Returns:
            The edits as the hooks have left them, the files that the hooks have changed, and their refusal.
        """
        if not (self.runner.hooks and made.edits):
            return made, (), None
        result = await self.runner.run(tree, with_edits(tree, made.edits))
        if result.obstacle:
            self.report(self.runner.warning(result.obstacle))
        changed = [edit for edit in result.edits if self.may_write(edit.path)]
        edits = {edit.path: edit for edit in (*made.edits, *changed)}
        made = replace(
            made,
            edits=tuple(edit for edit in edits.values() if edit.before != edit.after),
            reads={path: number for path, number in made.reads.items() if path not in edits},
        )
        if not result.refusal:
            return made, changed, None
        reason = f"the project's pre-commit hook refuses its edits: {result.cause}"
        message = messages.hook_message(result.refusal, [edit.path for edit in changed])
        return made, changed, Objection(reason, message)
