"""Asks an agent for the title and the description of its pull request, as sections of its last message."""

import re
from collections.abc import Iterable, Sequence
from textwrap import indent

from codeconvoy.schemas.parts.reports import AgentReport, Section
from codeconvoy.workers.coding.wording.messages import listed

SMALL_EDITS = "The pull request's reviewers have to read each further edit, so change only what is needed."
_CAVEAT_READERS = (
    "Reviewers read your caveats first, so state them as facts about the change, without addressing the user "
    "or referring to your task."
)
_DEFAULT_TEMPLATE = re.compile(
    r"(?:(?:\.github|\.gitea|docs)/)?pull_request_template(?:\.(?:md|txt|ya?ml))?"
    r"|\.gitlab/merge_request_templates/default\.md",
    re.IGNORECASE,
)
_NAMED_TEMPLATE = re.compile(
    r"(?:(?:\.github/|docs/)?pull_request_template|\.gitlab/merge_request_templates)/[^/]+\.md", re.IGNORECASE
)


def find_templates(paths: Iterable[str]) -> tuple[str, ...]:
    """Return a repository's default templates for pull requests, or else those that an author can choose."""
    candidates = sorted(path for path in paths if "_request_template" in path.lower())
    defaults = tuple(filter(_DEFAULT_TEMPLATE.fullmatch, candidates))
    return defaults or tuple(filter(_NAMED_TEMPLATE.fullmatch, candidates))


def description_request(templates: Sequence[str]) -> str:
    return (
        "Your work goes into a pull request, which is opened for you. If you have changed files, end your "
        "final message with two more sections, and give them again in a later turn if they are no longer "
        "true. Follow the project's habits, as `git log` and its guide for contributors show them.\n"
        f"* '{Section.PR_TITLE}': one line of plain text.\n"
        f"* '{Section.PR_DESCRIPTION}': what changes, why, and how you tested it, for a reviewer who has not "
        "seen your task. Keep it as short as the change allows, in Markdown without HTML. Your caveats and "
        f"the issues to close are added for you. {_CAVEAT_READERS}{_template_note(templates)}"
    )


def revision_request(report: AgentReport | None, templates: Sequence[str]) -> str:
    """Return the instructions that are added when an agent is asked to revise its pull request.

    They ask for small edits, and for a new title or description if the old one becomes wrong. The current
    description is quoted from `report`.
    """
    request = (
        f"{SMALL_EDITS} {_CAVEAT_READERS} "
        "If the pull request's title is at fault, or becomes wrong, write a new one under "
        f"'{Section.PR_TITLE}'. The title must fit the whole pull request, which may also hold the work of "
        "others. A new title needs no edit of a file. If you have neither edited a file nor anything else to "
        f"answer, write under '{Section.ANSWER}' that you have changed the title. "
        "If the description is at fault, or becomes untrue, end your message with a "
        f"new one under '{Section.PR_DESCRIPTION}'. It replaces the former one, so describe all of your "
        "work, and not only this step."
    )
    if report is None or not report.pr_description:
        return request + _template_note(templates)
    return f"{request} So far it is:\n{indent(report.pr_description, '> ')}"


def _template_note(templates: Sequence[str]) -> str:
    if not templates:
        return ""
    which = "the most fitting of the project's templates" if templates[1:] else "the project's template"
    return (
        f" Read and fill in {which}: {listed(templates)}. Keep its headings, and leave out its comments. "
        "Tick only what you have done yourself, and nothing that a person has to confirm."
    )
