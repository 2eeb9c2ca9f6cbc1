"""Decodes and encodes the text of a file, in the encoding that `chardet` finds.

If the file is not in Unicode and declares no encoding, that is a guess, and often a wrong one for a short
text: "ł" in Windows-1250 may be read as "³". So new text may have only ASCII, and the characters that the
file has already. These get the same bytes whether or not the guess is right.

A byte that the encoding does not explain stays that byte: a mark and its two hex digits represent it.
"""

import codecs
import re
from dataclasses import dataclass
from itertools import chain

lazy import chardet

_BOMS = {
    codecs.BOM_UTF8: "utf-8",
    codecs.BOM_UTF32_LE: "utf-32-le",  # begins like UTF-16's
    codecs.BOM_UTF32_BE: "utf-32-be",
    codecs.BOM_UTF16_LE: "utf-16-le",
    codecs.BOM_UTF16_BE: "utf-16-be",
}
_CANDIDATES = (
    *("utf-8", "utf-8-sig", "utf-16", "utf-32"),
    *("cp932", "cp949", "big5hkscs", "euc_jis_2004", "gb18030", "iso2022_jp_2", "shift_jis_2004"),
    *("cp1250", "cp1251", "cp1252", "cp1253", "cp1254", "cp1255", "cp1256", "cp1257", "cp1258"),
    *("cp437", "cp850", "cp852", "cp866", "cp874", "koi8-r", "koi8-u"),
    *("ascii", "iso8859-1", "iso8859-2", "iso8859-5", "iso8859-7", "iso8859-15"),
)
"""Among all of `chardet`'s encodings, short texts would be taken for rare ones, and "a+AGE-" for UTF-7."""
_DECLARED = 0.95
"""`chardet`'s confidence in an encoding that the file declares, as Python, XML and HTML do."""


class Unwritable(Exception):
    """A character that an encoding does not have, or whose bytes would depend on a guess."""

    def __init__(self, character: str, encoding: str) -> None:
        shown = ascii(character) if not character.isprintable() else f"'{character}'"
        super().__init__(f"{shown} (U+{ord(character):04X}) can't be written in {encoding}")


@dataclass(frozen=True, slots=True)
class Charset:
    """A file's text encoding and byte order mark, with the methods to decode and encode its text."""

    codec: str = "utf-8"
    """Python's name of the encoding."""
    bom: bytes = b""
    """The byte order mark that the file begins with."""
    mark: str = ""
    """The character that, with two hex digits, represents an undecodable byte; empty if the file has none."""
    proven: frozenset[str] | None = None
    """If the encoding is a guess, the characters that the file has."""

    @property
    def name(self) -> str:
        return self.codec.upper().replace("_", "-")

    @property
    def is_wide(self) -> bool:
        """Whether a line end takes more than one byte."""
        return self.codec.startswith(("utf-16", "utf-32"))

    def decode(self, part: bytes) -> str:
        """Return the text of a part of the file, without its byte order mark."""
        part = part.removeprefix(self.bom) if self.bom else part
        if not self.mark:
            return part.decode(self.codec, "replace")
        text = part.decode(self.codec, "surrogateescape")
        return re.sub("[\udc80-\udcff]", lambda stray: f"{self.mark}{ord(stray[0]) - 0xDC00:02x}", text)

    def encode(self, text: str) -> bytes:
        """Return the bytes of new text, without a byte order mark.

        Raises:
            Unwritable: it holds a character that the encoding does not have, or is not proven to have.
        """
        if self.proven is not None:
            for character in text:
                if not character.isascii() and character not in self.proven:
                    raise Unwritable(character, f"what only seems to be {self.name}")
        if self.mark and self.mark in text:
            text = re.sub(f"{self.mark}([89a-f][0-9a-f])", lambda m: chr(0xDC00 + int(m[1], 16)), text)
            if self.mark in text:
                raise Unwritable(self.mark, self.name)
        try:
            return text.encode(self.codec, "surrogateescape" if self.mark else "strict")
        except UnicodeEncodeError as error:
            raise Unwritable(text[error.start], self.name) from error


UTF_8 = Charset()


def charset_of(content: bytes) -> Charset:
    """Detect a file's encoding. This never fails: any bytes are read as some text."""
    found = chardet.detect(
        content, max_bytes=len(content) + 1, include_encodings=_CANDIDATES, compat_names=False
    )
    codec = (found["encoding"] or "utf-8").replace("ascii", "utf-8")  # None: it has control characters
    bom = next(filter(content.startswith, _BOMS), b"")
    codec = _BOMS.get(bom, codec)  # chardet does not name the byte order
    try:
        text = content.decode(codec)
    except UnicodeDecodeError:
        text = content.decode("utf-8", "surrogateescape")
        marks = map(chr, chain((0xFFFD, 0x2426), range(0xE000, 0xF900)))
        mark = next(mark for mark in marks if mark not in text)
        return Charset(bom=bom if codec == "utf-8" else b"", mark=mark, proven=frozenset(text + mark))
    is_guess = not codec.startswith("utf-") and found["confidence"] < _DECLARED
    return Charset(codec, bom, proven=frozenset(text) if is_guess else None)


def as_utf_8(content: bytes) -> bytes:
    charset = charset_of(content)
    if charset == UTF_8:
        return content
    return charset.decode(content).encode("utf-8", "replace")


def is_binary(content: bytes, probe: int) -> bool:
    """Return whether there is a NUL in the first bytes, as git looks for one, and it is not UTF-16 or
    UTF-32."""
    if b"\0" not in content[:probe]:
        return False
    return not (content.startswith(tuple(_BOMS)) and charset_of(content).is_wide)
