"""Plans the next job for one target of a group, from that target's earlier jobs.

The job gets the options of the group's latest command later, when the group admits it.
"""

from dataclasses import dataclass

from msgspec.structs import asdict, replace

from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.actions.continuing.tell import plan_follow_up
from codeconvoy.orchestrator.actions.continuing.update import plan_update, update
from codeconvoy.orchestrator.actions.submit import submission_key
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.lookup import find_job, latest_retry
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import as_wanted, goal_of
from codeconvoy.schemas.group.record import GroupTarget, JobGroup
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import JobSpec, Retry
from codeconvoy.schemas.parts.group_records import StartCause
from codeconvoy.schemas.parts.project_setup import ProjectSettings
from codeconvoy.workers.job_projection.job_search import family_of, jobs_around
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.result.goals import latest_tasks
from codeconvoy.workers.result.identity import read_followed

# The first sentence of each may become the message of a commit.
NEW_GOAL = "Adapt the change to a new goal. Leave what meets it already. The goal is now:"
NEW_RULE = "Adapt the change to a new rule. If your work obeys all rules already, change nothing."
_STEM_CHARS = 80


async def read_spec(jobs: Jobs, job_id: str) -> JobSpec:
    if (spec := await jobs.spec(job_id)) is None:
        raise BadInput("job", f"{job_id} was erased", "Repeat the group's command")
    return spec


async def read_wanted(jobs: Jobs, target: GroupTarget) -> JobSpec:
    """Return the job spec that the group's latest command asks for on one target.

    If no later command has changed it, that is the spec with which the target's work began.
    """
    holder = await jobs.job(target.holder.job_id) if target.wanted.number else None
    if holder is not None and holder.membership.wanted_spec is not None:
        return holder.membership.wanted_spec
    first = target.jobs[0] if target.jobs[0].is_setup else target.attempt[0]
    return await read_spec(jobs, first.job_id)


@dataclass(frozen=True)
class NextJob:
    """Plans the next job for a group's target whose jobs have all ended, such as a retry or an update."""

    fleet: Fleet
    group: JobGroup
    target: GroupTarget

    @property
    def key(self) -> str:
        return ids.derived("next in group", self.target.latest.job_id)

    def key_of(self, spec: JobSpec) -> str:
        """Return the submission key of the planned job `spec`.

        A user who retries the target at that moment gets the same key, so only one job starts.
        """
        return submission_key(replace(spec, retry=replace(spec.retry, resumes_target=True)), "")

    async def plan(self, cause: StartCause) -> JobSpec | None:
        """Return the target's next job: a fresh start, a retry, a follow-up or an update, by `cause`.

        Return None if an update finds nothing to do. Raise `BadInput` if there can be no such job.
        """
        jobs = self.fleet.jobs()
        job = await find_job(jobs, self.target.current.job_id)
        match cause:
            case StartCause.AFRESH | StartCause.AFTER_MERGE | StartCause.COUNT:
                return await self._afresh()
            case StartCause.UPDATE:
                spec = (await update(self.fleet, job)).successor
            case StartCause.RETRY:
                job = latest_retry(job, await family_of(jobs, job))
                spec = await plan_retry(self.fleet, job)
            case StartCause.INSTRUCT:
                spec = await plan_successor(self.fleet, job, await self._instruction(job))
            case StartCause.APPLY:
                spec = await plan_successor(self.fleet, job, await self._update(job))
        if spec is None:
            return None
        follow_up = self.key if spec.purpose.is_follow_up else ""
        return replace(spec, retry=replace(spec.retry, follow_up=follow_up, resumes_target=False))

    async def _afresh(self) -> JobSpec:
        first = await find_job(self.fleet.jobs(), self.target.attempt[0].job_id)
        assert first.spec is not None, "a group's job was submitted"
        spec = replace(first.spec, retry=Retry())
        if first.membership.version < self.target.wanted.number:
            spec = as_wanted(spec, await read_wanted(self.fleet.jobs(), self.target))
        else:
            spec = await plan_successor(self.fleet, first, spec)
        spec = await self._with_found_settings(spec)
        workspace = f"{self.target.jobs[0].workspace[:_STEM_CHARS]}-{self.key[:6]}"
        return replace(spec, workspace=workspace, branch="", retry=Retry(), group=self.group.spec)

    async def _with_found_settings(self, spec: JobSpec) -> JobSpec:
        """Use the result of the last setup. If that may be stale, set up again, which tries it first."""
        last = self.target.last_setup
        if last is None or (found := (await find_job(self.fleet.jobs(), last.job_id)).setup) is None:
            return spec
        if spec.setup:
            spec = replace(spec, setup=None, **asdict(found.settings))
        is_in_doubt = self.target.may_have_stale_settings and ProjectSettings.of(spec) == found.settings
        if is_in_doubt and (request := (await read_wanted(self.fleet.jobs(), self.target)).setup):
            return replace(spec, setup=request, **asdict(ProjectSettings()))
        return spec

    async def _instruction(self, job: JobState) -> JobSpec:
        workspace = self.target.workspace
        jobs = await jobs_around(self.fleet.jobs(), job, workspaces=[workspace])
        latest = latest_tasks(jobs)
        changes = await self.fleet.workspaces().changes(workspace)
        tasks = (latest[change.task_id][1].task for change in changes if change.task_id in latest)
        authors = [task.task_id for task in tasks if kind_of(task.work).takes_messages]
        if not authors:
            reason = "none of the agents that wrote its changes can take a message"
            raise BadInput("target", reason, "Drop it, or change it by hand")
        texts = [NEW_RULE] if self.target.lacking_rules(self.group.told) else []
        if self.target.lacks_goal:
            texts += [NEW_GOAL, goal_of(await read_wanted(self.fleet.jobs(), self.target))]
        spec = plan_follow_up(jobs, dict.fromkeys(authors, "\n\n".join(texts)), self.group.owner)
        # The authors' last job may have been a fix, with its feedback and the rest of its budget.
        first = await read_spec(self.fleet.jobs(), self.target.attempt[0].job_id)
        view = await read_followed(self.fleet.workspaces(), workspace)
        link = view.published.pull_request if view and view.published else None
        pull_request = link.settings if link and link.commit else first.pull_request
        return replace(spec, workspace=workspace, budget=first.budget, pull_request=pull_request)

    async def _update(self, job: JobState) -> JobSpec:
        workspace = self.target.workspace
        if (view := await read_followed(self.fleet.workspaces(), workspace)) is None:
            raise BadInput("target", f"its workspace {workspace!a} is gone", "See `convoy doctor`")
        jobs = await jobs_around(self.fleet.jobs(), job, workspaces=[workspace])
        on_result = [one for one in jobs if one.spec and one.imported and one.spec.workspace == workspace]
        return plan_update(view, on_result or [job], jobs)
