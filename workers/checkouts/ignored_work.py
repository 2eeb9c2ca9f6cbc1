"""Finds the files that a program has written and git ignores, without caches and build output.

Names and contents only suggest who has written a file. So the result decides which files are named to the
agent and the user, and never which ones are proposed.

A file counts as output if `prepare` has created it, if its name or folder is typical of output, if its
folder is very large, or if it has a source file or a header that marks it as generated.

Folders of output are not searched. A file in one is still found if a step of the program names it, or if it
is at the folder's top and of a kind that builds rarely write. It may be output, so it never costs a turn.

These guesses can be wrong, so `find_dropped` names the places of all other written files, even of caches.
"""

import contextlib
import os
import posixpath
import re
import stat
from collections.abc import Collection, Iterator, Mapping
from functools import cached_property
from itertools import combinations
from typing import NamedTuple

from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.working_tree import CheckoutFiles
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.file_table import BaseFiles, FileTable
from codeconvoy.workers.snapshots.ignored import IgnoreRules

MAX_FOLDER_ENTRIES = 500
"""An ignored folder with more entries was filled by a tool."""
_HEADER_BYTES = 400
_TOOL_FOLDER = re.compile(
    r"\.(?!(?:github|gitlab|vscode|devcontainer|config|cargo)$).*|_build|_site|htmlcov|.*[-_]cache_*"
)
_TOOL_MARKS = frozenset((".git", "CACHEDIR.TAG", "CMakeCache.txt", "pyvenv.cfg"))
_BUILD_FOLDER = re.compile(r"(?:build|dist)(?:[-_].*)?|target|out|obj|site|coverage|vendor|deps|cache|te?mp")
"""Matches build folders. Source packages have such names too, so they count only at a project's root."""
_PROJECT_FILES = gather(lambda ecosystem: ecosystem.manifests)
_PLACEHOLDERS = (".gitkeep", ".keep", ".gitignore")
_OUTPUT_NAME = re.compile(
    r".*\.(?:py[cod]|[oad]|so|class|log|out|tmp|pid|sw[op]|bak|orig|map|min\.\w+|tsbuildinfo|db|sqlite3?|lock)"
    r"|.*-lock\.\w+|\.\w*cache|\.coverage(?:\..*)?|(?:coverage|junit|lcov)\.(?:xml|json|html|info)"
)
_OUTPUT_HEADER = re.compile(rb"\A\x7fELF|(?i:@generated|generated (?:by|from|file)|auto-?generated)")
_COMPILED = re.compile(r"(.*?)\.(?:[cm]?js|d\.[cm]?ts|css)")
_COMPILED_FROM = ("ts", "tsx", "mts", "js", "jsx", "scss", "less", "css")
_SOURCE_NAME = re.compile(
    r".*\.(?:pyi?|[cm]?[jt]sx?|vue|svelte|go|rs|java|kt|scala|[ch](?:c|h|pp|xx)?|cs|swift|rb|php|exs?|lua"
    r"|dart|sh|sql|proto|tf|html|s?css|md|rst|json|ya?ml|toml|ini|cfg|cmake|example|sample)"
    r"|Makefile|Dockerfile"
)
_RARELY_BUILT = re.compile(
    r".*(?<!\.d)\.(?:py|tsx?|vue|svelte|go|rs|java|kt|cs|swift|rb|sh|sql|proto|tf|scss|md|rst|ya?ml|toml)|Dockerfile"
)
_PATH_WORD = re.compile(r"[\w.@+/-]+")
_MAX_PATH_CHARS = 300


class IgnoredFile(NamedTuple):
    """A file that a program has written, and that is not among its edits because git ignores it."""

    path: str
    is_work: bool
    """Whether the file seems to belong to the change: it is a source file, or an edit refers to it."""
    may_be_output: bool = False


def paths_in_step(step: str, directory: str) -> Iterator[str]:
    """Yield the paths of the checkout that a command or a call of a tool may name."""
    for word in _PATH_WORD.findall(step):
        if "/" in word and len(word) <= _MAX_PATH_CHARS:
            path = posixpath.normpath(posixpath.join(directory, word))
            # The checkout has another path in each kind of sandbox, so every ending counts.
            parts = [part for part in path.split("/") if part not in ("", "..")]
            yield from ("/".join(parts[start:]) for start in range(len(parts) - 1))


def find_ignored(work: CheckoutFiles, collected: Collected, step_paths: Collection[str]) -> list[IgnoredFile]:
    """Return the ignored files of the program, sorted by path. The user's shared files are not among them."""
    with Directory(work.path) as directory, contextlib.closing(IgnoreRules(work.tree.files)) as generated:
        search = _Search(work, collected, directory, generated)
        found = {file.path: file for path in collected.ignored for file in search.find_at(path)}
        for path in search.find_among_output(frozenset(collected.ignored), step_paths):
            found.setdefault(path, IgnoredFile(path, is_work=False, may_be_output=True))
        # The program itself may have written a file of the check or of `prepare`, whatever its name is.
        for path in set(collected.ignored).intersection(work.known.generated):
            found.setdefault(path, IgnoredFile(path, is_work=False, may_be_output=True))
        return sorted(found.values())


def find_dropped(work: CheckoutFiles, collected: Collected, kept: Collection[str]) -> set[str]:
    """Return the paths that git ignores and in which the program has written files other than `kept`.

    Those files are lost with the checkout. A folder's path ends with `/`.
    """
    not_dropped = {*kept, *work.secrets.paths, *(edit.path for edit in collected.edits)}
    with Directory(work.path) as directory, contextlib.closing(IgnoreRules(work.tree.files)) as generated:
        # All writes are in the upper directory, which lacks the large shared folders of `prepare`.
        search = _Search(work, collected, work.upper or directory, generated)
        return {place for root in collected.ignored if (place := search.find_dropped_at(root, not_dropped))}


class _Search:
    """The state of a search through the ignored paths of a checkout."""

    def __init__(
        self, work: CheckoutFiles, collected: Collected, directory: Directory, generated: IgnoreRules
    ) -> None:
        self._work = work
        self._directory = directory
        self._generated = generated
        self._edits = {edit.path: edit for edit in collected.edits if not edit.path.endswith(".gitignore")}

    def find_at(self, root: str) -> Iterator[IgnoredFile]:
        if any(map(self._is_output_folder, parents_of(root))):
            return
        for path, status in self._list(root).items():
            if self._is_known(path, status) or self._generated.is_ignored(path):
                continue
            name = path.rpartition("/")[2]
            if _OUTPUT_NAME.fullmatch(name):
                if self._is_mentioned(name):  # a fixture, or the output of new code
                    yield IgnoredFile(path, is_work=False)
            elif not self._is_built(path):
                yield IgnoredFile(path, bool(_SOURCE_NAME.fullmatch(name)) or self._is_mentioned(name))

    def find_among_output(self, roots: frozenset[str], step_paths: Collection[str]) -> Iterator[str]:
        """Yield the ignored files that seem hand-written although they are in a folder of build output."""
        # Without a project, the rules cover only caches and installed packages.
        with contextlib.closing(IgnoreRules(FileTable(BaseFiles({})))) as caches:
            named = (path for path in step_paths if not roots.isdisjoint((path, *parents_of(path))))
            for path in {*named, *(path for root in roots for path in self._sources_at_top(root))}:
                if self._may_be_hand_written(path) and not caches.is_ignored(path):
                    yield path

    def find_dropped_at(self, root: str, kept: Collection[str]) -> str:
        """Return the path to report if the program has written files below the ignored `root`; else empty.

        Files in `kept` don't count. The path is that of the file, or of a folder with `/` at its end.
        """
        prepared_ns = self._work.known.prepared_at(root)
        for path, status in self._walk(root):
            if status.st_ctime_ns > prepared_ns and path not in kept:
                # A rule such as `build/*` ignores the files one by one.
                place = next(filter(self._is_output_folder, parents_of(root)), root)
                return path if place == path else f"{place}/"
        return ""

    def _walk(self, root: str) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the files and symlinks at or below a path."""
        top, _, root_name = root.rpartition("/")
        waiting = [top]
        while waiting:
            # A path may be only in a shared layer, or a running program has just removed it.
            with contextlib.suppress(OSError), self._directory.folder(parent := waiting.pop()) as folder:
                for name in [root_name] if parent == top else os.listdir(folder):
                    path = f"{parent}/{name}" if parent else name
                    status = os.lstat(name, dir_fd=folder)
                    if stat.S_ISDIR(status.st_mode):
                        waiting.append(path)
                    elif stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):
                        yield path, status

    def _sources_at_top(self, root: str) -> list[str]:
        try:
            with self._directory.folder(root) as folder:
                paths = [f"{root}/{name}" for name in os.listdir(folder)]
        except OSError:  # a rule such as `build/*` ignores the files one by one
            paths = [root]
        sources = [path for path in paths if _RARELY_BUILT.fullmatch(posixpath.basename(path))]
        if len(sources) > MAX_FOLDER_ENTRIES:
            return []
        return [path for path in sources if posixpath.basename(path) not in self._project_names]

    @cached_property
    def _project_names(self) -> frozenset[str]:
        """The names of the project's files, which a build may copy."""
        return frozenset(map(posixpath.basename, (*self._work.tree.files, *self._edits)))

    def _may_be_hand_written(self, path: str) -> bool:
        parent, _, name = path.rpartition("/")
        try:
            with self._directory.folder(parent) as folder:
                status = os.stat(name, dir_fd=folder, follow_symlinks=False)
        except OSError:
            return False
        if not stat.S_ISREG(status.st_mode) or path in self._edits or self._is_known(path, status):
            return False
        is_binary = b"\0" in (self._directory.read(path, _HEADER_BYTES) or b"")
        return not (is_binary or _OUTPUT_NAME.fullmatch(name) or self._is_built(path))

    def _is_known(self, path: str, status: os.stat_result) -> bool:
        work = self._work
        is_given = path in work.tree.files or path in work.secrets.paths
        return is_given or bool(work.tree.why_refused(path)) or work.known.is_prepared(path, status)

    def _list(self, root: str) -> Mapping[str, os.stat_result]:
        files = dict[str, os.stat_result]()
        waiting = [root]
        room = MAX_FOLDER_ENTRIES
        while waiting:
            parent, _, name = (path := waiting.pop()).rpartition("/")
            with contextlib.suppress(OSError):  # a running program has just removed it
                with self._directory.folder(parent) as folder:
                    status = os.stat(name, dir_fd=folder, follow_symlinks=False)
                if stat.S_ISREG(status.st_mode):
                    files[path] = status
                elif stat.S_ISDIR(status.st_mode) and not self._is_output_folder(path):
                    names = self._names_in(path)
                    if (room := room - len(names)) < 0:
                        return {}
                    waiting += (f"{path}/{name}" for name in names)
        return files

    def _names_in(self, path: str) -> Collection[str]:
        with self._directory.folder(path) as folder:
            names = os.listdir(folder)
        if _TOOL_MARKS.isdisjoint(names):
            return names
        return ()

    def _is_output_folder(self, path: str) -> bool:
        tracked = self._work.tree.files
        if tracked.has_folder(path) and not any(f"{path}/{name}" in tracked for name in _PLACEHOLDERS):
            return False
        parent, _, name = path.rpartition("/")
        if _BUILD_FOLDER.fullmatch(name):
            return not parent or any(self._is_in_project(f"{parent}/{file}") for file in _PROJECT_FILES)
        return bool(_TOOL_FOLDER.fullmatch(name)) or self._generated.is_ignored(path, is_folder=True)

    def _is_built(self, path: str) -> bool:
        """Return whether a file has a generator's header, or a source beside it or in a parallel `src`."""
        if compiled := _COMPILED.fullmatch(path):
            parts = compiled[1].split("/")
            spans = combinations(range(len(parts)), 2)
            stems = (compiled[1], *("/".join((*parts[:start], "src", *parts[end:])) for start, end in spans))
            if any(self._is_in_project(f"{stem}.{suffix}") for stem in stems for suffix in _COMPILED_FROM):
                return True
        return bool(_OUTPUT_HEADER.search(self._directory.read(path, _HEADER_BYTES) or b""))

    def _is_in_project(self, path: str) -> bool:
        return path in self._work.tree.files or path in self._edits

    def _is_mentioned(self, name: str) -> bool:
        """Return whether an edit adds this name to a file. A name without a suffix may be any word."""
        word = os.fsencode(name)
        contents = self._work.tree.contents
        return "." in name[1:] and any(
            word in (edit.content or b"") and not (edit.before and word in contents.read(edit.before.blob))
            for edit in self._edits.values()
        )
