"""Lists the files of commits, and what one commit has changed over another.

Paths are text as Python's file system functions give it: bytes that are not UTF-8 are surrogates.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

import pygit2
from pygit2.enums import DiffOption, FileMode

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.merge.object_store import ENTRY_MODES

type Files = Mapping[str, Entry]
"""Entries by path: of a commit, or of a workspace after a change."""

MAX_TREE_FILES = 200_000
"""The most files of a checkout."""
EMPTY_TREE = "4b825dc642cb6eb9a060e54bf8d69288fbee4904"


def files_of(repo: pygit2.Repository, commit: str) -> dict[str, Entry]:
    files: dict[str, Entry] = {}
    pending = [(b"", repo[commit].peel(pygit2.Tree))]
    while pending:
        folder, tree = pending.pop()
        for item in tree:
            path = folder + (item.raw_name or b"")
            if isinstance(item, pygit2.Tree):
                pending.append((path + b"/", item))
            else:
                files[_text(path)] = _entry(item.id, item.filemode)
    return files


def entry_at(repo: pygit2.Repository, commit: str, path: str) -> Entry | None:
    tree = repo[commit].peel(pygit2.Tree)
    if path not in tree:
        return None
    item = tree[path]
    if isinstance(item, pygit2.Tree):
        return None
    return _entry(item.id, item.filemode)


def has_folder(tree: pygit2.Tree, path: str) -> bool:
    return path in tree and isinstance(tree[path], pygit2.Tree)


def hides_files(repo: pygit2.Repository, commit: str, path: str) -> bool:
    """Return whether a path is a directory of a commit that has files whose names are not UTF-8."""
    tree = repo[commit].peel(pygit2.Tree)
    item = tree[path] if path in tree else None
    return isinstance(item, pygit2.Tree) and not all(map(is_utf8, files_of(repo, str(item.id))))


def changed_files(
    repo: pygit2.Repository, before: str, after: str
) -> dict[str, tuple[Entry | None, Entry | None]]:
    """Return the files that differ between two commits, as both have them."""
    old, new = (repo[commit].peel(pygit2.Tree) for commit in (before, after))
    diff = old.diff_to_tree(new, flags=DiffOption.INCLUDE_TYPECHANGE | DiffOption.SKIP_BINARY_CHECK)
    return {
        _text(delta.new_file.raw_path): (_side(delta.old_file), _side(delta.new_file))
        for delta in diff.deltas
    }


def changed_paths(commit: pygit2.Commit) -> set[str]:
    return set(changed_entries(commit))


def find_edits(commits: Iterable[pygit2.Commit], paths: set[str]) -> Iterator[tuple[pygit2.Commit, set[str]]]:
    """Yield each commit that changes any of these files, with those files. Other folders are not read."""
    names: dict[str, set[str]] = {}
    for path in paths:
        folder = ""
        for name in path.split("/"):
            names.setdefault(folder, set()).add(name)
            folder += f"{name}/"
    for commit in commits:
        if edited := paths.intersection(changed_entries(commit, names)):
            yield commit, edited


def changed_entries(
    commit: pygit2.Commit, names: Mapping[str, Collection[str]] | None = None
) -> dict[str, Entry | None]:
    """Return the changed files as a commit has them. Unlike libgit2's diff, this reads no equal folders.

    `names` limits the search to some entries of each folder, such as `{"": {"src"}, "src/": {"a.py"}}`.
    """

    def list_folder(folder: str, tree: pygit2.Tree | None) -> dict[str, pygit2.Object]:
        if names is None or tree is None:
            return {_text(item.raw_name or b""): item for item in tree or ()}
        return {name: tree[name] for name in names.get(folder, ()) if name in tree}

    entries: dict[str, Entry | None] = {}
    pending: list[tuple[str, pygit2.Tree | None, pygit2.Tree | None]]
    pending = [("", commit.parents[0].tree if commit.parent_ids else None, commit.tree)]
    while pending:
        folder, before, after = pending.pop()
        old = list_folder(folder, before)
        new = list_folder(folder, after)
        for name in old.keys() | new.keys():
            sides = (old.get(name), new.get(name))
            present = [item for item in sides if item is not None]
            if len({(item.id, item.filemode) for item in present}) < len(present):
                continue
            if name in new and not isinstance(new[name], pygit2.Tree):
                entries[folder + name] = _entry(new[name].id, new[name].filemode)
            elif name in old and not isinstance(old[name], pygit2.Tree):
                entries[folder + name] = None
            first, second = (item if isinstance(item, pygit2.Tree) else None for item in sides)
            pending.append((folder + name + "/", first, second))
    return entries


def _side(file: pygit2.DiffFile) -> Entry | None:
    if file.mode:
        return _entry(file.id, file.mode)
    return None


def _entry(oid: pygit2.Oid, mode: int) -> Entry:
    return Entry(blob=str(oid), mode=ENTRY_MODES.get(FileMode(mode), Mode.FILE))


def is_utf8(path: str) -> bool:
    """Return whether a path is valid UTF-8. Kafka records can't hold other paths, so those stay in git."""
    return path.isascii() or not any("\ud800" <= character <= "\udfff" for character in path)


def _text(path: bytes) -> str:
    return path.decode("utf-8", "surrogateescape")
