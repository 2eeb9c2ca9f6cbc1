"""Lists what is in a checkout, as `git add --all` would find it.

One thing differs: a folder with a `.git` of its own, as scaffolding tools make them, is an ordinary folder.
git would add only a link to a commit that nobody else has.
"""

import contextlib
import os
import stat
from collections.abc import Collection
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.paths import MAX_PATH_BYTES
from codeconvoy.workers.checkouts.git_directory import read_index
from codeconvoy.workers.checkouts.ignored import MAX_RULES_BYTES, IgnoreRules, ignore_rules
from codeconvoy.workers.sandbox.directory import Directory, read_at

MAX_FILES = 500_000
"""In one checkout, ignored files included where they have to be looked at."""
_GIT, _RULES = ".git", ".gitignore"


@dataclass(frozen=True, slots=True)
class Listing:
    """The files and symlinks of a checkout."""

    files: dict[str, os.stat_result] = field(default_factory=dict)
    ignored: list[str] = field(default_factory=list)
    """Files and directories that git would ignore, without what is in these directories."""
    left_out: dict[str, str] = field(default_factory=dict)
    """What can't be a file of the repository, with the reason."""
    work_trees: list[str] = field(default_factory=list)
    """Folders that `git worktree add` has made, each with a final slash. They are copies of the project."""

    def original(self, path: str) -> str:
        """Return the path that a file of a linked work tree is a copy of; any other path as it is."""
        return next((path.removeprefix(tree) for tree in self.work_trees if path.startswith(tree)), path)

    def obstacle(self, path: str) -> str:
        """Return why a file can't be proposed from where it is; empty if it can."""
        return (
            "" if self.original(path) == path else "it is in a linked work tree, not in the checkout itself"
        )


def list_files(directory: Directory, tracked: Collection[str], added: Collection[str] = ()) -> Listing:
    """List all tracked files that are there, and the others that git wouldn't ignore.

    Args:
        directory: the checkout.
        tracked: files of its snapshot.
        added: others that count even if git would ignore them.

    Raises:
        AgentError: there are too many files.
    """
    folders = {folder for path in tracked for folder in _parents(path)}
    with ignore_rules(tracked) as rules:
        walk = _Walk(directory, frozenset(tracked), frozenset(folders), rules)
        walk.want(added)
        waiting = [""]
        while waiting:
            waiting += walk.visit(waiting.pop())
        return walk.found


def _parents(path: str) -> list[str]:
    parts = path.split("/")[:-1]
    return ["/".join(parts[:end]) for end in range(1, len(parts) + 1)]


class _Walk:
    """What was found until now."""

    def __init__(
        self,
        directory: Directory,
        tracked: frozenset[str],
        folders: frozenset[str],
        rules: IgnoreRules,
    ) -> None:
        self._directory, self._tracked, self._folders = directory, tracked, folders
        self._wanted, self._rules = set[str](), rules
        self.found = Listing()
        self._seen = 0

    def want(self, paths: Collection[str]) -> None:
        """List these files even if git would ignore them."""
        self._wanted.update(paths, *map(_parents, paths))

    def visit(self, folder: str) -> list[str]:
        """List the files of a directory. Returns the directories in it that are to be visited."""
        below: list[str] = []
        try:
            with self._directory.folder(folder) as descriptor, os.scandir(descriptor) as entries:
                names = {entry.name: entry for entry in entries}
                if folder and folder not in self._folders and _GIT in names:
                    self._note_repository(folder)
                if _is_environment(folder, names) and folder not in self._folders:
                    self.found.ignored.append(folder)
                    return []
                if _is_file(names.get(_RULES)) and (rules := read_at(descriptor, _RULES, MAX_RULES_BYTES)):
                    self._rules.add(folder, rules)
                for name in names.keys() - {_GIT}:
                    path = f"{folder}/{name}" if folder else name
                    # If one file has just gone, the others must not look deleted.
                    with contextlib.suppress(FileNotFoundError):
                        if self._classify(path, names[name].stat(follow_symlinks=False)):
                            below.append(path)
        except (FileNotFoundError, NotADirectoryError):  # a running program has just removed it
            return below
        return below

    def _note_repository(self, folder: str) -> None:
        """Note a linked work tree, or the files that a nested repository tracks."""
        if b"/.git/worktrees/" in (self._directory.read(f"{folder}/{_GIT}", MAX_RULES_BYTES) or b""):
            self.found.work_trees.append(f"{folder}/")
        else:
            self.want(
                [f"{folder}/{path}" for path in read_index(self._directory, f"{folder}/{_GIT}/index") or ()]
            )

    def _classify(self, path: str, about: os.stat_result) -> bool:
        """Note a file. Returns True for a directory that is to be visited."""
        self._seen += 1
        if self._seen > MAX_FILES:
            raise AgentError(f"there are more than {MAX_FILES} files in its checkout")
        is_folder = stat.S_ISDIR(about.st_mode)
        if path not in (self._folders if is_folder else self._tracked):
            if len(os.fsencode(path)) > MAX_PATH_BYTES:
                self.found.left_out[path[:MAX_PATH_BYTES]] = f"its path is over {MAX_PATH_BYTES} bytes"
                return False
            if path not in self._wanted and self._rules.is_ignored(path, is_folder=is_folder):
                self.found.ignored.append(path)
                return False
        if is_folder:
            return True
        if stat.S_ISREG(about.st_mode) or stat.S_ISLNK(about.st_mode):
            self.found.files[path] = about
        elif path in self._tracked:  # a new socket or pipe holds no work, and git skips it, too
            self.found.left_out[path] = "it is no regular file"
        return False


def _is_environment(folder: str, names: Collection[str]) -> bool:
    """Whether a folder is a virtual environment of Python's. `venv` is also a name for source code."""
    return folder.rpartition("/")[2] == "venv" and "pyvenv.cfg" in names


def _is_file(entry: "os.DirEntry[str] | None") -> bool:
    return entry is not None and entry.is_file(follow_symlinks=False)
