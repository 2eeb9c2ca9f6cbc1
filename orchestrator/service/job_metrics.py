"""Prometheus metrics of jobs, from the states that the orchestrator has stored. No job id or path is a label.

One process folds a partition of the jobs log, and it alone exposes the jobs of that partition. So a sum over
all processes is right, however many orchestrators there are.
"""

from collections import Counter as Count
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from itertools import product
from typing import override

from prometheus_client import CollectorRegistry, Counter, Histogram, Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from codeconvoy.orchestrator.service.owner_metrics import OwnerMetrics
from codeconvoy.orchestrator.views.jobs.plan import has_plan
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO, used_share
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.life_cycle.preflight import is_preflight
from codeconvoy.schemas.job.life_cycle.submission_replies import was_refused
from codeconvoy.schemas.job.planning.width import width_of
from codeconvoy.schemas.job.state import (
    MERGE_ROLE,
    RUNNER_ROLE,
    SERVICE_ROLES,
    JobState,
    Tally,
    TaskState,
    TaskStatus,
    merge_role,
)
from codeconvoy.schemas.job.work_kinds import queue_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.paid_turns import TurnCosts, TurnReason
from codeconvoy.schemas.parts.reports import INCOMPLETE
from codeconvoy.schemas.queues import queue_name, split_queue
from codeconvoy.schemas.results import Checked, Reviewed, Tested
from codeconvoy.workers.runtime.engine.fold_consumer import Changes, Observer

JOB_BUCKETS = (10, 30, 60, 120, 300, 600, 1_800, 3_600, 7_200, 14_400, 28_800, 86_400)
"""The bounds of the histogram of durations, in seconds."""
WAIT_BUCKETS = (1, 2, 5, 10, 20, 30, 60, 120, 180, 300, 450, 600, 900, 1_200, 1_800, *JOB_BUCKETS[-5:])
"""The bounds of the histogram of changes' waits, in seconds."""
NEARLY = 0.9
"""A budget of which this share is used is nearly used up."""
_FOR_WORKERS = (TaskStatus.DISPATCHED, TaskStatus.MERGING)
_ENDS = [status for status in JobStatus if status.ended]
_PROPOSALS = (*(kind for kind in AnswerKind if kind is not AnswerKind.CLOSED), "merged", "unchanged")


@dataclass(frozen=True, slots=True)
class _OpenJob:
    """The figures of a job that has not ended."""

    status: JobStatus
    tasks: Mapping[tuple[str, TaskStatus], int]
    """The open tasks, by the queue that they wait on."""
    merging: Mapping[str, int]
    """Tasks whose proposal is being merged, with the time of the proposal."""
    queued: Mapping[str, int]
    """Tasks whose change waits for the gate, with the time at which that wait began."""
    budget_used: float
    pool: str = ""
    problems: int = 0
    """The latest count of a campaign's finder."""
    owner: str = ""
    paused_until: int = 0
    width: int = 0
    """The agents that `parallel` and the budget allow for the job's plan; 0 if it has no plan."""

    @property
    def dispatched_agents(self) -> int:
        return sum(
            number
            for (queue, status), number in self.tasks.items()
            if status is TaskStatus.DISPATCHED and split_queue(queue)[0] not in SERVICE_ROLES
        )


class JobMetrics(Collector, Observer[JobState]):
    """The metrics of the jobs in this process's partitions: the `Observer` of the orchestrator."""

    def __init__(self, registry: CollectorRegistry, now: Callable[[], int]) -> None:
        """`now` returns milliseconds since the epoch."""

        def counter(name: str, text: str, **labels: tuple[str, ...]) -> Counter:
            """Create a counter with all its series at zero, since `increase` ignores the first value."""
            metric = Counter(f"convoy_{name}", text, list(labels), registry=registry)
            for values in product(*labels.values()) if labels else ():
                metric.labels(*values)
            return metric

        self._now = now
        self._open: dict[int, dict[str, _OpenJob]] = {}
        """The open jobs by partition and id. The scraping thread reads it, so no value is mutated."""
        self._task_labels: tuple[tuple[str, TaskStatus], ...] = ()
        """The labels of the open tasks in earlier scrapes. Their series fall to zero instead of ending."""
        self._seconds = Histogram(
            "convoy_job_seconds",
            "Seconds from a job's submission to its end, when its branch is published, by how it ended",
            ["status"],
            registry=registry,
            buckets=JOB_BUCKETS,
        )
        for status in _ENDS:
            self._seconds.labels(status)
        self._waits = Histogram(
            "convoy_change_wait_seconds",
            "Seconds from the end of a change's agent to its landing through a gate, by pool",
            ["pool"],
            registry=registry,
            buckets=WAIT_BUCKETS,
        )
        self._pools: frozenset[str] = frozenset()
        """The pools whose waits are exposed. The scraping thread reads the set, so it is not mutated."""
        self._expose_pool("")
        self._tasks = counter("tasks", "Tasks that have ended, by role and outcome", role=(), outcome=())
        self._roles: set[str] = set()
        """The roles whose outcomes are exposed."""
        self._proposals = counter("proposals", "Proposals, by outcome", outcome=_PROPOSALS)
        text = "Proposals that edited files which had changed since their snapshot"
        self._conflicts = counter("conflicts", text)
        text = "Attempts to resolve a conflict, by strategy and outcome"
        outcomes: tuple[str, ...] = ("resolved", "failed")
        self._resolutions = counter("conflict_resolutions", text, strategy=tuple(Strategy), outcome=outcomes)
        text = "Files that had changed after the author of a proposal had read them"
        self._stale_reads = counter("stale_reads", text)
        self._reviews = counter("reviews", "Reviews that counted", outcome=("approved", "rejected"))
        outcomes = ("passed", "regressed", "failed", "not_executed")
        self._tests = counter("test_runs", "Runs of tests that agents wrote, by outcome", outcome=outcomes)
        outcomes = ("passed", "failed", "not_executed")
        self._checks = counter("checks", "Runs of jobs' own checks, by outcome", outcome=outcomes)
        self._rejections = counter("gate_rejections", "Proposals that a gate has sent back")
        self._turns = counter("turns", "Turns of coding agents, by reason", reason=tuple(TurnReason))
        text = "Dollars that turns of coding agents have cost, by reason"
        self._turn_cost = counter("turn_cost_usd", text, reason=tuple(TurnReason))
        text = "Dollars of that cost that were paid because a cache expired while the fleet waited"
        self._cache_cost = counter("expired_cache_cost_usd", text, reason=tuple(TurnReason))
        self._owners = OwnerMetrics()
        registry.register(self)

    # The observer -------------------------------------------------------------------------------

    @override
    async def stored(self, changes: Changes[JobState]) -> None:
        for partition, jobs in changes.items():
            known = self._open.setdefault(partition, {})
            for job_id, (before, after) in jobs.items():
                if before is not None:
                    self._count(before, after)
                if after.spec is None or after.ended or after.is_queued:
                    known.pop(job_id, None)
                else:
                    known[job_id] = self._follow(known.get(job_id), before, after)

    @override
    def revoked(self, partition: int) -> None:
        self._open.pop(partition, None)

    def waiting_jobs(self, roles: Collection[str], at: int) -> Mapping[str, list[str]]:
        """Return, by owner, the ids of the jobs that wait for a worker of these roles, and are not paused.

        A job whose pause ends before the time `at` counts as not paused.
        """
        waiting: dict[str, list[str]] = {}
        for known in self._open.values():
            for job_id, job in known.items():
                awaited = {split_queue(queue)[0] for queue, status in job.tasks if status in _FOR_WORKERS}
                if job.paused_until < at and not awaited.isdisjoint(roles):
                    waiting.setdefault(job.owner, []).append(job_id)
        return waiting

    def _follow(self, known: _OpenJob | None, before: JobState | None, after: JobState) -> _OpenJob:
        """Return the figures after a change. If the earlier ones are known, only changed tasks are read."""
        if known is None or before is None:
            known = _OpenJob(after.status, {}, {}, {}, 0.0)
            before = JobState(job_id=after.job_id)
        tasks = Count(known.tasks)
        merging = dict(known.merging)
        queued = dict(known.queued)
        self._expose_pool(after.pool)
        for task_id, (was, now) in after.tasks.changed_since(before.tasks).items():
            if was is not None and was.status.is_open:
                tasks[_next_queue(was, after.pool), was.status] -= 1
            if now is not None and now.status.is_open:
                tasks[_next_queue(now, after.pool), now.status] += 1
                self._expose(queue_of(now.task, after.pool))
            queued.pop(task_id, None)
            if now is not None and now.times.queued_since:
                queued[task_id] = now.times.queued_since
            merging.pop(task_id, None)
            if now is not None and now.status is TaskStatus.MERGING and now.merge is not None:
                merging[task_id] = now.conflict.proposed_at
        used = used_share(after.ledger.spent, after.spec.budget) if after.spec is not None else 0.0
        owner = after.spec.owner if after.spec else ""
        return _OpenJob(
            after.status,
            +tasks,
            merging,
            queued,
            used,
            after.pool,
            after.campaign.left,
            owner,
            after.pauses.reported.until,
            width_of(after, worker_slots=0) if has_plan(after) else 0,
        )

    def _expose(self, role: str) -> None:
        if role not in self._roles:
            self._roles.add(role)
            for outcome in (INCOMPLETE, *(status for status in TaskStatus if not status.is_open)):
                self._tasks.labels(role, outcome)

    def _expose_pool(self, pool: str) -> None:
        if pool not in self._pools:
            self._pools |= {pool}
            self._waits.labels(pool)

    # Counters -----------------------------------------------------------------------------------

    def _count(self, before: JobState, after: JobState) -> None:
        if after is before or was_refused(after):  # `SubmissionMetrics` counts that, and it is no failed work
            return
        self._owners.count(before, after)
        for was, now in after.tasks.changed_since(before.tasks).values():
            is_new = was is None or was.status.is_open or (now and was.task.round != now.task.round)
            if now is not None and is_new and not now.status.is_open:
                self._count_task(now, after.pool)
            if now is not None:
                counted = len(was.times.waits_ms) if was else 0
                for wait_ms in now.times.waits_ms[counted:]:
                    self._waits.labels(after.pool).observe(wait_ms / 1_000)
        if after.tally is not before.tally:
            self._count_tally(before.tally, after.tally)
        self._count_costs(before.turn_costs, after.turn_costs)
        if after.ended and not before.ended:
            seconds = (after.updated_at - after.submitted_at) / 1_000
            self._seconds.labels(after.status).observe(max(0.0, seconds))

    def _count_task(self, state: TaskState, pool: str) -> None:
        """Count a task that has ended. One that is begun again counts again."""
        self._tasks.labels(
            queue_of(state.task, pool), INCOMPLETE if state.is_incomplete else state.status
        ).inc()
        match state.result:
            case Reviewed(approved=approved):
                verdict = "approved" if approved else "rejected"
                self._reviews.labels(verdict).inc()
            case Tested(outcome=outcome):
                self._tests.labels(outcome).inc()
            case Checked() if is_preflight(state.task.work):
                pass  # the metric counts verdicts on the results of jobs
            case Checked(executed=False):
                self._checks.labels("not_executed").inc()
            case Checked(passed=passed):
                verdict = "passed" if passed else "failed"
                self._checks.labels(verdict).inc()

    def _count_costs(self, before: TurnCosts, after: TurnCosts) -> None:
        for reason, nano_usd in _increases(before.calls, after.calls):
            self._turn_cost.labels(reason).inc(nano_usd / NANO)
        for reason, nano_usd in _increases(before.expired_caches, after.expired_caches):
            self._cache_cost.labels(reason).inc(nano_usd / NANO)

    def _count_tally(self, before: Tally, after: Tally) -> None:
        self._conflicts.inc(after.conflicts - before.conflicts)
        self._rejections.inc(after.failed_checks - before.failed_checks)
        self._stale_reads.inc(after.stale_reads - before.stale_reads)
        for reason, number in _increases(before.turns, after.turns):
            self._turns.labels(reason).inc(number)
        for outcome, number in _increases(before.proposals, after.proposals):
            self._proposals.labels(outcome).inc(number)
        for strategy, number in _increases(before.resolved, after.resolved):
            self._resolutions.labels(strategy, "resolved").inc(number)
        for strategy, number in _increases(before.unresolved, after.unresolved):
            self._resolutions.labels(strategy, "failed").inc(number)

    # Gauges -------------------------------------------------------------------------------------

    def collect(self) -> Iterator[Metric]:
        """Yield the gauges of the open jobs. The status server calls this on its own thread."""
        yield from self._owners.collect()
        jobs = [job for known in tuple(self._open.values()) for job in tuple(known.values())]
        statuses = Count(job.status for job in jobs)
        running = GaugeMetricFamily("convoy_jobs", "Jobs that have not ended, by status", labels=["status"])
        for status in (JobStatus.RUNNING, JobStatus.ENDING):
            running.add_metric([status], statuses[status])
        yield running
        tasks = Count(dict.fromkeys(self._task_labels, 0))
        for job in jobs:
            tasks.update(job.tasks)
        self._task_labels = tuple(tasks)
        text = "Tasks that have not ended, by status and the role that acts next"
        waiting = GaugeMetricFamily("convoy_open_tasks", text, labels=["role", "status"])
        for (role, task_status), number in tasks.items():
            waiting.add_metric([role, task_status], number)
        yield waiting
        oldest = min((at for job in jobs for at in job.merging.values()), default=self._now())
        yield GaugeMetricFamily(
            "convoy_oldest_undecided_proposal_seconds",
            "Seconds since the oldest proposal was made that is still being merged; 0: there is none",
            max(0.0, (self._now() - oldest) / 1_000),
        )
        yield self._oldest_queued(jobs)
        plans = [job for job in jobs if job.width]
        yield GaugeMetricFamily(
            "convoy_plan_agents_working",
            "Agents that work for running plans, with their tasks that still wait for a worker",
            sum(job.dispatched_agents for job in plans),
        )
        yield GaugeMetricFamily(
            "convoy_plan_agents_allowed",
            "Agents that the limits and the budgets of running plans allow",
            sum(max(job.width, job.dispatched_agents) for job in plans),
        )
        yield GaugeMetricFamily(
            "convoy_campaign_problems",
            "Problems that the finders of running campaigns still list",
            sum(job.problems for job in jobs),
        )
        yield GaugeMetricFamily(
            "convoy_jobs_nearly_out_of_budget",
            f"Jobs that have not ended and have used {NEARLY:.0%} of their budget",
            sum(1 for job in jobs if job.budget_used >= NEARLY),
        )

    def _oldest_queued(self, jobs: Collection[_OpenJob]) -> Metric:
        text = "Seconds for which the oldest queued change has waited, by pool; 0: there is none"
        ages = GaugeMetricFamily("convoy_gate_wait_seconds", text, labels=["pool"])
        now = self._now()
        for pool in sorted(self._pools):
            oldest = min((at for job in jobs if job.pool == pool for at in job.queued.values()), default=now)
            ages.add_metric([pool], max(0.0, (now - oldest) / 1_000))
        return ages


def _next_queue(state: TaskState, pool: str) -> str:
    """Return the queue that a task waits on. Its merges and the gate's checks have other roles."""
    if state.status is TaskStatus.QUEUED:
        return queue_name(RUNNER_ROLE, pool)
    if state.status is not TaskStatus.MERGING:
        return queue_of(state.task, pool)
    if state.merge:
        return merge_role(state.task.terms, state.merge.merge.strategy)
    return MERGE_ROLE


def _increases(before: Mapping[str, int], after: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    return ((name, n - before.get(name, 0)) for name, n in after.items() if n != before.get(name, 0))
