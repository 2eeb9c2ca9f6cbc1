"""The URLs of the board's views."""

from urllib.parse import quote

from codeconvoy.schemas.tasks import Task


def job_url(job_id: str) -> str:
    """Return the URL of a job."""
    return f"/jobs/{_part(job_id)}"


def task_url(task: Task) -> str:
    """Return the URL of a task."""
    return f"{job_url(task.job_id)}/tasks/{_part(task.task_id)}"


def change_url(workspace: str, number: int) -> str:
    """Return the URL of a change."""
    return f"/workspaces/{_part(workspace)}/changes/{number}"


def file_url(workspace: str, path: str) -> str:
    """Return the URL of a file."""
    return f"/workspaces/{_part(workspace)}/files/{'/'.join(map(_part, path.split('/')))}"


def conflict_url(workspace: str, task_id: str) -> str:
    """Return the URL of the conflict of a task."""
    return f"/workspaces/{_part(workspace)}/conflicts/{_part(task_id)}"


def _part(text: str) -> str:
    return quote(text, safe="", errors="surrogateescape")
