"""`convoy diff` and `convoy apply`: show the result of a job, and bring it into the current branch."""

import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.applying.apply import Applied, ApplyOptions, PendingApply
from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.applying.merge_check import GoalRefused, MergeRefused
from codeconvoy.orchestrator.actions.applying.plan import describe_commits
from codeconvoy.orchestrator.actions.applying.record_applied import after_apply
from codeconvoy.orchestrator.actions.applying.record_refusal import after_refusal
from codeconvoy.orchestrator.actions.applying.selection import apply_together, prepare_wanted
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.applied import (
    check_adaptable,
    offer_to_adapt,
    offer_update,
    report_applied,
    terminal_options,
)
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    is_attended,
    print_content,
    print_json,
    print_note,
    stdout,
    text_json,
)
from codeconvoy.orchestrator.ui.cli.connecting import read_fleet, stored_fleet, with_fleet
from codeconvoy.orchestrator.ui.cli.groups.names import find_group
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured, diffstat, escaped
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.schemas.errors import BadInput, Unavailable
lazy from codeconvoy.orchestrator.client.group_results import TargetDiff, read_target_diffs


def show_diff(
    job: JobOrTaskId = None,
    output: OutputOption = Output.TEXT,
    stat: Annotated[
        bool, typer.Option("--stat", help="List the changed files, with their numbers of changed lines.")
    ] = False,
) -> None:
    """Show the result of the current branch, or what one job or goal has changed.

    The diff includes the job's retries and follow-ups, and ends with the edits of its running agents. If
    `convoy apply` would also merge other work, that work is listed first.

    With a group's name, it shows each target under a heading. The exit code is 1 if one can't be read.

    ```sh
    convoy diff
    convoy diff 5f0c --stat
    convoy diff httpx:shop-a
    ```
    """
    if stat and output is Output.JSON:
        raise BadInput("--stat", "it has no JSON form", "Leave it out: the key `files` lists the files")
    is_for_reader = output is Output.TEXT and sys.stdout.isatty()

    async def read(fleet: Fleet) -> JobDiff | list[TargetDiff]:
        if (group := await find_group(fleet.jobs(), job, may_be_task=True)) is None:
            return await read_diff(fleet, job, Path.cwd(), with_binary=not is_for_reader)
        return await read_target_diffs(fleet, group, Path.cwd(), with_binary=not is_for_reader)

    diff = read_fleet(read)
    if isinstance(diff, list):
        _show_group(job or "", diff, output, is_for_reader=is_for_reader, stat=stat)
    elif output is Output.JSON:
        print_json(_diff_json(diff))
    else:
        _print_diff(diff, is_for_reader=is_for_reader, stat=stat)


def _show_group(
    group: str, targets: Sequence[TargetDiff], output: Output, *, is_for_reader: bool, stat: bool
) -> None:
    if output is Output.JSON:
        listed = [
            {
                "target": target.row.target,
                "name": target.row.name,
                "changes": _diff_json(target.diff) if target.diff else None,
                "error": target.error,
            }
            for target in targets
        ]
        print_json({"group": group.rpartition("/")[2], "targets": listed})
    else:
        for target in targets:
            heading = f"# {group}:{target.row.name} ({target.row.state})"
            stdout().print(plain(heading), style="bold", soft_wrap=True)
            if target.error:
                print_note(f"Error: {target.row.name}: {target.error}")
            elif target.diff and (target.diff.files or target.diff.drafts or target.diff.notes):
                _print_diff(target.diff, is_for_reader=is_for_reader, stat=stat)
    if any(target.error for target in targets):
        raise typer.Exit(1)


def _print_diff(diff: JobDiff, *, is_for_reader: bool, stat: bool) -> None:
    _print_extras("`convoy apply` brings more than this diff:", diff.extras)
    lines = _print_patch(diff.patch, stat=stat)
    for draft in diff.drafts:
        print_note(draft.note)
        _print_patch(draft.patch, stat=stat)
    if not (diff.files or diff.is_undone or diff.drafts):
        subject = f"Goal {diff.task_id[:SHORT_ID]}" if diff.task_id else f"Job {diff.job.job_id[:SHORT_ID]}"
        print_note(f"{subject} has changed nothing")
    for note in diff.notes:
        print_note(note)
    if diff.extras and is_for_reader and lines > stdout().height // 2:
        _print_extras("As noted above, `convoy apply` also brings:", diff.extras)  # that has scrolled away


def _print_patch(patch: bytes, *, stat: bool) -> int:
    """Print a patch or its table of files, and return the number of lines."""
    content = diffstat(patch) if stat else patch
    print_content(content, escaped if stat else coloured)
    return content.count(b"\n")


def _diff_json(diff: JobDiff) -> dict[str, object]:
    drafts = [
        {"task_id": draft.task_id, "is_current": draft.is_current, **text_json("diff", draft.patch)}
        for draft in diff.drafts
    ]
    return {
        "job_id": diff.job.job_id,
        "task_id": diff.task_id,
        "files": diff.files,
        "is_undone": diff.is_undone,
        **text_json("diff", diff.patch),
        "notes": diff.notes,
        "apply_also_brings": diff.extras,
        "other_jobs": diff.other_jobs,
        "drafts": drafts,
    }


def _print_extras(heading: str, extras: Sequence[str]) -> None:
    if extras:
        print_note("\n".join((heading, *(f"  {extra}" for extra in extras))))


def apply_job(
    job: JobOrTaskId = None,
    squash: Annotated[bool, typer.Option("--squash", help="Squash the result into one commit.")] = False,
    output: OutputOption = Output.TEXT,
    no_check: Annotated[
        bool, typer.Option("--no-check", help="Merge without running the check, and leave any conflicts.")
    ] = False,
    adapt: Annotated[
        bool,
        typer.Option(
            "--adapt", help="If a goal does not fit alone, have the agents adapt it. Then apply it again."
        ),
    ] = False,
) -> None:
    """Merge the agents' work into your current branch: the whole result, one job, or one goal.

    If the merged files have not passed the job's check, the check runs first. The check of every other
    convoy.toml runs too. If the files fail, your branch stays as it is, and `convoy update` has the agents
    adapt their work. At a terminal, the same is true of a conflict. In a script, conflicts are left as git
    leaves them, and the exit code is then 1.

    If the result also has the work of other jobs, or builds on commits that your branch lacks, you are asked
    at a terminal. Nothing is done if the merge would touch uncommitted work.

    With the id of a goal, only that goal is applied, and the others stay pending. If you apply a goal and
    then remove its code, `convoy apply` does not bring it back, but `convoy apply GOAL` does.

    ```sh
    convoy apply
    convoy apply 5f0c --squash
    ```
    """
    if adapt and no_check:
        raise BadInput("--adapt", "only the check shows whether a goal fits alone", "Leave out --no-check")
    can_ask = output is Output.TEXT and is_attended()
    options = terminal_options(can_ask=can_ask or adapt)
    if no_check:
        options = replace(options, check=None, leaves_conflicts=True)
    try:
        with stored_fleet():  # the merge is recorded afterwards
            if adapt:
                with_fleet(partial(check_adaptable, job))
            parts = with_fleet(lambda fleet: prepare_wanted(fleet, job, Path.cwd(), squash=squash))
            applied = _ask_and_apply(parts, options) if can_ask else _apply_all(parts, options)
            notes = with_fleet(lambda fleet: after_apply(fleet, parts[-1].changes.latest))
    except MergeRefused as refused:
        if not can_ask:
            raise
        offer_update(refused)
    except GoalRefused as refused:
        if not (refused.can_adapt and (adapt or can_ask)):
            raise
        offer_to_adapt(refused, output, has_consent=adapt)
    report_applied(replace(applied, notes=applied.notes + notes), output)


def _apply_all(parts: Sequence[PendingApply], options: ApplyOptions) -> Applied:
    try:
        return apply_together(parts, options)
    except (BadInput, Unavailable) as error:
        with suppress(Unavailable):  # an outage must not hide the refusal
            with_fleet(partial(after_refusal, parts=parts, error=error))
        raise


def _ask_and_apply(parts: Sequence[PendingApply], options: ApplyOptions) -> Applied:
    first, *others = (part.with_foreign() if _asks_for_foreign(part) else part for part in parts)
    if not others and first.plan.other_jobs and not first.is_undone and _asks_for_job_alone(first):
        return first.apply_alone(options)
    return _apply_all([first, *others], options)


def _asks_for_foreign(pending: PendingApply) -> bool:
    """Ask whether to bring the commits on which the result builds, if the branch lacks any."""
    plan = pending.plan
    if not plan.left_out or plan.is_applied or plan.must_pick or pending.is_undone:
        return False
    print_note(f"The result builds on {describe_commits(plan.left_out)} that {pending.branch} lacks.")
    return typer.confirm("Bring that too?", err=True)


def _asks_for_job_alone(pending: PendingApply) -> bool:
    """Ask the user what to apply.

    Raises:
        typer.Abort: they want nothing.
    """
    short = pending.changes.latest.job_id[:SHORT_ID]
    _print_extras(f"With job {short}, {pending.branch} would also get:", pending.plan.extras)
    if not pending.can_separate:
        print_note(f"The job alone conflicts with {pending.branch}.")
        return not typer.confirm("Apply all of it?", abort=True, err=True)
    while True:
        answer = typer.prompt("Apply this [j]ob alone, [a]ll of it, or [n]othing?", "n", err=True).lower()
        if answer in ("n", "no", "nothing"):
            raise typer.Abort
        if answer in ("j", "job", "alone", "a", "all"):
            return answer not in ("a", "all")
