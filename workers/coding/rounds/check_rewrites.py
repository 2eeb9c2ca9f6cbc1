"""Takes the check's own edits out of an agent's checkout.

The preflight has recorded what the check makes of the committed files without any edit. If a file of the
checkout has exactly that content, it holds no work of the agent, and is restored. A file that differs in any
byte stays whole: after a new migration, `db/schema.rb` belongs to the change.

That very rewrite may also be the task, as in "format the code". `_is_wanted` has the signs of that.
"""

from collections.abc import Sequence
from posixpath import basename

from codeconvoy.schemas.excerpts import first_names
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.round_state import RoundState
from codeconvoy.workers.coding.wording.first_message import KEEPS_REWRITES
from codeconvoy.workers.snapshots.update import FileChange

_PATHS_SHOWN = 3


async def leave_out_rewrites(state: RoundState, progress: Progress) -> None:
    """Restore the files that only the check has changed. Call it while no program runs."""
    run = state.run
    rewritten = run.briefing.check_writes.rewritten
    if not rewritten:
        return
    edits = (await run.checkout.collect()).edits
    request = "\n".join((run.task.goal, *(message.text for message in run.task.messages)))
    unasked = [edit for edit in edits if edit.path in rewritten and basename(edit.path) not in request]
    same = [edit for edit in unasked if edit.after == rewritten[edit.path]]
    if run.briefing.keeps_rewrites:
        same = []
    if mixed := [edit for edit in unasked if edit not in same]:
        run.warn(f"the check rewrites {_name(mixed)} even without edits, so the change may include that")
    if same and not _is_wanted(state, progress, is_whole_change=len(same) == len(edits)):
        original = run.checkout.content_of
        reversals = [FileChange(edit.path, edit.after, edit.before, original(edit.path)) for edit in same]
        run.checkout.write_edits(reversals)
        run.warn(f"the check rewrites {_name(same)} even without edits, so that rewrite was left out")


def _is_wanted(state: RoundState, progress: Progress, *, is_whole_change: bool) -> bool:
    """Return whether the agent has asked to keep the rewrites, or presents nothing else as its work."""
    words = (*progress.last_texts, str(state.report or ""))
    if any(KEEPS_REWRITES.casefold() in text.casefold() for text in words):
        return True
    return is_whole_change and not progress.explains_no_change


def _name(edits: Sequence[FileChange]) -> str:
    return first_names([repr(edit.path) for edit in edits], _PATHS_SHOWN)
