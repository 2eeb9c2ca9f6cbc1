"""The real polls and decisions, between a model of a forge and a model of the fleet, on a virtual clock."""

import asyncio
import math
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from itertools import count

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.observing import ServerTips
from codeconvoy.orchestrator.actions.pull_requests.replies import FixOutcome
from codeconvoy.orchestrator.upkeep.pull_requests.polls import HostPolls
from codeconvoy.schemas.job.branch.pull_notes import with_fact, with_verdict
from codeconvoy.schemas.job_facts import JobStatus, PullReported, UpkeepEnded
from codeconvoy.schemas.job_spec import CiSpec, PullRequestSpec, SentFeedback
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.parts.pull_records import (
    CiEvidence,
    CiOutcome,
    PullRequestState,
    RetestOutcome,
    ReviewState,
    Upkeep,
)
from codeconvoy.schemas.pull_request.polling import MIN_SECONDS, REQUESTS_PER_LOOK
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.forge.protocol import (
    NO_LOG,
    CheckOutput,
    CommentKind,
    ForgeCheck,
    ForgeComment,
    PullRequest,
    Reviews,
)

TESTS = CiSpec(checks=("tests",))


class KilledError(Exception):
    """The git worker dies."""


@dataclass
class ModelPull:
    """A pull request: what is true on its forge, and the jobs on the log. It is also its own `Forge`."""

    world: PullWorld
    name: str
    jobs: list = field(default_factory=list)
    head: str = ""
    base: str = "base"
    base_name: str = "main"
    fork_point: str = ""
    look_seconds: float = MIN_SECONDS
    requests_per_minute: float = math.inf
    is_blocked: bool | None = False
    lacks_base: bool = False
    conflicts: bool = False
    must_be_current: bool = False
    state: PullRequestState = PullRequestState.OPEN
    is_draft: bool = True
    review: ReviewState = ReviewState.AWAITED
    objectors: tuple = ()
    asked_again: list = field(default_factory=list)
    invited: list = field(default_factory=list)
    required: tuple = ()
    unreadable: tuple = ()
    may_repeat: bool = False
    log: str = "1 failed"
    runs: dict = field(default_factory=dict)
    recent: list = field(default_factory=list)
    notes: list = field(default_factory=list)
    told: list = field(default_factory=list)
    budgets: list = field(default_factory=list)
    reports: list = field(default_factory=list)
    local_check: RetestOutcome = RetestOutcome.NO_CHECK
    """The outcome with which each retest begins."""
    retests: list = field(default_factory=list)
    statuses: list = field(default_factory=list)
    number: int = 1
    paths: frozenset = frozenset()
    approvals: tuple = ()
    writers: tuple = ("ann",)
    forge_queue: object = None
    runs_ci_despite_conflict: bool = True
    labels: tuple = ()
    issue_hold: str = ""
    shows_conflict: bool | None = False
    ci_evidence: CiEvidence = CiEvidence.NONE
    _record: PullRecord | None = None

    @property
    def record(self):
        if self._record is None or self._record.jobs != self.jobs:  # it caches what it has derived
            self._record = PullRecord([*self.jobs])
        return self._record

    @property
    def outcome(self):
        return PullOutcome.of(self.record.report)

    @property
    def replies(self):
        return [note.body for note in self.notes if note.author == "bot"]

    def push(self):
        self.head = f"{next(self.world.ids):012}"

    def ci(self, commit=None, workflow="", **outcomes):
        commit = commit or self.head
        for name, outcome in outcomes.items():
            run = ForgeCheck(
                name,
                commit,
                "",
                "",
                outcome=CiOutcome(outcome),
                attempt=str(next(self.world.ids)),
                workflow=workflow,
            )
            self.runs.setdefault(commit, {})[name] = run

    def comment(self, author, body="/convoy Rename it"):
        self.notes.append(ForgeComment(CommentKind.CONVERSATION, next(self.world.ids), author, body, ""))

    def add_job(self, **fields):
        job_id = f"job-{next(self.world.ids)}"
        self.jobs.append(PullJob(job_id=job_id, workspace=self.name, submitted_at=self.world.now, **fields))

    def end_job(self, *, pushes=True, problem="", status=JobStatus.SUCCEEDED, usd=1.0, **fields):
        job = self.jobs[-1]
        assert not job.status.ended, "no job is running"
        if pushes:
            self.push()
        if pushes and job.cause:
            self.lacks_base = False
            self.conflicts = False
        link = PullRequestLink(
            number=self.number,
            commit=self.head,
            settings=PullRequestSpec(base="main"),
            problem=problem,
            is_draft=status is not JobStatus.SUCCEEDED,
        )
        self.jobs[-1] = replace(job, status=status, usd=usd, link=link, ended_at=self.world.now, **fields)

    def note(self, fact, index=-1):
        job = self.jobs[index]
        self.jobs[index] = replace(job, notes=with_fact(job.notes, fact, self.world.now))

    def end_retest(self, outcome, cause=""):
        ended = replace(self.record.retest, outcome=RetestOutcome(outcome), cause=cause)
        self.jobs[0] = replace(self.jobs[0], notes=with_verdict(self.jobs[0].notes, ended))

    async def set_status(self, pull, status):
        self.statuses.append(status)
        self.ci(status.commit, **{STATUS_NAME: status.outcome})
        self.world.after_effect()

    async def pull_request(self, number):
        self.world.requests += 1
        version = f"{len(self.notes)} {self.review}"
        pull = PullRequest(
            number,
            "",
            self.state,
            "",
            "",
            self.is_draft,
            "bot",
            self.head,
            needs_update=self.conflicts,
            version=version,
            base=self.base_name,
            is_blocked=self.is_blocked,
            labels=self.labels,
            has_conflict=self.shows_conflict,
        )
        return self.world.answer((self.name, "pull"), pull)

    async def checks(self, pull, skipped):
        self.world.requests += REQUESTS_PER_LOOK - 1  # the forges' own tests hold a look to this number
        skipped += self.unreadable
        return await self.base_checks("", pull.commit)

    async def branch_tip(self, name):
        self.world.requests += 1
        return (await self.world.tips(self.record)).base

    async def pull_versions(self):
        self.world.requests += 1
        pulls = self.world.pulls.values()
        return {pull.number: f"{len(pull.notes)} {pull.review} {pull.state} {pull.labels}" for pull in pulls}

    async def recent_pull_requests(self):
        return self.recent

    async def base_checks(self, base, commit):
        return self.world.answer((self.name, commit), [*self.runs.get(commit, {}).values()])

    async def required_checks(self, base, checks, skipped):
        return self.required

    async def reviews(self, pull):
        is_approved = self.review is ReviewState.APPROVED
        lacks_approvals = not self.review.allows_merge
        return Reviews(
            self.review, is_approved, self.objectors, self.approvals, self.objectors, lacks_approvals
        )

    async def describe_block(self, pull):
        return "blocked by required_signatures"

    async def merge_queue(self, pull):
        return self.forge_queue

    async def add_reviewer(self, pull, name):
        self.invited.append(name)
        return name in self.writers

    async def request_review_again(self, pull, login):
        self.asked_again.append(login)
        self.objectors = tuple(other for other in self.objectors if other != login)

    async def comments(self, pull, skipped):
        return self.world.answer((self.name, "comments"), [*self.notes])

    async def own_login(self):
        return "bot"

    async def can_write(self, login):
        return login in self.writers

    async def hunk_of(self, comment):
        return ""

    async def output_of(self, check):
        return CheckOutput(self.log[-100:], self.log) if self.log else NO_LOG

    async def check_access(self, base):
        self.world.answer((self.name, "access"), None)

    async def repeat(self, checks):
        if not self.may_repeat:
            return []
        for check in checks:
            self.ci(check.commit, **{check.name: "running"})
        return checks

    async def reply(self, pull, to, body):
        self.comment("bot", body)
        self.world.after_effect()

    async def demands_base(self, pull):
        return self.must_be_current

    async def check_merge(self, pull, method):
        pass

    async def merge(self, pull, method):
        self.state = PullRequestState.MERGED

    async def close(self, pull):
        self.state = PullRequestState.CLOSED

    async def set_draft(self, pull, *, is_draft):
        self.is_draft = is_draft
        self.world.after_effect()


class PullWorld:
    """A `PolledFleet`. A subclass makes its answers late, and kills its worker."""

    meetings = ""
    """The functions that each pull request shares with the base that it has merged."""

    def __init__(self):
        self.now = 1_000_000_000
        self.ids = count(1)
        self.pulls = {}
        self.requests = 0
        self.error = None
        self.allows_merge = True
        self.restart()

    def restart(self):
        self.polls = HostPolls(self, lambda: self.now, PATTERN_REDACTOR)

    def open(self, ci=TESTS, **limits):
        pull = ModelPull(self, f"w{len(self.pulls)}", is_draft=ci is not None, number=len(self.pulls) + 1)
        pull.add_job()
        pull.end_job(own_upkeep=Upkeep(id=pull.jobs[0].job_id, ci=ci, **limits) if ci else None)
        self.pulls[pull.name] = pull
        return pull

    def wait(self, seconds=60, step=60):
        asyncio.run(self.pass_time(seconds, step))

    async def pass_time(self, seconds, step):
        for _ in range(seconds // step):
            self.now += 1000 * step
            with suppress(KilledError):
                await self.polls.poll(await self.open_records())

    def answer(self, subject, truth):
        if self.error is not None:
            raise self.error
        return truth

    def after_effect(self):
        pass

    async def open_records(self):
        return [pull.record for pull in self.pulls.values() if any(job.needs_polls for job in pull.jobs)]

    async def current(self, workspace):
        return self.pulls[workspace].record

    @asynccontextmanager
    async def forge_of(self, record):
        yield self.pulls[record.workspace]

    async def write(self, record, report):
        pull = self.pulls[record.workspace]
        pull.reports.append(report)
        for job in record.receivers_of(report):
            pull.note(PullReported(report=report), record.jobs.index(job))
            self.after_effect()

    async def tips(self, record, look=None):
        pull = self.pulls[record.workspace]
        return ServerTips(
            pull.head,
            pull.base,
            pull.lacks_base or pull.conflicts,
            pull.conflicts,
            pull.fork_point,
            pull.paths,
        )

    async def can_merge(self, record, base, heads):
        return True

    async def meetings_since(self, record, earlier, head, base):
        return self.meetings

    async def diff_since(self, record, earlier, head, base):
        return f"+edits from {earlier} to {head}"

    async def ask_retest(self, record, retest, priority):
        pull = self.pulls[record.workspace]
        pull.retests.append((retest.base, priority))
        pull.jobs[:] = pull.record.with_retest(replace(retest, outcome=pull.local_check)).jobs
        return pull.record.retest

    async def stop(self, record):
        pull = self.pulls[record.workspace]
        pull.note(UpkeepEnded(upkeeps=tuple(upkeep.id for upkeep in record.open_upkeeps)))
        if record.running:
            pull.end_job(pushes=False, status=JobStatus.CANCELLED)

    async def find_ci_evidence(self, forge, record, base):
        return forge.ci_evidence

    async def read_issue_hold(self, forge, record):
        return forge.issue_hold

    async def has_runner(self, workspace):
        return False

    async def outcomes_of(self, fix):
        return {"author": FixOutcome("Done.")}

    async def start_fix(self, record, items, usd):
        self.pulls[record.workspace].told += items
        sent = tuple(
            SentFeedback(
                key=item.key,
                task_id="author",
                title=item.title,
                missing_log=item.missing_log,
                objector=item.objector,
            )
            for item in items
        )
        self._start(record, usd, feedback=sent)

    async def start_update(self, record, cause, usd):
        self._start(record, usd, cause=cause, is_update=True)

    def _start(self, record, usd, **fields):
        pull = self.pulls[record.workspace]
        pull.budgets.append(usd)
        pull.add_job(serves=record.upkeep.id, **fields)
        self.after_effect()
