"""Describes what a pull request waits for, in the words that every screen uses.

The status is built from the fleet's `PullRecord`. The forge is never asked.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

import msgspec

from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.wording import ago, counted
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.next_actor import PullActor, decide_next_actor
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.advice import AdvisedCommand, Audience
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.job_projection.protocol import Jobs

_COMMENTS_NAMED = 3
_STAGES = {
    PullStage.UNKNOWN: "state unknown",
    PullStage.CI: "waits for CI",
    PullStage.FIX: "waits for a fix",
    PullStage.CONFLICT: "waits for an update",
    PullStage.CHANGES_REQUESTED: "waits for requested changes",
    PullStage.REVIEW: "waits for a review",
    PullStage.MERGE: "waits for the merge",
    PullStage.PERSON: "needs you",
    PullStage.MERGED: "merged",
    PullStage.CLOSED: "closed",
}
_JOB_STATUSES = {
    PullOutcome.WAITING_FOR_CI: "waiting for CI",
    PullOutcome.GREEN: JobStatus.SUCCEEDED,
    PullOutcome.NEEDS_PERSON: "needs you",
    PullOutcome.MERGED: "merged",
    PullOutcome.CLOSED: "closed",
}


class PullStatus(msgspec.Struct, frozen=True, kw_only=True):
    url: str
    """The page of the pull request."""
    stage: PullStage
    """What it waits for, or how it has ended."""
    detail: str
    """The checks or the job that it waits for, or what a person has to do."""
    reported_at: int
    """The time at which the fleet has last seen a change; 0 if it has not looked yet."""
    ci: PullOutcome | None
    """The outcome so far, if CI is the last check."""
    note: str = ""
    """The parts that its last update has left out, such as a label that the forge has refused."""
    not_followed: tuple[str, ...] = ()
    """A line for each reason why comments have started no agent. It names them, and the remedy."""
    optional_failures: tuple[str, ...] = ()
    """The names of the red checks that are not required."""
    turn: PullActor | None = None
    """Who has to act next, unless it has ended or its state is unknown."""
    remarks: tuple[str, ...] = ()
    """What the person who merges should know, although the pull request does not wait for it."""
    place: int = 0
    """Its place among the accepted ones of its base, from 1; 0: none. All after the tenth have 11."""
    is_queued: bool = False
    """It is accepted, and waits for nothing but the merge queue."""
    is_without_ci: bool = False
    """No CI has run on it, so the local check decides. That needs `--merge`."""

    @property
    def further_lines(self) -> tuple[str, ...]:
        """The remarks, and the notes on comments that started no agent. They are not escaped."""
        return (*self.remarks, *self.not_followed)

    @property
    def lacks_ci(self) -> bool:
        """Whether CI is the last check, and the pull request is neither green nor merged."""
        return self.ci not in (None, PullOutcome.GREEN, PullOutcome.MERGED)

    @property
    def phrase(self) -> str:
        verdict = "CI is green; " if self.ci is PullOutcome.GREEN else ""
        if self.is_without_ci:
            verdict = "no CI has run; "
        return verdict + ": ".join(filter(None, (_STAGES[self.stage], self.detail)))

    def describe(self, now: int) -> str:
        """Return a text such as `waits for CI (reported 2 min ago)`. It is not escaped."""
        if self.reported_at:
            return f"{self.phrase} (reported {ago(self.reported_at, now)})"
        return self.phrase


def status_of(record: PullRecord, audience: Audience | None = None) -> PullStatus:
    """Return the status of a pull request, from the fleet's record of it.

    The commands that it advises are worded for `audience`, by default the user of this process.
    """
    audience = audience or current_audience()
    report = record.report
    outcome = PullOutcome.of(report) or PullOutcome.WAITING_FOR_CI
    return PullStatus(
        url=record.link.url,
        stage=report.stage,
        turn=decide_next_actor(record),
        detail=report.explain(audience),
        remarks=report.remarks,
        place=report.place,
        is_queued=report.is_queued,
        is_without_ci=report.is_without_ci,
        reported_at=report.at,
        optional_failures=report.optional_failures,
        ci=outcome if record.ci else None,
        note="" if report.stage.has_ended else record.link.note,
        not_followed=tuple(_not_followed(record, audience)),
    )


def _not_followed(record: PullRecord, audience: Audience) -> Iterator[str]:
    if (seen := record.report.seen) is None:
        return
    if seen.comments and record.upkeep is None:
        fix = audience.write(AdvisedCommand("pr fix", record.link.url))
        yield f"{_name_comments([comment.title for comment in seen.comments])}. Run: {fix}"
    if seen.ignored:
        trust = audience.write(AdvisedCommand("pr fix", record.link.url, "--trust LOGIN"))
        yield f"{_name_comments(seen.ignored)}. To trust an author: {trust}"
    if seen.remarks:
        yield f"{_name_comments(seen.remarks, 'for your information')}. For a change, ask with /convoy"
    yield from (f"could not read the {source}" for source in seen.skipped)


def _name_comments(titles: Sequence[str], label: str = "not followed") -> str:
    latest = first_names(list(dict.fromkeys(reversed(titles))), _COMMENTS_NAMED)
    return f"{counted(len(titles), 'comment')} {label} ({latest})"


def asks_for_ci(job: JobState) -> bool:
    return bool(job.spec and job.spec.pull_request and job.spec.pull_request.ci)


def status_with_ci(job: JobState, record: PullRecord | None = None) -> str:
    """Return a job's status for people, taking the CI of its pull request into account.

    If CI is the last check, a job that has succeeded is shown as `succeeded` only once `record` is green.
    Otherwise it has the pull request's outcome, such as `waiting for CI`, or `pushed` without a record.
    """
    if job.status is not JobStatus.SUCCEEDED:
        return job.status
    is_part = record is not None and any(part.job_id == job.job_id for part in record.jobs)
    if record and is_part and (outcome := status_of(record).ci):
        return _JOB_STATUSES[outcome]
    link = job.published.pull_request if job.published else None
    if asks_for_ci(job) and link is not None and link.commit:
        return "pushed"
    return job.status


def has_merged(record: PullRecord | None, jobs: Iterable[JobState]) -> bool:
    """Return whether a pull request was merged, and had all work of these jobs by then.

    This is false if one of the jobs is open, or has ended after the last successful push.
    """
    if record is None or record.report.stage is not PullStage.MERGED:
        return False
    pushes = (job.ended_at for job in record.jobs if job.link and not job.link.problem)
    last_push = max(pushes, default=0)
    return all(job.ended and job.updated_at <= last_push for job in jobs)


async def read_job_pulls(projection: Jobs, jobs: Iterable[JobState]) -> Mapping[str, PullRecord]:
    """Return the pull requests of the workspaces of ended jobs, by the job's id."""
    workspaces = {job.job_id: job.spec.workspace for job in jobs if job.spec and job.imported and job.ended}
    records: Mapping[str, PullRecord] = {}
    with suppress(Unavailable):  # without its record, no job with CI is shown as a success
        records = await projection.pull_requests(set(workspaces.values()))
    opened = {name: record for name, record in records.items() if record.link.number}
    return {job_id: opened[name] for job_id, name in workspaces.items() if name in opened}


async def read_group_pulls(projection: Jobs, group: JobGroup) -> Mapping[str, PullRecord]:
    """Return the records of the pull requests of a group's targets, by URL.

    A new pull request is left out until its record has a URL.
    """
    records = await projection.pull_requests({pull.workspace for pull in group.pulls})
    return {record.link.url: record for record in records.values() if record.link.url}


def ended_urls(pulls: Mapping[str, PullRecord]) -> set[str]:
    return {url for url, record in pulls.items() if record.report.stage.has_ended}
