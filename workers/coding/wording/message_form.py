"""Describes the form of an agent's last message, which `agents.last_message` reads."""

from collections.abc import Sequence

from codeconvoy.schemas.reports import Section

_AFTER_EDITS = {
    Section.SUMMARY: "what you did, in a few sentences.",
    Section.TESTED: "what you ran to test it, and the outcome.",
    Section.CAVEATS: "a short list of what you guessed, left undone or could not verify, the most important "
    "first, or 'None'. The user may read nothing else.",
    Section.COMMIT: "the commit message of your whole change, in plain text: a title of at most 72 "
    "characters in the style of the project's history, an empty line, and a few sentences on what changed "
    "and why. If you get a further turn before your change is merged, this message is kept: repeat the "
    "heading only to replace it.",
}
_IF_NEEDED = {
    Section.ANSWER: "your answer, if the task asks a question or asks for a text that goes into no file; or "
    "why the whole task needs no change. The user gets it, and so do the tasks that build on yours.",
    Section.JUSTIFICATION: "why the task itself needs a test or the check to be weakened.",
    Section.BLOCKED: "why you can't do the task, such as a missing file or access, and what the user must "
    "provide. Your edits are kept, but not merged, and you continue with the user's reply. If a useful part "
    "is finished, leave this out, and list the rest as caveats.",
    Section.QUESTION: "a decision that only the user can make, if you can't go on without it. Your edits "
    "are kept, and you continue with the answer. Decide all else yourself.",
}


def describe_form(may_ask: bool) -> str:
    optional = dict(_IF_NEEDED)
    if not may_ask:
        del optional[Section.QUESTION]
    return (
        "Your final message is your report to the user. If you have changed files, write it under these "
        f"Markdown headings:\n{_listed(_AFTER_EDITS)}\nUse these only if they apply:\n{_listed(optional)}"
    )


def open_points_message(points: Sequence[str]) -> str:
    """Remind an agent of the caveats that the user is shown; empty if there are none."""
    if not points:
        return ""
    numbered = "\n".join(f"({number}) {' '.join(point.split())}" for number, point in enumerate(points, 1))
    return (
        "Your earlier report is kept, and your next one is added to it. If you change files, describe only "
        f"the new work, under '{Section.SUMMARY}', '{Section.TESTED}' and '{Section.CAVEATS}' ('None' if "
        "there is no new one). The user is still shown the points below. "
        f"If some no longer hold when you end, write only their numbers under '{Section.RESOLVED}'. If a "
        f"part of such a point still holds, add that as a new caveat.\n{numbered}"
    )


def _listed(sections: dict[Section, str]) -> str:
    # The quotes keep a program that prints its prompt from writing these headings.
    return "\n".join(f"* '{section}': {content}" for section, content in sections.items())
