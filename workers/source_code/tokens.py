"""Estimates how many tokens a text has.

No tokenizer is asked: each model has its own, and none is at hand for all of them. Code and prose
have three to four bytes a token, so a guess at three errs on the high side, as limits want it.
"""

BYTES_PER_TOKEN = 3


def estimate(*texts: str | bytes) -> int:
    """Estimate the tokens of these texts together, erring on the high side."""
    return -(-sum(_size(text) for text in texts) // BYTES_PER_TOKEN)


def room(tokens: int) -> int:
    """Return the largest size of a text, in bytes, that is estimated at no more than `tokens`."""
    return tokens * BYTES_PER_TOKEN


def _size(text: str | bytes) -> int:
    if isinstance(text, bytes) or text.isascii():
        return len(text)
    return len(text.encode("utf-8", "replace"))
