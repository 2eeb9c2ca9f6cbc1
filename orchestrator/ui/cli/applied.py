"""The questions and the output of `convoy apply` and `convoy undo` when they change the user's branch."""

from typing import NoReturn

import typer

from codeconvoy.orchestrator.actions.applying.apply import Applied, ApplyOptions, ApplyOutcome
from codeconvoy.orchestrator.actions.applying.merge_check import (
    ApplyCheck,
    GoalRefused,
    MergeRefused,
    checking_here,
)
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli import report
from codeconvoy.orchestrator.ui.cli.command_text import printed_log
from codeconvoy.orchestrator.ui.cli.common import Output, is_attended, print_json, print_note, stdout
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.schemas.errors import BadInput
lazy from codeconvoy.orchestrator.ui.cli.run.update import run_update


def terminal_options(*, can_ask: bool) -> ApplyOptions:
    """Return the `ApplyOptions` for a command that merges a result, and prints the check's output.

    With `can_ask`, a conflict refuses the merge, so that an update can be offered. Otherwise, as in a
    script, conflict markers are left in the files.
    """
    check = ApplyCheck(checking_here(load_settings(), printed_log()), print_note)
    return ApplyOptions(check, leaves_conflicts=not can_ask, may_prompt=is_attended())


def offer_update(refused: MergeRefused) -> NoReturn:
    """Print why `convoy apply` refused a merge, and offer to run `convoy update`.

    Then exit with the refusal's code, since nothing was applied either way.
    """
    status = report(refused)
    if typer.confirm("Update the result now? Its agents may be called.", err=True):
        run_update(refused.job_id, None, Output.TEXT)
    raise typer.Exit(status)


async def check_adaptable(wanted: str | None, fleet: Fleet) -> None:
    """Raise `BadInput` for `--adapt` unless `wanted` is the id of a goal or a task."""
    if wanted is None or (await find_job_or_task(fleet.jobs(), wanted))[1] is None:
        raise BadInput("--adapt", "it needs the id of a goal", "`convoy status` lists the goals")


def offer_to_adapt(refused: GoalRefused, output: Output, *, has_consent: bool) -> NoReturn:
    """Offer to reorder a result so that a goal which can't be applied alone comes first.

    With `has_consent`, or if the user agrees, an update runs in which the agents adapt their work. The
    command then fails without applying the goal, since the user has not read its new diff.
    """
    goal_id = refused.goal_id
    if not has_consent:
        status = report(refused)
        if not typer.confirm("Have the agents adapt their work now?", err=True):
            raise typer.Exit(status)
    with_fleet(lambda fleet: terminal_control().steering(fleet).put_first(goal_id), writes=True)
    run_update(goal_id, None, output)
    print_note(f"The goal is not applied yet. Read `convoy diff {goal_id}`, then run: convoy apply {goal_id}")
    raise typer.Exit(1)


def report_applied(applied: Applied, output: Output) -> None:
    """Print the outcome of merging into the user's branch, and exit with 1 if conflicts are left."""
    if output is Output.JSON:
        print_json(applied)
    else:
        stdout().print(plain(applied.summary), soft_wrap=True)
        for note in applied.notes:
            print_note(note)
    if applied.outcome is ApplyOutcome.CONFLICTS:
        raise typer.Exit(1)
