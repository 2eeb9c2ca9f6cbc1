"""Decides which of the things that `prepare` has accessed its result depends on.

By default that is all of them. But installers also read a README for a package's description, import a module
for its version, ask git for a tag, and list every folder, and none of that makes an install outdated. These
accesses are discounted only if the result shows that the command has installed packages and built nothing.
"""

import os
import posixpath
import re
import stat
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from codeconvoy.workers.isolation.checkouts.file_roles import (
    is_build_file,
    is_document,
    is_manifest,
    is_ordinary,
    is_plain_data,
)
from codeconvoy.workers.isolation.checkouts.installers import has_only_run_installers
from codeconvoy.workers.isolation.checkouts.names import parents_of
from codeconvoy.workers.isolation.checkouts.prepare_inputs import SOURCE_SET, Inputs, Scope, history_of, skim
from codeconvoy.workers.isolation.checkouts.prepare_observation import Accesses
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.launcher.plan import CHECKOUT, HOME

_INSTALLED = re.compile(
    r"\.?v?env|\.[tn]ox|\.pixi|node_modules|\.yarn|\.pnpm-store|\.pnp\..*|\.husky|_|\.bundle|.*\.egg-info|\.eggs|\.pdm-.*"
    r"|vendor|__pycache__|_*version_*\.py|.*[.-]lock(?:\.json|\.yaml|b)?|go\.(?:work\.)?sum"
)
"""Names of what package managers write into a checkout."""
_SCRIPT = re.compile(r"(?:GNUm|M|m)akefile|[Jj]ustfile|.*\.(?:sh|bash|mk)")
_ORIGIN = "direct_url.json"
"""Records from which folder a Python package was installed (PEP 610)."""
_MAX_SCRIPT_BYTES = 256 * 1024
_GIT_READS_FILES = re.compile(
    r"\bgit\+file:|\bgit\b[^\n;&|]*?\s(?:show|archive|cat-file|clone|checkout|worktree|diff|grep|ls-\w+)\b"
)
_RUNS_PYTHON = re.compile(
    r"(?:\bpython[\d.]*|\b(?:uv|poetry|pdm|pipenv) run) +"
    r"(?!(?:python +)?(?:-m +)?(?:pip|venv|virtualenv|ensurepip|uv|poetry|tox|setup\.py)\b)"
    r"|/bin/(?!pip|python|tox|uv|poetry|activate|sh\b|bash\b|env\b)"
)
"""Finds a command that may run the project's code, and so build something from any module."""
_INSTALL_STEP = re.compile(
    r"[\s(]*(?:\w+=\S* +)*(?:\S*/)?(?:(?:python|pip)[\d.]*|uv|poetry|pdm|pipenv|tox|virtualenv"
    r"|cd|\.|source|export|mkdir|true)(?:\s|$)"
)
"""Matches a step of a command that runs none of the project's code, unless `_RUNS_PYTHON` finds that."""
_FILE_NAME = re.compile(r"[\w-]+(?:\.\w+)+")
_PACKAGING_MODULE = re.compile(r"setup|build|depend|requir|about|meta|version|info|release", re.IGNORECASE)
_JVM_TESTS = (
    r"(?:mvn|gradle|\./mvnw|\./gradlew)(?: +-\S+)* +(?:test|testClasses|test-compile)(?: +-[^\s;&|]+)*"
)
_DOWNLOAD_BY_BUILD = re.compile(rf"{_JVM_TESTS}(?: +\|\| +{_JVM_TESTS})?")
_BUILD_LOGIC = re.compile(r"(?:^|/)(?:buildSrc|build-logic)/")


@dataclass(frozen=True, slots=True)
class PrepareOutput:
    """The files that a command has left in its sandbox."""

    home: Collection[str]
    """The names in its home."""
    has_copy: bool
    """The command has installed a copy of the project's Python code, instead of an editable link."""


def only_downloads(command: str) -> bool:
    """Return whether a command builds only because Maven and Gradle download their dependencies on demand.

    What it writes to the checkout is dropped, so its result holds nothing of the sources.
    """
    return bool(_DOWNLOAD_BY_BUILD.fullmatch(command.strip()))


def with_older(accesses: Accesses, older: Inputs | None, tree: SnapshotTree) -> Accesses:
    """Add the accesses of the run whose caches a run has begun with: they may have spared it some."""
    if older is None:
        return accesses
    read = {path for path in (*older.read, *older.skimmed) if path in tree.files}
    listed = {folder for folder, counts in older.scope.folders.items() if counts}
    return replace(accesses, read=accesses.read | read, listed=accesses.listed | listed)


def inspect_output(root: Path, tree: SnapshotTree, accesses: Accesses) -> PrepareOutput:
    """Inspect the files of a sandbox in which no program runs."""
    modules = {
        (_last_parts(path), tree.length(tree.on_disk[path]))
        for path in accesses.read
        if path.endswith(".py") and is_ordinary(path)
    }
    names = {posixpath.basename(path) for path, _ in modules} | {_ORIGIN}

    def is_copy(path: str) -> bool:
        about = os.lstat(path)
        if path.endswith(_ORIGIN) and stat.S_ISREG(about.st_mode) and about.st_size <= _MAX_SCRIPT_BYTES:
            origin = Path(path).read_bytes()
            return b'"dir_info"' in origin and not re.search(rb'"editable":\s*true', origin)
        return (_last_parts(path), about.st_size) in modules

    tops = [root / HOME, *(root / CHECKOUT / path for path in accesses.written)]
    has_copy = any(map(_is_python_manifest, accesses.read)) and any(
        is_copy(f"{folder}/{name}")
        for top in tops
        if not top.is_symlink()
        for folder, _, found in os.walk(top)
        for name in names.intersection(found)
    )
    return PrepareOutput(os.listdir(root / HOME), has_copy)


def _last_parts(path: str) -> str:
    """Return the end of a module's path that stays the same when it is installed."""
    return "/".join(path.split("/")[-2 if path.endswith("__init__.py") else -1 :])


def find_inputs(command: str, tree: SnapshotTree, accesses: Accesses, output: PrepareOutput) -> Inputs:
    """Return what a run depends on."""
    scripts = "\n".join((command, *_scripts(tree, accesses.read)))
    names = frozenset(
        name for name in _FILE_NAME.findall(scripts) if is_ordinary(name) or is_plain_data(name)
    )
    # An agent's code may have run, so the result must not reach those who lack that code.
    optional = {
        path
        for path in accesses.read.difference(accesses.changed)
        if (is_document(path) or path not in tree.committed.changes) and posixpath.basename(path) not in names
    }
    if only_downloads(command):
        sources = {path for path in optional if _is_jvm_source(path) or is_document(path)}
        return _inputs(tree, accesses.read - sources, (), Scope({}, source_sets=True), has_used_git=False)
    is_install = _has_only_installed(accesses, output)
    if accesses.has_used_git and (not is_install or _GIT_READS_FILES.search(scripts)):
        # Through git, a command reads any file without opening it.
        return _inputs(tree, tree.files, (), Scope({"": True}), has_used_git=True)
    projects = frozenset(posixpath.dirname(path) for path in accesses.read if _is_python_manifest(path))
    has_run_modules = bool(projects) and _has_run_modules(command, accesses.read)
    is_linked = not (output.has_copy or has_run_modules or _RUNS_PYTHON.search(scripts))
    skimmed = {
        path
        for path in (optional if is_install and projects else ())
        # A document inside a package is data, which a copy holds too.
        if (is_document(path) and (is_linked or posixpath.dirname(path) in projects))
        or (_is_plain_module(path) and is_linked)
    }
    read = accesses.read - skimmed
    is_built = output.has_copy or has_run_modules or (projects and _RUNS_PYTHON.search(command))
    only_installers = (
        not is_built and _has_written_only_packages(accesses) and has_only_run_installers(command, tree, read)
    )
    if only_installers:
        names |= _data_named_in_manifests(tree, read)
    folders = _folders(
        tree, accesses.listed, read, is_install=only_installers or (is_install and not is_built)
    )
    scope = Scope(folders, names, projects, only_installers=only_installers)
    return _inputs(tree, read, skimmed, scope, has_used_git=accesses.has_used_git)


def find_check_inputs(command: str, tree: SnapshotTree, accesses: Accesses) -> Inputs | None:
    """Return what a run of a check's command depends on: all of its accesses. None: that may be any file."""
    if accesses.has_used_git:
        return None
    names = frozenset(_FILE_NAME.findall("\n".join((command, *_scripts(tree, accesses.read)))))
    # A command may ask for the size of a file that it names, without reading it.
    read = accesses.read.union(path for path in tree.files if posixpath.basename(path) in names)
    folders = _folders(tree, accesses.listed, read, is_install=False)
    return _inputs(tree, read, (), Scope(folders, names), has_used_git=False)


def _inputs(
    tree: SnapshotTree, read: Collection[str], skimmed: Collection[str], scope: Scope, *, has_used_git: bool
) -> Inputs:
    return Inputs(
        read={path: tree.files[path].blob for path in read},
        skimmed={path: skim(tree, path) for path in skimmed},
        scope=scope,
        layout=scope.layout(tree),
        history=history_of(tree) if has_used_git else "",
    )


def _has_run_modules(command: str, read: Collection[str]) -> bool:
    """Return whether a program that is no installer, such as the project's own, may have read its modules."""
    steps = filter(str.strip, re.split(r"&&|[;|\n]", command))
    return not all(map(_INSTALL_STEP.match, steps)) and any(
        _is_plain_module(path) and posixpath.basename(path) != "__init__.py" for path in read
    )


def _has_only_installed(accesses: Accesses, output: PrepareOutput) -> bool:
    return (
        any(map(is_manifest, accesses.read))
        and not any(map(is_build_file, accesses.read))
        and _has_written_only_packages(accesses)
        and all(name.startswith(".") or name in ("go", "venv") for name in output.home)
    )


def _has_written_only_packages(accesses: Accesses) -> bool:
    return all(
        _INSTALLED.fullmatch(posixpath.basename(path)) or is_manifest(path) for path in accesses.written
    )


def _data_named_in_manifests(tree: SnapshotTree, read: Collection[str]) -> set[str]:
    """Return names that an installer may have skipped as absent, such as a `bin` of package.json."""
    texts = (
        tree.contents.read(tree.files[path].blob).decode(errors="replace")
        for path in read
        if is_manifest(path) and not path.endswith(".lock")
    )
    return {name for text in texts for name in _FILE_NAME.findall(text) if is_plain_data(name)}


def _folders(
    tree: SnapshotTree, listed: Collection[str], read: Collection[str], *, is_install: bool
) -> dict[str, bool]:
    """Return the folders in which the command would notice a new ordinary file, as for `Scope.folders`."""
    sources = {
        posixpath.dirname(path)
        for path in read
        if is_ordinary(path) and not (is_install and _is_metadata(path))
    }
    noticed = set(listed)
    if is_install:  # only next to the sources that it has built or copied
        above = {parent for folder in sources for parent in parents_of(f"{folder}/")}
        noticed = {one for one in noticed if one in above or sources & {one, *parents_of(f"{one}/")}}
    else:
        noticed |= sources
    every = {parent for path in tree.files for parent in parents_of(path)} if noticed else set()
    unnoticed = {folder for folder in every - noticed if posixpath.dirname(folder) in noticed}
    return dict.fromkeys(noticed, True) | dict.fromkeys(unnoticed, False)


def _scripts(tree: SnapshotTree, read: Collection[str]) -> Iterator[str]:
    for path in read:
        entry = tree.files[path]
        if tree.length(entry) <= _MAX_SCRIPT_BYTES and not is_ordinary(path):
            content = tree.contents.read(entry.blob)
            if _SCRIPT.fullmatch(posixpath.basename(path)) or re.match(rb"#!.*sh\b", content):
                yield content.decode(errors="replace")


def _is_python_manifest(path: str) -> bool:
    return posixpath.basename(path) in ("pyproject.toml", "setup.py", "setup.cfg")


def _is_plain_module(path: str) -> bool:
    """Return whether a file is Python code that an editable install reads, if at all, for the version."""
    return (
        path.endswith(".py") and is_ordinary(path) and not _PACKAGING_MODULE.search(posixpath.basename(path))
    )


def _is_metadata(path: str) -> bool:
    return is_document(path) or path.endswith(".py")


def _is_jvm_source(path: str) -> bool:
    return bool(SOURCE_SET.match(path)) and not is_build_file(path) and not _BUILD_LOGIC.search(path)
