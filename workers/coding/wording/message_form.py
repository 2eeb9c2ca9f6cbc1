"""Describes the form of an agent's last message, which `agents.last_message` reads."""

from collections.abc import Sequence

from codeconvoy.schemas.reports import Section
from codeconvoy.workers.agents.assessment import ASSESSMENT_PATH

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


def describe_form(may_ask: bool, *, with_file: bool) -> str:
    """Describe the report. `with_file`: the outcome and the caveats go into an assessment."""
    required = dict(_AFTER_EDITS)
    optional = dict(_IF_NEEDED)
    if not may_ask:
        del optional[Section.QUESTION]
    if with_file:
        del required[Section.CAVEATS]
    form = (
        "Your final message is your report to the user. It replaces any earlier one, so cover all of your "
        "work on the task. If you have changed files, write it under these Markdown headings:\n"
        f"{_listed(required)}\nUse these only if they apply:\n{_listed(optional)}"
    )
    return f"{_describe_assessment(may_ask)}\n\n{form}" if with_file else form


def _describe_assessment(may_ask: bool) -> str:
    waiting = '"blocked" or "question"' if may_ask else '"blocked"'
    return (
        f"Before your final message, unless you only answer a question, write {ASSESSMENT_PATH} with a shell "
        'command: {"outcome": "done", "caveats": []}\n'
        f'* outcome: "done"; "incomplete" if a part of the task is missing; {waiting} as described below.\n'
        "* caveats: a short sentence for each thing that you guessed, left undone or could not verify in the "
        "whole task, the most important first. The user may read nothing else. Don't repeat them in your "
        "summary.\nIn a later turn, write the file again only if the outcome or the caveats have changed."
    )


def open_points_message(points: Sequence[str], *, with_file: bool) -> str:
    """Remind an agent of the caveats that the user is shown; empty if there are none."""
    if not points:
        return ""
    numbered = "\n".join(f"({number}) {' '.join(point.split())}" for number, point in enumerate(points, 1))
    if with_file:
        advice = f"To change them, write {ASSESSMENT_PATH} again, with all caveats that hold."
    else:
        advice = (
            f"If some no longer hold when you end, write only their numbers under '{Section.RESOLVED}'. "
            f"Under '{Section.CAVEATS}', write only new ones, or 'None'."
        )
    return f"The user is still shown these points of your earlier report. {advice}\n{numbered}"


def late_news_message(*, with_file: bool) -> str:
    """Ask an agent to keep its report true, since news may arrive while it writes that."""
    advice = f"update it in {ASSESSMENT_PATH}" if with_file else f"quote it under '{Section.RESOLVED}'"
    return (
        f"If these changes outdate a caveat that you have written, {advice}. Don't repeat your other caveats."
    )


def _listed(sections: dict[Section, str]) -> str:
    # The quotes keep a program that prints its prompt from writing these headings.
    return "\n".join(f"* '{section}': {content}" for section, content in sections.items())
