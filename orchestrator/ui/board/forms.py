"""Reads the fields of a form that a browser has sent."""

import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from urllib.parse import parse_qs

from aiohttp import BodyPartReader, web
from aiohttp.http_exceptions import BadHttpMessage

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import Upload

MAX_FIELDS = 2_000


@dataclass(frozen=True, slots=True)
class Form:
    """The fields and files of a submitted form. A method raises `BadInput` for a value of the wrong kind."""

    fields: Mapping[str, Sequence[str]]
    files: Mapping[str, Sequence[Upload]] = field(default_factory=dict)

    def has(self, name: str) -> bool:
        return name in self.fields

    def text(self, name: str) -> str:
        """Return the text of a field, with a browser's CRLF changed to LF; empty if it is missing."""
        return self.fields.get(name, [""])[0].replace("\r\n", "\n")

    def number(self, name: str) -> int:
        """Return a whole number; 0 if the field is empty."""
        text = self.text(name).strip() or "0"
        if not (text.isascii() and text.isdecimal() and len(text) < 10):
            raise BadInput(name, f"{text!r} is not a whole number", "Correct it")
        return int(text)

    def amount(self, name: str) -> float | None:
        """Return an amount of dollars; None if the field is empty."""
        if not (text := self.text(name).strip()):
            return None
        with suppress(ValueError):
            if 0 <= float(text) < math.inf:
                return float(text)
        raise BadInput(name, f"{text!r} is not an amount of dollars", "Give a number; 0 means no limit")

    def choice(self, name: str, choices: Sequence[str]) -> str:
        if (text := self.text(name)) not in choices:
            raise BadInput(name, f"it can't be {text!r}", f"Give one of: {', '.join(choices)}")
        return text


async def read_form(request: web.Request) -> Form:
    """Read a request's body. Raise `BadInput` if it is too large, or not a form."""
    try:
        if request.content_type == "multipart/form-data":
            return await _read_multipart(request)
        body = (await request.read()).decode()
        return Form(parse_qs(body, keep_blank_values=True, errors="strict", max_num_fields=MAX_FIELDS))
    except web.HTTPRequestEntityTooLarge as error:
        reason = f"it is too large: the limit is {request.client_max_size // 2**20} MB"
        raise BadInput("form", reason, "Attach less, or use the command line") from error
    except (ValueError, BadHttpMessage) as error:
        raise BadInput("form", "it is not a form in UTF-8, or has too many fields", "Correct it") from error


async def _read_multipart(request: web.Request) -> Form:
    """Read a form with files. `request.post()` would open a temporary file for each, however many come."""
    fields: dict[str, list[str]] = {}
    files: dict[str, list[Upload]] = {}
    reader = await request.multipart()
    for _ in range(MAX_FIELDS):
        if (part := await reader.next()) is None:
            return Form(fields, files)
        if not isinstance(part, BodyPartReader) or part.name is None:
            raise ValueError("a part is not a field")
        content = bytearray()
        while not part.at_eof():
            content += await part.read_chunk()
            if request.content.total_bytes > request.client_max_size:
                raise web.HTTPRequestEntityTooLarge(request.client_max_size, request.content.total_bytes)
        if part.filename:
            files.setdefault(part.name, []).append(Upload.of(part.filename, bytes(content)))
        else:
            fields.setdefault(part.name, []).append(content.decode())
    raise ValueError("too many fields")
