"""`convoy publish`: writes a job's changes to its result branch again, as after a refused push."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.publishing.publish import PublishOutcome
from codeconvoy.orchestrator.client.group_results import publish_named, publish_targets
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.cli.arguments import JobId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, print_line
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.ui.cli.groups.names import find_group
from codeconvoy.orchestrator.ui.cli.options.groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.options.job_flags import JobFlags
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.options.table import OPTIONS, JobOptions

_FLAGS = JobFlags("pr", *(name for name, option in OPTIONS.items() if option.part == "pull_request"))


@with_option_groups
def publish_job(
    job: JobId = None, output: OutputOption = Output.TEXT, *, given: Annotated[JobOptions, _FLAGS]
) -> None:
    """Publish a job's work again, after a refused push or a deleted branch.

    If the job has a pull request, or you pass `--pr`, the pull request is opened or updated, too. With a
    group's name, each target is published unless it is clean, dropped, merged or closed.

    The exit code is 0 if each branch is up to date, else 1.

    ```sh
    convoy publish 5f0c
    convoy publish httpx --allow-ci-changes
    ```
    """

    async def work(fleet: Fleet) -> list[PublishOutcome]:
        if group := await find_group(fleet.jobs(), job):
            return await _publish_group(fleet, group, given, output)
        published = await publish_named(fleet, job, given)
        if output is Output.JSON:
            print_json({"published": published.phrase})
        else:
            print_line(published.phrase)
        return [published]

    if any(published.has_failed for published in with_fleet(work, writes=True)):
        raise typer.Exit(1)


async def _publish_group(
    fleet: Fleet, group: JobGroup, options: JobOptions, output: Output
) -> list[PublishOutcome]:
    outcomes = []
    targets = []
    async for row, published in publish_targets(fleet, group, options):
        outcomes.append(published)
        targets.append({"target": row.target, "name": row.name, "published": published.phrase})
        if output is Output.TEXT:
            print_line(f"{row.name}: {published.phrase}")
    if output is Output.JSON:
        print_json({"group": group.spec.name, "targets": targets})
    return outcomes
