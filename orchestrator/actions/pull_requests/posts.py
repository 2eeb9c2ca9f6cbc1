"""Collects what people have posted on a forge for one message to an agent, and names what is left out.

Issues, their comments and reviews all pass through here. No link leads to another host or a local file.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.parts.attachments import (
    MAX_ATTACHMENT_BYTES,
    MAX_ATTACHMENTS,
    MAX_NAME_CHARS,
    Attachment,
    Upload,
    check_attachments,
)
from codeconvoy.schemas.text.visible import is_visible
from codeconvoy.workers.forge.protocol import Forge, ForgeIssue, PullRequest
from codeconvoy.workers.forge.uploads import Link, links_in

MAX_LEFT_OUT = 20
LEFT_OUT_BYTES = 5_000
"""The room that a message needs for the list of what is left out."""
_PART_BYTES = 230
_LEFT_OUT = "You don't have these parts. If you need one, say so, and don't guess its content:"
_WEB_PAGE = re.compile(rb"\s*<(?:!doctype )?html", re.IGNORECASE)


@dataclass
class PostedFiles:
    """Downloads the files that people have uploaded in issues and comments, for one message to an agent."""

    forge: Forge
    attached: Sequence[Attachment] = ()
    """The message's other files, which count against the limits."""
    files: list[Upload] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)
    """The other pictures and uploads, each with the reason."""
    _tried: set[tuple[str, str]] = field(default_factory=set)

    async def add(self, page: ForgeIssue | PullRequest, text: str, doubt: str = "") -> None:
        """Download the uploads that `text` links to, and list in `missing` those that are refused.

        `doubt` is the reason why the text's author is not trusted, if any. Then only pictures are taken,
        since the person who approves the text sees no other uploads.
        """
        for link in links_in(text):
            is_file = link.is_picture or self.forge.upload_url(link.url)
            reason = "" if link.is_picture else doubt
            if is_file and (link.url, reason) not in self._tried:  # a trusted user may repeat a refused link
                self._tried.add((link.url, reason))
                try:
                    self.files.append(await self._download(page, link, reason))
                except (BadInput, Unavailable) as error:
                    kind = "picture" if link.is_picture else "file"
                    self.missing.append(f"the {kind} {link.name[:MAX_NAME_CHARS]}: {error.reason}")

    async def _download(self, page: ForgeIssue | PullRequest, link: Link, doubt: str) -> Upload:
        if not (url := self.forge.upload_url(link.url)):
            raise _refuse("it is not an upload of this forge")
        if doubt:
            raise _refuse(doubt)
        if len(self.attached) + len(self.files) >= MAX_ATTACHMENTS:
            raise _refuse(f"a message takes only {MAX_ATTACHMENTS} files")
        file = Upload.of(link.name, await self.forge.download(page, url, MAX_ATTACHMENT_BYTES))
        check_attachments((*self.attached, *self.files, file))
        if link.is_picture and not file.picture_format:
            raise _refuse("the reply is not PNG, JPEG, GIF or WebP")
        if _WEB_PAGE.match(file.content) and ".htm" not in link.name.lower():
            raise _refuse("the reply is a web page, probably to sign in")
        return replace(file, is_optional=True)


def _refuse(reason: str) -> BadInput:
    return BadInput("attachments", reason, "Upload it in a new comment")


def list_left_out(parts: Iterable[str]) -> tuple[str, ...]:
    """Shorten the list of texts and files that an agent does not get, to `MAX_LEFT_OUT` short lines."""
    lines = list(dict.fromkeys(map(_shorten, parts)))
    if len(lines) > MAX_LEFT_OUT:
        lines[MAX_LEFT_OUT - 1 :] = ["further comments or files"]
    return tuple(lines)


def _shorten(part: str) -> str:
    """Cut the middle, since the reason is at the end."""
    line = " ".join(visible_text(part).split()).encode()
    if len(line) > _PART_BYTES:
        half = _PART_BYTES // 2 - 2
        line = line[:half] + "…".encode() + line[-half:]
    return line.decode(errors="ignore")


def with_left_out(text: str, parts: Iterable[str]) -> str:
    if lines := list_left_out(parts):
        return "\n* ".join((f"{text}\n\n{_LEFT_OUT}".lstrip(), *lines))
    return text


def visible_text(text: str) -> str:
    """Drop the characters that a terminal would not show, so that the agent gets what its user has read."""
    characters = (" " if c.isspace() and c not in "\n\t" else c for c in text.replace("\r\n", "\n"))
    spaced = "".join(characters)
    shown = (c for at, c in enumerate(spaced) if is_visible(spaced, at) or c in "\n\t")
    return "".join(c for c in shown if not "\U000e0100" <= c <= "\U000e01ef")
