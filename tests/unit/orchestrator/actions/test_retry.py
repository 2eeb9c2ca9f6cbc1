"""Continuing an ended job: finished work is not repeated, and unfinished work gets all its stages."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.continuing.update import plan_update
from codeconvoy.orchestrator.actions.submit import _as_json
from codeconvoy.orchestrator.service.submissions import read_job
from codeconvoy.orchestrator.views.lookup import latest_retry
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.schemas.budget import NANO, Amounts, Ledger
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, Stage
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import CancelRequested, JobStatus
from codeconvoy.schemas.job_spec import Budget, JobSpec, Pipeline, RetriedTask, Retry, TaskSpec
from codeconvoy.schemas.tasks import PublishWork
from codeconvoy.workers.agents.contract import Vote
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.roles.registry import load_roles
from codeconvoy.workers.runtime.bus.protocol import Record
from tests.support.samples.git_repos import git, repository, tree_of
from tests.support.samples.submitted import submitted
from tests.support.worlds.job_world import JobWorld
from tests.support.worlds.memory_fleet import MemoryFleet, replacing


class Project:
    """Three files. The first job finishes one, and is cancelled during an edit and a review."""

    def __init__(self, root):
        self.repo = repository(root / "repo", dict.fromkeys(("done", "edit", "review"), b"one\n"))
        self.fleet = MemoryFleet({"author": self.edit, "critic": self.review}, root / "cache")
        self.edited = Counter()
        self.reviewed = {}
        self.feedback = {}
        self.approves = True

    async def edit(self, context):
        task = context.task
        if (task.job_id, task.path) == ("first", "edit"):
            await asyncio.Event().wait()
        self.edited[task.path] += 1
        self.feedback[task.path] = task.work.feedback
        return replacing(b"one", b"1")(context)

    async def review(self, context):
        if (context.task.job_id, context.task.path) == ("first", "review"):
            await asyncio.Event().wait()
        self.reviewed[context.task.path] = context.base.content, context.file.content
        return Vote(approved=self.approves, comments=("too short",))

    async def cancelled(self):
        pipeline = Pipeline(generate=("author",), review=("critic",), test=())
        spec = JobSpec(
            repository=str(self.repo),
            workspace="w",
            branch="out",
            goal="Count",
            files=("*",),
            pipeline=pipeline,
        )
        await self.fleet.tell("first", submitted(spec))

        async def is_halfway():
            job = await self.fleet.jobs().job("first")
            stages = {path: unit.stage for path, unit in job.units.items()} if job else {}
            return stages == {"done": Stage.DONE, "edit": Stage.GENERATE, "review": Stage.REVIEW}

        await self.fleet.until(is_halfway)
        await self.fleet.tell("first", CancelRequested(requested_by="me"))
        return await self.fleet.end_of("first")

    async def retry(self, job):
        return await self.fleet.do(f"{job.job_id}+", await plan_retry(self.fleet, job))

    def changed(self):
        return {path for path, (_, content) in tree_of(self.repo, "out").items() if content == b"1\n"}


@pytest.mark.extended
def test_each_file_continues_at_the_stage_that_it_had_reached(tmp_path):
    async def run():
        project = Project(tmp_path)
        async with project.fleet.running():
            job = await project.retry(await project.cancelled())
            assert (job.status, job.reason) == (JobStatus.SUCCEEDED, "2 of 2 files done")
            assert project.reviewed["review"] == (b"one\n", b"1\n")
            project.reviewed.clear()
            only_published = await project.retry(replace(job, status=JobStatus.FAILED))
        assert only_published.status is JobStatus.SUCCEEDED
        assert only_published.published.commits == 3
        assert not project.reviewed
        assert project.edited == dict.fromkeys(project.changed(), 1)
        assert len(project.edited) == 3

    asyncio.run(run())


@pytest.mark.extended
def test_a_rejection_takes_back_the_earlier_job_s_edits_and_the_next_retry_knows_why(tmp_path):
    async def run():
        project = Project(tmp_path)
        async with project.fleet.running():
            first = await project.cancelled()
            project.approves = False
            second = await project.retry(first)
            assert (second.status, project.changed()) == (JobStatus.FAILED, {"done"})
            project.approves = True
            third = await project.retry(second)
        assert (third.status, len(project.changed())) == (JobStatus.SUCCEEDED, 3)
        assert project.feedback["review"] == ("review: too short",)
        assert latest_retry(first, [third, second, first]) is third

    asyncio.run(run())


@pytest.mark.parametrize(("given", "usd"), [(None, 5), (8, 8), (0, 0)])
def test_a_job_that_never_began_is_submitted_as_it_was(tmp_path, given, usd):
    spec = JobSpec(repository="/r", files=("*",), budget=Budget(usd=5, tokens=9))
    job = JobState(job_id="j", spec=spec, status=JobStatus.FAILED)
    planned = asyncio.run(plan_retry(MemoryFleet({}, tmp_path), job, given))
    budget = Budget(usd=usd, tokens=9, is_unlimited=given == 0)
    assert planned == replace(spec, budget=budget, retry=Retry(job="j", account="j"))


@pytest.mark.parametrize(("earlier", "account"), [("", "j"), ("first", "first")])
def test_a_retry_a_follow_up_and_an_update_draw_on_the_account_of_the_first_job(tmp_path, earlier, account):
    spec = JobSpec(repository="/r", files=("*",), retry=Retry(account=earlier, account_usd=3, spent_usd=2))
    job = JobState(job_id="j", spec=spec, ledger=Ledger(spent=Amounts(nano_usd=3 * NANO)))
    retry = asyncio.run(plan_retry(MemoryFleet({}, tmp_path), job, 1_000))
    view = SimpleNamespace(
        name="w", base=SimpleNamespace(identity=None, ref="main", check=""), published=None
    )
    for successor in (retry, follow_up(job, ()), plan_update(view, [job], [job])):
        origin = Origin.of(JobWorld(successor).queue[0])
        assert (origin.account, origin.account_usd, successor.retry.spent_usd) == (account, 0, 5)


def test_a_retry_and_a_follow_up_keep_the_web_and_an_update_does_not(tmp_path):
    job = JobState(job_id="j", spec=JobSpec(repository="/r", files=("*",), internet=True))
    base = SimpleNamespace(identity=None, ref="main", check="")
    assert asyncio.run(plan_retry(MemoryFleet({}, tmp_path), job, None)).internet
    assert follow_up(job, ()).internet
    assert not plan_update(SimpleNamespace(name="w", base=base, published=None), [job], [job]).internet


def read_back(count, earlier):
    tasks = tuple(TaskSpec(role="generator", path=f"src/package/part/module_{i}.py") for i in range(count))
    spec = JobSpec(repository="/r", goal="Tidy", tasks=tasks, retry=Retry(job="j", tasks=(earlier,)))
    return spec, read_job(_as_json(spec), load_roles())


@pytest.mark.extended
def test_thousands_of_unfinished_tasks_fit_into_a_submission():
    spec, read = read_back(6_000, RetriedTask(index=0, is_done=True))
    assert read == spec


@pytest.mark.parametrize("earlier", [RetriedTask(index=1), RetriedTask(index=0, changed=("../x",))])
def test_progress_that_fits_no_task_is_refused(earlier):
    with pytest.raises(BadInput, match=r"retry\.tasks\[0\]"):
        read_back(1, earlier)


@pytest.mark.extended
def test_a_repeated_publishing_task_does_not_restore_a_branch_deleted_after_the_job(tmp_path):
    async def run():
        project = Project(tmp_path)
        async with project.fleet.running() as fleet:
            job = await project.cancelled()
            git(project.repo, "branch", "-D", "out")
            (task,) = (one.task for one in job.tasks.values() if isinstance(one.task.work, PublishWork))
            handler = fleet.handlers("git/2").for_service("git", WorkspaceReport)
            await handler.handle(Record("tasks", 0, 0, task.task_id, fleet.codec.encode(task)))
        assert not git(project.repo, "branch", "--list", "out")

    asyncio.run(run())
