"""Converts between blobs and the files of a checkout, as `.gitattributes` ask: Git LFS and `eol=crlf`.

No filter program is run. Snapshots, edits and merges hold blobs; only the files on disk are converted.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.git.attributes import FILE_NAME, Attributes, is_binary
from codeconvoy.workers.git.trees import Files, is_utf8
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.snapshots.file_table import BaseFiles, FileTable
from codeconvoy.workers.snapshots.lfs import LfsContents

LFS = "lfs"
_RESET = b"* !filter !text !eol\n"
"""A rule that resets the attributes at a submodule, to which those of its superproject don't apply."""


class Conversion(NamedTuple):
    """The attributes of one path that make its file differ from its blob."""

    driver: str = ""
    """The name of its filter."""
    is_crlf: bool = False


_NONE = Conversion()


@dataclass(frozen=True, slots=True)
class Conversions:
    """The conversions under one set of `.gitattributes` files. Each path is evaluated once."""

    lfs: LfsContents
    rules: Mapping[str, bytes] = field(default_factory=dict)
    _known: dict[str, Conversion] = field(default_factory=dict)
    _of_bases: dict[BaseFiles, Collection[str]] = field(default_factory=dict)

    def under(self, rules: Mapping[str, bytes], submodules: Iterable[str]) -> Conversions:
        """Return a `Conversions` for other `.gitattributes` files, whose contents `rules` has by path."""
        inner = (f"{path}/{FILE_NAME}" for path in submodules)
        rules = {**rules, **{path: _RESET + rules.get(path, b"") for path in inner}}
        if not any(b"filter=" in text or b"eol=crlf" in text for text in rules.values()):
            rules = {}
        if rules == self.rules:
            return self
        return Conversions(self.lfs, rules)

    def find(self, paths: Collection[str]) -> dict[str, Conversion]:
        if not self.rules:
            return {}
        if isinstance(paths, FileTable):
            if paths.base not in self._of_bases:
                self._of_bases[paths.base] = self.find(paths.base.files)
            paths = [path for path in (*self._of_bases[paths.base], *paths.changes) if path in paths]
        if new := [path for path in paths if path not in self._known and is_utf8(path)]:
            with Attributes(self.rules) as attributes:
                self._known.update(
                    {path: Conversion(attributes.filter_of(path), attributes.is_crlf(path)) for path in new}
                )
        return {path: self._known[path] for path in paths if self._known.get(path, _NONE) != _NONE}

    def on_disk(self, files: Files, contents: ContentFile) -> dict[str, Entry]:
        """Return new entries for the files whose bytes in a checkout differ from their blobs, by LFS or CRLF.

        The converted bytes are added to `contents`, under the keys that these entries have as their blob.
        """
        converted: dict[str, Entry] = {}
        for path, how in self.find(files).items():
            entry = files[path]
            key = f"{entry.blob} {how}"
            if entry.mode is Mode.SYMLINK:
                continue
            if key not in contents:
                blob = contents.read(entry.blob)
                if (content := self._smudge(how, blob)) == blob:
                    continue
                contents.add(key, content)
            converted[path] = Entry(blob=key, mode=entry.mode)
        return converted

    def _smudge(self, how: Conversion, blob: bytes) -> bytes:
        if how.driver == LFS:
            return self.lfs.smudge(blob)
        if how.is_crlf and _is_normalised(blob):
            return blob.replace(b"\n", b"\r\n")
        return blob

    def clean(self, how: Conversion, content: bytes, before: bytes) -> bytes:
        """Convert a file's `content` on disk to its git blob: an LFS pointer, or text with LF line endings.

        `before` is the file's blob in the snapshot; empty if the file is new.
        """
        if how.driver == LFS:
            return self.lfs.clean(content)
        is_converted = how.is_crlf and _is_normalised(before) and not is_binary(content)
        if is_converted:
            return content.replace(b"\r\n", b"\n")
        return content

    def longest(self, how: Conversion, length: int) -> int:
        """Return the most bytes that a blob of this length can take on disk."""
        if how.driver == LFS:
            return max(length, self.lfs.largest + 1)
        return 2 * length


def _is_normalised(blob: bytes) -> bool:
    """Return whether the line ends of a blob can be converted, and converted back without loss."""
    return b"\r" not in blob and not is_binary(blob)
