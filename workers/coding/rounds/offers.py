"""Decides whether a running agent is offered the changes of others. Pure.

Taking them costs the agent a call, and merging them at its end is usually free. So they are offered only if
its further work would be wasted without them:

1. They do not merge with its edits so far.
2. They change a function that it has changed, which would cost it another turn.
3. They move, rename or remove code that it has read or edited.
4. Under strong consistency, they change a file that it has read, which would send it back.
"""

from collections.abc import Iterator, Sequence, Set

from codeconvoy.schemas.events import Consistency, Mode
from codeconvoy.schemas.proposals import Terms
from codeconvoy.workers.coding.wording.shared_places import is_secondary
from codeconvoy.workers.coding.wording.sync_offer import Offer, OfferReason
from codeconvoy.workers.merge.edits.balance import Balance, TextChange
from codeconvoy.workers.merge.languages import detect_language, is_data
from codeconvoy.workers.merge.languages.functions import list_functions
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.merge.validation.code_names import read_names
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, plan_move


def choose_offer(
    old: SnapshotTree, new: SnapshotTree, own: Sequence[FileChange], read: Set[str], terms: Terms
) -> Offer | None:
    """Return why an agent that works on the `old` snapshot should take the `new` one; None if it need not."""
    changed = set(new.files.since(old.files))
    edits = {edit.path: edit for edit in own}
    known = sorted(changed.intersection((*edits, *read)))
    if not changed.isdisjoint(edits):
        is_checked = may_follow_moves(terms)
        move = plan_move(old, new, edits, all_rules=is_checked, follows_moves=is_checked)
        if move.conflicts:
            return Offer(OfferReason.CONFLICT, sorted(move.conflicts, key=is_secondary))
        if shared := move.to_confirm:
            paths = [*dict.fromkeys(function.path for function in shared)]
            return Offer(OfferReason.MEETING, paths, [function.title for function in shared])
    lost = {path: _find_lost_names(path, old, new) for path in known if not is_secondary(path)}
    if moved := [path for path, names in lost.items() if names or path not in new.files]:
        names = [name for path in moved for name in lost[path]]
        written = b"\n".join(Balance(_read_change(edit, old) for edit in own).added).decode(errors="replace")
        return Offer(OfferReason.MOVED, moved, sorted(names, key=lambda name: name not in written))
    if known and terms.consistency is Consistency.STRONG:
        return Offer(OfferReason.STALE, known)
    return None


def _read_change(edit: FileChange, old: SnapshotTree) -> TextChange:
    before = old.contents.read(edit.before.blob) if edit.before else b""
    return TextChange(edit.path, before, edit.content or b"")


def _find_lost_names(path: str, old: SnapshotTree, new: SnapshotTree) -> list[str]:
    kept = set(_list_names(path, new))
    return [name for name in dict.fromkeys(_list_names(path, old)) if name and name not in kept]


def _list_names(path: str, tree: SnapshotTree) -> Iterator[str]:
    """Yield the names that a source file defines at its top, and those of its methods."""
    entry = tree.files.get(path)
    language = detect_language(path)
    if entry is None or entry.mode is Mode.SUBMODULE or not language or is_data(language):
        return
    content = tree.contents.read(entry.blob)
    yield from (name.label for name in read_names(language, content, is_deep=False) if not name.source)
    yield from (function.name for function in list_functions(path, content) if not function.is_nested)
