"""`convoy publish`: publishes the work of a job that has ended without it."""

from dataclasses import asdict
from typing import cast

import typer

from codeconvoy.orchestrator.actions.publish import NOT_PUBLISHED, known_pull_request, publish_work_of
from codeconvoy.orchestrator.client.options import JobOptions, pull_request_of
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout, with_fleet
from codeconvoy.orchestrator.ui.cli.option_groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.pr_options import PullRequestOptions
from codeconvoy.orchestrator.views.lookup import find_job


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
        state = await find_job(fleet.jobs(), job)
        known = await known_pull_request(fleet, state)
        return await publish_work_of(fleet, state, pull_request_of(known, cast(JobOptions, asdict(options))))

    published = with_fleet(work, writes=True)
    if output is Output.JSON:
        print_json({"published": published})
    else:
        stdout().print(plain(published), soft_wrap=True)
    if published.startswith(NOT_PUBLISHED):
        raise typer.Exit(1)
