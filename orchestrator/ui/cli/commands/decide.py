"""`convoy approve` and `convoy reject`: a person decides a split vote, or approves a pilot or a plan."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.by_hand.vote import approve_pilot, cast_vote
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.arguments import TaskId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.groups.names import named_group
from codeconvoy.orchestrator.views.lookup import UNDECIDED, find_job_or_task, find_task
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision
from codeconvoy.orchestrator.views.titles import short_goal
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.text.titles import title_of

Comment = Annotated[
    str, typer.Argument(help="Your reason, which is stored with the vote.", show_default=False)
]


def approve(task: TaskId = None, comment: Comment = "", output: OutputOption = Output.TEXT) -> None:
    """Accept a change after a split vote, or a new version of one that you have rejected.

    `convoy task show TASK` shows the votes, and with `--diff` the change. With a job's id, start the job's
    plan, or let a campaign go on after its pilot. With a group's name, approve the group's pilot, and watch
    the group.

    ```sh
    convoy approve
    convoy approve 5f0c81
    ```
    """
    with named_group(task, output, may_be_task=True) as group:
        if group is not None:
            _refuse_comment(comment, task)
            group.approve()
            return
    _decide(task, True, comment, output)


def reject(task: TaskId = None, comment: Comment = "", output: OutputOption = Output.TEXT) -> None:
    """Send a change back after a split vote.

    Its author gets your comment and the reviewers' objections. No later version lands without your approval.

    ```sh
    convoy reject 5f0c81 "Keep the old signature"
    ```
    """
    _decide(task, False, comment, output)


def _decide(task: str | None, approved: bool, comment: str, output: Output) -> None:
    if task is not None and not comment and len(task.split()) > 1:  # no id has a space
        comment = task
        task = None

    async def work(fleet: Fleet) -> OpenDecision | str:
        if approved and (waiting := await _find_waiting_job(fleet, task)):
            _refuse_comment(comment, waiting.job_id[:SHORT_ID])
            await approve_pilot(fleet, waiting.job_id)
            await terminal_control().resume(waiting)
            return waiting.job_id
        job, state = await find_task(fleet.jobs(), task, UNDECIDED)
        decision = await cast_vote(fleet, job, state, approved=approved, comment=comment)
        await terminal_control().resume(job)
        return decision

    decided = with_fleet(work, writes=True)
    if isinstance(decided, str) and output is Output.JSON:
        print_json({"job_id": decided, "task_id": "", "approved": True})
    elif isinstance(decided, str):
        stdout().print(f"Approved. Job {decided[:SHORT_ID]} goes on")
    elif output is Output.JSON:
        print_json({"job_id": decided.job_id, "task_id": decided.task_id, "approved": approved})
    else:
        subject = plain(decided.path or short_goal(title_of(decided.goal)))
        verdict = "Approved" if approved else "Rejected"
        stdout().print(f"{verdict}: {subject}", soft_wrap=True)


def _refuse_comment(comment: str, name: str | None) -> None:
    if comment:
        remedy = f'Leave it out. To instruct the agents: convoy tell {name} "RULE"'
        raise BadInput("COMMENT", "the approval of a pilot or a plan can't have a comment", remedy)


async def _find_waiting_job(fleet: Fleet, wanted: str | None) -> JobState | None:
    """Return the named job if it has a pilot or a plan, or the latest job if one waits."""
    try:
        job, state = await find_job_or_task(fleet.jobs(), wanted, prefers_task=True)
    except BadInput:  # the search for a task reports it
        return None
    if wanted is None:
        is_meant = job.campaign.pilot is Pilot.WAITING
    else:
        is_meant = job.spec is not None and job.spec.pilot > 0
    if job.waiting_planner or (is_meant and state is None):
        return job
    return None
