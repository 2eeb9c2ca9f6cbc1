"""Compiles the globs of a job.

They mean what they mean in a `.gitignore`: `*.py` is every Python file, `docs/*.py` those right
in `docs`, `docs/**/*.py` also those below, `docs/` everything in it.
"""

import posixpath
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache

lazy import pathspec

from codeconvoy.schemas.errors import BadInput

_MAGIC = re.compile(r"[*?\[\\]|/\Z")
_WINDOWS = re.compile(r"\\[\w.*]")
"""A backslash that separates directories. In a .gitignore it makes the next character literal."""
_REMEDY = "Write it like a line of .gitignore: *.py, docs/**/*.py, docs/"


def compile_glob(glob: str, field: str) -> pathspec.GitIgnoreSpec:
    """Return a matcher of paths for one glob.

    Raises:
        BadInput: the glob is invalid, or can't match anything.
    """
    if not glob.strip() or re.search(r"[\x00-\x1f\x7f]", glob):
        raise BadInput(field, "the glob is empty or holds control characters", _REMEDY)
    if glob.startswith("!"):
        raise BadInput(field, f"{glob!r} negates", "Put what is not wanted under exclude")
    if glob == "." or glob.startswith("./"):
        suggestion = glob[1:] if glob[2:] else "*"
        raise BadInput(field, f"{glob!r} can't match any path", f"Write {suggestion}")
    if _WINDOWS.search(glob):
        raise BadInput(field, f"{glob!r} holds a backslash", "Separate directories with slashes")
    if ".." in glob.split("/"):
        raise BadInput(field, f"{glob!r} leaves the repository (..)", _REMEDY)
    try:
        spec = _compile(glob)
    except (re.error, ValueError) as error:
        raise BadInput(field, f"{glob!r} is not a glob: {error}", _REMEDY) from error
    if not any(pattern.include for pattern in spec.patterns):
        raise BadInput(field, f"{glob!r} can't match any path", _REMEDY)
    return spec


def compile_globs(globs: Sequence[str], field: str) -> tuple[pathspec.GitIgnoreSpec, ...]:
    """Return a matcher for each of the globs.

    Raises:
        BadInput: a glob is invalid; the error's field names it.
    """
    return tuple(compile_glob(glob, f"{field}[{i}]") for i, glob in enumerate(globs))


def matches(globs: Sequence[str], path: str) -> bool:
    """Return whether any of the globs matches a path.

    An invalid glob matches nothing: a fold must not raise.
    """
    for glob in globs:
        with suppress(re.error, ValueError):
            if _compile(glob).match_file(path):
                return True
    return False


def may_match_below(globs: Sequence[str], folder: str) -> bool:
    """Return whether a glob names a folder or leads through it.

    `*.py` matches anywhere, and names no folder.
    """
    parents = {glob[:at] for glob in globs for at in range(1, len(glob)) if glob[at] == "/"}
    anchored = [f"/{parent.lstrip('/')}" for parent in parents if not parent.endswith("**")]
    return matches(globs, f"{folder}/") or any(
        matches([pattern], folder) and not matches([pattern], posixpath.dirname(folder))
        for pattern in anchored
    )


def literal_glob(path: str) -> str:
    """Return the glob that matches a path from the top of the repository, and all that is below it."""
    return "/" + re.sub(r"[*?\[\\]| \Z", lambda match: f"[{re.escape(match[0])}]", path)


def from_top(glob: str, folder: str) -> str:
    """Convert a glob that is relative to a folder into one relative to the top of the repository."""
    if not folder:
        return glob
    return f"{literal_glob(folder)}/{glob.lstrip('/') if '/' in glob.rstrip('/') else f'**/{glob}'}"


def from_directory(glob: str, directory: str) -> str:
    """Convert a glob that is relative to `directory` into one relative to the repository's top.

    The glob may begin with `../`. If it leaves the repository, the result still contains `..`.
    """
    while directory and glob.lstrip("/").startswith("../"):
        glob = glob.lstrip("/").removeprefix("..")
        directory = posixpath.dirname(directory)
    return from_top(glob, directory)


@lru_cache(maxsize=1_000)
def _compile(glob: str) -> pathspec.GitIgnoreSpec:
    return pathspec.GitIgnoreSpec.from_lines([glob])


def is_literal(glob: str) -> bool:
    """Return whether a glob has no wildcard, so that it names exactly one file or directory."""
    return not _MAGIC.search(glob)
