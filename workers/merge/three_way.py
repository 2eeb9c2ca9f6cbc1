"""git's own merge of three trees: the snapshot that a proposal was made on, the newest one, and the proposal.

Whole trees and not files, so that an edit follows a file that was renamed meanwhile.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.merge.lines.regions import is_binary_to_git
from codeconvoy.workers.merge.lines.text_merge import conflict_reason, merge_union
from codeconvoy.workers.merge.object_store import ObjectStore, Tree, entry_of, object_store
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation.validate import objections
lazy from codeconvoy.workers.merge.structural.files import merge_structure
lazy from codeconvoy.workers.merge.structural.items import Unmergeable

TEXT_MODES = frozenset({Mode.FILE, Mode.EXECUTABLE})
"""The modes of files that have lines. A symlink holds only its target, and a submodule has no content."""


@dataclass(frozen=True, slots=True)
class MergedFile:
    """A file whose content git has merged."""

    path: str
    content: bytes
    sides: Sides
    to_confirm: tuple[str, ...] = ()
    """The functions and classes that both sides have changed, if a rule that needs a check has merged it."""


@dataclass(frozen=True, slots=True)
class Clash:
    """A file that git could not merge."""

    path: str
    reason: str
    sides: Sides | None = None
    """The three versions, if both sides changed a text file. It can then be merged by regions."""
    mode: Mode = Mode.FILE


@dataclass(frozen=True, slots=True)
class MergedTree:
    """The result of git's merge of three trees."""

    files: Tree
    """All files, but for those that clash."""
    merged: tuple[MergedFile, ...]
    """The files whose merged content differs from that of every side."""
    clashes: tuple[Clash, ...]
    rules: tuple[str, ...] = ()
    """The rules that the merge has used."""
    shared: tuple[Sides, ...] = ()
    """The versions of each text file that both sides have changed, in different ways."""
    moved_code: Mapping[str, Sides] = field(default_factory=dict)
    """The files that code has left or reached, if edits have followed it, with the sides that were merged."""
    flaws: Mapping[str, str] = field(default_factory=dict)
    """The objections to such files that their own sides don't show, such as a missing import."""
    alike: tuple[Sides, ...] = ()
    """The versions of each text file that both sides have changed in the same way."""

    def has_same_result(self, other: MergedTree) -> bool:
        """Return whether this merge, which followed moved code, gives the same files as the ordinary `other`.

        Only the files that code has left or reached are compared, and neither merge may have a conflict. The
        ordinary merge is then preferable, since the rule `moves` needs the project's check.
        """
        return not (self.clashes or other.clashes) and all(
            self.files.get(path) == other.files.get(path) for path in self.moved_code
        )

    def find_objections(self, file: MergedFile) -> tuple[str, ...]:
        """Return the reasons to reject one of the merged files."""
        if file.path in self.flaws:
            return (self.flaws[file.path],)
        return objections(file.path, file.content, file.sides)

    def with_conflicts(self, reasons: Mapping[str, str]) -> MergedTree:
        """Return a copy of this merge in which the paths in `reasons` are conflicts, each with its reason."""
        others = (clash for clash in self.clashes if clash.path not in reasons)
        return replace(
            self,
            files={path: entry for path, entry in self.files.items() if path not in reasons},
            merged=tuple(file for file in self.merged if file.path not in reasons),
            clashes=(*others, *(Clash(path, reason) for path, reason in reasons.items())),
        )


def merge_trees(base: Tree, ours: Tree, theirs: Tree, contents: Mapping[str, bytes]) -> MergedTree:
    """Merge three trees with libgit2. `contents` must hold the blobs that `needed_contents` lists, by id."""
    with object_store() as store:
        for content in contents.values():
            store.add(content)
        trees = [store.tree(side) for side in (base, ours, theirs)]
        index = store.merge(trees)
        former: dict[str, str] = {}
        for tree, side in zip(trees[1:], (ours, theirs), strict=True):
            if base.keys() - side.keys() and side.keys() - base.keys():
                former |= store.renames(trees[0], tree)
        # If the other side has a file of its own under the new name, its edit of the old one stays there.
        held = ours.keys(), theirs.keys()
        former = {new: old for new, old in former.items() if not any({new, old} <= paths for paths in held)}
        sides = _Sides((base, ours, theirs), former, store)
        clashing = dict.fromkeys(
            str(entry.path) for stages in index.conflicts or () for entry in stages if entry is not None
        )
        files = {str(entry.path): entry_of(entry) for entry in index if entry.path not in clashing}
        known = {entry.blob for side in (base, ours, theirs) for entry in side.values()}
        merged = tuple(
            MergedFile(path, store.content(entry.blob), sides.contents(path))
            for path, entry in files.items()
            if entry.blob not in known
        )
        # A renamed file clashes under its new name, unless git has not taken it for renamed.
        dropped = {former[path] for path in clashing if path in former}
        # git names it also if the other side has left it as it was.
        dropped |= {path for path in clashing if {ours.get(path), theirs.get(path)} == {None, base.get(path)}}
        clashes = tuple(sides.clash(path) for path in clashing if path not in dropped)
        shared = tuple(sides.contents(path) for path in (*files, *clashing) if sides.is_shared(path))
        alike = tuple(sides.contents(path) for path in files if _is_alike(path, base, ours, theirs))
        return MergedTree(files, merged, clashes, shared=shared, alike=alike)


def _is_alike(path: str, base: Tree, ours: Tree, theirs: Tree) -> bool:
    is_text = all(path in tree and tree[path].mode in TEXT_MODES for tree in (base, ours, theirs))
    return is_text and base[path].blob != ours[path].blob == theirs[path].blob


def unite(tree: MergedTree, is_union: Callable[[str], bool]) -> MergedTree:
    """Resolve the conflicts in files with the attribute `merge=union`, by keeping the lines of both sides."""
    files = dict(tree.files)
    merged = list(tree.merged)
    clashes = []
    for clash in tree.clashes:
        content = merge_union(clash.sides) if clash.sides and is_union(clash.path) else None
        if clash.sides is None or content is None:
            clashes.append(clash)
            continue
        files[clash.path] = Entry(blob=blob_id(content), mode=clash.mode)
        merged.append(MergedFile(clash.path, content, clash.sides))
    return replace(tree, files=files, merged=tuple(merged), clashes=tuple(clashes))


def merge_by_structure(tree: MergedTree, *, is_checked_later: bool = False) -> MergedTree:
    """Try the structural merge on each conflicting file, and return the tree with those that it resolves.

    `is_checked_later` also allows the rules whose result has to pass the project's check.
    """
    files = dict(tree.files)
    merged = list(tree.merged)
    clashes = []
    rules = set(tree.rules)
    for clash in tree.clashes:
        if clash.sides is None:
            clashes.append(clash)
            continue
        try:
            result = merge_structure(clash.path, clash.sides, is_checked_later=is_checked_later)
        except Unmergeable as refused:
            clashes.append(replace(clash, reason=refused.added_to(clash.reason)))
            continue
        files[clash.path] = Entry(blob=blob_id(result.content), mode=clash.mode)
        merged.append(MergedFile(clash.path, result.content, clash.sides, result.shared))
        rules.update(result.rules)
    return replace(
        tree, files=files, merged=tuple(merged), clashes=tuple(clashes), rules=tuple(sorted(rules))
    )


def needed_contents(base: Tree, ours: Tree, theirs: Tree) -> frozenset[str]:
    """Return the blobs whose contents a merge looks into: of files that both sides changed, and of those that
    a side has deleted or added, which may be renames."""
    blobs: set[str] = set()
    for path in ours.keys() & theirs.keys():
        entries = (base.get(path), ours[path], theirs[path])
        if (len(set(entries)) == 3 or _is_alike(path, base, ours, theirs)) and all(
            entry is None or entry.mode is not Mode.SUBMODULE for entry in entries
        ):
            blobs.update(entry.blob for entry in entries if entry is not None)
    for side in (ours, theirs):
        # To git, a symlink that becomes a file is a deletion and a new file.
        retyped = {path for path in base.keys() & side.keys() if _kind(base[path]) != _kind(side[path])}
        deleted = base.keys() - side.keys() | retyped
        added = side.keys() - base.keys() | retyped
        if deleted and added:
            needed = [side[path] for path in added]
            needed += [tree[path] for path in deleted for tree in (base, ours, theirs) if path in tree]
            blobs.update(entry.blob for entry in needed if entry.mode is not Mode.SUBMODULE)
    return frozenset(blobs)


def _kind(entry: Entry) -> Mode:
    if entry.mode in TEXT_MODES:
        return Mode.FILE
    return entry.mode


@dataclass(frozen=True, slots=True)
class _Sides:
    """Finds what a file was on each side, also under its former name."""

    trees: tuple[Tree, Tree, Tree]
    former: Mapping[str, str]
    store: ObjectStore

    def entries(self, path: str) -> tuple[Entry | None, ...]:
        before = self.former.get(path, path)
        return tuple(tree.get(path) or tree.get(before) for tree in self.trees)

    def is_shared(self, path: str) -> bool:
        blobs = {entry.blob for entry in self.entries(path) if entry and entry.mode in TEXT_MODES}
        return len(blobs) == len(self.trees)

    def contents(self, path: str) -> Sides:
        contents = (None if entry is None else self.store.content(entry.blob) for entry in self.entries(path))
        return Sides(*contents)

    def clash(self, path: str) -> Clash:
        base, ours, theirs = self.entries(path)
        if ours is None or theirs is None:
            return Clash(path, "one side deleted or renamed it, and the other changed it")
        modes = {ours.mode, theirs.mode}
        if len(modes) > 1 and base is not None:
            modes.discard(base.mode)
        are_texts = {ours.mode, theirs.mode, base.mode if base else Mode.FILE} <= TEXT_MODES
        if len(modes) > 1 or not are_texts:
            return Clash(path, "both sides made it another kind of file, or link")
        sides = self.contents(path)
        reason = conflict_reason(path, sides)
        if any(is_binary_to_git(side or b"") for side in sides):
            reason = "both sides changed a binary file"
        return Clash(path, reason, sides, modes.pop())
