"""The page of a conflict: both sides with their purposes, and an editor for the result."""

import asyncio
from dataclasses import dataclass
from functools import partial

from codeconvoy.orchestrator.ui.board.diffs import file_diff
from codeconvoy.orchestrator.ui.board.display_text import displayed
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.pages.diff import DiffSection, diff_section
from codeconvoy.orchestrator.ui.board.visit import NotFound, PageView, Visit
from codeconvoy.orchestrator.views.needs_person.conflict_sides import (
    LoadedConflict,
    Side,
    deleted_by,
    load_conflict,
    mark_sides,
    purpose_of,
    side_diffs,
)
from codeconvoy.orchestrator.views.needs_person.conflicts import (
    awaits_resolution,
    conflict_of,
    conflicts_without_job,
)
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.object_store import CONTEXT_LINES
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import Clash

MAX_EDITED_BYTES = 1_000_000
START_AGAIN = "Nothing was resolved. Take a side, or choose “Start again”, which keeps your text to copy from"


@dataclass(frozen=True, slots=True)
class ShownClash:
    """One conflicting file on the page of a conflict: the diff of each side, and the editor's text."""

    clash: Clash
    deleted_by: Side | None
    sides: dict[Side, DiffSection]
    text: str
    """Both sides between git's markers."""
    start: str
    """The editor's first content: `text`, or the person's own text if that has failed the check."""
    problem: str
    """Why it can't be edited in a browser; empty if it can."""


async def show(visit: Visit) -> PageView:
    opened = await find_conflict(visit)
    conflict = opened.conflict
    paths = {clash.path for clash in opened.merged.clashes}
    since = await visit.fleet.workspaces().changes(
        conflict.workspace, opened.proposed.snapshot, opened.sides.now.number
    )
    changes = [change for change in since if any(file.path in paths for file in change.files)]
    jobs = await visit.fleet.jobs().load({conflict.job_id, *(change.job_id for change in changes)})
    tasks = {task_id: state for job in jobs for task_id, state in job.tasks.items()}
    clashes = [await asyncio.to_thread(_shown, visit, opened, clash) for clash in opened.merged.clashes]
    values = {
        "conflict": conflict,
        "proposed": opened.proposed,
        "purpose": purpose_of(opened),
        "state": tasks.get(conflict.task_id),
        "ours": [(change, tasks.get(change.task_id)) for change in changes],
        "clashes": clashes,
        "can_edit": bool(clashes) and not any(clash.problem for clash in clashes),
        "version": version_of(opened),
        "edited_version": version_of(opened, is_edited=True),
        "attempt": visit.number("attempt"),
    }
    return PageView("conflict.html", "Conflict", values)


async def find_conflict(visit: Visit) -> LoadedConflict:
    """Read the conflict that the URL names.

    Raises:
        NotFound: no such conflict waits for a person.
    """
    fleet = visit.fleet
    workspace = visit.given["workspace"]
    task_id = visit.given["task"]
    states = ((job, job.tasks.get(task_id)) for job in await visit.jobs())
    waiting = [
        conflict_of(job, state) for job, state in states if state is not None and awaits_resolution(state)
    ]
    for conflict in waiting or await conflicts_without_job(fleet):
        if (conflict.workspace, conflict.task_id) == (workspace, task_id):
            view = await fleet.workspaces().view(workspace)
            read = partial(load_conflict, fleet, conflict)
            return await visit.from_log(("conflict", task_id), (conflict, view and view.changes), read)
    raise NotFound("conflict", "it does not wait for a person", "It may be resolved already")


def version_of(opened: LoadedConflict, *, is_edited: bool = False) -> str:
    """Return a hash of a conflict's state, by which a form from an outdated page is refused.

    The hash covers the round, the conflicting paths, and the workspace's version of those files. With
    `is_edited` it leaves those versions out, since text that a person has edited is merged with newer
    contents.
    """
    paths = [clash.path for clash in opened.merged.clashes]
    entries = [] if is_edited else [opened.sides.ours.get(path) for path in paths]
    return ids.derived("conflict", opened.conflict.round, repr(paths), repr(entries))


def check_version(opened: LoadedConflict, form: Form) -> None:
    if form.text("version") != version_of(opened, is_edited=form.text("take") == "edited"):
        raise BadInput("conflict", "its files have changed since the page was loaded", START_AGAIN)


def edited_content(opened: LoadedConflict, form: Form, redact: Redact, clash: Clash) -> bytes:
    """Return the content that a person has typed into the conflict's form for the file `clash`.

    Changes that have landed since the page was loaded are merged into that text, and the file's own line ends
    are restored.

    Raises:
        BadInput: the form lacks the text, the merge fails, or the file can't be edited in a browser.
    """
    index = opened.merged.clashes.index(clash)
    problem = _why_not_editable(clash, redact)
    if problem or clash.sides is None or not form.has(f"file-{index}"):
        reason = problem or "the form has no content for it"
        raise BadInput(clash.path, reason, "Take one side, or use `convoy conflicts resolve`")
    seen, edited = (form.text(f"{name}-{index}").encode() for name in ("seen", "file"))
    now = mark_sides(clash.sides).replace(b"\r\n", b"\n")
    if (merged := merge_text(Sides(seen or now, now, edited))) is None:
        raise BadInput(clash.path, "other work has just changed lines that you have edited", START_AGAIN)
    return merged.replace(b"\n", b"\r\n" if b"\r\n" in _both_sides(clash.sides) else b"\n")


def _shown(visit: Visit, opened: LoadedConflict, clash: Clash) -> ShownClash:
    sides = {
        side: diff_section(visit, side, [file_diff(clash.path, "".join(f"{line}\n" for line in lines))])
        for side, lines in side_diffs(clash, CONTEXT_LINES)
    }
    problem = _why_not_editable(clash, visit.fleet.redact)
    text = mark_sides(clash.sides).decode() if clash.sides and not problem else ""
    start = text
    if clash.path in opened.last_texts and visit.number("anew") != opened.conflict.round:
        start = opened.last_texts[clash.path].decode(errors="replace")
    return ShownClash(clash, deleted_by(opened, clash), sides, text, start, problem)


def _both_sides(sides: Sides) -> bytes:
    """Return both versions, to inspect their line ends: git's markers may have others."""
    return (sides.ours or b"") + (sides.theirs or b"")


def _why_not_editable(clash: Clash, redact: Redact) -> str:
    """Return why a file would not come back from a browser as it is; empty if it would."""
    if clash.sides is None:
        return "it can't be merged line by line"
    if max(len(side or b"") for side in clash.sides) > MAX_EDITED_BYTES:
        return f"it has more than {MAX_EDITED_BYTES:,} bytes"
    try:
        text = _both_sides(clash.sides).decode()
    except UnicodeDecodeError:
        return "it is not UTF-8"
    if displayed(text, redact) != text:
        return "it holds a secret or control characters"
    if "\r" in text and not text.count("\r") == text.count("\r\n") == text.count("\n"):
        return "it has mixed line ends"
    return ""
