"""Turns the paths that a finder prints into paths of the repository."""

import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cache, cached_property, partial
from urllib.parse import unquote

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.ecosystems import node_output

type Resolve = Callable[[str], str]
"""Returns the file of the repository that a printed path names; empty if there is none."""

FILE_NAME = re.compile(r"[^\s:'\"(]*\.[A-Za-z]\w{0,9}")
_FOLDER_OF_COMMAND = re.compile(
    r"""(?:\b(?:cd|pushd)|\s(?:-C|--prefix|--cwd|--directory))[ =]+["']?([^\s"';&|)]+)"""
    r"""|--manifest-path[ =]+["']?(\S+)/Cargo\.toml"""
)
_PACKAGE_OF_COMMAND = re.compile(r"""\s(?:--filter|-F|-w|--workspace|workspace)[ =]+["']?([^\s"';&|)]+)""")
_IN_EACH_PACKAGE = re.compile(node_output.IN_EACH_PACKAGE + r"""|\b(?:cd|pushd) ["']?[$`{]|\s-execdir\s""")
_OCTAL = re.compile(rb"\\([0-3][0-7]{2}|.)")
_ESCAPES = {b"t": b"\t", b"n": b"\n"}


class PrintedPaths:
    """The files of the tree on which a finder ran, by any name that it may give them."""

    def __init__(
        self, files: Collection[str], command: str, directory: str, root: str, packages: Mapping[str, str]
    ) -> None:
        """`packages` has the name of the npm package in each folder."""
        self._files = files
        self._root = root.rstrip("/") + "/"
        self._packages = packages
        self._directory = directory
        selected = (
            self.package_named(name) or self.package_at(name) for name in _PACKAGE_OF_COMMAND.findall(command)
        )
        self._entered = (*_entered_folders(command, directory), *filter(None, selected))
        self._may_be_anywhere = bool(_IN_EACH_PACKAGE.search(command))

    def resolver(self, folder: str = "") -> Resolve:
        """Return a function that resolves the paths and URIs printed in a folder, which may be unknown.

        It raises `UnreadableFinder` for a path that could name several files.
        """
        return cache(partial(self._resolve, folder))

    def from_top(self, absolute: str) -> str:
        return (posixpath.normpath(absolute) + "/").removeprefix(self._root).rstrip("/")

    def package_named(self, name: str) -> str:
        """Return the folder of the package with this name; empty unless there is exactly one."""
        if name and name not in self._files:
            return _only(self._folders_by_name.get(name, ()))
        return ""

    def package_at(self, printed: str) -> str:
        """Return the folder of the monorepo's package whose path a finder has `printed`; else empty.

        pnpm may have replaced the start of that path by `...`.
        """
        if printed.startswith("..."):
            return _only([folder for folder in self._packages if folder.endswith(printed[3:])])
        folder = _join(self._directory, printed)
        if folder in self._packages:
            return folder
        return ""

    def _resolve(self, folder: str, printed: str) -> str:
        path = _decode(printed)
        if path.startswith("/"):
            if (inner := self.from_top(path)) in self._files:
                return inner
            return ""
        matches = next(filter(None, self._candidates(folder, path)), [])
        if len(matches) > 1:
            raise UnreadableFinder(
                f"the path {path[:200]!r} is ambiguous: it could be {first_names(matches, 3)}",
                "Make it print absolute paths, or run one campaign for each package, as in `cd PACKAGE && …`",
            )
        return _only(matches)

    def _candidates(self, folder: str, path: str) -> Iterator[list[str]]:
        """Yield the files that a relative path may name, from the best evidence to the weakest."""

        def within(*folders: str) -> list[str]:
            return sorted({joined for base in folders if (joined := _join(base, path)) in self._files})

        if folder:
            yield within(folder)
        yield within(*self._entered)
        nearest = within(self._directory) or within("")
        if not self._may_be_anywhere:
            yield nearest
        # A script may enter a folder by itself, and a report may name a class by its package.
        ending = "/" + posixpath.normpath(path)
        same_name = self._by_name.get(posixpath.basename(path), ())
        yield sorted({*nearest, *(candidate for candidate in same_name if candidate.endswith(ending))})

    @cached_property
    def _folders_by_name(self) -> dict[str, Sequence[str]]:
        by_name = defaultdict[str, list[str]](list)
        for folder, name in self._packages.items():
            by_name[name].append(folder)
        return dict(by_name)

    @cached_property
    def _by_name(self) -> dict[str, Sequence[str]]:
        by_name = defaultdict[str, list[str]](list)
        for path in self._files:
            by_name[posixpath.basename(path)].append(path)
        return dict(by_name)


def require_file(printed: str, resolve: Resolve) -> str:
    """Return the repository's path for a file that a finder has `printed`, or raise `UnreadableFinder`.

    No agent can fix a problem outside the repository, and to drop the problem would fake a success.
    """
    if path := resolve(printed):
        return path
    reason = f"it lists a problem in {printed[:200]!r}, which is not a file of the repository"
    raise UnreadableFinder(reason, "Correct the path, or exclude ignored and generated files")


def _entered_folders(command: str, directory: str) -> Iterator[str]:
    latest = directory
    for name in map("".join, _FOLDER_OF_COMMAND.findall(command)):
        # A subshell may have ended since the last `cd`, or not.
        yield from (_join(directory, name), latest := _join(latest, name))


def _join(folder: str, path: str) -> str:
    return posixpath.normpath(posixpath.join(folder, path))


def _only(names: Sequence[str]) -> str:
    if len(names) == 1:
        return names[0]
    return ""


def _decode(printed: str) -> str:
    if printed.startswith("file:"):
        return "/" + unquote(printed.removeprefix("file:")).lstrip("/")
    if len(printed) > 2 and printed[0] == printed[-1] == '"':  # git quotes unusual names as C does
        return _OCTAL.sub(_unescape, printed[1:-1].encode(errors="replace")).decode(errors="replace")
    return printed


def _unescape(match: re.Match[bytes]) -> bytes:
    if len(match[1]) == 3:
        return bytes([int(match[1], 8)])
    return _ESCAPES.get(match[1], match[1])
