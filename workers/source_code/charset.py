"""Finds the encoding of a file, and decodes and encodes its text.

Tried in order: a byte order mark, what the file declares (as Python, XML, HTML, CSS, TeX, gettext, Emacs and
Vim write it), UTF-8, and what `chardet` makes of the bytes. A byte that no encoding explains stays that byte:
in the text a mark and its two hex digits represent it.
"""

import codecs
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain

_HEAD = 1024
"""The number of leading bytes in which a file may declare its encoding, as in HTML."""
_DECLARED = (
    re.compile(r"\A(?:[^\n]*\n)?[ \t\f]*#[^\n]*?coding[:=][ \t]*([-\w.]+)"),  # PEP 263
    re.compile(r"\A(?:[^\n]*\n)?[^\n]*-\*-[^\n]*?\bcoding:[ \t]*([-\w.]+)"),
    re.compile(r"\A(?:[^\n]*\n){0,4}[^\n]*\bvim?:[^\n]*?\b(?:fenc|fileencoding)=([-\w.]+)"),
    re.compile(r"\A\s*<\?xml[^>]*?\bencoding=[\"']([-\w.]+)"),
    re.compile(r"<meta\b[^>]*?\bcharset=[\"']?([-\w.]+)", re.IGNORECASE),
    re.compile(r"\A@charset \"([-\w.]+)\";"),
    re.compile(r"^\"Content-Type:[^\n]*?\bcharset=([-\w.]+)", re.MULTILINE),
    re.compile(r"^[^%\n]*\\usepackage\[([-\w.]+)\]\{inputenc\}", re.MULTILINE),
)
_BOMS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # begins like UTF-16's
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_WIDER: Mapping[str, tuple[str, ...]] = {
    "iso8859-1": ("cp1252",),
    "cp1252": ("iso8859-1", "cp1252"),
    "shift_jis": ("cp932",),
    "euc_jis_2004": ("euc_jp", "euc_jis_2004"),
    "iso2022_jp": ("iso2022_jp_2", "iso2022_jp_ext"),
    "gb2312": ("gbk", "gb18030"),
    "gbk": ("gb18030",),
    "gb18030": ("gbk", "gb18030"),
    "euc_kr": ("cp949",),
    "big5": ("cp950", "big5hkscs"),
    "big5hkscs": ("cp950", "big5hkscs"),
}
"""The encodings to try for each name. Files often use a superset of the declared encoding, and a subset of
the detected one: if Latin-1 decodes all bytes, there is no evidence that the file can hold a “ or €."""
_ASIAN = frozenset({"cp932", "cp949", "big5hkscs", "euc_jis_2004", "gb18030"})
_WESTERN = "cp1252"
_KNOWN = frozenset(
    {*_ASIAN, _WESTERN, "cp1250", "cp1251", "cp1253", "cp1254", "cp1255", "cp1256", "cp1257", "cp1258"}
    | {"cp437", "cp850", "cp852", "cp866", "cp874", "koi8-r", "koi8-u"}
    | {"iso8859-2", "iso8859-5", "iso8859-7", "iso8859-15"}
)
"""The candidates for detection. With all of `chardet`'s encodings, short texts would be taken for rare
ones."""
_MAX_SAMPLE = 16 * 1024
_MIN_BYTES = 3
"""The fewest distinct non-ASCII bytes from which a language can be detected.

Fewer are mostly Western letters such as é.
"""
_OTHER_SCRIPT = re.compile("[\u0370-\u0e7f]+")
_MIXED = re.compile("[A-Za-z][\u0370-\u0e7f]|[\u0370-\u0e7f][A-Za-z]")
_IN_A_WORD = re.compile("[A-Za-z][^\\x00-\\x7f\u2019][A-Za-z]")
_CONTROL = re.compile("[\x80-\x9f]")
_NAMES = {
    "cp932": "Shift-JIS",
    "shift_jis": "Shift-JIS",
    "cp949": "EUC-KR",
    "cp950": "Big5",
    "big5hkscs": "Big5",
    "iso2022_jp": "ISO-2022-JP",
    "iso2022_kr": "ISO-2022-KR",
}


class Unwritable(Exception):
    """A character that an encoding does not have."""

    def __init__(self, character: str, encoding: str) -> None:
        shown = ascii(character) if not character.isprintable() else f"'{character}'"
        super().__init__(f"{shown} (U+{ord(character):04X}) can't be written in {encoding}")


@dataclass(frozen=True, slots=True)
class Charset:
    """How a file writes text."""

    codec: str = "utf-8"
    """Python's name of the encoding."""
    bom: bytes = b""
    """The byte order mark that the file begins with."""
    mark: str = ""
    """The character that, with two hex digits, represents an undecodable byte; empty if the file has none."""

    @property
    def name(self) -> str:
        plain = self.codec.upper().replace("_", "-")
        return _NAMES.get(
            self.codec, re.sub(r"^CP(?=125\d$)", "Windows-", re.sub(r"^ISO(?=\d)", "ISO-", plain))
        )

    @property
    def is_wide(self) -> bool:
        """Whether a line end takes more than one byte."""
        return self.codec.startswith(("utf-16", "utf-32"))

    def decode(self, part: bytes) -> str:
        """Return the text of a part of the file, without its byte order mark."""
        part = part.removeprefix(self.bom) if self.bom else part
        if not self.mark:
            return part.decode(self.codec, "surrogatepass" if self.is_wide else "replace")
        return _marked(part.decode(self.codec, "surrogateescape"), self.mark)

    def encode(self, text: str) -> bytes:
        """Return the bytes of new text, without a byte order mark.

        Raises:
            Unwritable: it holds a character that the encoding does not have.
        """
        if self.mark and self.mark in text:
            text = re.sub(f"{self.mark}([89a-f][0-9a-f])", lambda m: chr(0xDC00 + int(m[1], 16)), text)
            if self.mark in text:
                raise Unwritable(self.mark, self.name)
        try:
            if self.is_wide:
                errors = "surrogatepass"
            elif self.mark:
                errors = "surrogateescape"
            else:
                errors = "strict"
            return text.encode(self.codec, errors)
        except UnicodeEncodeError as error:
            raise Unwritable(text[error.start], self.name) from error


UTF_8 = Charset()


def charset_of(content: bytes) -> Charset:
    """Detect a file's encoding. This never fails: any bytes are read as some text."""
    if (marked := _by_bom(content)) is not None:
        return marked
    head = content[:_HEAD].decode("latin-1")
    if (name := declared(head)) and (codec := _first(content, (name, *_WIDER.get(name, ())))):
        return Charset(codec)
    if b"\x1b$" in content and (
        codec := _first(content, ("iso2022_jp", *_WIDER["iso2022_jp"], "iso2022_kr"))
    ):
        return Charset(codec)
    if _decodes(content, "utf-8"):
        return UTF_8
    if not _is_nearly_utf_8(content) and b"\0" not in content and (codec := _detected(content)):
        return Charset(codec)
    return replace(UTF_8, mark=_free_mark(content.decode("utf-8", "surrogateescape")))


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
    charset = _by_bom(content)
    return charset is None or not charset.is_wide


def declared(head: str) -> str:
    """Python's name of the encoding that the beginning of a text declares; empty if it declares none."""
    for pattern in _DECLARED:
        if match := pattern.search(head[:_HEAD]):
            name = {"ansinew": _WESTERN, "latin9": "iso8859-15"}.get(match[1], match[1])
            try:
                info = codecs.lookup(name.removesuffix("-unix").removesuffix("-dos"))
                # Only an encoding that includes ASCII can have been read this far.
                if "aA#\\\n".encode(info.name) == b"aA#\\\n":
                    return info.name
                return ""
            except (LookupError, ValueError, TypeError):
                return ""
    return ""


def _by_bom(content: bytes) -> Charset | None:
    for bom, codec in _BOMS:
        if content.startswith(bom):
            body = content[len(bom) :]
            if _decodes(body, codec):
                return Charset(codec, bom)
            if codec == "utf-8":
                return Charset(codec, bom, _free_mark(body.decode("utf-8", "surrogateescape")))
    return None


def _decodes(content: bytes, codec: str) -> bool:
    try:
        text = content.decode(codec)
    except (UnicodeDecodeError, LookupError):
        return False
    return codec != "iso8859-1" or not _CONTROL.search(text)


def _first(content: bytes, names: Iterable[str]) -> str:
    return next((name for name in names if _decodes(content, name)), "")


def _is_nearly_utf_8(content: bytes) -> bool:
    """Return whether some bytes are stray in a text that is UTF-8 otherwise.

    In other encodings hardly any bytes look like a character of UTF-8, and if so, rarely like a Latin one.
    """
    others = [char for char in content.decode("utf-8", "surrogateescape") if char > "\x7f"]
    real = [char for char in others if not "\udc80" <= char <= "\udcff"]
    strays = len(others) - len(real)
    are_latin = all("\xa0" <= char <= "\u024f" or "\u2000" <= char <= "\u20cf" for char in real)
    return len(real) >= 2 * strays or (are_latin and len(real) >= strays)


def _detected(content: bytes) -> str:
    """Return the likeliest encoding that explains all bytes; empty if none does."""
    import chardet  # takes 50 ms, which most processes never need

    sample = _sample(content)
    confidences = {
        codecs.lookup(guess["encoding"]).name: guess["confidence"]
        for guess in chardet.detect_all(
            sample, ignore_threshold=True, include_encodings=_KNOWN, compat_names=False
        )
        if guess["encoding"]
    }
    texts = {name: sample.decode(name) for name in confidences if _decodes(sample, name)}
    likely = {name: confidences[name] for name in texts if not _is_misread(texts[name])}
    likely = likely or {name: confidences[name] for name in texts}
    if western := texts.get(_WESTERN):
        confidences[_WESTERN] *= 1.02  # of equals, the usual one
        asian = {name: confidences[name] for name in texts if name in _ASIAN}
        if max(asian.values(), default=0.0) < confidences[_WESTERN] and _is_typographic(western):
            likely = {_WESTERN: 1.0}
        elif len({byte for byte in sample if byte > 127}) < _MIN_BYTES:
            likely = {**asian, _WESTERN: confidences[_WESTERN]}
    best = sorted(likely, key=lambda name: (likely[name], name), reverse=True)
    if western and texts[best[0]] == western:
        best = [_WESTERN]
    return _first(content, chain(*(_WIDER.get(name, (name,)) for name in best), (_WESTERN, "iso8859-1")))


def _sample(content: bytes) -> bytes:
    """Return the distinct lines that are evidence of the encoding, up to `_MAX_SAMPLE`."""
    size = 0
    sample = list[bytes]()
    for line in dict.fromkeys(line for line in content.split(b"\n") if not line.isascii()):
        if size + len(line) > _MAX_SAMPLE:
            # Cut where no character of several bytes can be cut.
            sample.append(re.sub(rb"[^ -/]*\Z", b"", line[: _MAX_SAMPLE - size]))
            break
        size += len(line)
        sample.append(line)
    return b"\n".join(sample)


def _is_misread(text: str) -> bool:
    """Return whether Greek, Cyrillic or letters further east are mixed with Latin ones, or never two in a
    row."""
    runs = _OTHER_SCRIPT.findall(text)
    return bool(runs) and (max(map(len, runs)) < 2 or _MIXED.search(text) is not None)


def _is_typographic(text: str) -> bool:
    """Return whether all non-ASCII characters are signs such as “, – or ©, and none is inside a word."""
    return not any(char.isalpha() for char in text if char > "\x7f") and not _IN_A_WORD.search(text)


def _free_mark(text: str) -> str:
    return next(mark for mark in _marks() if mark not in text)


def _marks() -> Iterator[str]:
    return map(chr, chain((0xFFFD, 0x2426), range(0xE000, 0xF900)))


def _marked(text: str, mark: str) -> str:
    """Return the text with a mark and hex digits for each stray byte."""
    return re.sub("[\udc80-\udcff]", lambda match: f"{mark}{ord(match[0]) - 0xDC00:02x}", text)
