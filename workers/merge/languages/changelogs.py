"""Recognises changelogs and the headings of their releases, in any format."""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import NamedTuple

from codeconvoy.workers.merge.languages.documents import is_prose
from codeconvoy.workers.merge.sides import Sides

_PLAIN_TEXT = re.compile(r"|\.(?:te?xt|a(?:scii)?doc|rdoc|org|pod|textile|mdx|log|old|x|\d+)", re.IGNORECASE)
_DOCUMENT_NAME = re.compile(r"change|history|news|release|whats.?new", re.IGNORECASE)
_NAME = re.compile(r"\b(?:change.?log|changes|history|news|release.?notes|whats.?new)\b", re.IGNORECASE)
_VERSION = re.compile(rb"\d{1,9}(?:\.\d+)+(?:[-.]?[a-z]+\.?\d+)?")
_NUMBER_OR_DATE = re.compile(rb"\d{1,9}(?:-\d\d-\d\d)?")
_UNPUBLISHED = re.compile(
    rb"unreleased|not (?:yet )?released|upcoming|tbd|\?\?|xx"
    rb"|(?<![a-z])dev(?:el)?(?![a-z])|(?:in |\()development",
    re.IGNORECASE,
)
_SECTION = re.compile(rb"^#+ +\[?(?:change.?log|unreleased)\b", re.IGNORECASE | re.MULTILINE)
_HEADING = re.compile(
    rb"""^ (?:\#+[ ]+\[?)? (?:(?:v|version[ ]|release[ ])\d+|\d{4}-\d\d-\d\d) \]?(?:\r?$|[ ]+[-(])
    | ^(?=.{0,200}(?:\d\.\d|unreleased)) (?:
        [\#=] | h\d\. | [ \t]*<(?:h\d|release)                           # with markup
      | \w.*\n[=~^*+-]{3}                                                # underlined
      | (?:\*+[ ]?)? \[? (?:version[ ]|release[ ])? (?:v?\d+\.\d|unreleased)
      | (?:\*[ ]noteworthy[ ])? (?:changes|what.{1,3}s[ ]new)[ ](?:in|for|with)[ ]
      | \w[\w.+-]*[ ]\(?v?\d+\.\d\S* (?:\r?$|[ ]+[-(\d]|(?<=\))[ ])       # shop 1.2 (2027-01-03)
      | [\d?]{2}.{0,8}[\d?]{2}                                           # 03 Jan 2027, shop 1.2
    )""",
    re.VERBOSE | re.MULTILINE | re.IGNORECASE,
)
_BULLET_BELOW = re.compile(rb".*\n(?:[=~-]{3,})?\s*[-*+] ")


class ChangelogRelease(NamedTuple):
    """A release as read from its heading in a changelog: its version, and whether it is published."""

    version: str = ""
    is_published: bool = False


def is_changelog(path: str, text: bytes) -> bool:
    """Return whether a file is prose that lists releases. A script with the name `changelog` is not."""
    file = PurePosixPath(path)
    if is_prose(path):
        return bool(_DOCUMENT_NAME.search(file.name))
    if not _PLAIN_TEXT.fullmatch(file.suffix) or text.startswith(b"#!"):
        return False
    return bool(_NAME.search(file.name)) or any(
        _BULLET_BELOW.match(text, heading.start()) for heading in _HEADING.finditer(text)
    )


def lists_releases(path: str, text: bytes) -> bool:
    """Return whether a file is a changelog in prose or in markup, or has one as a section."""
    file = PurePosixPath(path)
    if is_prose(path) and _SECTION.search(text):
        return True
    return is_changelog(path, text) or bool(file.suffix in (".html", ".xml") and _NAME.search(file.name))


def starts_release(text: bytes, at: int) -> bool:
    return bool(_HEADING.match(text, at))


def published_releases(text: bytes) -> set[ChangelogRelease]:
    return {release for release, _ in _lines_by_release(text) if release.is_published}


def find_slipped_entry(merged: bytes, sides: Sides) -> str | None:
    """Describe a new entry that a merge has put into a published release, although its author did not.

    git does that without a conflict if one side renames "Unreleased" to "1.2", and the other adds below it.
    """
    base, ours, theirs = (set(_lines_by_release(side or b"")) for side in sides)
    written = ours | theirs
    new = {line for _, line in written if line} - {line for _, line in base}
    for release, line in _lines_by_release(merged):
        if release.is_published and line in new and (release, line) not in written:
            return f"{line[:60].decode(errors='replace')!r} would move to another release, {release.version}"
    return None


def _lines_by_release(text: bytes) -> Iterator[tuple[ChangelogRelease, bytes]]:
    release = ChangelogRelease()
    for line in re.finditer(rb".+", text):
        if starts_release(text, line.start()):
            version = _VERSION.search(line[0]) or _NUMBER_OR_DATE.search(line[0])
            release = ChangelogRelease(
                version[0].decode() if version else "", not _UNPUBLISHED.search(line[0])
            )
        yield release, line[0].strip()
