"""The ignored files that the worker's user shares with sandboxes, such as `.env`, and their secrets."""

import os
import re
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from codeconvoy.schemas.errors import SetupProblem
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.text.file_limits import read_limited
from codeconvoy.workers.credentials.redact import is_random, spellings, url_secrets

SETTING = "CONVOY_SANDBOX_FILES"
MAX_SHARED_BYTES = 256 * 1024
"""The size limit of one file. Every stored text is searched for each of its secrets."""
_ASSIGNMENT = re.compile(
    r"""(?P<name>[\w.-]++)["']?[ \t]*[=:][ \t]*"""
    r"""(?:"(?P<double>[^"\n]*)"|'(?P<single>[^'\n]*)'|(?P<plain>[^\s"'{\[]\S*(?: [^\s#]\S*)*))"""
)
_VARIABLE = re.compile(r"(?m)^[ \t]*(?:export )?([A-Z][A-Z\d_]*=.*\S)")
_SENSITIVE = re.compile(r"(?i)key|secret|token|pass|pwd|credential|salt|auth(?!or)|private|dsn|webhook")
_SWITCH = re.compile(r"(?i)\d{0,5}|true|false|yes|no|on|off|none|null")
_WORD = re.compile(r"[\w+/-]+")
_UNBROKEN = re.compile(r"[A-Za-z\d]{12}")
"""Matches 12 letters or digits in a row. Keys have such a part, unlike versions and most names."""
_URL = re.compile(r"""\w+://[^\s"']+""")


@dataclass(frozen=True, slots=True)
class SharedFile:
    """A git-ignored file, such as `.env`, that the user shares with sandboxes, read at the worker's start."""

    source: str
    """The file's path on the worker's machine."""
    name: str
    """The file's path in every checkout. If empty, only checkouts of the clone that holds the file get it."""
    content: bytes = field(repr=False)
    mode: Mode = Mode.FILE

    @property
    def secrets(self) -> frozenset[str]:
        """The file's values that no agent's change may contain, since they look like secrets.

        These are the values of names such as `API_KEY`, passwords in URLs, and random text.
        """
        return frozenset(filter(spellings, _find_secrets(self._text)))

    @property
    def private_texts(self) -> frozenset[str]:
        """The texts that must not enter a log: the secrets, and each line that sets a variable."""
        return self.secrets | set(_VARIABLE.findall(self._text))

    @property
    def assignments(self) -> list[tuple[str, str]]:
        return [(match["name"], _value(match)) for match in _ASSIGNMENT.finditer(self._text)]

    @property
    def _text(self) -> str:
        if b"\0" in self.content:
            return ""
        return self.content.decode("utf-8-sig", "replace")


def split_entry(entry: str) -> tuple[str, str]:
    """Split an entry of CONVOY_SANDBOX_FILES, `/PATH` or `NAME=/PATH`, into (NAME or "", the path)."""
    name, separator, source = entry.partition("=")
    if separator and not entry.startswith(("/", "~")):
        return name, source
    return "", entry


def read_shared_files(entries: Iterable[str]) -> tuple[tuple[SharedFile, ...], Sequence[SetupProblem]]:
    """Read the files in CONVOY_SANDBOX_FILES. Return them, and a problem for each that can't be shared."""
    files = []
    problems = []
    for name, source in map(split_entry, entries):
        try:
            files.append(_read(name, source))
        except (OSError, ValueError) as error:
            cause = error.strerror if isinstance(error, OSError) else error
            problems.append(SetupProblem(f"'{source}' can't be shared: {cause}", f"Correct {SETTING}"))
    return tuple(files), problems


def read_shared_variables(entries: Iterable[str], environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that CONVOY_SANDBOX_VARIABLES passes to sandboxes, given its `entries`.

    An entry `NAME=VALUE` has its own value. A plain `NAME` gets the one in `environment`, if there is one.
    """
    return {
        name: value if has_value else environment[name]
        for name, has_value, value in (entry.partition("=") for entry in entries)
        if has_value or name in environment
    }


def place_files(files: Iterable[SharedFile], clone: str) -> Mapping[str, SharedFile]:
    """Map paths in a checkout of the repository at `clone` to the shared files that are copied there.

    A file with a `name` goes to every checkout, and any other file only to those of the clone that holds it.
    """
    inside = f"{os.path.realpath(clone)}/"
    return {
        file.name or file.source.removeprefix(inside): file
        for file in files
        if file.name or (clone and file.source.startswith(inside))
    }


def _read(name: str, source: str) -> SharedFile:
    status = os.stat(source)
    if not stat.S_ISREG(status.st_mode):
        raise ValueError("it is not a regular file")
    content = read_limited(Path(source), MAX_SHARED_BYTES)
    folder, base = os.path.split(source)  # the file itself may be a symlink that leads out of the clone
    mode = Mode.EXECUTABLE if status.st_mode & stat.S_IXUSR else Mode.FILE
    return SharedFile(os.path.join(os.path.realpath(folder), base), name, content, mode)


def _value(assignment: re.Match[str]) -> str:
    return assignment["double"] or assignment["single"] or assignment["plain"] or ""


def _find_secrets(text: str) -> Iterator[str]:
    for match in _ASSIGNMENT.finditer(text):
        value = _value(match)
        if _SENSITIVE.search(match[0]) and not _SWITCH.fullmatch(value):
            yield value if spellings(value) else match[0]  # a short value alone also occurs in ordinary text
    yield from (word for word in _WORD.findall(text) if _UNBROKEN.search(word) and is_random(word))
    for url in _URL.findall(text):
        if passwords := url_secrets(url):
            yield from (url, *passwords)
    if len(words := text.split()) == 1 and "=" not in text:  # the file is one password
        yield words[0]
