"""The only reader of the text with which a job has ended.

Logs and archived jobs have that reason only as a sentence, which `life_cycle.ending` words. Since old logs
must fold to the same text, its form never changes: `1 of 3 tasks done; goal 2 and 1 more: CAUSE`.
"""

import re
from collections.abc import Callable

from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.life_cycle.ending import count_of_done
from codeconvoy.schemas.job.reviews.stages import GOAL
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.tasks import Task

_NUMBERED_GOAL = re.compile(rf"\b{GOAL} \d+(?=:| and \d+ more:)")


def reword_reason(job: JobState, count: str | None, title_of: Callable[[Task], str]) -> str:
    """Return the reason with titles instead of the goals' numbers, and with another count if one is given."""
    reason = job.reason
    if count is not None and reason.startswith(recorded := count_of_done(own_units(job))):
        reason = (count + reason.removeprefix(recorded)).lstrip(",; ")

    def title(match: re.Match[str]) -> str:
        unit = job.units.get(match[0])
        if unit and unit.authors:
            return f"“{title_of(job.tasks[unit.authors[0]].task)}”"
        return match[0]

    return _NUMBERED_GOAL.sub(title, reason)


def is_quoted_in_reason(job: JobState, cause: str) -> bool:
    return cause in job.reason
