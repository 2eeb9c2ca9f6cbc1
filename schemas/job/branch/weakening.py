"""Gives an author one extra round if its change weakens tests, slows the check or reveals problems.

The task's terms record that, so that the author is asked only once.
"""

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.parts.findings import is_only_suspected
from codeconvoy.schemas.parts.reports import Section


def after_failed_check(state: TaskState) -> TaskState:
    return _with_terms(state, has_failed_check=True)


def asked_about_delay(state: TaskState) -> TaskState:
    """Return the task with a free round, because the check took far too long with its change.

    The agent then either fixes a hang, or keeps its slower change.
    """
    return _with_terms(state, has_failed_check=True, may_be_slow=True).with_free_round()


def questioned(state: TaskState) -> TaskState:
    """Return the task with a free round, in which its agent restores weakened tests or gives a reason."""
    return _with_terms(state, was_questioned=True).with_free_round()


def shown_revealed(state: TaskState) -> TaskState:
    """Return a campaign's task with a free round, to show its agent the problems that its fix reveals."""
    quota = state.task.terms.quota
    return _with_terms(state, quota=quota and replace(quota, knows_revealed=True)).with_free_round()


def weakening_feedback(answer: Answer, *, names_sections: bool) -> str:
    undo = "Undo that" if any(finding.silences for finding in answer.weakened) else "Restore them"
    advice = f"{undo}, and correct the code instead. If the task really needs this"
    if is_only_suspected(answer.weakened):
        advice = (
            "That can happen after a right fix, but also if your change makes the tool in the command below "
            "stop early. Run that tool without any filter, and repair what stops it. If your fix is right"
        )
    explain = f"say why under '{Section.JUSTIFICATION}'"
    if not names_sections:
        explain = "end with a line that begins with 'REASON:'"
    return (
        f"{answer.reason}\n"
        f"{advice}, leave your edits as they are, and {explain}. "
        "The user sees this list and that reason.\n"
        + "\n".join(f"- {finding}" for finding in answer.weakened)
    )


def _with_terms(state: TaskState, **fields: object) -> TaskState:
    return replace(state, task=replace(state.task, terms=replace(state.task.terms, **fields)))
