"""`docs/design/architecture.md` shows the transitions of a task as they are.

`python -m tests.unit.schemas.job.test_life_cycle` writes its table again.
"""

import re
from collections import defaultdict

from codeconvoy.schemas.job.state import TRANSITIONS, TaskEvent, TaskStatus
from tests.support.pages import ROOT

PAGE = ROOT / "docs" / "design" / "architecture.md"
HEADER = "| status | event | next status |\n|---|---|---|\n"
_TABLE = re.compile(re.escape(HEADER) + r"(?:\|.*\n)*")
OPEN = [status for status in TaskStatus if status.is_open]


def table() -> str:
    """Write the transitions, with one row for all statuses that an event takes to the same one."""
    sources = defaultdict(list)
    for (before, event), after in TRANSITIONS.items():
        sources[event, after].append(before)
    rows = []
    for (event, after), statuses in sources.items():
        if set(OPEN) <= set(statuses):
            names = ["any open one", *(f"`{status}`" for status in statuses if not status.is_open)]
        else:
            names = [f"`{status}`" for status in statuses]
        rows.append(f"| {', '.join(names)} | {event} | `{after}` |\n")
    return HEADER + "".join(rows)


def test_the_page_shows_the_transitions_as_they_are() -> None:
    assert _TABLE.findall(PAGE.read_text()) == [table()]


def test_every_open_task_has_a_deadline_that_takes_it_on_and_every_answer_ends_its_round() -> None:
    late = {status for status, event in TRANSITIONS if event is TaskEvent.LATE}
    assert late == set(OPEN) - {
        TaskStatus.WAITING,
        TaskStatus.HELD,
    }  # these end with the rounds of other tasks
    for answer in (
        TaskEvent.LANDED,
        TaskEvent.NEXT_ROUND,
        TaskEvent.NEEDS_PERSON,
        TaskEvent.FAILED,
        TaskEvent.CANCELLED,
    ):
        assert all((status, answer) in TRANSITIONS for status in OPEN)


if __name__ == "__main__":
    PAGE.write_text(_TABLE.sub(lambda _: table(), PAGE.read_text()))
