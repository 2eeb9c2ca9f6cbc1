"""Explains a failure to the readers of an issue, who can't look at the job. Pure."""

from collections.abc import Callable

from codeconvoy.schemas.excerpts import both_ends
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.proposals import Proposed, StoredResult
from codeconvoy.schemas.results import Worked

_PART_CHARS = 4_000


def failure_text(author: TaskState, draft: StoredResult | None, redact: Callable[[str], str]) -> str:
    """Return the cause, the agent's report, and the last objection, which quotes the check's output."""
    report = author.task.report
    objection = "".join(author.task.feedback[-1:])
    if draft is not None:
        objection = draft.objection or objection
        proposed = draft.proposal.payload
        if isinstance(proposed, Proposed) and isinstance(proposed.result, Worked):
            report = proposed.result.report or report
    parts = {
        "": author.reason,
        "The agent's report:\n": str(report or ""),
        "The last objection to its work:\n": objection,
    }
    return "\n\n".join(
        f"{title}{both_ends(redact(text), _PART_CHARS)}" for title, text in parts.items() if text
    )
