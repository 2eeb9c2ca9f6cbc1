"""The URLs of the board's views."""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import quote, urlencode

from codeconvoy.schemas.tasks import Task

LINK_ID_CHARS = 6


@dataclass(frozen=True, slots=True)
class Query:
    """The query of a page's URL, which holds what is opened and which part of a list is shown."""

    values: Mapping[str, str]

    def url(self, **changed: object) -> str:
        """Return the URL of the same page with some query parameters changed. "" removes a parameter."""
        values = {name: value for name, value in {**self.values, **changed}.items() if value != ""}
        return f"?{urlencode(values, errors='replace')}"


def job_url(job_id: str) -> str:
    return f"/jobs/{_part(job_id)}"


def result_url(job_id: str) -> str:
    """Return the path of the result that a job is part of."""
    return f"/results/{_part(job_id)}"


def short_result_url(job_id: str) -> str:
    """Return a short path to a job's result, such as `/r/5f0c81`, for links in a terminal.

    With a label, the board's address and its token, it still fits into 80 columns.
    """
    return f"/r/{_part(job_id[:LINK_ID_CHARS])}"


def group_url(job_id: str) -> str:
    return f"{job_url(job_id)}/group"


def task_url(task: Task) -> str:
    return f"{job_url(task.job_id)}/tasks/{_part(task.task_id)}"


def change_url(workspace: str, number: int) -> str:
    return f"/workspaces/{_part(workspace)}/changes/{number}"


def file_url(workspace: str, path: str) -> str:
    return f"/workspaces/{_part(workspace)}/files/{_path(path)}"


def picture_url(workspace: str, path: str, blob: str) -> str:
    return f"/workspaces/{_part(workspace)}/pictures/{_part(blob)}/{_path(path)}"


def attached_url(sha256: str) -> str:
    return f"/pictures/{_part(sha256)}"


def conflict_url(workspace: str, task_id: str) -> str:
    return f"/workspaces/{_part(workspace)}/conflicts/{_part(task_id)}"


def _path(path: str) -> str:
    return "/".join(map(_part, path.split("/")))


def _part(text: str) -> str:
    return quote(text, safe="", errors="surrogateescape")
