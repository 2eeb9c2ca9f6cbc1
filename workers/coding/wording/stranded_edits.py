"""Writes the message about edits of code that the other side has moved, and that a merge could not apply."""

from collections.abc import Sequence
from textwrap import indent

from codeconvoy.workers.coding.wording.messages import MAX_CONFLICT_CHARS, listed
from codeconvoy.workers.merge.moved_code.stranded import StrandedEdit


def stranded_message(stranded: Sequence[StrandedEdit]) -> str:
    """Return a text that quotes each edit which a merge could not apply to moved code, with its new place.

    It is empty if there is none. Edits that don't fit into `MAX_CONFLICT_CHARS` are only named.
    """
    parts = []
    unquoted = []
    room = MAX_CONFLICT_CHARS
    for edit in stranded:
        place = f"{edit.path}:{edit.line}"
        author = "You" if edit.is_yours else "Others"
        diff = indent(edit.diff.rstrip("\n").replace("\0", "\\0"), "    ", bool)
        quote = (
            f"{author} made this edit in {edit.source}. It could not follow the moved code. It is between "
            f"markers at {place}. Apply it to the code as it is now.\n{diff}"
        )
        if len(quote) <= room:
            parts.append(quote)
            room -= len(quote)
        else:
            unquoted.append(place)
    if unquoted:
        parts.append(f"Edits that could not follow the moved code are between markers at {listed(unquoted)}.")
    return "\n\n".join(parts)
