"""Plans how a checkout gets from its snapshot to a newer one, with the program's edits on top."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import PurePosixPath

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.rebase.operation import MergeTerms, NetChange, put_on_base
from codeconvoy.workers.meetings.shared_functions import SharedFunction, SourceFiles, find_shared_functions
from codeconvoy.workers.merge.history.folder_renames import FolderMoves, SideChanges, find_moves
from codeconvoy.workers.merge.lines.kinds import split_lines
from codeconvoy.workers.merge.lines.markers import (
    OTHERS,
    YOURS,
    aside_of,
    has_conflict,
    original_of,
    take_other_side,
    take_own_side,
)
from codeconvoy.workers.merge.lines.text_merge import conflict_reason, merge_text
from codeconvoy.workers.merge.moved_code.following import is_plain_text
from codeconvoy.workers.merge.moved_code.stranded import StrandedEdit, strand_edits
from codeconvoy.workers.merge.moved_code.trees import Read, Trees, find_successors, read_texts
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import mark_conflicts
from codeconvoy.workers.merge.three_way import Clash, MergedFile, MergedTree
from codeconvoy.workers.merge.validation.validate import needs_markers
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
lazy from codeconvoy.workers.merge.moved_code.imports import describe_missing, find_missing

_UNCHECKED = "edits have followed code that was moved here, and no check has confirmed that they fit"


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
    conflicts: dict[str, str] = field(default_factory=dict)
    """Files that both sides have changed and git can't merge, with the reason."""
    to_confirm: tuple[SharedFunction, ...] = ()
    """The functions that both sides have changed."""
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


def read_all(tree: SnapshotTree, paths: Iterable[str]) -> bytes:
    """Return the contents of the files at `paths`, concatenated. Paths that `tree` lacks are skipped."""
    entries = filter(None, map(tree.files.get, paths))
    return b"".join(tree.contents.read(entry.blob) for entry in entries if entry.mode is not Mode.SUBMODULE)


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
    read = partial(_read_blob, old, new, _contents_by_blob(edits))
    moves = follow_folders(old, new, edits)
    on_disk = mine
    mine = moves.applied_to(mine)
    others = moves.applied_to(others)
    terms = MergeTerms(
        all_rules,
        lambda path: read(new.files[path].blob) if path in new.files else None,
        follows_moves,
        follows_deletions=False,
    )
    place = partial(put_on_base, NetChange(base, mine), others, read, disputed=moves.conflicts)
    tree, broken = place(terms)
    plain = tree
    if tree.clashes and not follows_moves:  # the program is sent back anyway, and can stand in for the check
        tree, broken = place(replace(terms, follows_moves=True))
    by_others, by_program = (find_successors(base, side, read) for side in (others, mine))
    move = Move(
        new,
        unlisted,
        refusals=dict(broken),
        followed=moves.targets,
        moved_code=tuple(tree.moved_code) if follows_moves else (),
        successors={path: (target,) for path, target in moves.targets.items()} | by_others | by_program,
    )
    wanted = _choose_contents(tree, move, mine)
    if not follows_moves:
        known = (mine, others, plain.files)
        followed = [
            path for path in tree.moved_code if all(wanted.get(path) != side.get(path) for side in known)
        ]
        unchecked = {path: _UNCHECKED for path in followed if path not in move.conflicts}
        for reasons in (move.conflicts, move.refusals, move.unmarked):
            reasons.update(unchecked)
    sources = move.conflicts.keys() & (by_others.keys() ^ by_program.keys())
    for source, given in read_texts((base, others, mine), sources, read).items():
        targets = {
            path: read(wanted[path].blob)
            for path in move.successors[source]
            if path in wanted.keys() - sources
        }
        rest = tree.moved_code.get(source, given)
        move = _strand(source, given, rest, targets, move, wanted, is_yours=source in by_others)
    _separate(move, wanted, mine)
    for path in paths | wanted.keys():
        if wanted.get(path) != on_disk.get(path) or path in moves.targets:
            entry = wanted.get(path)
            move.files[path] = entry
            if entry is not None and entry.blob not in new.contents:  # the program's, under another name
                new.contents.add(entry.blob, read(entry.blob))
    return replace(move, to_confirm=_find_shared(tree, wanted, (base, others, mine), read))


def _find_shared(
    tree: MergedTree, wanted: Mapping[str, Entry], trees: Trees, read: Read
) -> tuple[SharedFunction, ...]:
    """Return the shared functions of the files as the program gets them, which may be with markers."""
    given = {entry.blob for side in trees for entry in side.values()}
    known = {file.path: file for file in tree.merged}
    merged = [
        replace(known.get(path) or MergedFile(path, b"", Sides(None, None, None)), content=read(entry.blob))
        for path, entry in wanted.items()
        if entry.blob not in given
    ]
    if not merged:
        return ()
    return tuple(find_shared_functions(merged, *(SourceFiles.read(side, read) for side in trees)))


def _contents_by_blob(edits: Mapping[str, FileChange]) -> dict[str, bytes]:
    written = edits.values()
    return {edit.after.blob: edit.content for edit in written if edit.after and edit.content is not None}


def _read_blob(old: SnapshotTree, new: SnapshotTree, edited: Mapping[str, bytes], blob: str) -> bytes:
    if blob in edited:
        return edited[blob]
    return (new if blob in new.contents else old).contents.read(blob)


def _choose_contents(tree: MergedTree, move: Move, mine: Mapping[str, Entry]) -> dict[str, Entry]:
    """Return the files of a merge, also those that conflict, and note in `move` what became of them."""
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
        move.tree.contents.add(wanted[file.path].blob, file.content)
    for clash in tree.clashes:
        sides = clash.sides if clash.path in move.refusals else None
        content = merge_text(sides) if sides and not _is_unresolved(sides) else None
        if sides and content and clash.path not in tree.flaws and needs_markers(clash.path, content, sides):
            content = None
        if content is None:
            _resolve(clash, move, wanted, mine)
            continue
        # No lines conflict, so markers would hand every edit of both sides back to the program.
        wanted[clash.path] = _store(move, content, clash.mode)
        move.conflicts[clash.path] = clash.reason
        move.unmarked[clash.path] = clash.reason
    return wanted


def _strand(
    source: str,
    given: Sides,
    rest: Sides,
    targets: Mapping[str, bytes],
    move: Move,
    wanted: dict[str, Entry],
    *,
    is_yours: bool,
) -> Move:
    """Take the conflicts of a file that code has left to that code. `rest` lacks what has followed it."""
    sides = rest if is_yours else Sides(rest.base, rest.theirs, rest.ours)
    edited = given.theirs if is_yours else given.ours
    if not (targets and given.base and edited and is_plain_text(given)):
        return move
    left, texts, stranded = strand_edits(source, given.base, sides, targets, is_yours=is_yours)
    merged = {
        path: split_lines(take_own_side(text)) for path, text in {source: left or b"", **targets}.items()
    }
    for path, text in texts.items():
        wanted[path] = _store(move, text, wanted[path].mode)
        move.conflicts.setdefault(path, f"an edit of {source} could not follow the moved code")
        move.unmarked.pop(path, None)
        versions = (
            take_own_side(one) if is_yours else take_other_side(one)[0]
            for one in (edited, text, targets[path])
        )
        if missing := find_missing(path, *map(split_lines, versions)):
            flaws = (move.refusals.get(path), describe_missing(source, missing, merged))
            move.refusals[path] = "; ".join(filter(None, flaws))
    if texts or sides.ours is None:
        for reasons in (move.conflicts, move.refusals, move.unmarked):
            reasons.pop(source, None)
        wanted.pop(aside_of(source), None)
        entry = wanted.pop(source, None)
        if entry and sides.ours is not None:
            rest = rest._replace(theirs=left) if is_yours else rest._replace(ours=left)
            if (content := merge_text(rest)) is None:
                _resolve(Clash(source, conflict_reason(source, rest), rest, entry.mode), move, wanted, {})
            else:
                wanted[source] = _store(move, content, entry.mode)
    return replace(move, stranded=(*move.stranded, *stranded))


def _store(move: Move, content: bytes, mode: Mode) -> Entry:
    entry = Entry(blob=blob_id(content), mode=mode)
    move.tree.contents.add(entry.blob, content)
    return entry


def follow_folders(old: SnapshotTree, new: SnapshotTree, edits: Mapping[str, FileChange]) -> FolderMoves:
    """Return the new files of both sides that are in a folder which the other side has renamed."""
    changed = set(new.files.since(old.files))
    read = partial(_read_blob, old, new, _contents_by_blob(edits))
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
            wanted[path] = _store(move, content, clash.mode)
            return
    wanted.pop(path, None)
    if path in move.tree.files:
        wanted[path] = move.tree.files[path]
    if path in mine and mine[path] != wanted.get(path):
        wanted[aside_of(path)] = mine[path]
