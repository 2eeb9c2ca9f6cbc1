"""Recognises a run of `prepare` in which only package managers have run, whose probes for files are known."""

import posixpath
import re
from collections.abc import Collection

from codeconvoy.workers.isolation.checkouts.file_roles import is_document, is_manifest
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree

_STEP = re.compile(
    r"(?:\w+=\S* +)*(?:(?:poetry|pdm|pipenv) run +)?(?:\S*/)?(?:python[\d.]* +-m +)?"
    r"(?:venv|virtualenv|pip[\d.]* +install|uv +(?:sync|venv|pip +install)"
    r"|(?:poetry|pdm|pipenv) +(?:install|sync)|npm +(?:ci|install|i)|(?:pnpm|yarn|bun) +install"
    r"|go +mod +download|cargo +fetch|cd)(?: .*)?"
)
_SHELL_LOGIC = re.compile(r"[$`*?|]|(?<![&>])&(?![&>])")
_SETTINGS = re.compile(r".*[.-]lock\.(?:json|yaml)|go\.sum|\.(?:npmrc|gitignore|python-version)|.*\.toml")
_INSTALL_HOOKS = {
    "package.json": re.compile(
        rb'"(?:(?:pre|post)?(?:install|prepare|dependencies)|prepublish|pnpm:devPreinstall)"\s*:\s*"'
    ),
    "pyproject.toml": re.compile(
        rb"\b(?:pre|post)_(?:install|lock|build)\b|\.hooks\b(?!\.(?:vcs|version|fancy))"
    ),
}
"""Find a script or a build plugin that an install runs, by the name of the manifest."""


def has_only_run_installers(command: str, tree: SnapshotTree, read: Collection[str]) -> bool:
    """Return whether no code of the project or the user can have looked for a file.

    `read` has the files whose contents count.
    """
    steps = [step.strip() for step in re.split(r"&&|[;\n]", command) if step.strip()]
    if _SHELL_LOGIC.search(command) or not all(map(_STEP.fullmatch, steps)):
        return False
    return all(_is_declarative(tree, path) for path in read)


def _is_declarative(tree: SnapshotTree, path: str) -> bool:
    name = posixpath.basename(path)
    if name in _INSTALL_HOOKS:
        return not _INSTALL_HOOKS[name].search(tree.contents.read(tree.files[path].blob))
    return name != "setup.py" and (is_manifest(path) or is_document(path) or bool(_SETTINGS.fullmatch(name)))
