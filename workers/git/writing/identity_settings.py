"""A worker's settings for the name, address and signing key of its commits.

Every process holds them, so they are apart from `identity`, which loads libgit2.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class IdentitySettings:
    """A worker's settings for its commits. Empty values are not set."""

    name: str = ""
    email: str = ""
    signing_key: str = ""
    signing_format: str = ""
    follows_user: bool = False
    """Git's configuration and environment variables supply what is not set here."""
