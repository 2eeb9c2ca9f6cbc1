"""The picture in `docs/design/architecture.md` shows the table of a task's life as it is.

`python -m tests.unit.test_job_life_cycle` draws it anew.
"""

import re

from codeconvoy.schemas.job.state import TRANSITIONS, TaskEvent, TaskStatus
from tests.support.pages import ROOT

PAGE = ROOT / "docs" / "design" / "architecture.md"
_PICTURE = re.compile(r"```mermaid\n.*?```", re.DOTALL)
OPEN = [status for status in TaskStatus if status.is_open]


def picture() -> str:
    """Draw the table. What can happen to every open task is one arrow."""
    always = {
        event: to
        for event in TaskEvent
        if len({TRANSITIONS.get((status, event)) for status in OPEN}) == 1
        and (to := TRANSITIONS.get((OPEN[0], event))) is not None
    }
    arrows = ["    state open {", f"        [*] --> {TaskStatus.DISPATCHED}"]
    arrows += [
        f"        {before} --> {after}: {event}"
        for (before, event), after in TRANSITIONS.items()
        if before.is_open and event not in always
    ]
    arrows += ["    }", "    [*] --> open"]
    arrows += [f"    open --> {to}: {event}" for event, to in always.items()]
    arrows += [
        f"    {before} --> {after}: {event}"
        for (before, event), after in TRANSITIONS.items()
        if not before.is_open
    ]
    arrows += [f"    {status} --> [*]" for status in TaskStatus if not status.is_open]
    return "```mermaid\nstateDiagram-v2\n" + "\n".join(arrows) + "\n```"


def test_the_picture_shows_the_table_as_it_is() -> None:
    assert _PICTURE.findall(PAGE.read_text()) == [picture()]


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
    PAGE.write_text(_PICTURE.sub(lambda _: picture(), PAGE.read_text()))
