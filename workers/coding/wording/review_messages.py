"""The messages to a coding agent that reviews a change, arbitrates a split vote, or writes tests."""

from collections.abc import Sequence

from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.tasks import ReviewWork, Task
from codeconvoy.workers.agents.contract import WholeChange
from codeconvoy.workers.agents.prompt_parts import (
    DATA_NOTICE,
    NUMBERED,
    arbitration_parts,
    discussion_parts,
    fenced,
    numbered_diff,
    report_parts,
    reviewer_focus,
    weakening_parts,
)
from codeconvoy.workers.coding.wording.first_message import (
    PLAN_FILE,
    Briefing,
    paragraphs,
    project_notes,
    protection_notice,
)
from codeconvoy.workers.coding.wording.messages import listed

_IF_TESTED = f"If the change needs no further test, say why under the heading '{Section.ANSWER}'."
NO_TESTS = f"You have written no test; files that git ignores don't count. {_IF_TESTED}"
DIFF_FILE = "convoy-change.diff"
VOTES_FILE = "convoy-reviews.txt"
DISCUSSION_FILE = "convoy-earlier-reviews.txt"
"""The file in the agent's home with the earlier votes and the reply to them."""
MAX_INLINE_BYTES = 24_000
"""The size limit of a diff or vote in a message, which may be one argument. Longer ones are only in files."""
_PLAN_IN_FILE = f"The change is one step of a plan, and must keep its rules. First read all of ~/{PLAN_FILE}."


def review_message(
    task: Task, work: ReviewWork, briefing: Briefing, change: WholeChange, vote_path: str
) -> str:
    parts = [
        "Review a change that another agent has made, and vote on whether it is merged. Reject it only if it "
        "does not do what its author was asked, breaks a rule in your instructions, or has a fault that "
        f"should stop a merge, not for matters of taste. {reviewer_focus(task, work)}",
        *_change_parts(task, fenced(f"The diff. {NUMBERED}", numbered_diff(change.diff))),
        *report_parts(change.report),
        *weakening_parts(change.weakened),
    ]
    if work.earlier_votes:
        request, votes = discussion_parts(work)
        parts += [request, _if_short(votes) or f"The earlier votes and the reply are in ~/{DISCUSSION_FILE}."]
    if work.ballots:
        request, votes = arbitration_parts(work.ballots)
        parts += [request, _if_short(votes) or f"The votes are in ~/{VOTES_FILE}."]
    return paragraphs(
        *parts,
        project_notes(task, briefing),
        "Read any file and run any test, but leave the project's files as they are: an approval does not "
        f"count if you have edited one. As your last step, write your vote to {vote_path}:\n"
        '{"approved": true or false, "comments": ["path:line: the fault, and what to do"]}\n'
        "Only that file counts. If you reject the change, its author gets your comments and can correct it.",
    )


def tester_message(task: Task, briefing: Briefing, change: WholeChange, writes: Sequence[str]) -> str:
    return paragraphs(
        "Write tests for a change that another agent has made. Test what the author was asked for, in the "
        "style and with the framework of the project's tests, and import the code as they do. If a test "
        "finds a fault, keep the test and leave the fault: the author will correct it.",
        *_change_parts(task, fenced("The diff", change.diff)),
        project_notes(task, briefing, "The check must find and run your tests."),
        protection_notice(task),
        f"Add or edit only files that match {listed(writes)}. {_IF_TESTED}",
    )


def _change_parts(task: Task, diff: str) -> Sequence[str]:
    return (
        DATA_NOTICE,
        fenced("The author's task", task.goal),
        task.plan and (_if_short(task.plan) or _PLAN_IN_FILE),
        f"Your copy of the project contains the change. Its whole diff is in ~/{DIFF_FILE}.",
        _if_short(diff),
    )


def _if_short(text: str) -> str:
    if len(text.encode()) <= MAX_INLINE_BYTES:
        return text
    return ""


def edited_message(paths: Sequence[str], vote_path: str) -> str:
    return (
        f"Your approval does not count, because you have changed {listed(paths)}. Your edits will not land. "
        "If the change needs them, reject it and describe them. Otherwise undo your own edits and keep the "
        f"author's. Then write your vote to {vote_path} again."
    )


def no_test_message(paths: Sequence[str], writes: Sequence[str]) -> str:
    return (
        f"Undo your own edits of {listed(paths)}, and keep the author's (~/{DIFF_FILE}). You may delete "
        f"nothing, and add or edit only files that match {listed(writes)}."
    )


def tests_added_message(paths: Sequence[str]) -> str:
    if paths:
        return f"A tester has added tests to your edits. Read them, and keep them: {listed(paths)}"
    return ""
