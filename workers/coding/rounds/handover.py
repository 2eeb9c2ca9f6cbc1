"""Hands a merge over to a coding agent: the conflicts in its files, and the changes that are new to it."""

import asyncio
from collections.abc import Mapping

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.coding.rounds.others_work import OthersWork
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.other_changes import OtherChanges
from codeconvoy.workers.merge.marker_labels import label_conflicts
from codeconvoy.workers.merge.markers import conflicts_by_line, has_conflict, original_of
from codeconvoy.workers.snapshots.update import FileChange


async def explain_conflicts(
    checkout: Checkout, others: OthersWork, paths: Mapping[str, str]
) -> tuple[str, OtherChanges]:
    to_confirm = checkout.to_confirm
    if not (paths or to_confirm):
        return "", {}
    collected = {edit.path: edit for edit in (await checkout.collect()).edits}
    changes, work = await others.read(collected)
    titles = others.titles(changes)
    others.notice_files(work, {*paths, *to_confirm})
    marked = [path for path in paths if path in collected and has_conflict(collected[path].content or b"")]
    labelled = {}
    for path in marked:
        edit = collected[path]
        assert edit.after is not None
        content = label_conflicts(edit.content or b"", work.histories.get(path), work.contents, titles)
        labelled[path] = FileChange(
            path, edit.before, Entry(blob=blob_id(content), mode=edit.after.mode), content
        )
    await asyncio.to_thread(checkout.write_edits, labelled.values())
    originals = {original_of(path) for path in collected}
    aside = {
        path: reason
        for path, reason in paths.items()
        if path not in marked and any(f"{name}/".startswith(f"{path}/") for name in originals)
    }
    unmarked = [path for path in paths if path not in marked and path not in aside]
    flawed = {path: reason for path, reason in checkout.refusals.items() if path in unmarked}
    back = [path for path in unmarked if path not in flawed]
    refusals = {path: reason for path, reason in checkout.refusals.items() if path in marked}
    request = paragraphs(
        messages.conflict_message(marked, aside, back),
        messages.markers_note({path: conflicts_by_line(labelled[path].content or b"") for path in marked}),
        messages.refusal_message(refusals),
        messages.unfinished_merge_message(flawed),
        messages.confirm_message(to_confirm, has_conflicts=bool(marked)),
    )
    return request, {}
