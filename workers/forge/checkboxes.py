"""Keeps the checkboxes that people have ticked when codeconvoy rewrites a pull request's description."""

import re

_BOX = re.compile(r"^(?P<bullet>[ \t>]*(?:[-*+]|\d+[.)]) +)\[(?P<tick>[ xX])\](?P<label>.*)", re.MULTILINE)
_EMPTY = "o"


def ticks_of(text: str) -> str:
    """Return the states of a text's boxes as one word, such as `xxo`."""
    return "".join(box["tick"] for box in _BOX.finditer(text)).replace(" ", _EMPTY)


def with_ticks(text: str, ticks: str) -> str:
    """Set the boxes to the states from `ticks_of`. Further boxes stay as they are."""
    states = iter(ticks.replace(_EMPTY, " "))
    return _BOX.sub(lambda box: _set(box, next(states, box["tick"])), text)


def carry_ticks(shown: str, written_ticks: str, revised: str) -> str:
    """Return the `revised` Markdown with the checkboxes that people have ticked or cleared in `shown`.

    `shown` is the text on the forge, and `written_ticks` are its boxes as codeconvoy wrote them, in the form
    of `ticks_of`. Boxes are matched by their labels.
    """
    choices: dict[str, list[str]] = {}
    for box, written in zip(_BOX.finditer(shown), written_ticks.replace(_EMPTY, " "), strict=False):
        choice = "" if box["tick"] == written else box["tick"]
        choices.setdefault(box["label"].strip(), []).append(choice)

    def carry(box: re.Match[str]) -> str:
        remaining = choices.get(box["label"].strip()) or [""]
        return _set(box, remaining.pop(0) or box["tick"])

    return _BOX.sub(carry, revised)


def _set(box: re.Match[str], tick: str) -> str:
    return f"{box['bullet']}[{tick}]{box['label']}"
