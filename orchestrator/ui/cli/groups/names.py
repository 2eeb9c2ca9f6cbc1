"""Finds out whether a command's argument is the name of a group.

An argument that can't be one, such as a job's id, causes no import and no connection to the fleet.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.common import Output
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, terminal_control, with_fleet
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.record import NAME, JobGroup
from codeconvoy.workers.job_projection.job_search import jobs_matching
from codeconvoy.workers.job_projection.protocol import Jobs
lazy from codeconvoy.orchestrator.ui.cli.groups.commands import GroupCommands


@contextmanager
def named_group(
    argument: str | None, output: Output, *, may_be_task: bool = False
) -> Iterator[GroupCommands | None]:
    """Yield the `GroupCommands` for the group that `argument` names; None if it names no group.

    `argument` is `NAME` for one of the user's groups, or `OWNER/NAME`.

    Raises:
        BadInput: `may_be_task` is set, and a task has the same name as the group.
    """
    name = (argument or "").rpartition("/")[2]
    if not NAME.fullmatch(name) or not terminal_control().may_have_jobs:
        yield None
        return
    with stored_fleet():  # otherwise a local fleet would stop after the search, and start again
        if group := with_fleet(lambda fleet: find_group(fleet.jobs(), argument, may_be_task=may_be_task)):
            yield GroupCommands(group.owner, name, output)
        else:
            yield None


async def find_group(jobs: Jobs, argument: str | None, *, may_be_task: bool = False) -> JobGroup | None:
    """Return the group that `argument` names as `NAME` or `OWNER/NAME`; None if there is none.

    With `may_be_task`, raise `BadInput` if a task has the same name.
    """
    owner, slash, name = (argument or "").rpartition("/")
    if not NAME.fullmatch(name):
        return None
    group = await jobs.group(owner if slash else current_owner(), name)
    if group and may_be_task and not slash:
        await _refuse_task_name(jobs, group)
    return group


async def _refuse_task_name(jobs: Jobs, group: JobGroup) -> None:
    """Raise if the owner has a task with the group's name, unless its job ended before the group began."""
    name = group.spec.name
    for job in await jobs_matching(jobs, name):
        is_past = job.ended and job.updated_at < group.members[0].submitted_at
        task_id = next((task_id for task_id, state in job.tasks.items() if state.name == name), None)
        if task_id and job.owner == group.owner and not is_past:
            remedy = f"Write {group.owner}/{name} for the group, or {task_id[:SHORT_ID]} for the task"
            raise BadInput("TASK", f"{name!r} is the name of a group and of a task", remedy)
