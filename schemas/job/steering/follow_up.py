"""Plans a follow-up: the job that takes messages to the agents of jobs that have ended."""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.cost import on_account_of
from codeconvoy.schemas.job.life_cycle.preflight import is_cleared
from codeconvoy.schemas.job.reviews.earlier_votes import with_veto
from codeconvoy.schemas.job.scheduling.need_answers import carry_answers
from codeconvoy.schemas.job.scheduling.needs import unmet_needs
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.shared_notes import carry_notes
from codeconvoy.schemas.job_spec import JobSpec, RetriedTask, Retry, TaskSpec
from codeconvoy.schemas.parts.reports import fit_reports
from codeconvoy.schemas.tasks import EditWork, ImportWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS


def follow_up(
    job: JobState, states: Sequence[TaskState], attempt: int = 0, jobs: Sequence[JobState] = ()
) -> JobSpec:
    """Return a new job that continues the tasks `states`, and the tasks that were waiting only for them.

    The new job has the settings of the ended `job`. Its key is derived from the tasks, so a repeated command
    starts no second job. `attempt` counts earlier follow-ups that could not begin. `jobs` are passed on to
    `with_free_choice`.
    """
    assert job.spec is not None, "a job with tasks has a spec"
    key = follow_up_key([state.task.task_id for state in states], attempt)
    states = (*states, *_unblocked(job, states))
    names = {state.task.task_id: state.name for state in states if state.task.job_id == job.job_id}
    tasks = []
    continued = []
    for index, state in enumerate(states):
        task = state.task
        work = state.task.work
        assert isinstance(work, EditWork), "only authors take messages"
        own = TaskSpec(
            role=task.role,
            path=task.path,
            goal=task.goal,
            also=work.also,
            writes=work.writes,
            reads=task.reads,
            id=names.get(task.task_id, ""),
            needs=tuple(names[need] for need in state.needs if need in names),
            priority=task.priority,
            attachments=task.attachments,
            together=task.terms.together,
        )
        tasks.append(job.spec.assign(own, task.choice))
        has_fault = state.status is not TaskStatus.DONE and not (task.is_confirmation or own.together)
        feedback = "".join(work.feedback[-1:])[:MAX_REASON_CHARS] if has_fault else ""
        retried = RetriedTask(
            index=index,
            continues=(task.task_id, *work.continues),
            messages=work.messages,
            # Comments are numbered anew, and the pictures show the work as it was.
            report=work.report and replace(work.report, answers=(), pictures=()),
            is_carrying=work.carried is not None and state.status is not TaskStatus.DONE,
            feedback=feedback,
            has_script=state.has_open_script,
            delivered=state.delivered,
        )
        continued.append(with_veto(job, state, retried))
    retry = Retry(
        tasks=tuple(continued),
        follow_up=key,
        answers=carry_answers(job, states),
        rules=job.rule_texts,
        notes=carry_notes(job, states),
    )
    spec = with_open_question(job, with_tasks(job.spec, tasks, retry))
    return with_free_choice(job, on_account_of(job, spec), jobs)


def follow_up_key(task_ids: Sequence[str], attempt: int = 0) -> str:
    return ids.derived("follow-up", attempt, *sorted(task_ids))


def _unblocked(job: JobState, states: Sequence[TaskState]) -> Iterator[TaskState]:
    """Yield the authors that have never started, and whose only unmet needs are these tasks."""
    included = {state.task.task_id for state in states}
    pending = [state for state in states if state.task.job_id == job.job_id]
    while pending:
        for task_id in pending.pop().dependencies.dependants:
            state = job.tasks[task_id]
            is_candidate = (
                state.is_blocked
                and not state.is_stopped
                and isinstance(state.task.work, EditWork)
                and task_id not in included
            )
            if is_candidate and all(need.task.task_id in included for need in unmet_needs(job, state)):
                included.add(task_id)
                pending.append(state)
                yield state


def with_tasks(spec: JobSpec, tasks: Sequence[TaskSpec], retry: Retry) -> JobSpec:
    """Return a job with the same settings that does only these tasks."""
    reports = fit_reports([task.report for task in retry.tasks])
    retried = tuple(replace(task, report=report) for task, report in zip(retry.tasks, reports, strict=True))
    human = replace(spec.human, at_terminal=False, confirms_unchecked=False)
    return replace(
        spec,
        files=(),
        exclude=(),
        planner="",
        until="",
        pilot=0,
        groundwork="",
        plans_goals=False,
        added_roles=(),
        tasks=tuple(tasks),
        retry=replace(retry, tasks=retried, finder=spec.finder),
        human=human,
        budget=spec.renewed_budget,
    )


def with_open_question(job: JobState, spec: JobSpec) -> JobSpec:
    """Return `spec`, which continues `job`, with `confirms_unchecked` set if that is still undecided.

    The user of `job` wanted to be asked before work lands without a check. If `job` has ended before its
    preflight allowed changes to land, the next job has to ask instead.
    """
    asks = job.spec is not None and job.spec.human.confirms_unchecked and not is_cleared(job)
    return replace(spec, human=replace(spec.human, confirms_unchecked=asks and job.switches.has_preflight))


def with_free_choice(job: JobState, spec: JobSpec, jobs: Sequence[JobState] = ()) -> JobSpec:
    """Return `spec`, which continues `job`, without a workspace if the fleet had chosen that of `job`.

    The fleet then chooses again, since the result branch may have been merged or deleted. A retry may name a
    workspace that the fleet chose for an earlier job, so the earlier jobs are looked up in `jobs`.
    """
    works = (state.task.work for attempt in _attempts(job, jobs) for state in attempt.tasks.values())
    if not any(isinstance(work, ImportWork) and work.chooses_workspace for work in works):
        return spec
    retry = replace(spec.retry, since=-1)
    if job.spec is not None and job.imported is not None:
        retry = replace(retry, workspace=job.spec.workspace)
    return replace(spec, workspace="", retry=retry)


def is_replaceable(job: JobState, jobs: Sequence[JobState]) -> bool:
    """Return whether a job's work may move to a new workspace: the user named no workspace or branch."""
    return job.spec is not None and not (job.spec.branch or with_free_choice(job, job.spec, jobs).workspace)


def _attempts(job: JobState, jobs: Sequence[JobState]) -> Iterator[JobState]:
    """Yield a job, the one that it retries, and so on."""
    unseen = {other.job_id: other for other in jobs}
    attempt: JobState | None = job
    while attempt is not None:
        yield attempt
        attempt = unseen.pop(attempt.spec.retry.job, None) if attempt.spec else None
