"""Makes text from users, agents and repositories safe and readable on a page."""

import re

from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.orchestrator.views.results.undone import DROP_LABELS
from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.workers.credentials.redact import MARK, Redact

MAX_LINE_CHARS = 2_000
# Control characters, and those that reverse the text after them: code would read other than it runs.
_INVISIBLE = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")


def displayed(text: str, redact: Redact) -> str:
    """Return a text without secrets, and with its invisible characters spelled out."""
    return spelled_out(redact(text))


def spelled_out(text: str) -> str:
    return _INVISIBLE.sub(lambda match: ascii(match[0])[1:-1], text)


def redacted_lines(text: str, redact: Redact) -> list[str]:
    """Split a text into lines, with its secrets replaced and very long lines cut.

    A secret that spans several lines is replaced line by line, so that line numbers stay right.
    """
    lines, redacted = (version.removesuffix("\n").split("\n") for version in (text, redact(text)))
    if len(redacted) != len(lines):
        kept = set(redacted)
        redacted = [line if line in kept else MARK for line in lines]
    return [_cut(line.removesuffix("\r")) for line in redacted] if text else []


def spoken(state: str) -> str:
    """Translate an internal state into the word that a page shows, such as `ready` for `landed`.

    To a user, "landed" would sound like "on my branch".
    """
    words = {"landed": "ready", "green": "check passes", "warm": "check passes with caches", **DROP_LABELS}
    return words.get(state, state).replace("_", " ")


def terminal_text(output: str) -> str:
    """Return the output of a command without colours. Each state of a progress bar becomes a line."""
    return without_colours(output).replace("\r\n", "\n").replace("\r", "\n")


def short_duration(seconds: float) -> str:
    """Format a duration in whole seconds, since tenths would flicker on a live page.

    A duration below one second keeps its fraction.
    """
    return duration(round(seconds), decimals=0) if seconds >= 1 else duration(seconds)


def money(usd: float, smallest: float) -> str:
    """Format an amount in a column, with as many decimals as the column's smallest amount needs."""
    if smallest >= 0.1:
        return f"${usd:,.2f}"
    if smallest >= 0.001:
        return f"${usd:,.3f}"
    return f"${usd:,.5f}"


def _cut(line: str) -> str:
    more = len(line) - MAX_LINE_CHARS
    if more > 0:
        return f"{line[:MAX_LINE_CHARS]} … and {more:,} more characters"
    return line
