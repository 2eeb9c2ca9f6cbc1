"""`convoy rebuild`: rebuilds the projection from the logs."""

import typer
from rich.progress import Progress

from codeconvoy.orchestrator.admin.operations.rebuild import Rebuilt, length, rebuild
from codeconvoy.orchestrator.admin.pruning.completion import complete_interrupted
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, print_note, stderr, stdout
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet

NAMED = 3
"""The number of differing fields that are named; `-o json` has more."""


def rebuild_projection(output: OutputOption = Output.TEXT) -> None:
    """Rebuild the state in Redis from the logs.

    The new state is compared with the present one, and replaces it. The fleet can keep running.

    The exit code is 1 if the two differed.

    ```sh
    convoy rebuild
    ```
    """

    async def work(fleet: Fleet) -> list[Rebuilt]:
        await complete_interrupted(fleet, print_note)
        with Progress(console=stderr(), transient=True, disable=not stderr().is_terminal) as bar:
            task = bar.add_task("Folding the logs", total=await length(fleet))
            return list(await rebuild(fleet, lambda passed: bar.advance(task, passed)))

    partitions = with_fleet(work)
    differing = [partition for partition in partitions if partition.differences]
    if output is Output.JSON:
        print_json({"equal": not differing, "partitions": partitions})
    else:
        _show(partitions, differing)
    if differing:
        raise typer.Exit(1)


def _show(partitions: list[Rebuilt], differing: list[Rebuilt]) -> None:
    console = stdout()
    compared = sum(partition.compared for partition in partitions)
    console.print(f"Rebuilt {len(partitions)} partitions from the log; {compared} had a live state.")
    for rebuilt in differing:
        names = ", ".join(plain(name) for name in rebuilt.fields[:NAMED])
        where = f"{rebuilt.projection}/{rebuilt.partition}"
        console.print(f"{where}: {rebuilt.differences} fields differed, such as {names}", soft_wrap=True)
    if not differing:
        console.print("All live state was equal, byte for byte.")
