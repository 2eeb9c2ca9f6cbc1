"""`convoy audit`: checks the fleet's files, events, jobs and commits against the topic of proposals."""

import typer
from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeElapsedColumn
from rich.table import Table

from codeconvoy.orchestrator.admin.audit.audit import Sources, audit
from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.orchestrator.admin.pruning.completion import complete_interrupted
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, print_note, stderr, stdout
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet

SHOWN = 20
"""The number of differences that are listed."""


def audit_command(output: OutputOption = Output.TEXT) -> None:
    """Check that no work was lost.

    All files, events, jobs and commits are compared with the log of proposals. The fleet can keep running.

    The exit code is 0 if nothing differs, else 1.

    ```sh
    convoy audit
    convoy audit -o json | jq .differences
    ```
    """

    async def work(fleet: Fleet) -> Report:
        await complete_interrupted(fleet, print_note)
        columns = (TextColumn("{task.description}"), BarColumn(), TaskProgressColumn(), TimeElapsedColumn())
        with Progress(*columns, console=stderr(), transient=True, disable=not stderr().is_terminal) as bar:
            shown = bar.add_task("Reading the logs", total=None)
            return await audit(
                sources_of(fleet), lambda passed, total: bar.update(shown, completed=passed, total=total)
            )

    report = with_fleet(work)
    if output is Output.JSON:
        print_json(report.as_json())
    else:
        show(report)
    raise typer.Exit(0 if report.clean else 1)


def sources_of(fleet: Fleet) -> Sources:
    return Sources(
        bus=fleet.bus,
        codec=fleet.codec,
        topics=fleet.topics,
        store=fleet.store,
        workspaces=fleet.workspaces(),
        cache=fleet.cache,
    )


def show(report: Report) -> None:
    table = Table(box=None, show_header=False)
    events = ", ".join(f"{count} {name}" for name, count in sorted(report.events.items()))
    jobs = ", ".join(f"{count} {status}" for status, count in sorted(report.jobs.items()))
    repeated = f"; {report.repeated} were written again, and count once" if report.repeated else ""
    for name, value in (
        ("changes", f"{report.changes}, of {report.files} files; workspaces: {report.workspaces}"),
        ("events", f"{events or 'none'}{repeated}"),
        ("jobs", f"{jobs or 'none'}; {report.tasks} tasks, {report.answers} answers"),
        ("commits", str(report.commits)),
        ("projection", f"{report.fields} fields"),
        ("dead letters", str(report.dead_letters)),
        *((check.value, str(report.found[check])) for check in (Check.LOST, Check.DOUBLED, Check.ORDER)),
        # A job's summary lists as `altered` the work that an agent knew and removed, which is allowed.
        ("overwritten without a notice", str(report.found[Check.UNDONE])),
    ):
        table.add_row(name, value)
    console = stdout()
    console.print(table)
    if report.clean:
        console.print("Clean: nothing is lost, doubled or out of order.")
        return
    total = report.found.total()
    console.print(f"\n{total} differences:")
    for difference in report.kept[:SHOWN]:
        console.print(plain(f"  {difference.check}  {difference.where}: {difference.what}"), soft_wrap=True)
    if total > SHOWN:
        console.print(f"  … and {total - SHOWN} more; -o json lists the first {len(report.kept)}")
