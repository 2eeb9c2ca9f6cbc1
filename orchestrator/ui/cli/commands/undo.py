"""`convoy undo`: takes a job or a goal out of the result, by a new change that reverts its changes."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.applying.apply import PendingApply, find_applied_work
from codeconvoy.orchestrator.actions.applying.record_applied import after_apply
from codeconvoy.orchestrator.actions.publishing.choices import GoalNeeded
from codeconvoy.orchestrator.client.steering import Undone
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.applied import check_adaptable, report_applied, terminal_options
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    is_attended,
    print_json,
    print_line,
    print_note,
    stdout,
)
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.schemas.errors import BadInput
lazy from codeconvoy.orchestrator.ui.cli.run.update import run_update


def undo_job(
    job: JobOrTaskId = None,
    files: Annotated[
        list[str] | None, typer.Option("--file", help="Drop only this file. May be repeated.")
    ] = None,
    output: OutputOption = Output.TEXT,
    adapt: Annotated[
        bool, typer.Option("--adapt", help="If other goals need this one, have their agents adapt them.")
    ] = False,
) -> None:
    """Drop a goal, or all changes of a job.

    The changes of other jobs and goals stay. The result passes the gate, and is published to the result
    branch. If you have already applied the work, you are asked at a terminal whether to revert it there too.
    A stopped goal that you drop is left out of `convoy status`, and of a retry of its job.

    No agent is called without your consent. If other goals need the dropped one, you are asked at a terminal,
    and a script is refused unless it has `--adapt`. `convoy retry GOAL` restores a dropped goal.

    ```sh
    convoy undo
    convoy undo 8680e1
    convoy undo 5f0c --file src/app.py
    ```
    """
    if adapt and files:
        raise BadInput(
            "--adapt", "agents adapt only to the drop of a whole goal", "Leave out --file or --adapt"
        )
    control = terminal_control()
    can_ask = output is Output.TEXT and is_attended()

    async def work(fleet: Fleet) -> tuple[Undone, PendingApply | None]:
        if adapt:
            await check_adaptable(job, fleet)
        undone = await control.steering(fleet).undo(job, files or (), keeps_drop=adapt or can_ask)
        if not undone.is_reverted:
            return undone, None
        return undone, await find_applied_work(fleet, undone.job, Path.cwd())

    try:
        done, pending = with_fleet(work, writes=True)
    except GoalNeeded as needed:
        if not (adapt or can_ask):
            raise
        print_note(f"Other work needs the changes of {needed.goal_id}: {needed.cause}")
        _settle(needed.goal_id, "a" if adapt else _ask_for_choice(), output)
        return
    if output is Output.JSON:
        values = {"change": done.change, "summary": done.summary, "published": done.published.phrase}
        print_json({**values, "still_on": pending.branch if pending else ""})
        return
    if not done.is_reverted:
        stdout().print(done.summary, soft_wrap=True)
        return
    stdout().print(plain(f"change {done.change}: {done.summary}"))
    print_line(done.published.phrase)
    if pending is None:
        return
    fact = plain(f"Your branch {pending.branch} still has this work.")
    if is_attended() and typer.confirm(f"{fact} Take it out, by a new commit?", err=True):
        applied = pending.take_out(terminal_options(can_ask=True))
        notes = with_fleet(lambda fleet: after_apply(fleet, done.job))
        report_applied(replace(applied, notes=applied.notes + notes), output)
    else:
        command = f"convoy apply {done.job.job_id[:SHORT_ID]}"
        stdout().print(f"{fact} To take it out: {command}", soft_wrap=True)


def _ask_for_choice() -> str:
    question = "Have its agents [a]dapt that work, [d]rop it too, or [k]eep the goal?"
    answer = ""
    try:
        while answer not in ("a", "d", "k"):
            answer = typer.prompt(question, "k", err=True).strip().lower()[:1]
    except typer.Abort:
        return "k"
    return answer


def _settle(goal_id: str, choice: str, output: Output) -> None:
    """Go on with the drop of a goal that other work needs. Exit with 1 if the user keeps the goal."""
    if choice == "a":
        run_update(goal_id, None, output)
    elif choice == "d":
        others = with_fleet(partial(_read_pending_goals, goal_id))
        for other in others:
            print_note(f"  {other.goal_id[:SHORT_ID]}  {other.title}")
        latest = others[-1].goal_id[:SHORT_ID] if others else None
        undo_job(typer.prompt("The id of the other goal to drop", latest, err=True).strip())
    else:
        with_fleet(lambda fleet: terminal_control().steering(fleet).keep(goal_id), writes=True)
        print_note("The goal stays.")
        raise typer.Exit(1)


async def _read_pending_goals(goal_id: str, fleet: Fleet) -> Sequence[GoalView]:
    job, _ = await find_job_or_task(fleet.jobs(), goal_id)
    inbox = await read_inbox_of(fleet, job)
    return inbox.to_apply if inbox else ()
