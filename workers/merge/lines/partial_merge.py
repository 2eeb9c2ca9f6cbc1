"""Merges a file with git, and splits the result into the merged text and the numbered conflicting regions."""

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.merge.lines.regions import PartialMerge, Region, is_binary_to_git, lines
from codeconvoy.workers.merge.lines.text_merge import mark_text
from codeconvoy.workers.merge.sides import Sides

MAX_REGIONS = 20
MAX_REGION_BYTES = 64 * 1024
"""Limit on the total size of base and sides in the regions. Larger conflicts are not resolved hunk by
hunk."""
_OPEN = b"<<<<<<<"
_BASE = b"|||||||"
_DIVIDER = b"======="
_CLOSE = b">>>>>>>"
_ENDED = b" "
_UNENDED = b"!"


def partial_merge(sides: Sides) -> PartialMerge:
    """Merge a file with git, and return the merged text together with the regions that still conflict.

    Raises:
        AgentError: the file is deleted or binary, or the conflicts are none, too many or too large.
    """
    if sides.ours is None or sides.theirs is None:
        raise AgentError("one side deleted the file")
    if any(is_binary_to_git(side or b"") for side in sides):
        raise AgentError("the file is binary")
    around, regions = _trim(split_conflicts(sides))
    if not regions:
        raise AgentError("git merges these sides: there is no conflicting region")
    if len(regions) > MAX_REGIONS:
        raise AgentError(f"there are {len(regions)} conflicting regions, at most {MAX_REGIONS} are merged so")
    size = sum(len(text) for region in regions for text in (region.base, *region.sides))
    if size > MAX_REGION_BYTES:
        reason = f"the conflicting regions hold {size} bytes, at most {MAX_REGION_BYTES} are merged so"
        raise AgentError(reason)
    return PartialMerge(around, regions, (sides.ours, sides.theirs))


def _masked(content: bytes) -> bytes:
    """Prefix each line so that none looks like a marker, and end each with a newline. The prefix records a
    missing newline."""
    prefixed = (_ENDED + line if line.endswith(b"\n") else _UNENDED + line + b"\n" for line in lines(content))
    return b"".join(prefixed)


def split_conflicts(sides: Sides) -> list[list[bytes]]:
    """Return the lines of a merge of texts in sections: merged, ours, base, theirs, merged, and so on."""
    marked = mark_text(Sides(*(_masked(side or b"") for side in sides)), "diff3")
    assert marked is not None, "the sides are texts"
    sections: list[list[bytes]] = [[]]
    for line in lines(marked.content):
        if line.startswith((_ENDED, _UNENDED)):
            sections[-1].append(line[1:] if line.startswith(_ENDED) else line[1:-1])
        else:
            assert line.startswith((_OPEN, _BASE, _DIVIDER, _CLOSE)), line
            sections.append([])
    return sections


def _trim(sections: list[list[bytes]]) -> tuple[tuple[bytes, ...], tuple[Region, ...]]:
    """Return the texts around the regions of a merge, and the regions."""
    regions: list[Region] = []
    for start in range(0, len(sections) - 1, 4):
        before, left, base, right, after = sections[start : start + 5]
        # Common lines at the ends leave the region. `--zdiff3` does the same, but needs git 2.35.
        while left and left[:1] == right[:1]:
            before.append(left.pop(0))
            del right[0]
        while left and left[-1:] == right[-1:]:
            after.insert(0, left.pop())
            del right[-1]
        regions.append(Region(len(regions) + 1, b"".join(base), (b"".join(left), b"".join(right))))
    return tuple(map(b"".join, sections[::4])), tuple(regions)
