"""Applies a job's hooks to an agent's edits: a formatter's edits are kept, and a refusal goes back."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.workspace.protection import protected_paths
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checks.hooks.runner import HookRunner
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.snapshots.path_rules import stays_inside
from codeconvoy.workers.snapshots.update import FileChange, with_edits

_PATHS_SHOWN = 3


@dataclass(frozen=True, slots=True)
class AgentHooks:
    """The hooks of a job, as one task runs them."""

    runners: Sequence[HookRunner]
    """The job's hooks, and then the user's own."""
    may_write: Callable[[str], bool]
    """Whether the task may edit a path. The hooks' edits of other files are dropped."""
    report: Callable[[str], None]
    """Passes a warning on to the job."""
    protect: Sequence[str] = ()
    """The job's `protect`."""

    async def apply(
        self, checkout: Checkout, collected: Collected
    ) -> tuple[Collected, Sequence[FileChange], Objection | None]:
        """Run the hooks on an agent's edits. Its checkout stays as it is.

        Returns:
            The edits as the hooks have left them, the files that the hooks have changed, and their refusal.
        """
        changed = dict[str, FileChange]()
        refusal = None
        for runner in self.runners:
            if runner.hooks and collected.edits and not refusal:
                collected, edits, refusal = await self._apply(runner, checkout, collected)
                changed |= {edit.path: edit for edit in edits}
        return collected, tuple(changed.values()), refusal

    async def _apply(
        self, runner: HookRunner, checkout: Checkout, collected: Collected
    ) -> tuple[Collected, Sequence[FileChange], Objection | None]:
        tree = checkout.tree
        result = await runner.run(tree, with_edits(tree, collected.edits))
        if result.refusal or result.problem:  # the finished turn moves as a draft
            reason = result.problem or result.cause
            suspect_tools("the hooks after a turn", reason, is_unstarted=result.may_lack_tool)
        if result.problem:
            runner.require(result.problem)
            self.report(runner.warning(result.problem))
        changed = await asyncio.to_thread(self._select, result.edits, checkout.secrets)
        edits = {edit.path: edit for edit in (*collected.edits, *changed)}
        collected = replace(
            collected,
            edits=tuple(edit for edit in edits.values() if edit.before != edit.after),
            reads={path: number for path, number in collected.reads.items() if path not in edits},
        )
        if not result.refusal:
            return collected, changed, None
        reason = f"the project's pre-commit hook refuses its edits: {result.cause}"
        message = messages.hook_message(result.refusal, [edit.path for edit in changed])
        return collected, changed, Objection(reason, message)

    def _select(self, edits: Sequence[FileChange], secrets: SharedSecrets) -> list[FileChange]:
        kept = []
        dropped = {}
        for edit in (edit for edit in edits if edit.path not in secrets.paths):
            if reason := self._why_refused(edit, secrets):
                dropped[secrets.safe_name(edit.path)] = reason
            else:
                kept.append(edit)
        if dropped:
            named = first_names(messages.with_reasons(dropped), _PATHS_SHOWN)
            self.report(f"edits of the pre-commit hook were dropped: {named}")
        return kept

    def _why_refused(self, edit: FileChange, secrets: SharedSecrets) -> str:
        content = edit.content or b""
        if protected_paths(self.protect, [(edit.path, edit.after)]):
            return "it is protected"
        if not self.may_write(edit.path):
            return "the task may not write it"
        if (
            edit.after is not None
            and edit.after.mode is Mode.SYMLINK
            and not stays_inside(edit.path, content)
        ):
            return "the link leads out of the repository"
        return secrets.why_refused(edit.path, content)
