"""Turns the paths that a finder prints into paths of the repository."""

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from functools import cached_property
from urllib.parse import unquote

_FOLDER_OF_COMMAND = re.compile(
    r"""(?:\b(?:cd|pushd)|\s(?:-C|--prefix|--cwd|--directory))[ =]+["']?([^\s"';&|)]+)"""
    r"""|--manifest-path[ =]+["']?(\S+)/Cargo\.toml"""
)
_OCTAL = re.compile(rb"\\([0-3][0-7]{2}|.)")
_ESCAPES = {b"t": b"\t", b"n": b"\n"}


class PrintedPaths:
    """The files of the tree on which a finder ran, by any name that it may give them."""

    def __init__(self, files: Collection[str], command: str, directory: str, root: str) -> None:
        self._files, self._root = files, root.rstrip("/") + "/"
        entered = (
            posixpath.join(directory, "".join(groups)) for groups in _FOLDER_OF_COMMAND.findall(command)
        )
        self._folders = (*entered, directory, "")
        self._known: dict[str, str] = {}

    def resolve(self, printed: str) -> str:
        """Return the file that a printed path or URI names; empty if the repository has none."""
        if printed not in self._known:
            self._known[printed] = self._resolve(_decode(printed))
        return self._known[printed]

    def _resolve(self, path: str) -> str:
        if path.startswith("/"):
            inner = posixpath.normpath(path).removeprefix(self._root)
            return inner if inner in self._files else ""
        for folder in self._folders:
            if (joined := posixpath.normpath(posixpath.join(folder, path))) in self._files:
                return joined
        # A script may enter a folder by itself, and a report may name a class by its package.
        ending = "/" + posixpath.normpath(path)
        matches = [
            candidate
            for candidate in self._by_name.get(posixpath.basename(path), ())
            if candidate.endswith(ending)
        ]
        return matches[0] if len(matches) == 1 else ""

    @cached_property
    def _by_name(self) -> dict[str, Sequence[str]]:
        by_name = defaultdict[str, list[str]](list)
        for path in self._files:
            by_name[posixpath.basename(path)].append(path)
        return dict(by_name)


def _decode(printed: str) -> str:
    if printed.startswith("file:"):
        return "/" + unquote(printed.removeprefix("file:")).lstrip("/")
    if len(printed) > 2 and printed[0] == printed[-1] == '"':  # git quotes unusual names as C does
        return _OCTAL.sub(_unescape, printed[1:-1].encode(errors="replace")).decode(errors="replace")
    return printed


def _unescape(match: re.Match[bytes]) -> bytes:
    return bytes([int(match[1], 8)]) if len(match[1]) == 3 else _ESCAPES.get(match[1], match[1])
