"""`convoy conflicts`: lists, shows and resolves conflicts that wait for a person."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Annotated, Any

import typer

from codeconvoy.orchestrator.actions.by_hand.resolutions import Choice
from codeconvoy.orchestrator.actions.by_hand.resolve import Resolved, resolve
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    not_empty,
    print_json,
    print_line,
    print_table,
    stdout,
    when,
)
from codeconvoy.orchestrator.ui.cli.connecting import read_fleet, terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.terminal.patches import HUNK_STYLES
from codeconvoy.orchestrator.views.needs_person.conflict_sides import (
    LoadedConflict,
    Side,
    deleted_by,
    load_conflict,
    purpose_of,
    side_diffs,
)
from codeconvoy.orchestrator.views.needs_person.conflicts import OpenConflict, find_conflict, open_conflicts
from codeconvoy.orchestrator.views.titles import first_line
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import merge_files
from codeconvoy.workers.merge.three_way import Clash

ConflictArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="CONFLICT",
        help="A file, or the first characters of a task's id. Default: the only open one.",
        callback=not_empty("CONFLICT", "`convoy conflicts list` shows files and tasks"),
    ),
]
OnlyIn = Annotated[
    str | None, typer.Option("-w", "--workspace", metavar="NAME", help="Look only in this workspace.")
]
FILES_SHOWN = 3


def list_conflicts(output: OutputOption = Output.TEXT) -> None:
    """List the conflicts that wait for a person.

    ```sh
    convoy conflicts list
    ```
    """
    conflicts = read_fleet(open_conflicts)
    if output is Output.JSON:
        print_json([conflict_json(conflict) for conflict in conflicts])
        return
    if not conflicts:
        stdout().print("No conflict waits for a person.")
        return
    rows = [
        (
            conflict.shown_id,
            conflict.workspace,
            plain(files_of(conflict)),
            when(conflict.deadline) if conflict.deadline else "-",
            plain(first_line(conflict.reason)),
        )
        for conflict in conflicts
    ]
    print_table(("task", "workspace", "file", "until", "reason"), rows)


def files_of(conflict: OpenConflict) -> str:
    if conflict.path or not conflict.job_id:
        return conflict.path or "a commit"
    return first_names(conflict.files, FILES_SHOWN)


def conflict_json(conflict: OpenConflict) -> dict[str, Any]:
    names = ("workspace", "job_id", "task_id", "round", "path", "files", "deadline", "reason")
    return {name: getattr(conflict, name) for name in names}


def show(
    conflict: ConflictArgument = None, output: OutputOption = Output.TEXT, workspace: OnlyIn = None
) -> None:
    """Show a conflict: what both sides have changed.

    ```sh
    convoy conflicts show src/app.py
    ```
    """

    opened = with_fleet(lambda fleet: _load(fleet, conflict, workspace), writes=True)
    clashes = opened.merged.clashes
    if output is Output.JSON:
        files = [
            {"path": clash.path, "reason": clash.reason, "diffs": dict(side_diffs(clash))}
            for clash in clashes
        ]
        print_json(conflict_json(opened.conflict) | {"summary": opened.proposed.summary, "files": files})
        return
    console = stdout()
    proposed = opened.proposed
    console.print(plain(f"task {opened.conflict.task_id} in {opened.conflict.workspace}"))
    console.print(plain(f"theirs: {proposed.role} ({proposed.agent_id}): {purpose_of(opened)}"))
    console.print(f"ours: the workspace after change {opened.sides.now.number}")
    if opened.conflict.failed_resolution is not None:
        console.print(plain(f"The last resolution has failed the check: {opened.conflict.reason}"))
    if not clashes:
        console.print("Nothing clashes any more: `convoy conflicts resolve --take theirs` merges it.")
    for clash in clashes:
        console.print(plain(f"\n{clash.path}: {clash.reason}"))
        if side := deleted_by(opened, clash):
            console.print(f"{side} deleted or renamed it: --take {side} leaves it so")
        for side, lines in side_diffs(clash):
            console.print(f"--- {side}")
            for line in lines:
                console.print(plain(line), style=HUNK_STYLES.get(line[:1], ""))


def resolve_conflict(
    conflict: ConflictArgument = None,
    side: Annotated[
        Side | None,
        typer.Option(
            "--take",
            help="Which side wins on lines that both have changed: ours (the workspace) or theirs.",
        ),
    ] = None,
    content: Annotated[Path | None, typer.Option("--file", help="Use the content of this file.")] = None,
    merge_tool: Annotated[
        str,
        typer.Option(
            help="Run this command for each file, with the files BASE, LOCAL, REMOTE and MERGED in its "
            "environment; take MERGED if it exits with 0."
        ),
    ] = "",
    workspace: OnlyIn = None,
    force: Annotated[bool, typer.Option("--force", help="Accept a result that doesn't parse.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Resolve a conflict.

    The exit code is 0 if your resolution is accepted, else 1.

    ```sh
    convoy conflicts resolve src/app.py --take theirs
    convoy conflicts resolve src/app.py --merge-tool 'vim -d "$LOCAL" "$MERGED" "$REMOTE"'
    ```
    """
    if sum((side is not None, content is not None, bool(merge_tool))) != 1:
        raise BadInput(
            "resolve", "exactly one resolution is needed", "Give one of --take, --file or --merge-tool"
        )

    async def work(fleet: Fleet) -> Resolved:
        opened = await _load(fleet, conflict, workspace)
        resolution = side or (_file_choice(opened, content) if content else _tool_choice(opened, merge_tool))
        job = await fleet.jobs().job(opened.conflict.job_id) if opened.conflict.job_id else None
        resolved = await resolve(fleet, opened, resolution, force=force)
        if job is not None and resolved.is_accepted:
            await terminal_control().resume(job)
        return resolved

    resolved = with_fleet(work, writes=True)
    answer = resolved.answer
    published = resolved.published
    if output is Output.JSON:
        values = {"answer": answer.kind, "change": answer.change, "reason": answer.reason}
        print_json(values | {"published": published})
    else:
        more = f": {answer.reason}" if answer.reason else f": the workspace is at change {answer.change}"
        publication = f", {published}" if published else ""
        print_line(f"{answer.kind}{more}{publication}")
    raise typer.Exit(0 if resolved.is_accepted else 1)


async def _load(fleet: Fleet, wanted: str | None, workspace: str | None) -> LoadedConflict:
    conflicts = [one for one in await open_conflicts(fleet) if workspace in (None, one.workspace)]
    return await load_conflict(fleet, find_conflict(conflicts, wanted))


def _file_choice(opened: LoadedConflict, file: Path) -> Choice:
    if len(opened.merged.clashes) > 1:
        names = ", ".join(clash.path for clash in opened.merged.clashes)
        raise BadInput("--file", f"several files clash: {names}", "Use --merge-tool or --take")
    try:
        content = file.read_bytes()
    except OSError as error:
        raise BadInput("--file", f"{file} can't be read: {error.strerror}", "Check the path") from error
    return lambda _: content


def _tool_choice(opened: LoadedConflict, command: str) -> Choice:
    def choice(clash: Clash) -> bytes:
        assert clash.sides is not None, "checked before anybody is asked"
        return run_merge_tool(clash.path, clash.sides, command, opened.last_texts.get(clash.path))

    return choice


def run_merge_tool(path: str, sides: Sides, command: str, last_text: bytes | None) -> bytes:
    """Run the user's merge tool on one conflicting file, and return the content that it leaves.

    The command gets the files BASE, LOCAL, REMOTE and MERGED in its environment. MERGED begins as
    `last_text`, the user's failed resolution, or else as git's merge.
    """
    local = sides.ours or b""
    remote = sides.theirs or b""
    contents = {
        "BASE": sides.base or b"",
        "LOCAL": local,
        "REMOTE": remote,
        "MERGED": last_text or merge_files(sides.base, local, remote, path).content,
    }
    with tempfile.TemporaryDirectory(prefix="convoy-resolve-") as directory:
        files = {name: Path(directory) / f"{name}-{Path(path).name}" for name in contents}
        for name, data in contents.items():
            files[name].write_bytes(data)
        environment = os.environ | {name: str(file) for name, file in files.items()}
        # The user's own command, in the user's own shell, as git runs it. It has the terminal.
        done = subprocess.run(command, shell=True, env=environment, check=False)
        if done.returncode != 0:
            raise BadInput(
                "--merge-tool", f"it ended with {describe_status(done.returncode)}", "Nothing was resolved"
            )
        return files["MERGED"].read_bytes()
