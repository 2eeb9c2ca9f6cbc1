"""Bounds the tokens of pictures and PDF files. Servers count their pixels and pages, not their bytes."""

import base64
import re

PICTURE_TOKENS = 16_000
"""Servers scale larger pictures down. Anthropic's models count at most 4,784."""
PAGE_TOKENS = 8_000
"""The text of a dense page, and its picture."""
_PAGE = re.compile(rb"/Type\s*/Page\b")


def correction(content: object) -> int:
    """Return what to add to the bytes of a message, so that its attachments count as their most tokens."""
    match content:
        case {"type": "image" | "input_image" | "image_url"}:
            return PICTURE_TOKENS - _length(content)
        case {"media_type": str(kind), "data": str(data)} | {"mimeType": str(kind), "data": str(data)}:
            return _tokens(kind, data) - len(data)
        case {"file_data": str(url)}:
            kind, _, data = url.removeprefix("data:").partition(";base64,")
            return _tokens(kind, data) - len(data)
        case {"type": "tool_use"} | {"functionCall": _}:  # arguments are text, whatever they look like
            return 0
        case dict():
            return sum(map(correction, content.values()))
        case list():
            return sum(map(correction, content))
    return 0


def _length(content: object) -> int:
    if isinstance(content, dict):
        return sum(map(_length, content.values()))
    return len(content) if isinstance(content, str) else 0


def _tokens(kind: str, data: str) -> int:
    if kind.startswith("image/"):
        return PICTURE_TOKENS
    try:
        pages = len(_PAGE.findall(base64.b64decode(data))) if kind == "application/pdf" else 0
    except ValueError:
        pages = 0
    return pages * PAGE_TOKENS or len(data)  # some files compress their list of pages
