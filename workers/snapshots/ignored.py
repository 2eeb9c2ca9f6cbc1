"""Decides which new files of a checkout git would ignore, by its `.gitignore` files."""

import os
import posixpath
import re
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path

import pygit2

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.project import BUILD_FOLDER, JVM_STYLE_REPORT_FILE, REPORT_FILE
from codeconvoy.workers.presets.presets import of_all_presets
from codeconvoy.workers.sandbox.places import place_for
from codeconvoy.workers.snapshots.file_table import FileTable

MAX_RULES_BYTES = 1024**2
"""Bytes that are read of a `.gitignore` or `.gitattributes`."""
_RUN_CACHES = tuple(gather(lambda ecosystem: ecosystem.run_caches))
_OF_TOOLS = "\n".join((*gather(lambda ecosystem: ecosystem.generated), *_RUN_CACHES))
_OF_AGENTS = "\n".join(of_all_presets(lambda preset: preset.generated))
_GENERATED = f"""{_OF_TOOLS}
{_OF_AGENTS}
.DS_Store
{REPORT_FILE}
{JVM_STYLE_REPORT_FILE}
{BUILD_FOLDER}/
"""
"""Rules that hold in every checkout. Not every repository ignores what tools and agents leave behind."""
_OF_PEOPLE = re.compile(r"(?:^venv|(?<![^/])node_modules)(?=/)")
"""Matches the folders of `_GENERATED` in which a repository may also track files, such as fixtures."""
_BUILD_OUTPUT = dict(gather(lambda ecosystem: ecosystem.build_output.items()))
_SPECIAL = re.compile(r"([\\*?\[])")
_LITERAL_NEGATION = re.compile(rb"(?m)^(![^*?\[\n]*?)(?<!\\)([\w.\x80-\xff])")
"""Matches a negated rule up to its first character that can be put in brackets with the same meaning."""


def generated_rules(tracked: FileTable) -> str:
    """Return .gitignore rules for the files that tools and agents leave behind, which a project may lack.

    Args:
        tracked: files of the repository. New files beside them are ignored only by its own rules.
    """
    paths = tracked.select(_looks_generated)
    kept = {path[: match.end()] for path in paths for match in _OF_PEOPLE.finditer(path)}
    exceptions = (f"!/{literal_pattern(folder)}/\n" for folder in sorted(kept))
    outputs = sorted(set(_output_rules(tracked)))
    return "".join((_GENERATED, *outputs, *exceptions))


def _output_rules(tracked: FileTable) -> Iterator[str]:
    """Yield the rules for build output. Away from a manifest, `build` or `target` may be a source package."""
    for manifest in tracked.select(_is_manifest):
        project, name = posixpath.split(manifest)
        for glob in _BUILD_OUTPUT[name]:
            if not tracked.has_folder(posixpath.join(project, glob.partition("/")[0])):
                yield f"/{posixpath.join(literal_pattern(project), glob)}\n"


def literal_pattern(path: str) -> str:
    """Return a .gitignore pattern that matches `path` literally. A line break in it becomes `?`."""
    return _SPECIAL.sub(r"\\\1", path).replace("\n", "?")


def _is_manifest(path: str, entry: Entry) -> bool:
    return path.rpartition("/")[2] in _BUILD_OUTPUT


def _looks_generated(path: str, entry: Entry) -> bool:
    return path.startswith("venv/") or "node_modules/" in path


def _with_wildcards(rules: bytes) -> bytes:
    """Return the same rules, with a wildcard in each negation: after `dir/*` libgit2 drops those that have
    none."""
    return _LITERAL_NEGATION.sub(rb"\1[\2]", rules)


def _as_text(path: str) -> str:
    """Return a path as valid UTF-8, which pygit2 requires."""
    return path.encode(errors="replace").decode()


class IgnoreRules:
    """Applies `generated_rules` and `.gitignore` files, and no rule of this machine. Close it after use."""

    def __init__(self, tracked: FileTable) -> None:
        self._tracked = tracked
        self._cleanup = ExitStack()
        self._unwritten: dict[str, bytes] = {}
        self._folders = {"": False}
        """A cache of whether each directory is ignored."""

    def add(self, folder: str, rules: bytes) -> None:
        self._unwritten[_as_text(folder)] = rules

    def is_ignored(self, path: str, *, is_folder: bool = False) -> bool:
        """Return whether git would ignore a file or directory. In an ignored directory nothing can be
        exempt."""
        parent = path.rpartition("/")[0]
        if parent not in self._folders:
            self._folders[parent] = self.is_ignored(parent, is_folder=True)
        path = _as_text(path)
        tree = self._repository.workdir
        if rules := self._unwritten.pop(_as_text(parent), None):
            Path(tree, _as_text(parent), ".gitignore").write_bytes(_with_wildcards(rules))
        if is_folder:  # libgit2 looks whether it is one
            Path(tree, path).mkdir(exist_ok=True)
        return self._folders[parent] or self._repository.path_is_ignored(path)

    def close(self) -> None:
        self._cleanup.close()

    @cached_property
    def _repository(self) -> pygit2.Repository:
        """A repository with nothing but the rules. A listing without new files needs none."""
        name = self._cleanup.enter_context(
            tempfile.TemporaryDirectory(prefix="convoy-ignored-", dir=place_for(MAX_RULES_BYTES))
        )
        repository = Path(name, ".git")
        for part in ("objects", "refs", "info"):
            (repository / part).mkdir(parents=True)
        (repository / "HEAD").write_text("ref: refs/heads/main\n")
        (repository / "config").write_text(f"[core]\n\texcludesFile = {os.devnull}\n")
        generated = os.fsencode(generated_rules(self._tracked))
        (repository / "info" / "exclude").write_bytes(_with_wildcards(generated))
        return pygit2.Repository(name)


def is_run_cache(path: str) -> bool:
    """Return whether a path is in a cache such as `__pycache__/`. A folder's path ends with `/`."""
    return any(f"/{name}" in f"/{path}" for name in _RUN_CACHES)
