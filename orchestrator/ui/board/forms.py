"""Reads the fields of a form that a browser has sent."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from urllib.parse import parse_qs

from aiohttp import web

from codeconvoy.schemas.errors import BadInput

MAX_FIELDS = 2_000


@dataclass(frozen=True, slots=True)
class Form:
    """The values of each field. A method raises `BadInput` if its field has the wrong kind of value."""

    fields: Mapping[str, Sequence[str]]

    def has(self, name: str) -> bool:
        return name in self.fields

    def text(self, name: str) -> str:
        """Return a text; empty if it is missing. Browsers end every line with CRLF."""
        return self.fields.get(name, [""])[0].replace("\r\n", "\n")

    def number(self, name: str) -> int:
        """Return a whole number; 0 if the field is empty."""
        text = self.text(name).strip() or "0"
        if not (text.isascii() and text.isdecimal() and len(text) < 10):
            raise BadInput(name, f"{text!r} is not a whole number", "Correct it")
        return int(text)

    def amount(self, name: str) -> float | None:
        """Return an amount of dollars; None if the field is empty."""
        text = self.text(name).strip()
        try:
            if not text or 0 <= float(text) < math.inf:
                if text:
                    return float(text)
                return None
        except ValueError:
            pass
        raise BadInput(name, f"{text!r} is not an amount of dollars", "Give a number; 0 means no limit")

    def choice(self, name: str, choices: Sequence[str]) -> str:
        if (text := self.text(name)) not in choices:
            raise BadInput(name, f"it can't be {text!r}", f"Give one of: {', '.join(choices)}")
        return text


async def read_form(request: web.Request) -> Form:
    """Read the body of a request.

    Raises:
        BadInput: it is too large, or not a form.
    """
    try:
        body = (await request.read()).decode()
        return Form(parse_qs(body, keep_blank_values=True, errors="strict", max_num_fields=MAX_FIELDS))
    except web.HTTPRequestEntityTooLarge as error:
        raise BadInput("form", "it is too large", "Use the command line") from error
    except ValueError as error:
        raise BadInput("form", "it is not URL-encoded UTF-8, or has too many fields", "Correct it") from error
