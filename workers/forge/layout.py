"""Arranges the sections of a pull request's text: first those for a reviewer, and then the folded ones."""

from collections.abc import Mapping

from codeconvoy.workers.forge.markdown import new_body

_FOLDED = ("goals", "reviews", "check", "cost")
_SUMMARY = "<summary>Goals, check and cost</summary>"


def laid_out(sections: Mapping[str, str]) -> str:
    shown = new_body({name: text for name, text in sections.items() if name not in _FOLDED})
    folded = new_body({name: text for name, text in sections.items() if name in _FOLDED})
    return f"{shown}\n\n<details>\n{_SUMMARY}\n\n{folded}\n\n</details>"
