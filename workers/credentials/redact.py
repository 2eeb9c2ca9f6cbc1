"""Removes secrets from texts before they are stored, logged or shown.

All output goes through one `Redactor`: log lines and tracebacks, stored prompts and replies, the texts that
tasks write to the logs, dead letters, and the messages of the command line. Secrets that the process holds
are removed in every spelling. Other secrets are recognised by their pattern, or by the name that they are
assigned to. Prompts sent to a model and the contents of files are the user's own, and never changed.
"""

import json
import math
import re
import threading
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from urllib.parse import quote, unquote, urlsplit

MARK = "[secret]"
OUT_OF_GIT = "which must stay out of git"
"""Part of each reason for which a file with a secret is left out."""
HOLDS_TOKEN = (
    f"it holds an access token or a private key, {OUT_OF_GIT}; read it from the environment, "
    "or write a placeholder that contains EXAMPLE"
)
"""Why a file is sent back to its agent."""
SHORTEST = 8
"""Minimum length of a known secret. A shorter one, or a plain word, would match ordinary text."""
_ELLIPSIS = "…"
_SURE = 16
"""The minimum length of a known secret that consists only of letters."""
_RANDOM_CHARS = 12
_RANDOM_BITS = 3.0
"""The minimum Shannon entropy of a value that counts as random, in bits per character."""

type Redact = Callable[[str], str]
"""A function that returns a text without its secrets."""

_PLACEHOLDER = re.compile(r"[{$<%*\[]")
_EXAMPLE = re.compile(r"example|x{8}|\A[rs]k_test_|\AeyJ", re.IGNORECASE)
"""Placeholders, keys of test modes, and JSON web tokens, which tests need whole and which expire."""
_PHRASE_PART = re.compile(r"[a-z]{1,15}|[A-Z]{1,15}|[a-z0-9]{1,5}")
"""Matches a word of a made-up token. Every real token has a part that is longer, or mixes cases."""
_MAX_TOKEN_CHARS = 20_000
_WORD = re.compile(r"[a-z]?(?:[A-Z]?[a-z]{2,}+|[A-Z]{2,}+)+\d{0,3}|[A-Za-z]?\d{0,4}")


@dataclass(frozen=True, slots=True)
class _Rule:
    """How one kind of secret is found."""

    needles: tuple[str, ...]
    """The lower-case prefixes of a match. They are searched first, which is faster than any pattern."""
    pattern: re.Pattern[str]
    """Has the group `before`, which is kept, and may have the group `value`."""
    is_secret: Callable[[str], bool] = lambda value: True
    is_token: bool = False
    """The pattern alone shows that a match is a secret."""


def _token(needles: str, pattern: str) -> _Rule:
    compiled = re.compile(rf"(?<![A-Za-z0-9_])(?P<before>)(?:{pattern})")
    return _Rule(tuple(needles.split()), compiled, is_token=True)


_KEYWORDS = (
    *("password", "passwd", "passphrase", "pwd", "secret", "token", "credential"),
    *(
        f"{what}{dash}key"
        for what in ("api", "access", "secret", "private", "auth")
        for dash in ("", "_", "-")
    ),
)


_MAX_OBTAINED = 512
_obtained: tuple[str, ...] = ()
"""Spellings of the secrets that were obtained after the start, the newest first.

They belong to the process, as its log handlers do, whose redactors are older than these secrets.
"""
_obtaining = threading.Lock()


def add_secret(secret: str) -> None:
    """Make every `Redactor` of this process remove a secret that was obtained after startup, such as a token.

    At least the last hundred such secrets are remembered.
    """
    global _obtained
    with _obtaining:
        _obtained = tuple(dict.fromkeys((*_ordered([secret]), *_obtained)))[:_MAX_OBTAINED]


@dataclass(frozen=True, slots=True)
class Redactor:
    """Removes secrets from text: the known ones, and anything that matches the pattern of one."""

    known: frozenset[str] = frozenset()
    """Secrets that this process holds."""
    _exact: tuple[str, ...] = field(init=False, compare=False)
    """All spellings of the known secrets."""
    _sure: tuple[str, ...] = field(init=False, compare=False)
    """The spellings of the secrets that can't be ordinary words."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "_exact", _ordered(self.known))
        object.__setattr__(self, "_sure", _ordered(filter(is_random, self.known)))

    def __repr__(self) -> str:
        return f"Redactor({len(self.known)} known)"

    def __call__(self, text: str) -> str:
        for spelling in self._exact + _obtained:
            text = text.replace(spelling, MARK)
        if _ELLIPSIS in text:
            *shortened, rest = text.split(_ELLIPSIS)
            text = _ELLIPSIS.join((*map(self._without_cut_secret, shortened), rest))
        lowered = _lowered(text)
        if len(text) <= _SHORT and not _SUSPECT.search(lowered):
            return text
        for rule in _RULES:
            if spots := _spots(rule.needles, lowered):
                text = _struck(rule, text, spots)
                lowered = _lowered(text)
        return text

    def finds_known(self, text: str) -> bool:
        return any(spelling in text for spelling in self._exact + _obtained)

    def _without_cut_secret(self, shortened: str) -> str:
        """Remove the start of a secret from the end of a shortened text, such as a title."""
        for spelling in self._exact + _obtained:
            start = shortened.find(spelling[:SHORTEST], -len(spelling))
            if start >= 0 and spelling.startswith(shortened[start:]):
                return shortened[:start] + MARK
        return shortened

    def without_given_away(self, answer: str, asked: str) -> str:
        """Remove this process's secrets from a server's `answer`, unless the request, `asked`, held them too.

        A secret that could be an ordinary word is kept, such as the dummy key `not-needed`. Replacing it
        could corrupt the answer.
        """
        obtained = (spelling for spelling in _obtained if spelling in answer and is_random(spelling))
        for spelling in (*self._sure, *obtained):
            if spelling in answer and spelling not in asked:
                answer = answer.replace(spelling, MARK)
        return answer


def find_tokens(content: bytes) -> Iterator[bytes]:
    """Yield the access tokens and private keys that are recognised by their shape, except for examples."""
    text = content.decode("latin-1")
    lowered = text.lower()
    for rule in (rule for rule in _RULES if rule.is_token):
        for spot in _spots(rule.needles, lowered):
            # In JSON, a token may follow an escape such as `\n`, whose letter would hide it.
            is_escaped = text[spot - 2 : spot - 1] == "\\"
            if is_escaped:
                match = rule.pattern.match(text[spot : spot + _MAX_TOKEN_CHARS])
            else:
                match = rule.pattern.match(text, spot)
            if match and not _is_example(token := match[0].rstrip(" \t\r\n\"'\\,>|-")):
                yield token.encode("latin-1")


def _is_example(token: str) -> bool:
    is_words = token.startswith("sk-") and not is_random(token)  # such as the name of a CSS class
    is_phrase = all(map(_PHRASE_PART.fullmatch, re.split(r"[-_.]", token)))  # such as `xoxb-your-bot-token`
    return is_words or is_phrase or _EXAMPLE.search(token) is not None


def url_secrets(url: str) -> frozenset[str]:
    """Return the secrets of a URL: its password, and its credentials as HTTP sends them."""
    try:
        parts = urlsplit(url)
        user = unquote(parts.username or "")
        password = parts.password or ""
    except ValueError:
        return frozenset()
    if not password:
        return frozenset()
    plain = unquote(password)
    return frozenset({password, plain, b64encode(f"{user}:{plain}".encode()).decode()})


def _ordered(secrets: Iterable[str]) -> tuple[str, ...]:
    """Return the spellings of secrets, the longest first: one may be a part of another."""
    all_spellings = {spelling for secret in secrets for spelling in spellings(secret)}
    return tuple(sorted(all_spellings, key=lambda spelling: (-len(spelling), spelling)))


def spellings(secret: str) -> frozenset[str]:
    """Return a secret as it may appear in text: plain, URL-quoted, escaped as in JSON or Python, or base64.

    A short secret or a plain word has no spellings, since it would match ordinary text.
    """
    if len(secret) < SHORTEST or (secret.isalpha() and len(secret) < _SURE):
        return frozenset()
    return frozenset(
        {
            secret,
            quote(secret, safe=""),
            json.dumps(secret)[1:-1],
            repr(secret)[1:-1],
            b64encode(secret.encode()).decode().rstrip("="),
        }
    )


def _lowered(text: str) -> str:
    """Convert to lower case without moving any character: İ would become two."""
    lowered = text.lower()
    if len(lowered) == len(text):
        return lowered
    return "".join(c.lower() if c.isascii() else c for c in text)


def _spots(needles: Sequence[str], lowered: str) -> list[int]:
    positions = []
    for needle in needles:
        at = lowered.find(needle)
        while at >= 0:
            positions.append(at)
            at = lowered.find(needle, at + 1)
    return sorted(positions)


def _struck(rule: _Rule, text: str, spots: Sequence[int]) -> str:
    parts = []
    end = 0
    for spot in spots:
        match = rule.pattern.match(text, spot) if spot >= end else None
        if match is not None and rule.is_secret(match.groupdict().get("value") or ""):
            parts += [text[end:spot], match["before"], MARK]
            end = match.end()
    if parts:
        return "".join((*parts, text[end:]))
    return text


def is_random(value: str) -> bool:
    """Return whether a value looks random: not a name, a path, a call or a placeholder."""
    if len(value) < _RANDOM_CHARS or _PLACEHOLDER.match(value) or MARK in value:
        return False
    if not any(map(str.isalpha, value)) or all(map(_WORD.fullmatch, re.split(r"[^A-Za-z0-9]+", value))):
        return False
    counts = Counter(value).values()
    bits = -sum(count / len(value) * math.log2(count / len(value)) for count in counts)
    return bits >= _RANDOM_BITS


def _is_real(value: str) -> bool:
    return not _PLACEHOLDER.match(value)


_RULES = (
    _Rule(
        ("-----begin ",),
        re.compile(
            r"(?P<before>-----BEGIN [A-Z0-9 ]{0,40}PRIVATE KEY(?: BLOCK)?-----)"
            r"(?:[\s\"'+,>|-]|\\[nr])*"
            r"(?:[A-Za-z-]+: [^\n\\]*(?:\s|\\[nr])+)*"
            r"[A-Za-z0-9+/=]{16,}"
            r"(?:(?!-----END)[A-Za-z0-9+/=\s\"'\\,>|-])*"
        ),
        is_token=True,
    ),
    _token("sk-", r"sk-(?=[\w-]*\d)[\w-]{20,}"),  # OpenAI, Anthropic, and those that follow them
    # Apps and Actions have `ghs_ID_JWT`. A digit and a capital distinguish that from a name in code.
    _token("ghs_", r"ghs_[A-Za-z0-9]+[_.-](?=[\w.-]{0,99}\d)(?=[\w.-]{0,99}[A-Z])[\w.-]{30,}[\w-]"),
    _token("ghp_ gho_ ghu_ ghs_ ghr_", r"gh[pousr]_[A-Za-z0-9]{30,}"),
    _token("github_pat_ glpat-", r"github_pat_\w{30,}|glpat-[\w-]{20,}"),
    _token("akia asia", r"A(?:KIA|SIA)[A-Z0-9]{16}(?![A-Za-z0-9])"),
    _token("xox xapp-", r"xox[abeoprs]-[A-Za-z0-9-]{10,}|xapp-\d-[A-Za-z0-9-]{10,}"),
    _token("aiza ya29.", r"AIza[\w-]{35}|ya29\.[\w-]{20,}"),
    _token("sk_live rk_live sk_test rk_test", r"[rs]k_(?:live|test)_[A-Za-z0-9]{16,}"),
    _token("sg.", r"SG\.[\w-]{16,}\.[\w-]{16,}"),
    _token("npm_ pypi- hf_", r"npm_[A-Za-z0-9]{36}|pypi-[\w-]{50,}|hf_[A-Za-z0-9]{30,}"),
    _token("gsk_ xai-", r"(?:gsk_|xai-)[A-Za-z0-9]{40,}"),
    _token("eyj", r"eyJ[\w-]{10,}\.eyJ[\w-]{10,}\.[\w-]*"),  # a JSON web token
    _Rule(
        ("://",),
        re.compile(r"(?P<before>://[^\s/?#@:'\"]{0,200}:)(?P<value>[^\s/?#@'\"]+)(?=@)"),
        _is_real,
    ),
    _Rule(
        ("bearer ", "authorization"),
        re.compile(
            r"(?P<before>(?:bearer|authorization\\?[\"']?\s*[:=]\s*\\?[\"']?(?:bearer|basic|token))\s+)"
            r"(?=[^\s\"']*[\d=])[\w.~+/=-]{12,}",
            re.IGNORECASE,
        ),
    ),
    _Rule(
        _KEYWORDS,
        re.compile(
            rf"(?P<before>(?:{'|'.join(_KEYWORDS)})"
            r"\\?[\"']?(?:\s*:\s*[\w\[\]|.]{1,40}(?=\s*=))?\s*(?:==?|:=?|=>)\s*[bru]?\\?[\"']?)"
            r"(?P<value>[^\s\"'`,;&<>()\[\]{}\\]{12,}+)(?!\()",
            re.IGNORECASE,
        ),
        is_random,
    ),
)
"""The rules, in the order of their use. Each sees the output of the previous one."""

_SUSPECT = re.compile("|".join(re.escape(needle) for rule in _RULES for needle in rule.needles))
_SHORT = 200
"""Up to this text length, one search for all needles is faster than one search for each."""

PATTERN_REDACTOR = Redactor()
"""Redacts by pattern, and knows none of the secrets in the settings."""
