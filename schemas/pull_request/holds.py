"""Recognises the labels with which people keep a pull request from being merged."""

import re
from collections.abc import Iterable

_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_DO_NOT_MERGE = "(?:do ?not|don ?t|no) ?(?:auto ?)?merge"
_HOLD = re.compile(rf"(?<!\bnot )\b(?:{_DO_NOT_MERGE}|dnm|(?:on)?hold|blocked|wip|work ?in ?progress)\b")


def describe_label_hold(labels: Iterable[str]) -> str:
    """Name the label that holds a pull request, with the remedy; empty if none does.

    Only its words count: `DoNotMerge`, `status::on-hold` and `🚧 WIP` hold, but `unblocked` does not.
    """
    for label in labels:
        if _HOLD.search(" ".join(_WORD.findall(label)).lower()):
            return f"the label {label!r} holds it. To have it merged, remove that label"
    return ""
