"""Gathers what checkouts need from a workspace's repository: history, tags, submodules and LFS content."""

import logging
import weakref
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import mkdtemp

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.git.base_branches import HEADS, BaseBranches, find_base_branches
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.history_cache import find_history, is_partial, keep_history
from codeconvoy.workers.git.incoming import Differences, contains, incoming
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.remote.transfer import missing_objects
from codeconvoy.workers.git.source import Local, Source, fetch_commits, ref_name
from codeconvoy.workers.git.trees import MAX_TREE_FILES, Files, changed_files, files_of
from codeconvoy.workers.machine.cache_use import CHECKOUTS_FOLDER, FolderUse
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.sandbox.scratch import ScratchDirectory, remove_left_over
from codeconvoy.workers.snapshots.file_table import FileTable, is_submodule
from codeconvoy.workers.snapshots.layers import Layers
from codeconvoy.workers.snapshots.lfs import LfsContents, Pointer
from codeconvoy.workers.snapshots.path_rules import can_write
from codeconvoy.workers.snapshots.shared_objects import WORK_BRANCH, History, SharedObjects
from codeconvoy.workers.snapshots.submodules import FILE_NAME, Declared, open_submodule, read_declared

MAX_TREE_BYTES = 2 * 1024**3
_LAYERS = weakref.WeakValueDictionary[tuple[Path, str], Layers]()
"""The layers of each cache and base commit, shared by all roles and workspaces of this process."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Submodule:
    """A submodule at the commit that its superproject names."""

    source: Source
    history: History
    git_directory: str
    """The path of its git directory in a checkout."""
    size: int
    """Bytes of its files."""


@dataclass(frozen=True, slots=True)
class Submodules:
    """The submodules of a snapshot at any depth, by their paths in a checkout, outer ones first."""

    found: dict[str, Submodule] = field(default_factory=dict)
    missing: dict[str, str] = field(default_factory=dict)
    """The submodules that stay empty, each with the reason and the remedy."""


class WorkspaceRepositories:
    """The object stores of a workspace and its submodules. They stay on disk while this object exists."""

    def __init__(
        self, source: Source, ref: str, cache: Path, hosts: Collection[str], workspace: str = ""
    ) -> None:
        """Make the store of the base commit.

        Args:
            source: the repository at the workspace's base commit.
            ref: the ref that the workspace follows.
            cache: the worker's cache.
            hosts: those from which submodules may be fetched.
            workspace: its name; empty for commands that run without a fleet.
        """
        self.workspace = workspace
        self.source = source
        """The repository at the base commit."""
        self._cache = cache
        self._hosts = hosts
        # In the cache, since hard links need one file system.
        parent = cache.resolve() / CHECKOUTS_FOLDER
        parent.mkdir(parents=True, exist_ok=True)
        remove_left_over([parent])
        scratch = ScratchDirectory(parent)
        cleanup = ExitStack()
        cleanup.callback(scratch.remove)
        weakref.finalize(self, cleanup.close)
        self.directory = scratch.path / "stores"
        """Holds all stores. Programs must be able to read it, at this path."""
        self.directory.mkdir()
        self.directory.chmod(0o755)
        self.store = self._new_store(source)
        self._use = FolderUse(self.store.directory)
        cleanup.callback(self._use.close)
        self._lengths, self.size = _measure(self.store.repo, self.store.files, MAX_TREE_BYTES)
        self.layers = _LAYERS.setdefault((parent, source.commit), Layers())
        self.lfs = LfsContents()
        self._ref_branch = _branch_of(source, ref)
        self._submodules: dict[tuple[str, str], Submodule] = {}

    @property
    def is_on_disk(self) -> bool:
        """Whether these object stores still exist. False after the worker's cache was emptied."""
        return self._use.inspect() and Path(self.source.repo.path).is_dir()

    def at(self, commit: str) -> WorkspaceRepositories:
        """Return a new `WorkspaceRepositories` for the same repository, with `commit` as its base."""
        return WorkspaceRepositories(replace(self.source, commit=commit), commit, self._cache, self._hosts)

    def new_contents(self) -> ContentFile:
        return ContentFile(self.size, self._lengths, self.store.read)

    def take_in(self, heads: tuple[str, ...], commits: Iterable[str]) -> tuple[tuple[str, ...], Differences]:
        """Copy commits that people have made into the shared object store, skipping any that are lost.

        Returns:
            The heads after these commits, and their changes to files that the log can't name.
        """
        unlisted: dict[str, tuple[Entry | None, Entry | None]] = {}
        for commit in filter(self._add, commits):
            self._complete(commit)
            repo = self.store.repo
            # A person may have rebased the result branch onto a history with another root.
            related = [head for head in heads if repo.merge_base(head, commit) is not None]
            if related:
                differences = incoming(repo, commit, related)
            else:
                differences = changed_files(repo, heads[0], commit)
            if differences is not None:
                unlisted |= {path: sides for path, sides in differences.items() if not is_normal(path)}
                heads = (commit, *(head for head in related if not contains(repo, commit, head)))
        return heads, unlisted

    def history(self, heads: tuple[str, ...]) -> History:
        """Return the history up to these commits, with the tags and base branches as they are now."""
        bases = self._copy_bases()
        return History(self.store, heads, self.store.copy_tags(self.source.repo), HEADS + WORK_BRANCH, bases)

    def _copy_bases(self) -> BaseBranches:
        base_branches = find_base_branches(self.source, self._ref_branch)
        tips = {name: tip for name, tip in base_branches.tips.items() if name != HEADS + WORK_BRANCH}
        try:
            return replace(base_branches, tips={name: tip for name, tip in tips.items() if self._add(tip)})
        except BadInput as error:  # most work does not look at them
            logger.warning("checkouts lack the user's branches: %s", error)
            return BaseBranches()

    def submodules(self, files: FileTable) -> Submodules:
        """Return the submodules of a snapshot.

        Raises:
            Unavailable: an allowed host can't be reached.
        """
        result = Submodules()
        room = MAX_TREE_BYTES - self.size
        waiting = [("", files, Submodule(self.source, History(self.store, (), {}), ".git", self.size))]
        while waiting:
            folder, inside, parent = waiting.pop()
            for name, entry in inside.select(is_submodule).items():
                if not can_write(name):
                    continue
                path = folder + name
                try:
                    submodule = self._submodules.get((path, entry.blob)) or self._open(
                        parent, inside, name, room
                    )
                except BadInput as error:
                    result.missing[path] = f"the submodule is empty: {error.reason}. {error.remedy}"
                    continue
                result.found[path] = submodule
                self._submodules[path, entry.blob] = submodule
                room -= submodule.size
                waiting.append((f"{path}/", submodule.history.store.files, submodule))
        return result

    def copy_lfs(
        self, pointers: Mapping[str, Pointer], submodules: Mapping[str, Submodule]
    ) -> dict[str, str]:
        """Copy the contents of LFS files. Returns the paths that stay pointers, with the reason."""
        owners = {"": (self.source, self.store)}
        owners |= {f"{path}/": (opened.source, opened.history.store) for path, opened in submodules.items()}
        grouped: dict[str, dict[str, Pointer]] = {}
        for path, pointer in pointers.items():
            grouped.setdefault(max(filter(path.startswith, owners), key=len), {})[path] = pointer
        missing: dict[str, str] = {}
        for folder, own in sorted(grouped.items()):
            source, store = owners[folder]
            reasons = self.lfs.copy(own.values(), source, store.directory)
            missing |= {
                path: f"it is a pointer: {reasons[pointer]}"
                for path, pointer in own.items()
                if pointer in reasons
            }
        return missing

    def _add(self, commit: str) -> bool:
        """Add the history of a commit to the store. False if the commit is lost."""
        if commit not in self.store.repo:
            fetch_commits(self.source, [commit])
            if commit not in self.source.repo and find_history(commit, self._cache) is None:
                return False
            self.store.add(keep_history(self.source.repo, commit, self._cache))
        return True

    def _complete(self, commit: str) -> None:
        """Add the files that a partial clone has fetched since a commit came here with a user's branch."""
        if is_partial(common_directory(self.source.repo.path)) and missing_objects(self.store.repo, [commit]):
            self.store.add(keep_history(self.source.repo, commit, self._cache))

    def _open(self, parent: Submodule, files: Files, path: str, room: int) -> Submodule:
        declared = Declared(path, path)
        if (entry := files.get(FILE_NAME)) is not None:
            declared = read_declared(read_blob(parent.history.store.repo, entry.blob)).get(path, declared)
        if not can_write(declared.name):
            declared = replace(declared, name=path)
        source = open_submodule(parent.source, declared, files[path].blob, self._hosts, self._cache)
        _, size = _measure(source.repo, files_of(source.repo, source.commit), room)
        store = self._new_store(source)
        history = History(store, (source.commit,), store.copy_tags(source.repo))
        return Submodule(source, history, f"{parent.git_directory}/modules/{declared.name}", size)

    def _new_store(self, source: Source) -> SharedObjects:
        kept = keep_history(source.repo, source.commit, self._cache)
        return SharedObjects(Path(mkdtemp(".git", "", self.directory)), kept, source.commit)


def _measure(repo: pygit2.Repository, files: Files, room: int) -> tuple[dict[str, int], int]:
    """Return the length of each blob, and the bytes of all files.

    Raises:
        BadInput: they are too many or take more than `room`, or one is missing.
    """
    lengths = dict[str, int]()
    size = 0
    if len(files) <= MAX_TREE_FILES:
        blobs = [entry.blob for entry in files.values() if entry.mode is not Mode.SUBMODULE]
        try:
            lengths = {blob: repo.odb.read_header(blob)[1] for blob in blobs}
            size = sum(lengths[blob] for blob in blobs)
        except KeyError as error:
            reason = "it is a partial clone, which lacks the contents of some files"
            remedy = "Check out all of them (git pull, git sparse-checkout disable), or give a full clone"
            raise BadInput("repository", reason, remedy) from error
    if len(files) > MAX_TREE_FILES or size > room:
        limit = f"{MAX_TREE_FILES} files or {MAX_TREE_BYTES} bytes"
        raise BadInput("repository", f"a checkout would be over {limit}", "Use a smaller repository")
    return lengths, size


def _branch_of(source: Source, ref: str) -> str:
    """Return the short name of the branch that a ref names; empty if it is not a branch."""
    if isinstance(source.location, Local):
        ref = ref_name(source, ref)
    name = HEADS + ref.removeprefix(HEADS)
    is_branch = is_normal(name) and pygit2.reference_is_valid_name(name) and name in source.repo.references
    if is_branch:
        return name.removeprefix(HEADS)
    return ""
