"""States of ended jobs, for the functions that only read them."""

from msgspec.structs import replace

from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus, restored
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Imported, Published
from codeconvoy.schemas.tasks import EditWork, Task


def done_task(task_id, work=EditWork(), **fields):
    task = Task(
        task_id=task_id, job_id="job", workspace="w", role="agent", path="", round=1, goal="", work=work
    )
    return replace(TaskState(task=task, unit=task_id, status=TaskStatus.DONE), **fields)


def ended_job(spec, tasks=(), units=(), link=None, **fields):
    published = link and Published(
        branch="b", commit="beef", base_commit="c0ffee", commits=1, change=1, pull_request=link
    )
    job = JobState(
        job_id="job",
        spec=spec,
        status=JobStatus.SUCCEEDED,
        imported=Imported(commit="c0ffee", files=()),
        published=published,
    )
    return restored(replace(job, **fields), tasks, units)
