"""`convoy clean`: shows the disk use of data and caches, and removes what no open job needs."""

from collections.abc import Sequence
from typing import Annotated

import typer
from rich.filesize import decimal

from codeconvoy.orchestrator.actions.applying.applied_branches import (
    AppliedBranch,
    find_applied_branches,
    read_branch_jobs,
)
from codeconvoy.orchestrator.actions.project.worktrees import Worktree
from codeconvoy.orchestrator.fleet.addresses import has_fleet
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.hosting.local.data_directory import (
    HISTORY,
    foreign_history,
    has_history,
    is_up,
    locked_data,
)
from codeconvoy.orchestrator.hosting.local.disk_use import (
    CacheNeeds,
    cached_entries,
    clean_cache,
    measure,
    needs_of,
    parts_of,
)
from codeconvoy.orchestrator.hosting.local.local_fleet import only_here
from codeconvoy.orchestrator.hosting.local.log_files import remove_logs
from codeconvoy.orchestrator.hosting.local.reservations import stop_lingering
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    is_interactive,
    print_json,
    print_note,
    print_table,
)
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.prepared.cache import PreparedCache
from codeconvoy.workers.sandbox.scratch import discard_tree, remove_left_over


def clean(
    history: Annotated[
        bool,
        typer.Option("--history", help="Also erase all jobs, drafts and prompts of the local fleet."),
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the sizes, and remove nothing.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Don't ask for confirmation.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the disk use of the fleet's data and caches, and remove all that no open job needs.

    The next job refills the caches. The worktrees of `convoy open` are removed unless they have unsaved
    work. You are asked whether to delete the result branches that you have applied. Your own working tree and
    your other branches are never touched.

    ```sh
    convoy clean --dry-run
    convoy clean
    convoy clean --history
    ```
    """
    settings = load_settings()
    parts = parts_of(settings.data, settings.cache)
    before = [measure(part.paths) for part in parts]
    if not dry_run:
        _remove(settings, history=history, is_confirmed=yes)
        for worktree in Worktree.all_in(settings.data):
            _remove_worktree(worktree, is_confirmed=yes)
    after = before if dry_run else [measure(part.paths) for part in parts]
    rows = [(part, max(0, was - now), now) for part, was, now in zip(parts, before, after, strict=True)]
    if output is Output.JSON:
        print_json(
            [
                {
                    "name": part.name,
                    "paths": list(map(str, part.paths)),
                    "removed_bytes": freed,
                    "bytes": left,
                }
                for part, freed, left in rows
            ]
        )
        return
    table = [
        (part.name, decimal(left), decimal(freed), ", ".join(map(str, part.paths)))
        for part, freed, left in rows
    ]
    if dry_run:
        print_table(("what", "takes", "where"), [(name, size, paths) for name, size, _, paths in table])
        print_note(
            "`convoy clean` removes the caches and logs that are not in use, and the worktrees of "
            "`convoy open` that have no unsaved work. It asks before it deletes applied result branches."
        )
    else:
        print_table(("what", "takes", "removed", "where"), table)
    if after[0] and not history:
        print_note("The history of jobs is removed only by `convoy clean --history`.")


def _remove(settings: Settings, *, history: bool, is_confirmed: bool) -> None:
    data = settings.data
    cache = settings.cache
    stop_lingering(settings, print_note)
    if history:
        _check_history(settings)
    jobs, count = _read_jobs(settings)
    if history:
        _confirm_history(jobs, count, is_confirmed)
    _remove_branches(list(find_applied_branches(jobs or (), cache)), is_confirmed=is_confirmed)
    if history:
        with only_here(data):  # it also ends a broker that a killed fleet has left running
            for name in HISTORY:
                discard_tree(data / name)
        jobs = ()
    if jobs is None:
        # Without the jobs, remove only what is certain to be made again.
        clean_cache(cache, CacheNeeds(since=0))
        if (cache / "prepared").is_dir():
            PreparedCache(cache / "prepared", 0).remove_unused(float("inf"))
        return
    clean_cache(cache, needs_of(jobs, data, cache))
    if data.is_dir() and not is_up(data):
        with locked_data(data):
            remove_left_over([data])
            remove_logs(data)
    if kept := cached_entries(cache):
        print_note(f"Kept {counted(len(kept), 'cached folder')} for open jobs and running fleets.")


def _remove_branches(branches: Sequence[AppliedBranch], *, is_confirmed: bool) -> None:
    if not branches:
        return
    if not is_confirmed:
        print_note(
            "\n  ".join(("These result branches were applied:", *(branch.name for branch in branches)))
        )
        if not (is_interactive() and typer.confirm("Delete them?", err=True)):
            print_note("Kept them. To delete them, add --yes")
            return
    for branch in branches:
        try:
            branch.delete()
        except (BadInput, Unavailable) as error:
            print_note(f"Kept the branch {branch.name}: {error.reason}. {error.remedy}")
        else:
            print_note(f"Deleted the branch {branch.name} (was {branch.tip[:12]})")


def _remove_worktree(worktree: Worktree, *, is_confirmed: bool) -> None:
    kept = f"Kept the worktree {worktree.path}"
    try:
        if worktree.has_unsaved_work():
            print_note(
                f"{kept}: it has unsaved work. Commit it to a branch, or hand it back: convoy retry TASK"
            )
            return
        # Only their user can tell a build's output from a file of secrets.
        if not is_confirmed and (ignored := worktree.ignored_files()):
            files = f"files that git ignores: {plain(first_names(ignored, 5))}"
            if not (is_interactive() and typer.confirm(f"Remove {worktree.path}, with {files}?", err=True)):
                print_note(f"{kept}: it has {files}. To remove them, add --yes")
                return
        worktree.remove()
    except BadInput as error:
        print_note(f"{kept}: {error.reason}. {error.remedy}")


def _read_jobs(settings: Settings) -> tuple[Sequence[JobState] | None, int]:
    """Return the jobs that matter here, or None if the fleet can't list them; and the number of all jobs."""

    async def read(fleet: Fleet) -> tuple[Sequence[JobState], int]:
        return await read_branch_jobs(fleet), len(await fleet.jobs().summaries())

    if not (has_fleet(settings) or has_history(settings)):
        return (), 0
    try:
        return with_fleet(read, may_linger=False)
    except (ConvoyError, OSError) as error:
        print_note(f"Warning: the open jobs are unknown, since the fleet can't list them: {error}")
        return None, 0


def _check_history(settings: Settings) -> None:
    if is_up(settings.data):
        raise BadInput("--history", f"a fleet is running in {settings.data}", "Stop it: convoy down")
    is_in_docker = (settings.data / "kafka").is_dir() and not (settings.data / "kafka" / "logs").is_dir()
    if settings.kafka or is_in_docker:
        remedy = "Erase it there: convoy forget WORKSPACE --topics"
        raise BadInput("--history", "the jobs are in a Kafka whose data is not in this directory", remedy)
    if path := foreign_history(settings.data):
        raise BadInput("--history", f"it would remove {path}, which no fleet has written", "Move that away")


def _confirm_history(jobs: Sequence[JobState] | None, count: int, is_confirmed: bool) -> None:
    if job := next((job for job in jobs or () if not job.ended), None):
        remedy = f"End it, which publishes its work: convoy cancel {job.job_id}"
        raise BadInput("--history", f"job {job.job_id} is open", remedy)
    if not is_confirmed and jobs != ():
        what = "all jobs" if jobs is None else counted(count, "job")
        typer.confirm(f"Erase {what}, with drafts and unpublished work, for good?", abort=True, err=True)
