"""A campaign's groundwork: a first task, such as a shared helper, for which all other tasks wait.

The other agents are shown its changes as an example. If a campaign has a `script`, that script is its
groundwork.
"""

from msgspec.structs import replace

from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.campaign_records import Example
from codeconvoy.schemas.parts.messages import TaskAnswer
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS


def has_groundwork(spec: JobSpec) -> bool:
    return bool(spec.groundwork or spec.script)


def awaits_groundwork(step: Step) -> bool:
    """Return whether other tasks must wait for the groundwork.

    The finder's first run shows whether an earlier job has done the groundwork.
    """
    campaign = step.job.campaign
    is_open = any(share.attempt.task_id == campaign.groundwork for share in campaign.open)
    return has_groundwork(step.spec) and (is_open or not campaign.curve)


def why_no_groundwork(state: TaskState) -> str:
    """Return why a campaign fails after its groundwork task has ended; empty if others can build on it."""
    if state.changed or state.status is TaskStatus.DONE:
        return ""
    if state.task.script:
        return state.reason
    return f"no other task was started, because the groundwork has failed: {state.reason}"


def groundwork_work(step: Step) -> EditWork:
    """Return the work of a campaign's first task, the groundwork. It continues an earlier job's draft."""
    earlier = step.spec.retry.example
    drafts = earlier.tasks if earlier is not None and not earlier.until else ()
    return EditWork(prepare=step.spec.prepare, continues=drafts, script=step.spec.script)


def guided_work(step: Step) -> EditWork:
    """Return the work of an ordinary campaign task, with the example and the groundwork agent's answer."""
    state = step.tasks.get(step.job.campaign.groundwork)
    example = example_of(step.job, step)
    text = state.result.summary if state is not None and isinstance(state.result, Worked) else ""
    answers = (TaskAnswer(task="groundwork", text=text[:MAX_REASON_CHARS]),) if text else ()
    usable_example = example if example is not None and example.until else None
    return EditWork(
        prepare=step.spec.prepare,
        answers=answers,
        example=usable_example,
    )


def example_of(job: JobState, current: JobState | Step) -> Example | None:
    """Return the changes that a campaign's agents get as an example: its groundwork's, or else its pilot's.

    The tasks are read from `current`, which is the job or a step of its fold.
    """
    assert job.spec is not None, "a campaign has a spec"
    campaign = job.campaign
    earlier = job.spec.retry.example
    if campaign.groundwork:
        states = [current.tasks[campaign.groundwork]]
    else:
        pilot = (
            () if has_groundwork(job.spec) else (current.tasks[task_id] for task_id in campaign.pilot_tasks)
        )
        # Agents would copy a suppression, too.
        states = [state for state in pilot if state.changed and not state.weakened]
    if not states:
        return earlier
    last = max(states, key=lambda state: state.change).task
    since = job.since if last.workspace == job.spec.workspace else 0  # a follow-up may have another
    example = Example(
        workspace=last.workspace,
        tasks=tuple(task_id for state in states for task_id in (state.task.task_id, *state.task.continues)),
        since=since,
        is_groundwork=bool(campaign.groundwork),
        script=job.spec.script,
    )
    return replace(example, until=max((state.change for state in states if state.changed), default=0))
