"""Decides whether a setting of an installer enters a sandbox. Pure.

A setting that is dropped may have been a guard, and one that is copied may be a password. So a setting that
nobody has listed is judged by its value. Suppose that a new npm has `max-package-size`. `500` can't be a
secret, so it is copied. `Zx81+kQ` may be one, so no job starts until the user has decided.
"""

import re
from dataclasses import dataclass
from enum import Enum, auto

_OF_SANDBOX = re.compile(
    r"home|(?:no-)?cache(?:-dir)?|(?:https?-|no-?)?proxy(?:-env)?|cert|client-cert"
    r"|(?:no-)?color|quiet|verbose|user-agent"
)
"""Matches the settings that a sandbox has its own of in every tool: the cache, the way out, the terminal."""
_FOLDER = re.compile(r".*-(?:dir|directory|folder|home)")
_LOGIN = re.compile(
    r"(?:auth|token|pass(?:word|wd|phrase)?|pwd|secret|(?:api)?key|credential|login|user-?name|email|otp)"
    r"(?:-|$)"
)
_WORD_START = re.compile(r"(?<=[a-z])(?=[A-Z])|[\W_]+")
_PLAIN = re.compile(
    r"|True|False|TRUE|FALSE|None|[a-z]{1,12}(?:[ ,-][a-z]{1,12})?"  # a switch or a choice
    r"|P?T?\d{1,7}(?:\.\d{1,3}){0,3} ?[A-Za-z]{0,7}"  # a number, a version or a duration
    r"|\d{4}-\d\d-\d\d(?:[T ][\d:.+Z-]+)?"
)
_URL_LOGIN = re.compile(r"https?://[^\s/]*@|://[^\s/:]*:[^\s/]*@")


class Passage(Enum):
    """Whether and how one of the user's package manager settings is copied into a sandbox."""

    COPIED = auto()
    SOURCE = auto()
    """It names registries or local files, and is copied without their logins."""
    LEFT_OUT = auto()
    BY_PARTS = auto()
    """It is a table or a list, and each entry is judged."""
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class SettingRules:
    """Regular expressions for the names of one tool's settings, as `plain_name` spells them."""

    prefix: str
    """The prefix of the tool's environment variables."""
    sources: str
    texts: str
    """The settings whose values are free text, but no secret, such as lists of packages."""
    left_out: str
    """The settings that restrict no install, such as those for publishing, or can't work in a sandbox."""

    def judge(self, name: str, value: object, *, is_inner: bool = False) -> Passage:
        is_text = re.fullmatch(self.texts, name) and not has_url_login(str(value))
        if is_inner and isinstance(value, dict) and not is_text:  # its key is the user's: `[registries.home]`
            return Passage.BY_PARTS
        if re.fullmatch(self.left_out, name):
            return Passage.LEFT_OUT
        if re.fullmatch(self.sources, name) and isinstance(value, str | list):
            return Passage.SOURCE
        if _OF_SANDBOX.fullmatch(name):
            return Passage.LEFT_OUT
        is_plain = _PLAIN.fullmatch(str(value))
        if _FOLDER.fullmatch(name) and not is_plain:  # `allow-directory=none` names no folder
            return Passage.LEFT_OUT
        if is_text:
            return Passage.COPIED
        if isinstance(value, dict | list):
            return Passage.BY_PARTS
        # A switch holds no login, and may belong to a package such as `next-auth`.
        if _LOGIN.search(name) and str(value).lower() not in ("true", "false"):
            return Passage.LEFT_OUT
        return Passage.COPIED if is_plain else Passage.UNKNOWN


def plain_name(*keys: str) -> str:
    """Return `npm-scopes-acme` for the keys `npmScopes` and `acme`, and for `NPM_SCOPES_ACME`."""
    return "-".join(filter(None, _WORD_START.split("-".join(keys)))).lower()


def has_url_login(text: str) -> bool:
    return _URL_LOGIN.search(text) is not None
