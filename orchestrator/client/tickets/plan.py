"""Checks the repositories of `convoy tickets`, and makes the job of an issue."""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal
from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.actions.tickets.dependencies import split_name
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.options import pull_request_of
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.job_spec import GroupSpec, HumanSpec, IssueLink, JobSpec, PullRequestSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.ticket_records import TicketIssue
from codeconvoy.workers.forge.base_branch import fetch_base
from codeconvoy.workers.forge.connect import require_host
from codeconvoy.workers.forge.gh_settings import clone_prefix
from codeconvoy.workers.forge.hosts import ForgeHost, forges_with_token
from codeconvoy.workers.git.remote.remotes import without_login
from codeconvoy.workers.git.source import open_source

_OWNER_AND_NAME = re.compile(r"\w[\w.-]*(?:/[\w.-]+)+", re.ASCII)


@dataclass(frozen=True, slots=True)
class TicketPlan:
    """What all tickets of one `convoy tickets` share: owner, group, and a job template per repository."""

    owner: str
    group: GroupSpec
    host: ForgeHost
    previews: Mapping[str, Preview]
    """A job with placeholders for its issue and goal, by the repository's name in lower case."""

    @property
    def merging(self) -> list[str]:
        """The repositories whose tickets have `--merge`."""
        return [name for name, preview in self.previews.items() if (ci := ci_of(preview.spec)) and ci.merge]

    def wanted_specs(self, group: JobGroup) -> dict[str, JobSpec]:
        """Return the job template for each ticket whose repository this command polls, by target."""
        repositories = {job.target: split_name(job.issue.name)[0] for job in group.members if job.issue}
        return {
            target: self.previews[name].spec for target, name in repositories.items() if name in self.previews
        }

    def job_of(self, issue: TicketIssue, goal: IssueGoal) -> JobSpec:
        """Return the job for a labelled issue: the repository's template, with the issue as its goal.

        The name of its workspace is derived from the issue and the label event.
        """
        repository, number = split_name(issue.name)
        spec = self.previews[repository].submitted
        assert spec.pull_request is not None, "each ticket gets one"
        digest = ids.derived("ticket", self.owner, self.group.name, self.host.url, issue.name, issue.event)
        return replace(
            spec,
            goal=goal.text,
            goals=(goal.text,),
            attachments=goal.files,
            ticket=str(number),
            issue=issue,
            workspace=f"{self.group.name}-{number}-{digest[:8]}",
            pull_request=replace(spec.pull_request, closes=(IssueLink(issue=number),)),
        )


def plan_intake(
    control: JobControl,
    repositories: Sequence[str],
    group: GroupSpec,
    options: JobOptions,
    *,
    is_dry_run: bool,
) -> TicketPlan:
    """Check each repository of `convoy tickets` at startup, and return the job templates for its tickets.

    Raise `BadInput` now for a repository in which every ticket would fail.
    """
    owner = options.get("owner") or current_owner()
    urls = [_url_of(repository) for repository in repositories]
    host = None
    previews = {}
    for url, argument in zip(urls, repositories, strict=True):
        try:
            host = host or require_host(url, os.environ)
            if (name := host.name_of(url)) is None:
                raise BadInput("REPOSITORY", f"it is not on {host.url}", "Run one command for each forge")
            spec = replace(_job_on(url, str(name).lower(), control, options), owner=owner, group=group)
            previews[str(name).lower()] = control.preview(spec, is_dry_run=is_dry_run)
        except BadInput as error:
            raise BadInput(without_login(argument), error.reason, error.remedy) from error
    assert host is not None, "the command requires a repository"
    return TicketPlan(owner, group, host, previews)


def _job_on(url: str, name: str, control: JobControl, options: JobOptions) -> JobSpec:
    wanted = pull_request_of(PullRequestSpec(), options)
    assert wanted is not None, "it was given"
    base = fetch_base(open_source(url, "HEAD", control.settings.cache), wanted, os.environ, follows_user=True)
    agents = options.get("agent") or ()
    return JobSpec(
        repository=url,
        ref=base.ref,
        goals=("Resolve the issue",),
        ticket="1",
        issue=TicketIssue(name=f"{name}#1", event=1),
        agent=(agents,) if isinstance(agents, str) else tuple(agents),
        model=options.get("model") or "",
        effort=options.get("effort") or "",
        pull_request=base.wanted,
        human=HumanSpec(wait_for_answers=False),  # an answer may take days, and must not hold a place
    )


def _url_of(repository: str) -> str:
    if ":" in repository:
        return repository
    if not _OWNER_AND_NAME.fullmatch(repository):
        raise BadInput(
            "REPOSITORY", f"{repository!r} is neither OWNER/NAME nor a URL", "For example: acme/shop"
        )
    forges = forges_with_token(os.environ)
    if len(forges) > 1:
        raise BadInput("REPOSITORY", f"{repository!r} may be on {' or '.join(forges)}", "Give its URL")
    prefix = f"{forges[0]}/" if forges else clone_prefix(os.environ)
    return f"{prefix}{repository.removesuffix('.git')}.git"
