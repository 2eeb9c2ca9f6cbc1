"""Rewrites the paths in a user's rules for a copy of their clone in another place."""

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

_PATH_RULE = re.compile(r"(?P<tool>Read|Edit)\((?P<path>(?:~/|/).*)\)")


@dataclass(frozen=True, slots=True)
class MovedPaths:
    """The user's home and clone, and the place of the clone's copy. `clone` is empty if there is none."""

    home: str
    clone: str
    copy: str

    def rules(self, rule: str, anchor: str) -> Iterator[str]:
        """Yield the permission rules that make Claude Code's `rule` cover the same files in the clone's copy.

        With the clone ~/projects/shop, `Read(~/projects/**/*.csv)` adds `Read(//checkout/**/*.csv)`. A path
        like `/keys` is relative in such a rule, and gets `anchor` put before it.
        """
        if not (found := _PATH_RULE.fullmatch(rule)):
            yield from dict.fromkeys((rule, self.text(rule)))
            return
        tool, path = found.groups()
        if not path.startswith(("~/", "//")):
            yield f"{tool}({anchor}{path})"
            return
        on_host = self.home + path[1:] if path.startswith("~/") else path[1:]
        # A sandbox shows the folders of CONVOY_SANDBOX_PATHS at their own paths, and has another home.
        paths = (on_host, *(f"{self.copy}/{rest}" for rest in self._in_clone(on_host)))
        yield from dict.fromkeys((rule, *(f"{tool}(/{one})" for one in paths)))

    def text(self, text: str) -> str:
        return text.replace(f"{self.clone}/", f"{self.copy}/") if self.clone else text

    def may_be_in_clone(self, path: str) -> bool:
        """Return whether a path in the settings of an agent's built-in sandbox may name a part of the clone.

        A relative path always may.
        """
        absolute = self.home + path[1:] if path.startswith("~/") else f"/{path.lstrip('/')}"
        return not path.startswith(("~/", "/")) or any(rest != "**" for rest in self._in_clone(absolute))

    def _in_clone(self, glob: str) -> Iterator[str]:
        """Yield the globs, relative to the clone, for the clone's files that an absolute glob matches."""
        for spelling in (glob, os.path.realpath(glob)) if self.clone else ():
            yield from _match_start(PurePosixPath(spelling).parts, PurePosixPath(self.clone).parts)


def _match_start(glob: Sequence[str], folder: Sequence[str]) -> Iterator[str]:
    """Yield the rest of a glob for each way in which its start matches a folder, as in a .gitignore."""
    if not glob or not folder:
        yield "/".join(glob) or "**"
    elif glob[0] == "**":
        yield from _match_start(glob[1:], folder)
        yield from _match_start(glob, folder[1:])
    elif glob[0] == folder[0] or fnmatchcase(folder[0].lower(), glob[0].lower()):  # Claude Code ignores case
        yield from _match_start(glob[1:], folder[1:])
