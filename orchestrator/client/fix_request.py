"""Builds the request of `convoy pr fix`, and reads its progress from the record of the pull request."""

import re
import uuid
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.publishing.publish import publish_work_of
from codeconvoy.orchestrator.actions.pull_requests.fixes import find_workspace, read_work
from codeconvoy.orchestrator.actions.pull_requests.wishes import current_records
from codeconvoy.orchestrator.fleet.client_records import user_name, write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.hosting.local.reservations import OnNote
from codeconvoy.orchestrator.views.groups.row_names import resolve_row
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import JobStatus, PullLinked
from codeconvoy.schemas.job_spec import CiSpec
from codeconvoy.schemas.parts.pull_records import DEFAULT_UPKEEP_USD, PullRequestState, PullStage, Upkeep
from codeconvoy.schemas.pull_request.record import PullRecord

NO_MONEY = -1.0
"""A budget that pays for no job, while replies are still sent. 0 would mean no limit."""
_JOB_ID = re.compile(r"(?!\d{1,7}$)[0-9a-f]{4}[0-9a-f-]*")
"""A short number is never taken for a job's id, since a mistyped one would pay for another pull request."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FixOptions:
    """The options of `convoy pr fix`, except for its budget."""

    is_lasting: bool
    rounds: int
    interval_seconds: float
    trust: tuple[str, ...]
    allow_ci_changes: bool
    checks: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class FixRequest:
    """One `convoy pr fix`: the upkeep that it asks of the fleet, and the pull request's latest record."""

    upkeep: Upkeep
    record: PullRecord
    replied_before: frozenset[str] = frozenset()

    @property
    def state(self) -> PullRequestState:
        stage = self.record.report.stage
        return PullRequestState(stage.value) if stage.has_ended else PullRequestState.OPEN

    @property
    def ending(self) -> str | None:
        """How the request has ended: empty if all is done, or else the reason why work is left.

        It is None while the fleet still works on the request.
        """
        record = self.record
        report = record.report
        if report.stage.has_ended:
            return ""
        if self.upkeep.id in report.memory.served:
            return report.memory.served[self.upkeep.id]
        if self.upkeep not in record.open_upkeeps:
            return "it was cancelled"
        if record.upkeep == self.upkeep:
            return report.stopped or None
        # A later request applies. If that one lasts, this one is never taken up.
        is_replaced = record.upkeep is not None and record.upkeep.is_lasting
        is_idle = report.stage not in (PullStage.UNKNOWN, PullStage.FIX, PullStage.CONFLICT)
        if is_replaced and is_idle and not self.upkeep.is_lasting:
            return report.stopped
        return None

    def check_forge(self) -> None:
        """Raise if the git worker has reported that the forge refuses access, or does not answer.

        With `--watch`, a forge that does not answer is waited for, and raises nothing.
        """
        report = self.record.report
        if report.is_refused:
            raise BadInput("PR", report.detail, "The fleet's git worker needs that access")
        if self.record.is_reported and report.stage is PullStage.UNKNOWN and not self.upkeep.is_lasting:
            raise Unavailable("forge", report.detail, "Run the command again later, or add --watch")

    @property
    def replies(self) -> int:
        return len(set(self.record.report.memory.replied) - self.replied_before)

    @property
    def has_failed(self) -> bool:
        if self.ending or self.record.report.unsent:
            return True
        if self.upkeep.is_lasting or self.state is not PullRequestState.OPEN:
            return False  # each failure has its reply, and people have gone on from there
        return any(job.status is not JobStatus.SUCCEEDED for job in self.record.jobs_of(self.upkeep))

    @property
    def left_usd(self) -> float:
        """The dollars left of the request's budget, or `NO_MONEY`. The request must have a budget."""
        if self.record.has_run_out(self.upkeep):
            return NO_MONEY
        return self.upkeep.usd - self.record.spent_on(self.upkeep)


async def workspace_of_pull(fleet: Fleet, wanted: str | None) -> str:
    """Return the workspace of a pull request, by its number, its URL, or the id of one of its jobs."""
    wanted = wanted and await resolve_row(fleet.jobs(), wanted)
    if wanted is None or not _JOB_ID.fullmatch(wanted):
        return await find_workspace(fleet, wanted)
    job = await find_job(fleet.jobs(), wanted)
    view = await fleet.workspaces().view(job.spec.workspace) if job.spec and job.imported else None
    link = view.published.pull_request if view and view.published else None
    if view is None or link is None or not link.number:
        raise BadInput("PR", f"job {wanted} has no pull request", f"Open one: convoy publish {wanted} --pr")
    return view.name


async def prepare_request(
    fleet: Fleet, workspace: str, options: FixOptions, usd: float | None, on_note: OnNote
) -> FixRequest:
    """Build the request of `convoy pr fix` for a workspace's pull request. The caller writes it to Kafka.

    If the last push to the pull request has failed, push again first.
    """
    work = await read_work(fleet, workspace)
    record = (await current_records(fleet, [workspace])).get(workspace)
    latest = next((job for job in reversed(work.jobs) if job.ended and job.imported and job.change), None)
    if latest is not None and (record is None or not record.link.number):  # an earlier release has opened it
        await write_fact(fleet, latest.job_id, PullLinked(link=work.link))
    has_failed = work.link.problem or (record is not None and record.link.problem)
    may_push = record is None or not (record.running or record.report.stage.has_ended)
    if latest is not None and has_failed and may_push:
        wanted = replace(work.link.settings, allow_ci_changes=options.allow_ci_changes)
        if (outcome := await publish_work_of(fleet, latest, wanted)).has_failed:
            on_note(outcome.phrase)
    record = (await current_records(fleet, [workspace])).get(workspace)
    if record is None or not record.link.number:
        raise BadInput("PR", f"no job that has ended has pushed to {work.link.url}", "See `convoy jobs`")
    if usd is None:
        usd = work.spec.budget.usd or (DEFAULT_UPKEEP_USD if options.is_lasting else 0.0)
    upkeep = Upkeep(
        id=uuid.uuid4().hex,
        by=user_name(),
        is_lasting=options.is_lasting,
        usd=usd,
        rounds=options.rounds,
        trust=options.trust,
        allow_ci_changes=options.allow_ci_changes,
        interval_seconds=options.interval_seconds,
        ci=replace(record.ci or CiSpec(), checks=options.checks) if options.checks else None,
    )
    return FixRequest(upkeep, record, frozenset(record.report.memory.replied))
