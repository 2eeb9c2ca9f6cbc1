"""Asks at a terminal before new goals join an open pull request."""

from functools import partial

import typer
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.wishes import await_report, request_report
from codeconvoy.orchestrator.client.placement import place_job
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import print_note, terminal_control, with_fleet
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.git.source import open_source, ref_name
from codeconvoy.workers.result.identity import read_followed, repository_name
from codeconvoy.workers.runtime.projection.workspace_index import place_of


def ask_before_joining(spec: JobSpec) -> JobSpec:
    """Return a job with the user's choice, if its goals would join a pull request that it does not name."""
    wanted = spec.pull_request
    if wanted is None or not wanted.joins or spec.workspace or spec.branch:
        return spec
    control = terminal_control()
    if spec.group or spec.purpose.is_continuation or not control.may_have_jobs:
        return spec
    placed = place_job(spec, control.settings, lambda _: None)  # the submission prints the notes
    url = with_fleet(partial(_joined_url, spec=placed), writes=True)
    if not url:
        return spec
    question = plain(f"{url} is open. Add these goals to it, instead of opening another pull request?")
    return replace(spec, pull_request=replace(wanted, joins=typer.confirm(question, err=True)))


async def _joined_url(fleet: Fleet, spec: JobSpec) -> str:
    """Return the page of the pull request that a job would join; empty if there is none."""
    if (record := await _last_pull(fleet, spec)) is None:
        return ""
    if await request_report(fleet, record):  # it may have been merged while the fleet was stopped
        print_note(f"Looking at {record.link.url}")
        await await_report(fleet, record.workspace)
        record = (await fleet.jobs().pull_requests([record.workspace])).get(record.workspace, record)
    report = record.last_report
    if report.stage.has_ended or (report.seen and report.seen.has_approval):
        return ""
    return record.link.url


async def _last_pull(fleet: Fleet, spec: JobSpec) -> PullRecord | None:
    """Return the open pull request of the owner's last workspace for a job's ref."""
    owner = spec.owner or fleet.settings.owner or current_owner()
    workspaces = fleet.workspaces()
    repository = repository_name(spec.repository)
    for record in (await fleet.jobs().open_pull_requests()).values():
        view = await read_followed(workspaces, record.workspace)
        if view is None or view.base.owner != owner or not record.link.number:
            continue
        if repository_name(view.base.repository, view.base.identity) != repository:
            continue
        first, number = place_of(view.name)
        later = await workspaces.view(f"{first}-{number + 1}")
        if later is not None and later.base.owner == owner:
            continue
        if view.base.ref == ref_name(open_source(spec.repository, spec.ref, fleet.cache), spec.ref):
            return record
    return None
