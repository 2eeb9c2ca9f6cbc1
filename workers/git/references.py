"""Keeps a text from mentioning people and from referring to issues, which a forge would act on."""

import re

_BREAK = "\N{ZERO WIDTH SPACE}"
_REFERENCE = re.compile(
    r"(?<![a-z0-9])@(?=[\w-])"  # @user and @org/team, but no e-mail address
    r"|(?:[#!]|gh-|/(?:issues|pulls?|merge_requests)/)(?=\d)",
    re.IGNORECASE | re.ASCII,
)


def defuse(text: str) -> str:
    """Put a zero-width space into each mention and each reference. The text looks the same."""
    return _REFERENCE.sub(rf"\g<0>{_BREAK}", text)


def has_references(text: str) -> bool:
    """Return whether a forge could find a mention or a reference to an issue in a text."""
    return _REFERENCE.search(text) is not None
