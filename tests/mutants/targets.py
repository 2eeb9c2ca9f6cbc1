"""Chooses the source lines to mutate: those that changed, or those of named paths."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest

PACKAGES = ("schemas", "workers", "orchestrator")
COSTLY = (
    "schemas/job",
    "schemas/workspace",
    "schemas/ticket",
    "schemas/group",
    "schemas/pull_request",
    "schemas/budget.py",
    "workers/llm/safeguards/budget*.py",
    "orchestrator/fleet/ceilings.py",
    "orchestrator/service/ceiling_watch.py",
    "orchestrator/actions/pull_requests/trust.py",
    "workers/coding/rounds/cache_trust.py",
    "orchestrator/admin/pruning",
)
"""The code in which a fault costs work or money. The path `costly` names it."""


def find_files(paths: Iterable[str]) -> list[str]:
    """Return the Python files that these files, folders and patterns name."""
    files = set()
    for path in paths:
        if path == "costly":
            files.update(find_files(COSTLY))
            continue
        matches = [] if path.startswith(("/", ".")) else Path().glob(path)
        found = {str(one) for top in matches for one in (top, *top.rglob("*.py")) if one.suffix == ".py"}
        if not found:
            raise pytest.UsageError(f"'{path}' names no Python file. Give a path such as schemas/job")
        files |= found
    return sorted(files)


def name_module(path: str) -> str:
    """Return the name under which a file is imported."""
    name = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    return f"codeconvoy.{name}" if path.startswith(PACKAGES) else name


def find_changed_lines(base: str) -> dict[str, set[int]]:
    """Return the lines of Python files that are new since the branch left `base`, committed or not."""
    changed = {}
    options = ("--unified=0", "--find-renames", "--diff-filter=d", "--no-prefix")
    diff = _run_git("diff-index", *options, "--merge-base", base, "--", "*.py")
    for section in diff.split("\n+++ ")[1:]:
        lines = changed.setdefault(section.partition("\n")[0], set())
        for first, count in re.findall(r"^@@ \S+ \+(\d+),?(\d*)", section, re.MULTILINE):
            lines.update(range(int(first), int(first) + int(count or 1)))
    for path in _run_git("ls-files", "--others", "--exclude-standard", "*.py").splitlines():
        changed[path] = set(range(1, len(Path(path).read_bytes().splitlines()) + 1))
    return changed


def _run_git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], capture_output=True, text=True, errors="replace", timeout=60)
    if done.returncode:
        raise pytest.UsageError(
            f"git can't list the changes: {done.stderr.strip()}. Name a commit with BASE="
        )
    return done.stdout
