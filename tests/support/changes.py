"""Finds the work that is under test, in a developer's clone or in CI's."""

import subprocess
from pathlib import Path

RECENT_SECONDS = 4 * 3600


def _git(root: Path, *arguments: str) -> str:
    """Return git's output, which is empty if the answer does not exist, such as an upstream."""
    return subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True).stdout.strip()


def find_base(root: Path) -> str:
    """Return the commit at which the present work began.

    That is where HEAD has left its upstream, or main. CI's fresh clone of main does not know what was pushed
    before, so the commits of the last hours up to HEAD count as its work.
    """
    head = _git(root, "rev-parse", "HEAD")
    for ref in ("main", "origin/main", "@{upstream}"):
        base = _git(root, "merge-base", "HEAD", ref)
        if base and base != head:
            return base
    since = int(_git(root, "log", "-1", "--format=%ct")) - RECENT_SECONDS
    return _git(root, "rev-list", "-1", "--first-parent", f"--min-age={since}", "HEAD") or head


def list_changed_files(root: Path) -> set[str]:
    """Return the paths that differ from the base, committed or not."""
    tracked = _git(root, "diff", "--name-only", find_base(root), "--")
    untracked = _git(root, "ls-files", "--others", "--exclude-standard")
    return {*tracked.splitlines(), *untracked.splitlines()}
