"""Finds the edits that a job has taken back."""

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork


def files_taken_back(job: JobState) -> dict[str, set[str]]:
    taken_back: dict[str, set[str]] = {}
    for state in job.tasks.values():
        work = state.task.work
        result = state.result
        if isinstance(work, RevertWork) and isinstance(result, Worked):
            for task_id in work.tasks:
                taken_back.setdefault(task_id, set()).update({*work.paths} - {*result.stayed})
    return taken_back
