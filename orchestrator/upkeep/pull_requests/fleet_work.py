"""Implements the IO that polling pull requests needs: the fleet's logs, git, and clients of the forges."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import cached_property
from typing import Any, override

import pygit2
from cachetools import LRUCache
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.groups.one_target import find_job_target
from codeconvoy.orchestrator.actions.groups.stop_comment import stop_work
from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback
from codeconvoy.orchestrator.actions.pull_requests.fixes import plan_fix, plan_merge, read_work
from codeconvoy.orchestrator.actions.pull_requests.observing import ServerTips, fetch_tips, read_shown_tips
from codeconvoy.orchestrator.actions.pull_requests.replies import FixOutcome, outcome_of
from codeconvoy.orchestrator.actions.pull_requests.retesting import plan_retest
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.orchestrator.actions.tickets.news import NewsSource
from codeconvoy.orchestrator.actions.tickets.reading import read_issue_hold
from codeconvoy.orchestrator.fleet.fleet import Fleet, JobLogClient
from codeconvoy.orchestrator.fleet.pools import current_pool, workspace_pool
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.job_file.pull_request_checks import check_ci_allowed
from codeconvoy.orchestrator.service.submissions import submitted_job
from codeconvoy.orchestrator.upkeep.pull_requests.polls import PolledFleet
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, TooManyJobs
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.job_facts import PullReported, Submission
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.pull_records import CiEvidence, PullReport, Retest
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.forge.ci_evidence import find_ci_evidence
from codeconvoy.workers.forge.connect import open_forge, require_host
from codeconvoy.workers.forge.protocol import Forge, PullRequest
from codeconvoy.workers.git.remote.pull_heads import diff_since, merge_in_order
from codeconvoy.workers.git.source import open_commits
from codeconvoy.workers.meetings.pull_requests import name_meetings
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.runtime.projection.protocol import Workspaces

SOURCE = "upkeep"
_CACHED_ANSWERS = 2_000


class FleetPullWork(JobLogClient, PolledFleet):
    """A git worker's IO for pull requests: reads their records, runs git, writes reports, starts jobs.

    `environment` has the variables that name the forges and hold their tokens.
    """

    def __init__(self, fleet: Fleet, environment: Mapping[str, str]) -> None:
        super().__init__(fleet, SOURCE)
        self._environment = environment
        self._answers = LRUCache[str, Any](_CACHED_ANSWERS)

    @cached_property
    def _workspaces(self) -> Workspaces:
        return self._fleet.workspaces()

    @property
    @override
    def allows_merge(self) -> bool:
        return self._fleet.settings.allow_merge

    @override
    async def open_records(self) -> Sequence[PullRecord]:
        return [record for record in (await self._jobs.open_pull_requests()).values() if record.link.number]

    @override
    async def current(self, workspace: str) -> PullRecord | None:
        return (await self._jobs.pull_requests([workspace], await self._ends.of_all())).get(workspace)

    @override
    @asynccontextmanager
    async def forge_of(self, record: PullRecord) -> AsyncIterator[Forge]:
        url = record.link.repository
        host = await asyncio.to_thread(require_host, url, self._environment)
        async with open_forge(host, url, self._answers) as forge:
            yield forge

    @override
    async def write(self, record: PullRecord, report: PullReport) -> None:
        facts = self._fleet.facts(SOURCE)
        fact = PullReported(report=report, workspace=record.workspace)
        await self._producer.write(
            [
                facts.outgoing(
                    job.job_id,
                    ids.derived(SOURCE, job.job_id, record.workspace, report.number),
                    fact,
                    report.at,
                )
                for job in record.receivers_of(report)
            ]
        )

    @override
    async def tips(self, record: PullRecord, look: tuple[Forge, PullRequest] | None = None) -> ServerTips:
        fleet = self._fleet
        workspace = await self._read_base(record)
        return await asyncio.to_thread(
            fetch_tips,
            workspace,
            record.link.settings,
            fleet.cache,
            self._environment,
            follows_user=fleet.settings.identity.follows_user,
            plain_merges=record.plain_merges,
            shown=await read_shown_tips(*look, workspace.branch) if look else None,
        )

    @override
    async def can_merge(self, record: PullRecord, base: str, heads: Sequence[str]) -> bool:
        repo = await self._open_repository(record, base)
        if not all(head in repo for head in heads):  # the other one comes from another local clone
            return False
        return await asyncio.to_thread(merge_in_order, repo, base, heads) is not None

    @override
    async def diff_since(self, record: PullRecord, earlier: str, head: str, base: str) -> str | None:
        repo = await self._open_repository(record, base)
        return await asyncio.to_thread(diff_since, repo, earlier, head, base)

    @override
    async def meetings_since(self, record: PullRecord, earlier: str, head: str, base: str) -> str:
        repo = await self._open_repository(record, base)
        if earlier not in repo or (taken := repo.merge_base(head, base)) is None:
            return ""
        return await asyncio.to_thread(name_meetings, repo, earlier, str(taken))

    @override
    async def find_ci_evidence(self, forge: Forge, record: PullRecord, base: str) -> CiEvidence:
        repo = await self._open_repository(record, base)
        return await find_ci_evidence(forge, repo, record.link.settings.base, base)

    @override
    async def read_issue_hold(self, forge: Forge, record: PullRecord) -> str:
        if not (record.labelled_by and record.ci and record.merges):
            return ""
        _, target = await find_job_target(self._fleet, await find_job(self._jobs, record.jobs[-1].job_id))
        return await read_issue_hold(forge, target, await TrustedUsers.of(forge, record.ci.trust))

    @override
    async def outcomes_of(self, fix: PullJob) -> Mapping[str, FixOutcome]:
        work = await read_work(self._fleet, fix.workspace)
        task_ids = {sent.task_id for sent in fix.feedback}
        return {task_id: outcome_of(work, fix.job_id, task_id) for task_id in task_ids}

    @override
    async def start_fix(self, record: PullRecord, items: Sequence[Feedback], usd: float) -> None:
        assert record.upkeep is not None, "only an upkeep starts jobs"
        work = await read_work(self._fleet, record.workspace)
        by = record.upkeep.by or SOURCE
        async with AsyncExitStack() as stack:
            source = None
            if ticket := next(
                (job for job in work.jobs if job.spec and job.spec.issue and job.spec.group), None
            ):
                _, target = await find_job_target(self._fleet, ticket)
                forge = await stack.enter_async_context(self.forge_of(record))
                source = NewsSource(forge, await TrustedUsers.of(forge, record.upkeep.trust), target)
            spec = await plan_fix(self._fleet, work, items, by, usd, source)
        await self._start(record, spec)

    @override
    async def start_update(self, record: PullRecord, cause: tuple[str, ...], usd: float) -> None:
        spec = await plan_merge(self._fleet, await read_work(self._fleet, record.workspace), usd)
        await self._start(record, replace(spec, retry=replace(spec.retry, cause=cause)))

    @override
    async def stop(self, record: PullRecord) -> None:
        await stop_work(self._fleet, record, SOURCE)

    @override
    async def ask_retest(self, record: PullRecord, retest: Retest, priority: int) -> Retest:
        fleet = self._fleet
        work = await read_work(fleet, record.workspace)
        asked = await asyncio.to_thread(plan_retest, work, retest, record.retest, priority, fleet.cache)
        job_id = record.jobs[0].job_id
        fact_id = ids.derived(SOURCE, "retest", job_id, retest.number)
        await self._producer.write([fleet.facts(SOURCE).outgoing(job_id, fact_id, asked, fleet.now())])
        return asked.retest

    @override
    async def has_runner(self, workspace: str) -> bool:
        queue = queue_name(RUNNER_ROLE, await workspace_pool(self._fleet, workspace))
        return bool(await running_workers(self._fleet, [queue]))

    async def _read_base(self, record: PullRecord) -> Base:
        if (view := await read_followed(self._workspaces, record.workspace)) is None:
            raise BadInput(
                "pull_request", f"its workspace {record.workspace!a} is gone", "See `convoy doctor`"
            )
        self._fleet.settings.bounds.places.check_repository(view.base.repository)
        return view.base

    async def _open_repository(self, record: PullRecord, commit: str) -> pygit2.Repository:
        repository = (await self._read_base(record)).repository
        return (await asyncio.to_thread(open_commits, repository, [commit], self._fleet.cache)).repo

    async def _start(self, record: PullRecord, spec: JobSpec) -> None:
        upkeep = record.upkeep
        assert upkeep is not None, "only an upkeep starts jobs"
        assert spec.pull_request is not None, "the job is for a pull request"
        check_ci_allowed(record.ci, allows_ci=self._fleet.settings.allow_ci)
        latest = await self.current(record.workspace)
        if latest is None or latest.revision != record.revision:
            return  # a user has acted while the forge was read, so the next visit decides again
        bounds = self._fleet.settings.bounds
        bounds.check(spec)
        if spec.group is None and not bounds.has_room(await self._jobs.open_jobs(spec.owner)):
            raise TooManyJobs(spec.owner)
        spec = replace(
            record.with_rest(upkeep, spec),
            pull_request=replace(
                spec.pull_request,
                base=record.link.settings.base,
                allow_ci_changes=upkeep.allow_ci_changes,
                ci=record.ci,
            ),
        )
        key = spec.retry.follow_up.encode()
        job_id = ids.job_id(key, 0, 0)
        now = self._fleet.now()
        pool = await current_pool(self._fleet, spec.repository)
        submitted = submitted_job(job_id, spec, Submission(key=key), now, pool).payload
        await self._producer.write(
            [self._fleet.facts(SOURCE).outgoing(job_id, ids.derived(SOURCE, job_id), submitted, now)]
        )
