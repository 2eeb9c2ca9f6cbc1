"""Audits the order of tasks: a task must have started from a snapshot with the tasks that it `needs`."""

from collections.abc import Iterable, Iterator

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact, RoundAnswered
from codeconvoy.schemas.results import Asked
from codeconvoy.workers.runtime.projection.protocol import Change


class Landings:
    """Remembers when each task first landed, and on which snapshot it worked, to audit tasks' `needs`."""

    def __init__(self) -> None:
        self._landed: dict[str, tuple[int, int]] = {}
        """For each task: its position among the landings, and the workspace's last change at that time."""
        self._snapshots: dict[str, int] = {}

    def add_changes(self, changes: Iterable[Change]) -> None:
        for change in changes:
            self._snapshots.setdefault(change.task_id, change.snapshot)

    def add_fact(self, fact: JobFact) -> None:
        if (
            isinstance(ended := fact.payload, RoundAnswered)
            and ended.answer.kind is AnswerKind.LANDED
            and not isinstance(ended.result, Asked)
        ):
            self._landed.setdefault(ended.task_id, (len(self._landed), ended.answer.change))

    def violations(self, job: JobState) -> Iterator[str]:
        """Describe each task of a job that has landed before one of its needs, or without seeing it."""
        if job.spec is None:
            return
        retried = {task.index for task in job.spec.retry.tasks if task.is_done}
        done_earlier = {task.id for i, task in enumerate(job.spec.tasks) if i in retried}
        for task_id, state in job.tasks.items():
            for need in state.needs if task_id in self._landed else ():
                name = job.tasks[need].name
                if name not in done_earlier and not self._follows(task_id, need):
                    yield f"task {task_id} started before {name!r} had landed, which it needs"

    def _follows(self, task_id: str, need: str) -> bool:
        if need not in self._landed:
            return False
        position, change = self._landed[need]
        return position < self._landed[task_id][0] and change <= self._snapshots.get(task_id, change)
