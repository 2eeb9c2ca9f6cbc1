"""Decides which characters of a text a reader can see."""

_JOINERS = "\u200c\u200d"


def is_visible(text: str, index: int) -> bool:
    """Return whether the character at an index is printable, or is a joiner that shapes its neighbours.

    Persian words and emoji such as the family need joiners. Between ASCII letters, a joiner only hides
    a difference.
    """
    if text[index] not in _JOINERS:
        return text[index].isprintable()
    neighbours = text[max(0, index - 1) : index + 2]
    return any(one.isprintable() and not one.isascii() for one in neighbours)
