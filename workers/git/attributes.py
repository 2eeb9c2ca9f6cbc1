"""Evaluates the `.gitattributes` files of a workspace, and applies their end-of-line rules.

No filter driver is ever run: a path that has one can't be written here. Attributes outside of the
repository's files (of the user, the system, or `.git/info`) don't count, so that all workers agree.
"""

import os
import tempfile
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path, PurePosixPath
from typing import Self

import pygit2
from pygit2.enums import AttrCheck, FileMode

from codeconvoy.schemas.events import Entry, Mode

FILE_NAME = ".gitattributes"
_FLAGS = AttrCheck.INDEX_ONLY | AttrCheck.NO_SYSTEM | AttrCheck.INCLUDE_COMMIT
_CONFIG = f'[core]\n\tbare = true\n\trepositoryformatversion = 0\n\tattributesFile = "{os.devnull}"\n'
_CRLF = b"\r\n"
_PRINTABLE = bytes({*range(0x20, 0x7F), *range(0x80, 0x100), *b"\b\t\x0c\x1b"})
_ENDING = b"\x1a"
"""Ctrl-Z, which DOS put at the end of a text."""


class Attributes:
    """Looks up the attributes that `.gitattributes` files give to each path. Use as a context manager."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = files
        self._directory = tempfile.TemporaryDirectory(prefix="convoy-attributes-")
        self._repo: pygit2.Repository | None = None
        self._commit = ""

    def __enter__(self) -> Self:
        if self._files:
            root = Path(self._directory.name)
            for part in ("objects", "refs"):
                (root / part).mkdir()
            (root / "HEAD").write_text("ref: refs/heads/main\n")
            (root / "config").write_text(_CONFIG)
            self._repo = pygit2.Repository(str(root))
            self._commit = str(_commit(self._repo, self._files))
        return self

    def __exit__(self, *_: object) -> None:
        self._repo = None
        self._directory.cleanup()

    def filter_of(self, path: str) -> str:
        """Return the name of the filter driver that git would run on a file; empty: none."""
        named = self._get(path, "filter")
        if isinstance(named, str):
            return named
        return ""

    def is_crlf(self, path: str) -> bool:
        return self._get(path, "eol") == "crlf" and self._get(path, "text") is not False

    def is_union(self, path: str) -> bool:
        """Return whether git keeps the lines of both sides if they conflict (`merge=union`)."""
        return self._get(path, "merge") == "union"

    def is_generated(self, path: str) -> bool | None:
        """Return the value of `linguist-generated`; None if it is unspecified."""
        value = self._get(path, "linguist-generated")
        if value is None:
            return None
        return value not in (False, "false")

    def missing_filter(self, path: str, entry: Entry) -> str:
        """Return an error's reason if a file needs a git filter, such as LFS; otherwise an empty string.

        Filters are never run, so new content of such a file can't be committed.
        """
        driver = self.filter_of(path) if entry.mode in (Mode.FILE, Mode.EXECUTABLE) else ""
        if driver:
            return f"git stores it by the filter {driver!a}, which is never run here"
        return ""

    def stored(self, path: str, content: bytes, before: Callable[[], bytes]) -> bytes:
        """Return the content as `git add` would store it: with the line ends that the attributes ask for.

        Args:
            path: the file's path.
            content: its new bytes.
            before: reads its bytes in the commit before; empty if it is new.
        """
        if _CRLF not in content:
            return content
        text = self._get(path, "text")
        if text is None:
            text = self._get(path, "crlf")  # its older name
        if text == "input" or (text is None and self._get(path, "eol") in ("lf", "crlf")):
            text = True
        if text == "auto" and (is_binary(content) or _CRLF in before()):
            return content
        if text in (True, "auto"):
            return content.replace(_CRLF, b"\n")
        return content

    def _get(self, path: str, name: str) -> bool | str | None:
        if self._repo:
            return self._repo.get_attr(path, name, _FLAGS, self._commit)
        return None


def names_above(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the `.gitattributes` files that would apply to these paths, whether or not they exist."""
    folders = {folder for path in paths for folder in PurePosixPath(path).parents}
    return tuple(str(folder / FILE_NAME) for folder in sorted(folders))


def is_binary(content: bytes) -> bool:
    """Return whether git takes the content for binary where it converts line ends (convert.c)."""
    if b"\0" in content or content.count(b"\r") > content.count(_CRLF):
        return True
    counted = content.removesuffix(_ENDING).translate(None, b"\r\n")
    odd = len(counted.translate(None, _PRINTABLE))
    return odd > (len(counted) - odd) >> 7


def _commit(repo: pygit2.Repository, files: Mapping[str, bytes]) -> pygit2.Oid:
    index = pygit2.Index()
    for path, content in files.items():
        index.add(pygit2.IndexEntry(path, repo.create_blob(content), FileMode.BLOB))
    who = pygit2.Signature("codeconvoy", "codeconvoy@localhost", 0, 0)
    return repo.create_commit(None, who, who, "attributes", index.write_tree(repo), [])
