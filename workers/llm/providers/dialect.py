"""Reads from a server's errors which features of OpenAI's or Anthropic's API it does not support.

A feature is a field of the request, by its name, or one of the constants below.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec

MAX_TEXT_CHARS = 4_000
"""Number of characters of an error that are searched."""
MAX_DEPTH = 6
_TEXTS = (
    "error",
    "errors",
    "message",
    "detail",
    "details",
    "msg",
    "error_msg",
    "title",
    "description",
    "reason",
)
"""The fields of errors that hold texts; others repeat the input."""

STREAM = "stream"
WHOLE = "whole replies"
SYSTEM = "system role"
DEVELOPER = "developer role"
BLOCKS = "system blocks"
"""The system text as a list, marked for the server's cache."""
LIMITS = ("max_tokens", "max_completion_tokens")
"""Names of the limit of output tokens; more servers know the first one."""
GEMINI_CONFIG = "generationConfig"
"""The field of a Gemini request that contains the field of the output limit."""
GEMINI_LIMIT = "maxOutputTokens"
"""The field of Gemini's output limit, within `GEMINI_CONFIG`."""
PAIRS = (frozenset(LIMITS), frozenset((STREAM, WHOLE)))
"""Pairs of alternative features. A request needs one feature of each pair."""

SCHEMAS = ("response_format", "text", "output_config")
"""The field for a JSON schema, by API."""

FEATURES = frozenset((STREAM, WHOLE, SYSTEM, DEVELOPER, BLOCKS, *LIMITS, *SCHEMAS)) | {
    "temperature",
    "seed",
    "store",
    "stream_options",
}
"""All features that a request can do without, or has an alternative for."""

_WORDS = {
    STREAM: r"\bstream(ing|ed)?\b",
    WHOLE: r"\bstream(ing|ed)?\b",
    SYSTEM: r"\b(system|developer) (role|message|prompt|instruction)s?\b|\broles?\b",
    DEVELOPER: r"\b(system|developer) (role|message|prompt|instruction)s?\b|\broles?\b",
    BLOCKS: r"\bcache_control\b|\bsystem\b",
    "response_format": r"\b(response_?format|json_?schema|json mode|structured outputs?)\b",
    "text": r"\btext[.:']|\b(response_?format|json_?schema|json mode|structured outputs?)\b",
    "output_config": r"\b(output_config|output_format|json_?schema|structured outputs?)\b",
}
"""Patterns for features that errors name in other words than their field."""
_FIELDS = {"system": (BLOCKS,), "stream": (STREAM, WHOLE), "role": (SYSTEM, DEVELOPER)}
_IN_TEXT = re.compile(r"""['"]loc['"]: ?[\[(]['"]body['"], ?(.+?)[\])]""")
"""Finds a field's name in a pydantic error that was formatted as a string."""
_REFUSED = re.compile(
    r"unsupported|unrecogni[sz]ed|unknown|unexpected|unavailable|deprecated|forbidden|\binvalid|\bextra[ _]"
    r"|\bnot (\w+ ){0,2}(support|permit|allow|enabled|available|implemented|recogni|accept|known|valid)"
    r"|n't (support|allow|accept|permit)|additional |\binstead\b|\bmust\b|\bshould be\b"
    r"|\bonly (\w+ ){0,4}support|\bonly (\w+ ){0,6}(is|are) ",
    re.IGNORECASE,
)
_OF_VALUE = re.compile(
    r"too (large|big|high|long|many|small)|exceed|at (most|least)|(less|greater|more) than"
    r"|maximum|between|range|<|>",
    re.IGNORECASE,
)
"""Matches errors about a field's value, which don't mean that the server lacks the field."""
_OUTPUT_LIMIT = re.compile(r"max_?(output_?|completion_?)?tokens|in the (completion|output)\b", re.IGNORECASE)
_OVER_WHOLE_RATE = re.compile(r"request too large\b.*\btokens per min", re.IGNORECASE)
_ALTERNATIVES = re.compile(
    r"\b(use|try|expected|allowed|permitted|valid|known|supported)\b[^.]*(\binstead\b|\bone of\b|:)",
    re.IGNORECASE,
)
"""The beginning of a recommendation, which names features that the server takes."""


def refusals(error: object, used: Collection[str]) -> frozenset[str]:
    """Return the features of a request, such as `temperature`, that the server's error names as unsupported.

    Args:
        error: the body of the server's error, as it was decoded.
        used: the features of the request.
    """
    text = explained(error)
    used = FEATURES & {*used}
    named = {feature for name in _names(error) for feature in _FIELDS.get(name, (name,))} & used
    features = named or (_first_named(text, used) if _REFUSED.search(text) else set())
    if _OF_VALUE.search(text):
        features -= {*LIMITS}
    if SYSTEM in features and "developer" not in text.lower():
        features = features | {DEVELOPER}
    return frozenset(features)


def is_limit_too_high(error: object) -> bool:
    """Return whether a server's error complains that the request's limit on output tokens is too high."""
    text = explained(error)
    return bool(_OUTPUT_LIMIT.search(text)) and bool(_OF_VALUE.search(text))


def exceeds_whole_rate(error: object) -> bool:
    """Return whether an error means that the request alone exceeds the tokens per minute, so waits fail."""
    return bool(_OVER_WHOLE_RATE.search(explained(error)))


def explained(error: object) -> str:
    return "; ".join(_texts(error, 0))[:MAX_TEXT_CHARS]


def _first_named(text: str, used: Collection[str]) -> set[str]:
    """Return the feature that a text names first, if possible before those that it recommends."""
    cut = _ALTERNATIVES.search(text)
    for part in (text[: cut.start()] if cut else text, text):
        spots = [
            (match.start(), feature)
            for feature in used
            if (match := re.search(_WORDS.get(feature, rf"\b{feature}\b"), part, re.IGNORECASE))
        ]
        if spots:
            return {min(spots)[1]}
    return set()


def _texts(error: object, depth: int) -> Iterator[str]:
    match error:
        case str():
            yield error
        case list() if depth < MAX_DEPTH:
            for item in error:
                yield from _texts(item, depth + 1)
        case dict() if depth < MAX_DEPTH:
            place = error.get("loc")
            at = ".".join(str(part) for part in place if part != "body") if isinstance(place, list) else ""
            for key in _TEXTS:
                for text in _texts(error.get(key), depth + 1):
                    yield f"{at}: {text}" if at else text


def _names(error: object, depth: int = 0) -> Iterator[str]:
    match error:
        case str():
            for match in _IN_TEXT.finditer(error):
                yield from _field(re.findall(r"[\w-]+", match[1]))
        case list() if depth < MAX_DEPTH:
            for item in error:
                yield from _names(item, depth + 1)
        case dict() if depth < MAX_DEPTH:
            if isinstance(param := error.get("param"), str):
                yield from _field(re.findall(r"\w+", param))
            if isinstance(place := error.get("loc"), list):
                yield from _field([str(part) for part in place if part != "body"])
            for key in _TEXTS:
                yield from _names(error.get(key), depth + 1)


def _field(path: Sequence[str]) -> Iterator[str]:
    """Yield the field that a path leads to, or into."""
    if path and path[0] != "messages":
        yield path[0]
    elif "role" in path:
        yield "role"


class Dialect(msgspec.Struct, frozen=True, array_like=True):
    """The request features that a server has refused."""

    refused: tuple[str, ...] = ()


def by_options(options: Mapping[str, str]) -> tuple[frozenset[str], frozenset[str]]:
    """Return two sets of API features: those that a role's options turn off, and all that they decide.

    For example, `stream = false` turns off `STREAM`, and decides both `STREAM` and `WHOLE`. A server's errors
    don't change a feature that an option has decided.
    """
    left_out = set[str]()
    decided = set[str]()
    for option, (features, taken) in _OPTIONS.items():
        if (value := options.get(option)) is not None:
            decided |= {*features}
            left_out |= {*features} - {*taken.get(value, ())}
    return frozenset(left_out), frozenset(decided)


_OPTIONS: Mapping[str, tuple[tuple[str, ...], Mapping[str, tuple[str, ...]]]] = {
    "max_tokens_field": (LIMITS, {name: (name,) for name in LIMITS}),
    "system_role": ((SYSTEM, DEVELOPER), {"system": (SYSTEM,), "developer": (DEVELOPER,)}),
    "stream": ((STREAM, WHOLE), {"true": (STREAM,), "false": (WHOLE,)}),
    "json_schema": (SCHEMAS, {"true": SCHEMAS}),
}
"""For each option: the features that it controls, and those that each of its values keeps."""


def adapted(known: frozenset[str], refused: frozenset[str]) -> frozenset[str]:
    """Return the API features to leave out of requests: the `known` ones, and those just `refused`.

    Nothing is added if no field for the output limit would be left, or neither streamed nor whole replies.
    The request then fails with the server's error, and an option of the role can decide.
    """
    if WHOLE in refused:
        known -= {STREAM}  # It was only asked for whole replies to be sure of their end.
    after = known | refused
    if any(pair <= after and not pair <= known for pair in PAIRS):
        return known
    return after
