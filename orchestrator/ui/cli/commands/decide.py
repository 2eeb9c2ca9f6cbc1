"""`convoy approve` and `convoy reject`: a person decides a split vote."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.vote import cast_vote
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.arguments import TaskId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout, with_fleet
from codeconvoy.orchestrator.views.decisions import OpenDecision
from codeconvoy.orchestrator.views.lookup import UNDECIDED, find_task
from codeconvoy.orchestrator.views.titles import short_goal

Comment = Annotated[
    str, typer.Argument(help="Your reason, which is stored with the vote.", show_default=False)
]


def approve(task: TaskId = None, comment: Comment = "", output: OutputOption = Output.TEXT) -> None:
    """Accept a change after a split vote, or a new version of one that you have rejected.

    `convoy task show TASK` shows the votes, and with `--diff` the change.

    ```sh
    convoy approve
    convoy approve 5f0c81
    ```
    """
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
        comment, task = task, None

    async def work(fleet: Fleet) -> OpenDecision:
        job, state = await find_task(fleet.jobs(), task, UNDECIDED)
        return await cast_vote(fleet, job, state, approved=approved, comment=comment)

    decided = with_fleet(work, writes=True)
    if output is Output.JSON:
        print_json({"job_id": decided.job_id, "task_id": decided.task_id, "approved": approved})
    else:
        subject = plain(decided.path or short_goal(decided.goal))
        stdout().print(f"{'Approved' if approved else 'Rejected'}: {subject}", soft_wrap=True)
