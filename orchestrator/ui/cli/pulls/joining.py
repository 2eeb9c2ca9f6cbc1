"""Asks at a terminal before new goals join an open pull request."""

import typer
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.joining import last_open_pull
from codeconvoy.orchestrator.actions.pull_requests.wishes import await_report, request_report
from codeconvoy.orchestrator.client.placement import place_job
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.schemas.job_spec import JobSpec


def ask_before_joining(spec: JobSpec) -> JobSpec:
    """Ask the user whether a new job should add its goals to an open pull request.

    Return `spec` with the answer in `pull_request.joins`. Nothing is asked if there is no such pull request,
    or if the job names its workspace or branch.
    """
    wanted = spec.pull_request
    if wanted is None or not wanted.joins or spec.workspace or spec.branch:
        return spec
    control = terminal_control()
    if spec.group or spec.purpose.is_continuation or not control.may_have_jobs:
        return spec
    placed = place_job(spec, control.settings, lambda _: None)  # the submission prints the notes
    owner = spec.owner or control.settings.owner or current_owner()
    url = with_fleet(lambda fleet: _joined_url(fleet, placed, owner), writes=True)
    if not url:
        return spec
    question = plain(f"{url} is open. Add these goals to it, instead of opening another pull request?")
    return replace(spec, pull_request=replace(wanted, joins=typer.confirm(question, err=True)))


async def _joined_url(fleet: Fleet, spec: JobSpec, owner: str) -> str:
    """Return the page of the pull request that a job would join; empty if there is none."""
    if (record := await last_open_pull(fleet, spec, owner)) is None:
        return ""
    if await request_report(fleet, record):  # it may have been merged while the fleet was stopped
        print_note(f"Looking at {record.link.url}")
        await await_report(fleet, record.workspace)
        record = (await fleet.jobs().pull_requests([record.workspace])).get(record.workspace, record)
    report = record.last_report
    if report.stage.has_ended or (report.seen and report.seen.has_approval):
        return ""
    return record.link.url
