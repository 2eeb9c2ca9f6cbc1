"""Recognises the labels with which people keep a pull request from being merged."""

import re
from collections.abc import Iterable

_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_DO_NOT_MERGE = "(?:do ?not|don ?t|no) ?(?:auto ?)?merge"
_PLAIN_HOLD = f"{_DO_NOT_MERGE}|dnm|(?:on)?hold"
_HOLD = re.compile(rf"(?<!\bnot )\b(?:{_PLAIN_HOLD}|blocked|wip|work ?in ?progress)\b")
_HOLD_ON_ISSUE = re.compile(rf"(?<!\bnot )\b(?:{_PLAIN_HOLD})\b")
"""On an issue, `wip` and `blocked` only describe the state of the work."""


def describe_label_hold(labels: Iterable[str], *, is_on_issue: bool = False) -> str:
    """Name the label that holds a pull request, with the remedy; empty if none does.

    Only its words count: `DoNotMerge`, `status::on-hold` and `🚧 WIP` hold, but `unblocked` does not.
    """
    pattern = _HOLD_ON_ISSUE if is_on_issue else _HOLD
    place = " on its issue" if is_on_issue else ""
    for label in labels:
        if pattern.search(" ".join(_WORD.findall(label)).lower()):
            return f"the label {label!r}{place} holds it. To have it merged, remove that label"
    return ""
