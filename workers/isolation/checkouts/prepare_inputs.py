"""Selects the files on which a result of `prepare` depends: the declared ones, or else a default."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from hashlib import sha256

from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.globs import from_directory, matches
from codeconvoy.workers.isolation.checkouts.file_table import Predicate
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree

_PATHS_SHOWN = 3
_PYTHON = ("pyproject.toml", "setup.py", "setup.cfg", ".python-version")
_PIP = (*_PYTHON, "*requirements*.txt", "*constraints*.txt", "requirements/")
_NODE = ("package.json", ".npmrc", "patches/")
_NAME = r"(?:\w[\w.-]*|'\w[\w .-]*')"
_GRADLE = r"(?:gradle|\./gradlew) --no-daemon"
_KNOWN_STEPS: Mapping[str, tuple[str, ...]] = {
    r"cd [\w./-]+|python3 -m venv \.venv": (),
    r"\.venv/bin/pip install(?: -q| -r \S*requirements\S*\.txt| -e (?:\.|'\.\[[\w.-]+\]')"
    rf"| --group {_NAME}| '?\w[\w-]*(?:[>=]=[\d.]+)?'?)+": _PIP,
    r"\.venv/bin/tox run -e [\w.-]+ --develop --notest": (*_PIP, "tox.ini", "tox.toml"),
    rf"uv sync(?: --(?:all-packages|locked|frozen|(?:group|extra) {_NAME}))*|uv pip install pytest": (
        *_PYTHON,
        "uv.lock",
        "uv.toml",
    ),
    rf"poetry install(?: --(?:with|extras) {_NAME})*|poetry run pip install pytest": (
        *_PYTHON,
        "poetry.lock",
        "poetry.toml",
    ),
    r"npm (?:ci|install)(?: -s| --no-[\w-]+)*": (*_NODE, "package-lock.json", "npm-shrinkwrap.json"),
    r"pnpm install(?: --frozen-lockfile)?": (*_NODE, "pnpm-*.yaml", ".pnpmfile.cjs"),
    r"yarn install(?: --frozen-lockfile| --immutable)?": (*_NODE, "yarn.lock", ".yarnrc*", ".yarn/"),
    r"bun install(?: --frozen-lockfile)?": (*_NODE, "bun.lock*", "bunfig.toml"),
    r"go mod download": ("go.mod", "go.sum", "go.work", "go.work.sum"),
    r"cargo fetch(?: -q| --locked)*": ("Cargo.toml", "Cargo.lock", ".cargo/", "rust-toolchain*"),
    r"cmake -S \. -B \S+(?: -D\w+=ON)*": ("CMakeLists.txt", "*.cmake"),
    # These two build in order to download. Without their last steps, they would leave outdated classes.
    r"(mvn|\./mvnw) -B test -Dmaven\.test\.failure\.ignore && \1 -B clean": ("pom.xml", ".mvn/"),
    rf"{_GRADLE} test --continue \|\| {_GRADLE} testClasses && {_GRADLE} clean && rm -rf \.gradle": (
        "*.gradle",
        "*.gradle.kts",
        "gradle.properties",
        "*.lockfile",
        "*.versions.toml",
        "gradle-wrapper.properties",
        "buildSrc/",
        "build-logic/",
    ),
}
"""The steps of the commands that `convoy init` writes, with their manifests and lock files."""


def default_inputs(command: str) -> tuple[str, ...]:
    """Return the globs of the manifests and lock files of a command that `convoy init` knows, or none."""
    globs: list[str] = []
    rest = f"{command.strip()} && "
    while rest:
        for step, inputs in _KNOWN_STEPS.items():
            if match := re.match(f"(?:{step}) && ", rest):
                globs, rest = [*globs, *inputs], rest[match.end() :]
                break
        else:
            return ()
    return tuple(dict.fromkeys(globs))


def select_inputs(
    command: str, declared: Sequence[str], directory: str, tree: SnapshotTree
) -> dict[str, str]:
    """Return the `versions` of the files that a command depends on. `declared` counts from `directory`."""
    globs = tuple(from_directory(glob, directory) for glob in declared) or default_inputs(command)
    selected = tree.files.select(_matcher(globs)) if globs else tree.files
    return versions(tree, selected) | dict.fromkeys(tree.missing, "missing")


def versions(tree: SnapshotTree, paths: Iterable[str]) -> dict[str, str]:
    """Return the mode and the blob of each of these files; empty for one that does not exist."""
    entries = ((path, tree.files.get(path)) for path in paths)
    return {path: f"{entry.mode.name} {entry.blob}" if entry else "" for path, entry in entries}


def name_differences(old: Mapping[str, str], new: Mapping[str, str]) -> str:
    """Name the first files in which two results of `select_inputs` differ; empty if they are equal."""
    paths = sorted(path for path in {*old, *new} if old.get(path) != new.get(path))
    return first_names([*map(ascii, paths)], _PATHS_SHOWN)


def history_of(tree: SnapshotTree) -> str:
    """Return a hash of all that git shows in a checkout, apart from the snapshot's own commit."""
    history = tree.history
    return digest(history.heads, dict(history.tags), history.branch, dict(history.bases.tips))


def digest(*values: object) -> str:
    """Return a short hash of values that JSON can hold."""
    return sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:24]


@lru_cache(maxsize=100)  # a table caches its selections by the identity of the predicate
def _matcher(globs: tuple[str, ...]) -> Predicate:
    return lambda path, entry: matches(globs, path)
