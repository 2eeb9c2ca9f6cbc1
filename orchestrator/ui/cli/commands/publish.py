"""`convoy publish`: publishes the work of a job that has ended without it."""

import typer

from codeconvoy.orchestrator.actions.publish import NOT_PUBLISHED, publish
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout, with_fleet
from codeconvoy.orchestrator.ui.cli.option_groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.pr_options import (
    PullRequestOptions,
)
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas.errors import BadInput


@with_option_groups
def publish_job(
    job: JobId = None, output: OutputOption = Output.TEXT, *, options: PullRequestOptions
) -> None:
    """Publish a job's work again, after a refused push or a deleted branch.

    If the job has a pull request, or with `--pr`, that is opened or updated, too.

    The exit code is 0 if the branch is up to date, else 1.

    ```sh
    convoy publish 5f0c
    ```
    """

    async def work(fleet: Fleet) -> str:
        found = await find_job(fleet.jobs(), job)
        if not found.ended or found.spec is None:
            raise BadInput("job", f"{found.job_id} is {found.status}", "It is published when it ends")
        if found.imported is None or not found.change:
            raise BadInput("job", f"{found.job_id} has changed nothing", "`convoy jobs` lists the others")
        return await publish(fleet, found.spec.workspace, found.change, options.over(found.spec.pull_request))

    published = with_fleet(work, writes=True)
    if output is Output.JSON:
        print_json({"published": published})
    else:
        stdout().print(plain(published), soft_wrap=True)
    if published.startswith(NOT_PUBLISHED):
        raise typer.Exit(1)
