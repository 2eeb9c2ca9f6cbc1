"""Decides what is left to do of a job that has ended, as the tasks of a new job."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.branch.carrying import lacking_goals, own_units
from codeconvoy.schemas.job.campaign.memory import with_memory
from codeconvoy.schemas.job.life_cycle.outcome import UnitOutcome, outcome_of
from codeconvoy.schemas.job.reviews.earlier_votes import with_veto
from codeconvoy.schemas.job.scheduling.need_answers import carry_answers
from codeconvoy.schemas.job.scheduling.plan_steps import plan_for_retry
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job.steering.conversations import without_answer
from codeconvoy.schemas.job.steering.follow_up import with_free_choice, with_open_question, with_tasks
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, RetriedTask, Retry, TaskKind, TaskSpec
from codeconvoy.schemas.parts.findings import count_silenced
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS


@dataclass(frozen=True, slots=True)
class Leftovers:
    """Plans the retry of an ended job: turns its unfinished tasks into the spec of a new job."""

    job: JobState
    spec: JobSpec
    taken_back: Mapping[str, Collection[str]]
    """The files from which each task's edits were taken out again."""
    landed: Collection[str]
    """The tasks of the workspace's changes, among them drafts that a person has rescued."""
    without_drafts: Collection[str]
    """Roles whose agents leave no drafts."""
    jobs: Sequence[JobState] = ()
    """The earlier attempts of the job, among other jobs."""
    is_outdated: bool = False
    """The job's workspace can't take in its ref any more, so its work has to be carried, or was carried."""

    def plan(self) -> JobSpec:
        """Return the spec of the job that retries the ended job's unfinished tasks.

        If every task is done, the new job only runs the check and publishes.
        """
        job = self.job
        spec = self.spec
        if spec.until:  # its finder lists what is left
            pilot = 0 if job.campaign.pilot in (Pilot.WAITING, Pilot.APPROVED) else spec.pilot
            silenced = count_silenced(finding for state in job.tasks.values() for finding in state.weakened)
            retry = replace(
                spec.retry, job=job.job_id, rules=job.rule_texts, silenced=spec.retry.silenced + silenced
            )
            return with_free_choice(job, replace(spec, pilot=pilot, retry=with_memory(retry, job)))
        # The new job's import finds the kept goals that are still to be carried.
        units = sorted(own_units(job), key=lambda unit: unit.number)
        if not any(unit.authors or unit.tester for unit in units):  # it has not begun any task
            retry = replace(spec.retry, job=job.job_id, rules=job.rule_texts)
            if job.planned and spec.plans_goals and not spec.plan_only:
                retry = replace(retry, plan=plan_for_retry(job, ()))
                spec = with_open_question(job, with_tasks(spec, job.planned.tasks, retry))
            elif planner := next((state.task for state in job.tasks.values() if state.task.plan_scope), None):
                continues = (planner.task_id, *planner.continues)
                retry = replace(
                    retry, planner=RetriedTask(index=0, continues=continues, messages=planner.messages)
                )
            return with_free_choice(job, replace(spec, retry=retry))
        units = [unit for unit in units if not self._is_dropped(unit)]
        if not units:
            remedy = "To continue a dropped one all the same: convoy retry GOAL"
            reason = f"all goals of {job.job_id[:SHORT_ID]} were dropped, rescued or taken up by later jobs"
            raise BadInput("job", reason, remedy)
        unfinished = [unit for unit in units if not self._is_finished(unit)]
        tasks: list[TaskSpec] = []
        retried: list[RetriedTask] = []
        for unit in unfinished or units:
            for task, earlier in self._tasks_of(unit):
                if earlier != RetriedTask(index=0):  # a submission has no room for thousands of empty entries
                    retried.append(replace(earlier, index=len(tasks)))
                tasks.append(task)
        retry = Retry(job=job.job_id, since=job.since, tasks=tuple(retried), follow_up=spec.retry.follow_up)
        states = (job.tasks[task_id] for unit in unfinished or units for task_id in _first_tasks(unit))
        retry = replace(retry, answers=carry_answers(job, states), rules=job.rule_texts, notes=job.notes)
        repeated = {task_id for unit in unfinished or units for task_id in unit.authors}
        retry = replace(retry, plan=plan_for_retry(job, repeated))
        left = {task.id for task in tasks}
        tasks = [replace(task, needs=tuple(need for need in task.needs if need in left)) for task in tasks]
        spec = with_open_question(job, with_tasks(spec, tasks, retry))
        # Landed edits can be reviewed, checked and published only in the workspace that holds them.
        stays = any(task.changed for task in retried) if unfinished else not self.is_outdated
        if stays and not lacking_goals(job):
            return spec
        return with_free_choice(job, spec, self.jobs)

    def _is_dropped(self, unit: Unit) -> bool:
        return any(self.job.tasks[task_id].is_marked_dropped for task_id in _first_tasks(unit))

    def _is_finished(self, unit: Unit) -> bool:
        if not unit.path:
            return all(self._is_done(self.job.tasks[task_id]) for task_id in unit.authors)
        # Such a job has ended because files changed faster than they could be reviewed and tested.
        is_stale = self.job.status is JobStatus.PARTIAL and self.job.closing.attempts > self.spec.max_rounds
        return outcome_of(self.job, unit) is UnitOutcome.DONE and not is_stale

    def _is_done(self, state: TaskState) -> bool:
        has_landed = state.status is TaskStatus.DONE or state.task.rescue_id in self.landed
        return (
            has_landed
            and not (state.status is TaskStatus.DONE and (state.unread or state.is_incomplete))
            and not self.taken_back.get(state.task.task_id)
        )

    def _tasks_of(self, unit: Unit) -> Iterator[tuple[TaskSpec, RetriedTask]]:
        is_finished = self._is_finished(unit)
        for task_id in _first_tasks(unit):
            state = self.job.tasks[task_id]
            task = state.task
            own_goal = "" if task.goal == self.spec.goal else task.goal
            own_priority = None if task.priority == self.spec.priority else task.priority
            spec = TaskSpec(
                role=task.role,
                path=task.path,
                goal=own_goal,
                reads=task.reads,
                id=state.name,
                needs=TaskView(self.job, state).needs,
                priority=own_priority,
                together=task.terms.together,
                attachments=tuple(file for file in task.attachments if file not in self.spec.attachments),
            )
            earlier = RetriedTask(index=0, is_done=is_finished)
            if kind_of(task.work).takes_messages:
                spec = self.spec.assign(replace(spec, also=task.also, writes=task.writes), task.choice)
                yield spec, earlier if is_finished and task.path else self._progress_of(unit, state)
            else:
                yield replace(spec, kind=TaskKind.TEST), earlier

    def _progress_of(self, unit: Unit, state: TaskState) -> RetriedTask:
        task = state.task
        is_done = self._is_done(state)
        taken_back = self.taken_back.get(task.task_id, ())
        changed = tuple(
            path for path in (task.path, *task.also) if path in state.changed and path not in taken_back
        )
        has_work = bool(changed) or task.role not in self.without_drafts
        # The feedback to a set is about its joint change, and a retry begins with each member's own work.
        has_fault = has_work and not (task.is_confirmation or state.is_incomplete or task.terms.together)
        if taken_back:
            feedback = unit.reason
        elif has_fault:
            feedback = "".join(task.feedback[-1:])
        else:
            feedback = ""
        continues = (task.task_id, *task.continues) if has_work else ()
        kept_feedback = "" if is_done else feedback[:MAX_REASON_CHARS]
        progress = RetriedTask(
            index=0,
            continues=continues,
            changed=changed,
            is_done=is_done,
            messages=without_answer(state).task.messages,
            feedback=kept_feedback,
            report=task.report,
            has_script=state.has_open_script,
            delivered=state.delivered,
        )
        return with_veto(self.job, state, progress)


def _first_tasks(unit: Unit) -> Iterator[str]:
    return filter(None, unit.authors or (unit.tester,))
