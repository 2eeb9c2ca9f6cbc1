"""Finds the files that a user's text names, in the forms in which people type and terminals paste paths.

A path may have spaces and no quotes, so only the disk can tell where it begins. Each suffix in the text ends
a candidate, and the longest one that exists counts.
"""

import os
import re
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

_MAX_PATH_CHARS = 400
_MAX_STARTS = 20
_LINK = re.compile(r"\b(?!file:)[a-z]{2,10}://\S+")
_END = re.compile(r"(?:\.|(?<=\w)/)[A-Za-z0-9_-]+(?![A-Za-z0-9_/-]|\.[A-Za-z0-9])")
_START = re.compile(r"""(?:^|(?<=[\s"'`(\[<{=:,;@*“‘«„\u3000-\u9fff\uff00-\uffef]))(?=\S)""")
_ABSOLUTE = re.compile(r"~/|/\w|file://")
_FILE_URL = re.compile(r"file://(?:localhost)?(?=/)")
_BEFORE_AM_OR_PM = re.compile(r"(?<=\d) (?=[AP]M\b)", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class NamedFile:
    """A file path that a user's text mentions: as it is spelled there, and the file that it means."""

    spelling: str
    path: Path | None
    """None if there is no such file. Then the text has an absolute path."""

    @property
    def is_absolute(self) -> bool:
        return _ABSOLUTE.match(self.spelling) is not None


def find_named_files(text: str, folders: Sequence[Path]) -> list[NamedFile]:
    """Return the files that a text names. A relative path starts from the first of `folders` that has it."""
    named: dict[Path | str, NamedFile] = {}
    for line in _LINK.sub("\n", text).splitlines():
        starts = [start.start() for start in _START.finditer(line)]
        for end in (match.end() for match in _END.finditer(line)):
            near = starts[bisect_left(starts, end - _MAX_PATH_CHARS) : bisect_left(starts, end)]
            if file := _choose([line[start:end] for start in near[-_MAX_STARTS:]], folders):
                named.setdefault(file.path or file.spelling, file)
    return list(named.values())


def _choose(spellings: Sequence[str], folders: Sequence[Path]) -> NamedFile | None:
    for spelling in spellings:
        if path := find_file(spelling, folders):
            return NamedFile(spelling, path)
    absolute = [spelling for spelling in spellings if _ABSOLUTE.match(spelling)]
    if absolute:
        return NamedFile(absolute[-1], None)
    return None


def find_file(spelling: str, folders: Sequence[Path]) -> Path | None:
    """Return the regular file that a typed or pasted path means, if there is one."""
    paths = (folder / reading for reading in dict.fromkeys(_readings(spelling)) for folder in folders)
    return next((Path(os.path.realpath(path)) for path in paths if os.path.isfile(path)), None)


def _readings(spelling: str) -> Iterator[str]:
    unescaped = re.sub(r"\\(.)", r"\1", spelling.replace("'\\''", "'"))
    for reading in (spelling, unescaped, unquote(_FILE_URL.sub("", spelling))):
        reading = re.sub(r"\A(?:~|\$HOME)(?=/)", lambda _: os.path.expanduser("~"), reading)
        yield reading
        # macOS names a screenshot with a narrow no-break space, which people and chats turn into a plain one.
        yield _BEFORE_AM_OR_PM.sub("\u202f", reading)
        yield reading.replace("\u202f", " ")
