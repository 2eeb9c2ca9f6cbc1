"""Explains a failure to the readers of an issue or a pull request, who can't look at the job. Pure."""

import re
from collections.abc import Callable

from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.proposals import Proposed, StoredResult
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.excerpts import both_ends

_PART_CHARS = 4_000
_KEPT_COMMITS = re.compile(r"\s*The commits are on host .*")  # in the reasons that 0.6 has stored
_LOCAL_FOLDERS = re.compile(
    r"(?<![\w./~-])(?:file://)?(?:~|/(?:home|Users|root|tmp|var|private|work|data|cache|mnt|srv|opt|run))"
    r"/(?:[^\s/'\"`:]+/)*"
)


def hide_machine(text: str) -> str:
    """Remove the worker's host name and local folders from an error's text, before it is posted on a forge.

    Of a path, only the last part stays.
    """
    return _LOCAL_FOLDERS.sub("…/", _KEPT_COMMITS.sub("", text))


def failure_text(author: TaskState, draft: StoredResult | None, redact: Callable[[str], str]) -> str:
    """Return the text that explains a failed task on its issue.

    It has the cause, the agent's report, and the last objection to the agent's work, which quotes the check's
    output.
    """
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
