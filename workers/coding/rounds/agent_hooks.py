"""Runs the pre-commit hooks of a job, and the user's own, on an agent's edits.

If a hook edits files, as a formatter does, its edits are kept. If a hook refuses the edits, the agent gets
its output and another turn.
"""

import asyncio
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.reasons import HOOK_REFUSES
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.protection import protected_paths
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.checkouts import file_change
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.hooks.runner import HookRunner
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.programs.personal.filters import shareable_files
from codeconvoy.workers.coding.programs.personal.git_hooks import find_own_hooks
from codeconvoy.workers.coding.programs.personal.lost_guards import refuse_without
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.snapshots.path_rules import stays_inside
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.snapshots.update import FileChange, with_edits

HOOKS_SHARE = 6
"""The time limit for a run of the hooks is the task's time limit divided by this number."""
_OWN_HOOKS = ".git/own-hooks"  # in .git/hooks, git itself would start the other hooks of the folder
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
        reason = f"the {HOOK_REFUSES}: {result.cause}"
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


def job_hooks(task: Task, commands: SnapshotCommands) -> HookRunner:
    return HookRunner(task.hooks, commands, task.deadline_seconds / HOOKS_SHARE)


def read_guards(
    task: Task, clone: str, commands: SnapshotCommands, environment: Mapping[str, str]
) -> Iterator[HookRunner]:
    """Yield a runner for each pre-commit hook that is installed in the user's clone.

    No edit of the task may land unless these hooks have run. Raises `BadInput` if one can't run in a sandbox.
    """
    kind = kind_of(task.work)
    if not (clone and (kind.is_authored or kind.extends_held)):
        return
    own = find_own_hooks(Path(clone), task.hooks, environment)
    require = partial(require_guard, "your pre-commit hook", environment)
    guard = replace(job_hooks(task, commands), require=require)
    if own.is_project_hook_installed and task.hooks:
        yield guard
    if hook := own.script:
        # The folder itself may have a name that `shareable_files` leaves out, such as ~/.githooks.
        paths = [path for entry in hook.parent.iterdir() for path in shareable_files(entry)]
        files = {f"{_OWN_HOOKS}/{path.relative_to(hook.parent)}": path.read_bytes() for path in paths}
        yield replace(guard, hooks=f"{_OWN_HOOKS}/{hook.name}", files=files)


async def check_draft(task: Task, draft: Proposed, files: FileReader, preparations: Preparations) -> None:
    """Run the user's pre-commit hooks on a draft, and raise `BadInput` if they refuse it or would edit it.

    The hooks may never have run on a draft, which can be from the middle of a turn.
    """
    tree = await Snapshots(files).read(task.workspace, draft.snapshot)
    trust = Trust(has_internet=task.internet)
    commands = SnapshotCommands(preparations, CheckSetup.of_task(task), trust=trust)
    drafted = with_edits(tree, (file_change(edit, tree) for edit in draft.edits))
    for guard in await asyncio.to_thread(list, read_guards(task, tree.clone, commands, os.environ)):
        result = await guard.run(tree, drafted)
        if result.problem:
            guard.require(result.problem)
        changed = "\n".join(f"It would change {edit.path}" for edit in result.edits)
        if output := result.refusal or changed:
            raise BadInput("TASK", f"the {HOOK_REFUSES}", f"Continue it with `convoy retry`\n{output}")


def require_guard(guard: str, environment: Mapping[str, str], problem: str) -> None:
    remedy = "Install what it needs with `prepare`, or list that in CONVOY_SANDBOX_PATHS"
    refuse_without([f"{guard} ({problem})"], "hooks", remedy, environment)
