"""Finds a project's pre-commit hook."""

import re
import shlex
from collections.abc import Iterator
from contextlib import suppress

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.ecosystems.project import ProjectFiles

_LEFTHOOK = re.compile(r"(?:\.|\.config/)?lefthook\.(?:ya?ml|toml|jsonc?)")
_INNER_HUSKY = re.compile(r"[^/]+/\.husky/pre-commit")
"""Matches husky's hook in a subfolder, for a project whose package.json is not at the top."""
_IN_PACKAGE = (("husky", "hooks"), ("simple-git-hooks",))
"""The tables of package.json in which husky 4 and simple-git-hooks keep their commands."""


def detect_hooks(files: ProjectFiles) -> str:
    """Return the value of `hooks` for the files of a whole repository; empty if it has no hook."""
    return next(_candidates(files), "")


def _candidates(files: ProjectFiles) -> Iterator[str]:
    # A hook of husky or lefthook may call pre-commit, so they come first.
    if files.has(".husky/pre-commit"):
        yield "husky"
    if any(
        re.search("pre-commit|extends", files.text(path)) for path in filter(_LEFTHOOK.fullmatch, files.paths)
    ):
        yield "lefthook"
    if files.has(".pre-commit-config.yaml"):
        yield "pre-commit"
    for keys in _IN_PACKAGE:
        with suppress(BadInput):  # if it matters, the detection of the project's kind reports it
            if isinstance(command := files.table("package.json", *keys).get("pre-commit"), str):
                yield command
    if files.has(".githooks/pre-commit"):
        yield ".githooks/pre-commit"
    for path in sorted(filter(_INNER_HUSKY.fullmatch, files.paths)):
        yield shlex.join(("sh", "-e", path))
