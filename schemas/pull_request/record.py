"""The record of a pull request. Like that of a group, it follows from the logs of its jobs."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.job.branch.publication import has_failed_to_publish
from codeconvoy.schemas.job.life_cycle.outcome import is_all_work_stopped
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.job.stopped_work import Obstacles, find_obstacles
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import Budget, CiSpec, JobSpec, SentFeedback
from codeconvoy.schemas.parts.group_records import StartCause
from codeconvoy.schemas.parts.pull_records import (
    DEFAULT_UPKEEP_USD,
    CiOutcome,
    PullReport,
    PullStage,
    Retest,
    RetestOutcome,
    Upkeep,
)
from codeconvoy.schemas.parts.queue_records import MergeWish, QueuedHead
from codeconvoy.schemas.pull_request.ci_verdict import CHECK_KEY
from codeconvoy.schemas.results import PullRequestLink

REASON_CHARS = 500
_STOPPED = (JobStatus.CANCELLED, JobStatus.BUDGET_EXHAUSTED, JobStatus.TIMED_OUT)


class PullJob(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A summary of one job, with the fields that the decisions about its pull request need.

    The index of jobs stores this summary, also after the job is archived.
    """

    job_id: str
    workspace: str
    submitted_at: int = 0
    ended_at: int = 0
    status: JobStatus = JobStatus.RUNNING
    reason: str = ""
    has_begun: bool = True
    """False if it has ended before it could work, as during an outage. It then costs no round."""
    usd: float = 0.0
    link: PullRequestLink | None = None
    own_upkeep: Upkeep | None = None
    """The upkeep that its submission has asked for."""
    serves: str = ""
    """The id of the upkeep for which the fleet has started it."""
    cause: tuple[str, ...] = ()
    is_update: bool = False
    retry_of: str = ""
    feedback: tuple[SentFeedback, ...] = ()
    weakens_tests: bool = False
    is_unpublished: bool = False
    """It could not write the branch, so no link tells that its work is missing."""
    notes: PullNotes = PullNotes()
    budget: Budget = Budget()
    used: Amounts = Amounts()
    keeps_upkeep: bool = False
    """A user has stopped only its goals, for example to take them over, and has not cancelled the job."""
    is_plain_merge: bool = False
    """It is an update that has ended without calling an agent, so it costs no round."""
    obstacles: Obstacles = Obstacles()
    labelled_by: str = ""
    has_question: bool = False
    has_check: bool = False

    @property
    def is_stopped(self) -> bool:
        return self.status in _STOPPED

    @property
    def fixes_only_checks(self) -> bool:
        return bool(self.serves and self.feedback) and all(
            sent.key.startswith(CHECK_KEY) for sent in self.feedback
        )

    @property
    def stage(self) -> PullStage:
        """The stage of the pull request while this job runs."""
        return PullStage.CONFLICT if self.cause else PullStage.FIX

    @property
    def detail(self) -> str:
        working = f"job {self.job_id[:8]} is working on it"
        if sent := next((sent for sent in self.feedback if sent.missing_log), None):
            return f"{working}, without the log of the {sent.title}: {sent.missing_log}"
        return working

    @property
    def needs_polls(self) -> bool:
        has_number = self.link is not None and self.link.number > 0
        return (has_number or bool(self.notes.upkeeps)) and not self.notes.is_over


def pull_job_of(job: JobState) -> PullJob | None:
    """Return the summary of a job for its pull request's record; None if the job has no pull request."""
    spec = job.spec
    link = job.pull.link or job.membership.pull_request
    if spec is None or not (spec.pull_request or link):
        return None
    if job.imported is None and not spec.purpose.is_upkeep:
        return None  # its workspace may not be chosen yet
    running = PullJob(
        job_id=job.job_id,
        workspace=spec.workspace,
        submitted_at=job.submitted_at,
        own_upkeep=None if job.is_cancel_requested else _upkeep_of(job, spec),
        serves=spec.retry.upkeep,
        cause=spec.retry.cause,
        is_update=spec.purpose.is_update,
        retry_of=spec.retry.job,
        feedback=spec.pull_request.feedback if spec.pull_request else (),
        notes=job.pull,
        budget=spec.renewed_budget,
        labelled_by=spec.issue.labelled_by if spec.issue else "",
        has_check=bool(spec.check or spec.setup),
    )
    if not job.ended:
        return running
    if link is None and job.published is not None:
        link = job.published.pull_request
    return msgspec.structs.replace(
        running,
        ended_at=job.updated_at,
        status=job.status,
        reason=job.reason[:REASON_CHARS],
        has_begun=job.imported is not None and (bool(job.units) or spec.purpose.is_update),
        usd=job.ledger.total.usd,
        used=job.ledger.total,
        keeps_upkeep=is_all_work_stopped(job) and not job.is_cancel_requested,
        link=link,
        weakens_tests=any(state.weakened_tests for state in job.tasks.values()),
        is_unpublished=has_failed_to_publish(job),
        is_plain_merge=spec.purpose.is_update and not _has_called_agent(job),
        obstacles=find_obstacles(job),
        has_question=any(state.open_question for state in job.tasks.values()),
    )


def _has_called_agent(job: JobState) -> bool:
    has_author = any(kind_of(state.task.work).is_authored for state in job.tasks.values())
    return has_author or job.ledger.total.tokens > 0


def _upkeep_of(job: JobState, spec: JobSpec) -> Upkeep | None:
    """Return the upkeep that a job asks for.

    A follow-up renews no limit, and revives none that has ended. It gets one only for a new pull request,
    or if a user has changed or retried its group.
    """
    link = job.published.pull_request if job.published else None
    is_first = link is not None and link.jobs == (job.job_id,)
    is_renewed = spec.purpose.is_resumption or job.membership.cause not in (None, StartCause.UPDATE)
    wanted = spec.pull_request
    if wanted is None or (ci := wanted.ci or job.pull.merge_switch) is None:
        return None
    if wanted.ci and spec.purpose.is_follow_up and not (is_first or is_renewed):
        return None
    own_usd = job.ledger.total.usd if job.ended else 0.0
    return Upkeep(
        id=job.job_id,
        by=spec.owner,
        usd=spec.budget.usd or own_usd + DEFAULT_UPKEEP_USD,
        rounds=ci.rounds,
        trust=ci.trust,
        allow_ci_changes=wanted.allow_ci_changes,
        ci=ci,
    )


@dataclass(frozen=True, slots=True)
class PullDialogue:
    """The facts from a pull request's jobs that are needed to interpret people's comments on it."""

    old_comments: Mapping[str, int] | None
    has_failed: bool = False
    """An agent's last turn has not succeeded."""
    asked_about: frozenset[str] = frozenset()
    """The keys of the feedback to which that agent has replied with a question."""

    def is_old(self, kind: str, comment_id: int) -> bool:
        return self.old_comments is None or comment_id <= self.old_comments.get(kind, -1)


@dataclass(frozen=True)
class PullRecord:
    """The jobs of a workspace with a pull request, the oldest first. There is at least one."""

    jobs: Sequence[PullJob]

    @property
    def workspace(self) -> str:
        return self.jobs[0].workspace

    @cached_property
    def link(self) -> PullRequestLink:
        """The latest pushed commit, with the pull request's settings and number; 0 while there is none."""
        by_time = sorted(self.jobs, key=lambda job: max(job.ended_at, job.notes.linked_at))
        return next((job.link for job in reversed(by_time) if job.link), PullRequestLink())

    @property
    def labelled_by(self) -> str:
        """The user who has labelled the issue that this pull request resolves; empty if there is none."""
        return next((job.labelled_by for job in self.jobs if job.labelled_by), "")

    @property
    def dialogue(self) -> PullDialogue:
        last = next((job for job in reversed(self.jobs) if not job.is_plain_merge), self.jobs[-1])
        return PullDialogue(
            old_comments=self.last_report.memory.old_comments if self.last_report.number else {},
            has_failed=last.status.ended and last.status is not JobStatus.SUCCEEDED,
            asked_about=frozenset(sent.key for sent in last.feedback if last.has_question),
        )

    def with_base(self, base: str) -> PullRecord:
        """Return the record with the base that the forge names. It changes when a stack is merged."""
        if base in ("", self.link.settings.base):
            return self
        replace = msgspec.structs.replace
        link = replace(self.link, settings=replace(self.link.settings, base=base))
        return PullRecord([replace(job, link=link) if job.link is self.link else job for job in self.jobs])

    @property
    def is_unfinished(self) -> bool:
        """Whether the pull request lacks work that was asked for, because a job has not finished it.

        A failed fix of CI checks that has pushed nothing does not count: CI's verdict decides then.
        """
        if self._has_failed_comment:  # a later merge or fix of checks succeeds without that work
            return True
        before = PullRecord(
            [job for job in self.jobs if not (job.fixes_only_checks and job.link and job.link.is_draft)]
        ).link
        return self.link.is_draft and (before.is_draft or before.commit != self.link.commit)

    @property
    def last_unfinished_id(self) -> str:
        """The latest job that has pushed unfinished work, which makes the pull request a draft."""
        return next((job.job_id for job in reversed(self.jobs) if job.link and job.link.is_draft), "")

    @property
    def _has_failed_comment(self) -> bool:
        """Whether the last work that a person has asked for is a comment's fix that has not succeeded."""
        asked = (job for job in reversed(self.jobs) if not (job.is_update or job.fixes_only_checks))
        last = next(asked, None)
        return last is not None and bool(last.feedback) and last.status is not JobStatus.SUCCEEDED

    @property
    def to_retry(self) -> PullJob:
        """The job to retry: the latest that has neither succeeded nor been retried, or else the last one."""
        retried = {job.retry_of for job in self.jobs}
        jobs = (job for job in reversed(self.jobs) if job.has_begun and job.job_id not in retried)
        return next((job for job in jobs if job.status is not JobStatus.SUCCEEDED), self.jobs[-1])

    @property
    def unpublished(self) -> PullJob | None:
        """A job that could not write the branch, unless a later one has."""
        last = next((job for job in reversed(self.jobs) if job.link or job.is_unpublished), None)
        return last if last and last.is_unpublished else None

    @property
    def unfinished_merge(self) -> PullJob | None:
        """The job that merged the base and pushed without succeeding, so that goals may be missing.

        None if a later job has succeeded, since that job has carried the missing goals.
        """
        unfinished = None
        pushed = ""
        for job in self.jobs:
            if job.link is None:
                continue
            if job.status is JobStatus.SUCCEEDED:
                unfinished = None
            elif job.is_update and job.link.commit != pushed:
                unfinished = job
            pushed = job.link.commit
        return unfinished

    @property
    def weakening_fix(self) -> PullJob | None:
        """The latest fix or merge that has weakened tests, if CI is the last check."""
        fixes = (job for job in reversed(self.jobs) if job.feedback or job.serves)
        return next((job for job in fixes if job.weakens_tests and self.ci), None)

    @property
    def running(self) -> PullJob | None:
        return next((job for job in self.jobs if not job.status.ended), None)

    @cached_property
    def revision(self) -> str:
        """A hash that changes with each job, push and request. A report on an older one is outdated."""
        parts = [
            (job.job_id, job.status.ended, job.notes.linked_at, job.notes.upkeeps, job.notes.ended_upkeeps)
            for job in self.jobs
        ]
        switches = [job.notes.merge_switch for job in self.jobs if job.notes.merge_switch]
        return ids.sha256(msgspec.json.encode([*parts, *switches]))[:16]

    @cached_property
    def last_report(self) -> PullReport:
        reports = (job.notes.report for job in self.jobs if job.notes.report)
        return max(reports, key=lambda report: report.number, default=PullReport())

    @property
    def is_reported(self) -> bool:
        """Whether the last report is about the present jobs, pushes and requests."""
        return self.last_report.revision == self.revision

    @property
    def report(self) -> PullReport:
        """The report that screens show: the last one, or a placeholder if a job or a push has outdated it."""
        last = self.last_report
        if self.is_reported or last.stage is PullStage.MERGED:
            return last
        if job := self.running:
            return PullReport(stage=job.stage, detail=job.detail, at=job.submitted_at, memory=last.memory)
        if last.stage.has_ended and not any(job.needs_polls for job in self.jobs):
            return last  # it was written after the request that outdates it, and no other report follows
        return PullReport(detail="the fleet has not looked at this version yet", memory=last.memory)

    @cached_property
    def _asked(self) -> Sequence[Upkeep]:
        return [one for job in self.jobs for one in (job.own_upkeep, *job.notes.upkeeps) if one]

    @cached_property
    def open_upkeeps(self) -> Sequence[Upkeep]:
        """The open requests that the fleet look after the pull request, the oldest first.

        A request also ends if a user cancels one of the jobs that were started for it.
        """
        ended = set(self.last_report.memory.served)
        ended.update(one for job in self.jobs for one in job.notes.ended_upkeeps)
        ended.update(
            job.serves for job in self.jobs if job.status is JobStatus.CANCELLED and not job.keeps_upkeep
        )
        return [upkeep for upkeep in self._asked if upkeep.id not in ended]

    @property
    def upkeep(self) -> Upkeep | None:
        """The latest open request that the fleet look after the pull request. Its limits apply."""
        return self.open_upkeeps[-1] if self.open_upkeeps else None

    @cached_property
    def ci(self) -> CiSpec | None:
        """The settings of `--ci`, such as the required checks; None if nobody has asked to wait for CI."""
        ci = next((upkeep.ci for upkeep in reversed(self._asked) if upkeep.ci), self.link.settings.ci)
        if ci is None:
            return None
        switch = next((job.notes.merge_switch for job in reversed(self.jobs) if job.notes.merge_switch), ci)
        merges = switch.merge and not self._is_cancelled
        return msgspec.structs.replace(ci, merge=merges, merge_method=switch.merge_method)

    @property
    def merge_method(self) -> str:
        return self.ci.merge_method if self.ci else ""

    @property
    def _is_cancelled(self) -> bool:
        """Whether a user has ended the submitter's request. A later `pr fix` must not revive `--merge`."""
        own = next((job.own_upkeep for job in reversed(self.jobs) if job.own_upkeep), None)
        return own is not None and any(own.id in job.notes.ended_upkeeps for job in self.jobs)

    @property
    def is_stopped(self) -> bool:
        """Whether a user has ended the fleet's work on the pull request, and nobody has asked for more."""
        return self._is_cancelled and self.upkeep is None

    @property
    def retest(self) -> Retest | None:
        """The latest local check of the pull request merged with its base. The first job stores it."""
        return self.jobs[0].notes.retest

    @property
    def follows_base(self) -> bool:
        """Whether the pull request is in the merge queue of its base, and so is retested if that moves.

        It is during a lasting upkeep, if the forge requires the retest, and while the retest's status is
        pending, even after the upkeep has ended.
        """
        report = self.last_report
        if report.seen and report.seen.requires_retest:
            return True
        if report.memory.status and report.memory.status.outcome is CiOutcome.RUNNING:
            return True
        return any(upkeep.is_lasting for upkeep in self.open_upkeeps)

    @cached_property
    def merges(self) -> bool:
        """Whether the pull request has `--merge`, and the fleet still looks after it."""
        return self.ci is not None and self.ci.merge and any(one.is_lasting for one in self.open_upkeeps)

    def open_wish(self, now: int) -> MergeWish | None:
        """Return the `convoy pr merge` that waits for the pull request, if any. The first job stores it."""
        wish = self.jobs[0].notes.merge_wish
        return wish if wish and now < wish.until and wish.base == self.link.settings.base else None

    @cached_property
    def forge_repository(self) -> str:
        """The address of its repository's pull requests, which is the same for SSH and HTTPS clones."""
        return self.link.url.rpartition("/")[0].lower()

    @property
    def first_commit(self) -> str:
        return next((job.link.commit for job in self.jobs if job.link and job.link.commit), "")

    @cached_property
    def plain_merges(self) -> frozenset[str]:
        """The pushed commits that only merge the base, without any agent's edit since the push before."""
        plain = set()
        pushed = ""
        has_edits = False
        for job in self.jobs:
            if job.has_begun and not job.is_plain_merge:
                has_edits = True
            if job.link is None:
                continue
            if job.link.commit != pushed and not has_edits:
                plain.add(job.link.commit)
            pushed = job.link.commit
            if job.status is JobStatus.SUCCEEDED and not job.link.problem:  # others may leave edits behind
                has_edits = False
        return frozenset(plain)

    def with_retest(self, retest: Retest) -> PullRecord:
        first, *later = self.jobs
        return PullRecord([msgspec.structs.replace(first, notes=first.notes.updated(retest=retest)), *later])

    def retest_of(self, head: str, base: str, ahead: tuple[QueuedHead, ...] = ()) -> Retest | None:
        return self.retest if self.retest and self.retest.is_for(head, base, ahead) else None

    def next_retest(self, head: str, base: str, now: int, ahead: tuple[QueuedHead, ...] = ()) -> Retest:
        last = self.retest or Retest(head="", base="")
        delays_green = last.head != head or last.outcome is RetestOutcome.FAILED
        return Retest(
            head=head, base=base, number=last.number + 1, asked_at=now, delays_green=delays_green, ahead=ahead
        )

    def has_retitled(self, job: PullJob) -> bool:
        """Return whether a job has changed the title."""
        earlier = PullRecord(self.jobs[: self.jobs.index(job)]).link
        return job.link is not None and job.link.title != earlier.title

    def jobs_of(self, upkeep: Upkeep) -> list[PullJob]:
        """Return the jobs that the fleet has started for an upkeep of the pull request."""
        return [job for job in self.jobs if job.serves == upkeep.id]

    def rounds_of(self, upkeep: Upkeep) -> int:
        return len([job for job in self.jobs_of(upkeep) if job.has_begun and not job.is_plain_merge])

    def spent_on(self, upkeep: Upkeep) -> float:
        return sum(job.usd for job in self.jobs if upkeep.id in (job.serves, job.job_id))

    def used_by(self, upkeep: Upkeep) -> Budget:
        """Return the tokens and the seconds that the jobs of an upkeep have used, up to the budget's caps."""
        caps = self.jobs[-1].budget
        used = sum((job.used for job in self.jobs if upkeep.id in (job.serves, job.job_id)), Amounts())
        return Budget(
            tokens=min(caps.tokens, used.tokens), seconds=min(caps.seconds, math.ceil(used.ms / 1000))
        )

    def with_rest(self, upkeep: Upkeep, spec: JobSpec) -> JobSpec:
        """Return `spec` as the next job of an upkeep, with the tokens and seconds that are left for it."""
        replace = msgspec.structs.replace
        caps = self.jobs[-1].budget
        used = self.used_by(upkeep)
        rest = replace(spec.budget, tokens=caps.tokens - used.tokens, seconds=caps.seconds - used.seconds)
        return replace(spec, budget=rest, retry=replace(spec.retry, upkeep=upkeep.id, deducted=used))

    def has_run_out(self, upkeep: Upkeep) -> bool:
        """Return whether an upkeep has used up its dollars, tokens or seconds.

        That also holds once one of its jobs has stopped at the budget: the rest would pay for no other job.
        """
        if any(job.status is JobStatus.BUDGET_EXHAUSTED for job in self.jobs_of(upkeep)):
            return True
        caps = self.jobs[-1].budget
        used = self.used_by(upkeep)
        if 0 < caps.tokens <= used.tokens or 0 < caps.seconds <= used.seconds:
            return True
        return bool(upkeep.usd) and self.spent_on(upkeep) >= upkeep.usd

    @cached_property
    def attempts(self) -> Mapping[str, PullJob]:
        """For each comment or failed check, by its key: the job that has worked on it, or its last retry."""
        attempts: dict[str, PullJob] = {}
        for job in self.jobs:
            for sent in job.feedback if job.has_begun else ():
                # `convoy tell` copies the feedback to later jobs, which are about something else.
                if sent.key not in attempts or attempts[sent.key].job_id == job.retry_of:
                    attempts[sent.key] = job
        return attempts

    @property
    def handled(self) -> list[str]:
        """The keys of the comments and failed checks whose job has ended without being stopped."""
        return [key for key, job in self.attempts.items() if job.status.ended and not job.is_stopped]

    @cached_property
    def tried_without_log(self) -> Mapping[str, SentFeedback]:
        """The failed checks that an agent has tried to fix without their log in this upkeep, by title."""
        jobs = self.jobs_of(self.upkeep) if self.upkeep else self.jobs
        without_log = (sent for job in jobs for sent in job.feedback if sent.missing_log)
        return {sent.title: sent for sent in without_log if sent.key in self.handled}

    def receivers_of(self, report: PullReport) -> list[PullJob]:
        """Return the jobs to whose logs a report is written: the first, and those submitted with `--ci`.

        The report on a merged or closed pull request goes to all jobs, since each one keeps the polls going.
        """
        first, *later = self.jobs
        return [first, *(job for job in later if job.own_upkeep or report.stage.has_ended)]
