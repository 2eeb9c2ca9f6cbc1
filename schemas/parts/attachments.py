"""Attachments: the files that users and agents give each other, and that are no part of the repository.

Jobs, tasks and messages only name an attachment by its hash. Its content is on `results`, under that hash.
"""

import os
import re
from collections.abc import Iterable, Sequence
from itertools import chain
from pathlib import PurePosixPath
from typing import Self

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput

MEGABYTE = 1_000_000
MAX_ATTACHMENT_BYTES = 30 * MEGABYTE
MAX_ATTACHED_BYTES = 100 * MEGABYTE
"""The size of all attachments of one goal or message."""
MAX_ATTACHMENTS = 30
"""The number of attachments of one goal or message."""
MAX_NAME_CHARS = 300
PICTURE_SUFFIXES = (".png", ".jpg", ".jpeg", ".gif", ".webp")
NO_WORKSPACE = "attachments"
"""A record needs the name of a workspace, but a content is stored before its job has one."""
_FILE_NAME_CHARS = 80
_SIGNATURES = {
    "png": rb"\x89PNG\r\n",
    "jpeg": rb"\xff\xd8\xff",
    "gif": rb"GIF8[79]a",
    "webp": rb"RIFF.{4}WEBP",
}
"""The first bytes of the picture formats that models take."""

Attachable = str | os.PathLike[str] | tuple[str, bytes]
"""A path, or a name and a content."""


class Attachment(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Names a file that a user or an agent has attached."""

    name: str
    """The path or the link by which the user's text knows it. Nothing is ever read from there."""
    sha256: str
    size: int
    picture_format: str = ""
    """`png`, `jpeg`, `gif` or `webp`; empty for any other file."""
    is_optional: bool = False
    """A text on a forge links to it, so a role that can't open files works without it."""

    @property
    def key(self) -> str:
        """The key of the content on `results`."""
        return ids.derived("attachment", self.sha256)

    @property
    def file_name(self) -> str:
        """A name that needs no quotes. A picture's suffix is its format, since programs go by the suffix."""
        name = re.sub(r"[^A-Za-z0-9_.]+", "-", PurePosixPath(self.name).name)
        path = PurePosixPath(name[-_FILE_NAME_CHARS:].strip(".-") or "file")
        if self.picture_format in _SIGNATURES:
            return f"{path.stem}.{self.picture_format}"
        return path.name

    @property
    def unique_name(self) -> str:
        """The end of the attachment's path in a sandbox: a folder from its hash, and its file name.

        The folder is needed because browsers give all pasted pictures the same name.
        """
        return f"{self.key[:8]}/{self.file_name}"


class Upload(Attachment, frozen=True, kw_only=True):
    """An attachment with its content, which its client has yet to store. No record holds one."""

    content: bytes

    @classmethod
    def of(cls, name: str, content: bytes) -> Self:
        printable = "".join(character if character.isprintable() else " " for character in name)
        return cls(
            name=printable[-MAX_NAME_CHARS:],
            sha256=ids.sha256(content),
            size=len(content),
            picture_format=picture_format_of(content),
            content=content,
        )


def picture_format_of(content: bytes) -> str:
    return next((name for name, start in _SIGNATURES.items() if re.match(start, content, re.DOTALL)), "")


def without_contents(attachments: Iterable[Attachment]) -> tuple[Attachment, ...]:
    return tuple(
        Attachment(
            name=file.name,
            sha256=file.sha256,
            size=file.size,
            picture_format=file.picture_format,
            is_optional=file.is_optional,
        )
        for file in attachments
    )


def joined(*groups: Iterable[Attachment]) -> tuple[Attachment, ...]:
    """Return the attachments of several groups, each once."""
    return tuple(dict.fromkeys(chain(*groups)))


def check_attachments(attachments: Sequence[Attachment], field: str = "attachments") -> None:
    """Raise `BadInput` if the attachments of one goal or message are malformed, or exceed a limit."""
    for file in attachments:
        is_named = file.name.isprintable() and 0 < len(file.name) <= MAX_NAME_CHARS
        has_hash = re.fullmatch("[0-9a-f]{64}", file.sha256) and file.size >= 0
        if not (is_named and has_hash and file.picture_format in ("", *_SIGNATURES)):
            raise BadInput(
                field, "an entry does not name a stored file", "Leave it out, and use --attach FILE"
            )
        if file.size > MAX_ATTACHMENT_BYTES:
            reason = f"{file.name!r} has more than {MAX_ATTACHMENT_BYTES // MEGABYTE} MB"
            raise BadInput(field, reason, "Attach the part that matters, or compress it")
    if len(attachments) > MAX_ATTACHMENTS:
        reason = f"{len(attachments)} files are more than {MAX_ATTACHMENTS}"
        raise BadInput(field, reason, "Attach fewer, or an archive of them")
    if sum(file.size for file in attachments) > MAX_ATTACHED_BYTES:
        reason = f"the files have more than {MAX_ATTACHED_BYTES // MEGABYTE} MB together"
        raise BadInput(field, reason, "Attach fewer, or compress them")
