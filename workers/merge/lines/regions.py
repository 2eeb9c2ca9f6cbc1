"""git's merge of two sides of a file, with holes where both changed the same lines.

Each conflict is a numbered region to be filled; the text around the regions is what git merged, and stays. So
a merge by regions changes nothing outside of them, which `PartialMerge.strays` checks.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass

BINARY_PROBE = 8000
"""The number of leading bytes in which git looks for a NUL (`buffer_is_binary` in xdiff-interface.c)."""
_MARKERS = re.compile(rb"^(?:<{7}|>{7}|[|]{7}|={7})(?: .*)?\r?$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Region:
    """Lines that both sides changed: what they were, and what each side made of them."""

    number: int
    """The position in the file's order, counted from 1."""
    base: bytes
    sides: tuple[bytes, bytes]


@dataclass(frozen=True, slots=True)
class PartialMerge:
    """The text that git merged from two sides, and the regions that it could not merge."""

    texts: tuple[bytes, ...]
    """The merged text before, between and after the regions: one more than there are regions."""
    regions: tuple[Region, ...]
    sides: tuple[bytes, bytes]
    """The whole sides, in the order of each region."""

    def assembled(self, replacements: Mapping[int, bytes]) -> bytes:
        """Return the file with a replacement for each region, by number. No replacement reaches beyond its
        region: one that lacks a final newline gets one, unless it ends the file."""
        parts = [self.texts[0]]
        for region, after in zip(self.regions, self.texts[1:], strict=True):
            replacement = replacements[region.number]
            last = region.number == len(self.regions) and not after
            if replacement and not last and not replacement.endswith(b"\n"):
                replacement += b"\n"
            parts += [replacement, after]
        return b"".join(parts)

    def refusal(self, content: bytes) -> str:
        """Return why `content` is refused as the resolved file; empty if it is accepted.

        It is refused if it has a new conflict marker, or changes lines outside of the conflicting regions.
        """
        known = {line for side in self.sides for line in _MARKERS.findall(side)}
        marker = next((line for line in _MARKERS.findall(content) if line not in known), None)
        if marker is not None:
            return f"it keeps a conflict marker: {ascii(marker)[2:-1]}"
        return self.strays(content)

    def strays(self, content: bytes) -> str:
        """Describe where `content` changes lines outside of the conflicting regions; empty if it does not."""
        first, *between = self.texts
        if not content.startswith(first):
            return "it changes lines before the first conflicting region"
        last = self.texts[-1]
        at = len(first)
        end = len(content) - len(last)
        if end < at or not content.endswith(last) or (last and not _starts_line(content, end, at)):
            return "it changes lines after the last conflicting region"
        for number, text in enumerate(between[:-1], start=1):
            position = content.find(text, at, end)
            while position >= 0 and not _starts_line(content, position, at):
                position = content.find(text, position + 1, end)
            if position < 0:
                return f"it changes lines between the conflicting regions {number} and {number + 1}"
            at = position + len(text)
        return ""


def is_binary_to_git(content: bytes) -> bool:
    return b"\0" in content[:BINARY_PROBE]


def lines(content: bytes) -> list[bytes]:
    """Split bytes into lines that keep their newline. The last line may have none."""
    return re.findall(rb"[^\n]*\n|[^\n]+", content)


def _starts_line(content: bytes, at: int, earliest: int) -> bool:
    return at == earliest or content[at - 1 : at] == b"\n"
