"""The transitions of a task leave no open status without a way out."""

from codeconvoy.schemas.job.state import TRANSITIONS, TaskEvent, TaskStatus

OPEN = [status for status in TaskStatus if status.is_open]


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
