"""The record of two changes of one function, whose merge nobody has read."""

from collections.abc import Iterable

import msgspec

MAX_MEETINGS = 200
"""The most meetings that one change records."""
_MORE = " (like further functions, which are not listed)"


class Meeting(msgspec.Struct, frozen=True, kw_only=True):
    """A function that both a goal and other work have changed, although no agent has seen both versions."""

    path: str
    function: str
    task_id: str
    """The goal's task."""
    other_task_id: str
    """The other goal's task; empty if the other work is a commit of a person or of another pull request."""
    other_title: str
    is_unpaid: bool = False
    """The goal's agent would have read the function, but the budget had ended."""


def join_meetings(*groups: Iterable[Meeting]) -> tuple[Meeting, ...]:
    meetings = list(dict.fromkeys(meeting for group in groups for meeting in group))
    if len(meetings) > MAX_MEETINGS:  # the first has the notice, since a summary shows only a few
        function = meetings[0].function.removesuffix(_MORE) + _MORE
        meetings[0] = msgspec.structs.replace(meetings[0], function=function)
    return tuple(meetings[:MAX_MEETINGS])
