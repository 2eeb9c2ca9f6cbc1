"""Plans how a checkout gets from its snapshot to a newer one, with the program's edits on top."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.paths import is_normal
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.rebase.operation import MergeTerms, NetChange, put_on_base
from codeconvoy.workers.merge.folder_renames import FolderMoves, SideChanges, find_moves
from codeconvoy.workers.merge.markers import (
    OTHERS,
    YOURS,
    aside_of,
    has_conflict,
    original_of,
    take_other_side,
    take_own_side,
)
from codeconvoy.workers.merge.moved_code.stranded import StrandedEdit
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import mark_conflicts
from codeconvoy.workers.merge.text_merge import merge_text
from codeconvoy.workers.merge.three_way import Clash
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


@dataclass(frozen=True, slots=True)
class FileChange:
    """A file that differs from the checkout's snapshot. A renamed file is deleted and created."""

    path: str
    before: Entry | None
    """The file's entry in the snapshot; None if it has none."""
    after: Entry | None
    content: bytes | None
    """The new content; None if the file is deleted."""


@dataclass(frozen=True, slots=True)
class Move:
    """The writes that bring a checkout to a newer snapshot."""

    tree: SnapshotTree
    """The newer snapshot."""
    files: dict[str, Entry | None] = field(default_factory=dict)
    """The new entry of each path, or None to remove it. The contents are stored with the tree's."""
    merged: list[str] = field(default_factory=list)
    """Files with edits of both sides."""
    conflicts: dict[str, str] = field(default_factory=dict)
    """Files that both sides have changed and git can't merge, with the reason."""
    to_confirm: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """See `MergedFile.to_confirm`; by path."""
    refusals: dict[str, str] = field(default_factory=dict)
    """The conflicts that git has merged into a broken file. No marker shows the reason."""
    unmarked: dict[str, str] = field(default_factory=dict)
    """Those of `refusals` that have no markers, since they only lack something such as an import."""
    followed: Mapping[str, str] = field(default_factory=dict)
    """The new path of each new file that has followed a renamed folder."""
    moved_code: tuple[str, ...] = ()
    """See `MergedTree.moved_code`."""
    stranded: tuple[StrandedEdit, ...] = ()
    """The edits that could not follow moved code, and need a quote. Their files are in `conflicts`."""
    successors: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The files that now hold the code of each file that a side has renamed, or has moved code out of."""


def with_edits(tree: SnapshotTree, edits: Iterable[FileChange]) -> SnapshotTree:
    files: dict[str, Entry | None] = {}
    for edit in edits:
        files[edit.path] = None
        if edit.after is not None and edit.content is not None:
            tree.contents.add(edit.after.blob, edit.content)
            files[edit.path] = edit.after
    return tree.changed(files)


def plan_move(
    old: SnapshotTree,
    new: SnapshotTree,
    edits: Mapping[str, FileChange],
    all_rules: bool = False,
    follows_moves: bool = False,
) -> Move:
    """Merge a program's edits with the changes of others.

    Args:
        old: the snapshot that the checkout holds.
        new: a newer one.
        edits: the program's edits, by path.
        all_rules: also use the rules that need a check, since the program will read the result.
        follows_moves: edits follow moved code, since the gate will check the result.
    """
    moved = set(new.files.since(old.files))
    # No program's edit has such a path, and libgit2 would refuse some of them.
    unlisted = {path: new.files.get(path) for path in moved if not is_normal(path)}
    paths = (moved - unlisted.keys()) | edits.keys()
    base = {path: old.files[path] for path in paths if path in old.files}
    others = {path: new.files[path] for path in paths if path in new.files}
    mine = {path: entry for path, entry in base.items() if path not in edits}
    mine |= {path: edit.after for path, edit in edits.items() if edit.after is not None}
    edited = {
        edit.after.blob: edit.content for edit in edits.values() if edit.after and edit.content is not None
    }

    def read(blob: str) -> bytes:
        if blob in edited:
            return edited[blob]
        return (new if blob in new.contents else old).contents.read(blob)

    moves = _follow_folders(old, new, moved, edits, read)
    on_disk = mine
    mine = moves.applied_to(mine)
    others = moves.applied_to(others)
    terms = MergeTerms(
        all_rules, lambda path: read(new.files[path].blob) if path in new.files else None, follows_moves
    )
    tree, broken = put_on_base(NetChange(base, mine), others, read, terms, moves.conflicts)
    move = Move(
        new,
        unlisted,
        merged=[*broken],
        refusals=dict(broken),
        followed=moves.targets,
        moved_code=tree.moved_code,
        successors={path: (target,) for path, target in moves.targets.items()},
    )
    wanted = dict(tree.files)
    for file in tree.merged:
        if _is_unresolved(file.sides):
            _resolve(
                Clash(file.path, "it holds conflict markers", file.sides, wanted[file.path].mode),
                move,
                wanted,
                mine,
            )
            continue
        move.merged.append(file.path)
        new.contents.add(wanted[file.path].blob, file.content)
        if file.to_confirm:
            move.to_confirm[file.path] = file.to_confirm
    for clash in tree.clashes:
        content = merge_text(clash.sides) if clash.sides and clash.path in tree.flaws else None
        if content is None:
            _resolve(clash, move, wanted, mine)
            continue
        # No lines conflict, so markers would hand every edit of the moved code back to the program.
        wanted[clash.path] = Entry(blob=blob_id(content), mode=clash.mode)
        new.contents.add(wanted[clash.path].blob, content)
        move.conflicts[clash.path] = clash.reason
        move.unmarked[clash.path] = clash.reason
    _separate(move, wanted, mine)
    for path in paths | wanted.keys():
        if wanted.get(path) != on_disk.get(path) or path in moves.targets:
            entry = wanted.get(path)
            move.files[path] = entry
            if entry is not None and entry.blob not in new.contents:  # the program's, under another name
                new.contents.add(entry.blob, read(entry.blob))
    return move


def _follow_folders(
    old: SnapshotTree,
    new: SnapshotTree,
    changed: Iterable[str],
    edits: Mapping[str, FileChange],
    read: Callable[[str], bytes],
) -> FolderMoves:
    edited = old.files.changed({path: edit.after for path, edit in edits.items()})
    others, mine = (
        SideChanges((Changed(path, old.files.get(path), side.get(path)) for path in paths), side.has_folder)
        for side, paths in ((new.files, changed), (edited, edits))
    )
    return find_moves(others, mine, read).without_collisions(new.files.get, edited.get)


def _separate(move: Move, wanted: dict[str, Entry], mine: Mapping[str, Entry]) -> None:
    """Set aside the program's side of each path that is a file on one side and a directory on the other."""
    folders = {str(parent) for path in wanted for parent in PurePosixPath(path).parents}
    for path in folders & wanted.keys():
        below = [name for name in wanted if name.startswith(f"{path}/")]
        for name in [path] if path in mine else below:
            wanted[aside_of(original_of(name) or name, path)] = wanted.pop(name)
        move.conflicts[path] = "one side made it a directory"


def _is_unresolved(sides: Sides) -> bool:
    """Return whether the program's side still has the markers of an earlier conflict."""
    return has_conflict(sides.theirs or b"") and not has_conflict(sides.base or b"")


def _resolve(clash: Clash, move: Move, wanted: dict[str, Entry], mine: Mapping[str, Entry]) -> None:
    """Choose the content of a conflicting file: both sides between markers, or else that of the others."""
    path = clash.path
    sides = clash.sides
    move.conflicts[path] = clash.reason
    if sides is not None and sides.ours is not None and sides.theirs is not None:
        if _is_unresolved(sides):
            # Nothing is merged into markers: each side of them is updated alone, and they are drawn again.
            own = merge_text(sides._replace(theirs=take_own_side(sides.theirs)), "theirs")
            others = merge_text(sides._replace(theirs=take_other_side(sides.theirs)[0]), "ours")
            sides = Sides(None, others, own)
        content = mark_conflicts(sides.base, sides.theirs or b"", sides.ours or b"", (YOURS, OTHERS))
        is_settled = sides.ours == sides.theirs == content
        if is_settled:
            del move.conflicts[path]
        if is_settled or has_conflict(content):
            wanted[path] = Entry(blob=blob_id(content), mode=clash.mode)
            move.tree.contents.add(wanted[path].blob, content)
            return
    wanted.pop(path, None)
    if path in move.tree.files:
        wanted[path] = move.tree.files[path]
    if path in mine and mine[path] != wanted.get(path):
        wanted[aside_of(path)] = mine[path]
