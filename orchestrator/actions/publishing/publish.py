"""Publishes a workspace outside of any job."""

import os
from dataclasses import dataclass
from typing import Self

from codeconvoy.orchestrator.actions.applying.settled import check_settled
from codeconvoy.orchestrator.actions.publishing.own_rounds import run_task
from codeconvoy.orchestrator.actions.pull_requests.wishes import await_report
from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.job_file.pull_request_checks import presentation_problems
from codeconvoy.orchestrator.views.titles import describe_link
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import PullLinked
from codeconvoy.schemas.job_spec import TASK_SECONDS, PullRequestSpec
from codeconvoy.schemas.pull_request.presentation import without_published
from codeconvoy.schemas.tasks import CheckWork, PublishWork
from codeconvoy.workers.checks.runs.failures import quote_failure
from codeconvoy.workers.coding.programs.personal.git_hooks import refuse_push_hook
from codeconvoy.workers.result.ledger import ResultLedger


@dataclass(frozen=True, slots=True)
class PublishOutcome:
    phrase: str = ""
    """Where the result is, or why it is not published."""
    has_failed: bool = False

    @classmethod
    def failure(cls, reason: str) -> Self:
        return cls(f"not published: {reason}", has_failed=True)


async def known_pull_request(fleet: Fleet, job: JobState) -> PullRequestSpec | None:
    """Return the settings of a job's pull request, also if that was opened after the job."""
    if job.spec is None:
        return None
    if job.spec.pull_request is not None:
        return without_published(job.spec.pull_request, job)
    view = await fleet.workspaces().view(job.spec.workspace)
    link = view.published.pull_request if view and view.published else None
    return link.settings if link and link.commit else None


async def publish_work_of(
    fleet: Fleet, job: JobState, pull_request: PullRequestSpec | None
) -> PublishOutcome:
    """Publish the work of a job that has ended.

    Raises:
        BadInput: the job is still running, or has changed nothing.
        Unavailable: no git worker has answered in time.
    """
    if not job.ended or job.spec is None:
        raise BadInput("job", f"{job.job_id} is {job.status}", "It is published when it ends")
    if job.imported is None or not job.change:
        raise BadInput("job", f"{job.job_id} has changed nothing", "`convoy jobs` lists the others")
    if pull_request and (problem := next(presentation_problems(pull_request), None)):
        raise problem
    if pull_request and (view := await fleet.workspaces().view(job.spec.workspace)):
        refuse_push_hook(job.spec.repository, os.environ)
        ledger = ResultLedger(view, await fleet.workspaces().changes(view.name))
        check_settled(ledger, job.job_id[:SHORT_ID], [job])
    group = job.spec.group.name if job.spec.group else ""
    outcome = await publish(fleet, job.spec.workspace, job.change, pull_request, group=group)
    if pull_request:  # its record and its group know only what is on the logs of their jobs
        view = await fleet.workspaces().view(job.spec.workspace)
        link = view.published.pull_request if view and view.published else None
        if link and link.number:
            await write_fact(fleet, job.job_id, PullLinked(link=link))
            if group:  # a fleet on demand stops with the command, and the row's state would stay unknown
                await await_report(fleet, job.spec.workspace)
    return outcome


async def publish(
    fleet: Fleet,
    workspace: str,
    change: int,
    pull_request: PullRequestSpec | None = None,
    *,
    skips_ref: bool = False,
    group: str = "",
) -> PublishOutcome:
    """Have the git worker write a workspace's changes, at least up to number `change`, to its result branch.

    With `pull_request`, the branch is also pushed, and gets a pull request.

    Raises:
        Unavailable: no git worker has answered in time.
    """
    work = PublishWork(pull_request=pull_request, skips_ref=skips_ref)
    seconds = TASK_SECONDS if pull_request else 0  # a push and a rate limit take their time
    _, published = await run_task(fleet, workspace, work, change, seconds, group=group)
    if published.kind is AnswerKind.LANDED and await _check_head(fleet, workspace, pull_request):
        _, published = await run_task(fleet, workspace, work, change, seconds, group=group)
    if published.kind is not AnswerKind.LANDED:
        whole = published.refusal  # the answer's own reason may be cut
        reason = f"{whole.field}: {whole.reason}. {whole.remedy}" if whole else published.reason
        return PublishOutcome.failure(reason)
    view = await fleet.workspaces().view(workspace)
    if view is not None and view.published and view.published.awaits_update:
        return PublishOutcome.failure(f"the update of {view.base.branch} is unfinished: convoy update")
    if view is not None and view.base.gate is not None and view.published and view.published.change < change:
        output = quote_failure(view.gate.red_output)
        return PublishOutcome.failure(f"the latest changes have not passed the check\n{output}".strip())
    link = view.published.pull_request if pull_request and view and view.published else None
    if link is not None and link.problem:
        return PublishOutcome.failure(link.problem)
    pushed = f"; pull request: {describe_link(link)}" if link else ""
    if view:
        return PublishOutcome(f"published on {view.base.branch}{pushed}")
    return PublishOutcome()


async def _check_head(fleet: Fleet, workspace: str, pull_request: PullRequestSpec | None) -> bool:
    """Run the check if the gate keeps the head from the branch. Return whether that was needed."""
    view = await fleet.workspaces().view(workspace)
    if view is None or view.base.gate is None:
        return False
    if (view.gate.pushable if pull_request else view.publishable) in (None, view.changes):
        return False
    work = CheckWork(
        command=view.base.check, prepare=view.base.gate.prepare, is_fresh=view.base.gate.fresh_check
    )
    quiet = view.base.gate.quiet_seconds
    seconds = 2 * (quiet or view.base.gate.seconds)
    await run_task(fleet, workspace, work, view.changes, seconds, quiet_seconds=quiet)
    return True
