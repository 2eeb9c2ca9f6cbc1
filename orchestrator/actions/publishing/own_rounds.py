"""Lets a command send a task that belongs to no job, such as a revert, to a worker, and wait for the answer.

The orchestrator does this only for the tasks of jobs.
"""

import logging
import uuid

from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.pools import workspace_pool
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.gate import gate_task
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.job.work_kinds import kind_of, queue_of
from codeconvoy.schemas.job_facts import Queued
from codeconvoy.schemas.job_spec import TASK_SECONDS
from codeconvoy.schemas.proposals import NOT_QUEUED, Terms
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.tasks import Task, Work
from codeconvoy.workers.runtime.bus.records import outgoing_task
from codeconvoy.workers.tasks.proposal_writer import wait_for

logger = logging.getLogger(__name__)


async def send_task(fleet: Fleet, task: Task) -> str:
    """Write a task to the Kafka topic of its role and pool, and return the name of that queue."""
    pool = await workspace_pool(fleet, task.workspace)
    record = outgoing_task(fleet.codec, fleet.topics, task, pool=pool)
    if pool:  # it may have had neither a worker nor a job yet
        await fleet.prepare([record.topic])
    await write(fleet, [record])
    return queue_of(task, pool)


async def has_gate(fleet: Fleet, workspace: str) -> bool:
    view = await fleet.workspaces().view(workspace)
    return view is not None and view.base.gate is not None


async def wait_for_answer(
    fleet: Fleet, workspace: str, task_id: str, round_: int, seconds: float, *, is_check: bool = False
) -> Answer | None:
    """Wait until a round of a task without a job is answered, for example as landed or as refused.

    If the round's proposal is queued at the gate, also send the task that runs the gate's check. Return None
    if there is no answer within `seconds`. The time in which the gate works does not count, if the proposal
    is queued or the round `is_check`.

    Raises:
        Unavailable: the proposal is queued, and the gate does not work.
    """
    workspaces = fleet.workspaces()
    asked = NOT_QUEUED
    is_queued = False

    async def look() -> Answer | None:
        nonlocal asked, is_queued
        known = await workspaces.round(workspace, task_id)
        is_queued = known.queued != NOT_QUEUED
        if known.queued > asked:
            logger.warning("waiting for the check of the change")
            asked = known.queued
            queued = Queued(task_id=task_id, round=known.number, proposal=asked)
            await send_task(fleet, gate_task(workspace, "", queued))
        if known.number >= round_:
            return known.answer
        return None

    runs = None
    while (answer := await wait_for(look, seconds)) is None:
        view = await workspaces.view(workspace)
        if view is None or view.base.gate is None:
            break
        if asked == NOT_QUEUED and not (is_check and view.gate.running):
            break
        overdue = fleet.now() - 1000 * (view.base.gate.seconds + seconds)
        if view.gate.runs == runs and all(run.since < overdue for run in view.gate.running):
            break
        runs = view.gate.runs
    if answer is None and is_queued:
        queue = queue_name(RUNNER_ROLE, await workspace_pool(fleet, workspace))
        remedy = (
            f"Is `convoy worker {queue}` running? "
            "The change stays queued; `convoy publish` publishes it later"
        )
        raise Unavailable("gate", f"it has run no check for {seconds:.0f} s", remedy)
    return answer


ANSWER_SECONDS = 120.0


async def run_task(
    fleet: Fleet,
    workspace: str,
    work: Work,
    after: int,
    seconds: int = 0,
    *,
    group: str = "",
    goal: str = "",
    quiet_seconds: int = 0,
) -> tuple[str, Answer]:
    """Send `work` to a worker as a task without a job, wait, and return the task's id and the answer.

    `seconds` is the deadline of a task that takes long. Raise `Unavailable` if no answer comes in time.
    """
    task_id = ids.derived("by-hand", workspace, type(work).__name__, uuid.uuid4().hex)
    task = Task(
        task_id=task_id,
        job_id="",
        workspace=workspace,
        role=kind_of(work).role,
        path="",
        round=1,
        goal=goal,
        after=after,
        terms=Terms(
            strategies=(Strategy.THREE_WAY,),
            is_gated=await has_gate(fleet, workspace),
            may_be_slow=True,
            group=group,
        ),
        deadline_seconds=seconds or TASK_SECONDS,
        work=work,
        quiet_seconds=quiet_seconds,
    )
    queue = await send_task(fleet, task)
    wait = ANSWER_SECONDS + seconds
    answer = await wait_for_answer(fleet, workspace, task_id, 1, wait, is_check=quiet_seconds > 0)
    if answer is None:
        remedy = f"Is `convoy worker {queue}` running? The task stays on its queue"
        raise Unavailable(f"{task.role} worker", f"it has not answered within {wait:.0f} s", remedy)
    return task_id, answer
