"""Saves the notes that agents have written for later agents, once the user has applied their goals."""

from collections.abc import Iterable
from pathlib import Path

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox
from codeconvoy.schemas.ids import sha256
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.reports import INDEX_NOTES, AgentReport
from codeconvoy.workers.git.linked_worktrees import memory_folder


def keep_memory(inbox: BranchInbox | None) -> tuple[str, ...]:
    """Write the agents' notes on applied goals to the repository's memory folder, which later agents get.

    Each note is written only once. Return a sentence for the user if there are new notes, or if writing
    fails.
    """
    if inbox is None or not inbox.is_local:
        return ()
    folder = memory_folder(Path(inbox.repository))
    reports = (goal.report for goal in inbox.history if goal.status is GoalStatus.APPLIED)
    notes = _select_new(folder, reports)
    try:
        for receipt, (name, text) in notes.items():
            receipt.parent.mkdir(parents=True, exist_ok=True)
            # A note replaces its namesake. But the lines that agents add to the index only accumulate.
            stem = f"{receipt.name[:6]}-notes" if name == INDEX_NOTES else Path(name).stem[:100]
            (folder / f"{stem}.md").write_bytes(text.encode())
            receipt.touch()
    except OSError as error:
        return (f"The agents' notes are not kept yet: {error}. Correct that, and run `convoy apply` again",)
    return (f"Later agents get the new notes in {folder}, where you can edit them",) if notes else ()


async def keep_merged_memory(fleet: Fleet, spec: JobSpec) -> tuple[str, ...]:
    """Run `keep_memory` before a new job begins, for goals that were merged without `convoy apply`.

    The user may have merged them with git or on a forge. Return the sentences for the user.
    """
    repository = Path(spec.repository)
    reports = (state.task.report for job in await fleet.jobs().recent() for state in job.tasks.values())
    if repository.is_absolute() and _select_new(memory_folder(repository), reports):
        return keep_memory(await read_inbox(fleet, repository))
    return ()


def _select_new(folder: Path, reports: Iterable[AgentReport | None]) -> dict[Path, tuple[str, str]]:
    """Return the notes by their missing receipts. With a receipt, a note that the user deletes stays away."""
    notes = (note for report in reports if report for note in report.memory.items())
    receipts = {folder / ".received" / sha256(text.encode()): (name, text) for name, text in notes}
    return {receipt: note for receipt, note in receipts.items() if not receipt.exists()}
