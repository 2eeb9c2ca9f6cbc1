"""Finds the reasons why `convoy prune` must keep a job or a group, and what is kept with a job."""

from collections.abc import Iterator, Mapping, Sequence, Set

from codeconvoy.orchestrator.admin.pruning.plan import PruneHold, PruneSubject, SubjectKind
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.schemas.group.life import TargetStep, plan_group
from codeconvoy.schemas.group.record import GroupMember, GroupTarget, JobGroup, member_of, ticket_digest
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.group.totals import is_finished
from codeconvoy.schemas.job.cost import account_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.attachments import joined
from codeconvoy.schemas.pull_request.record import PullRecord, pull_job_of
from codeconvoy.workers.llm.safeguards.budget_scopes import DAY_MS

DRAFT_MS = 30 * DAY_MS
"""For this long, `results` has the draft from which a stopped goal can continue."""


def finished_at(job: JobState) -> int:
    """Return when a job was last active: its last update, or the last report on its pull request."""
    return max(job.updated_at, job.pull.report.at if job.pull.report else 0)


def hold_of_job(job: JobState) -> PruneHold | None:
    if job.spec is not None and not job.ended:
        return PruneHold.OPEN_JOB
    if (part := pull_job_of(job)) is not None and part.needs_polls:
        return PruneHold.OPEN_PULL_REQUEST
    return None


def pending_goals(inbox: BranchInbox, now: int) -> Iterator[GoalView]:
    """Yield the goals that `convoy prune` must keep: those not applied yet, or that can be continued."""
    for goal in inbox.history:
        is_pending = goal.status.is_pending
        if _has_expired(goal, now):
            ledger = inbox.workspaces.get(goal.workspace)
            is_pending = ledger is not None and bool(ledger.pending)
        if is_pending or goal.awaits_apply:
            yield goal


def _has_expired(goal: GoalView, now: int) -> bool:
    return goal.status.is_stopped and now - goal.jobs[-1].updated_at > DRAFT_MS


def has_only_landed_work(goal: GoalView, now: int) -> bool:
    """Return whether all of a pending goal's work has landed, so it has no usable draft or proposal."""
    is_finished_work = goal.status in (GoalStatus.READY, GoalStatus.CONFLICTS) or not goal.status.is_pending
    return is_finished_work or _has_expired(goal, now)


def hold_of_goal(goal: GoalView, unreachable_workspaces: Set[str]) -> PruneHold:
    if not goal.awaits_apply:
        return PruneHold.STOPPED_GOAL
    if goal.workspace in unreachable_workspaces:
        return PruneHold.UNREACHABLE_REMOTE
    return PruneHold.PENDING_RESULT


def hold_of_group(group: JobGroup, pulls: Mapping[str, PullRecord]) -> PruneHold | None:
    for name, step in plan_group(group, pulls).items():
        target = group.targets[name]
        if step.is_busy or step.needs_retry or (target.issue and not is_finished(target, step)):
            return PruneHold.UNFINISHED_GROUP
    return None


def needed_members(
    group: JobGroup, pulls: Mapping[str, PullRecord], *, gives_up: bool
) -> Sequence[GroupMember]:
    """Return the jobs of a group that `convoy prune` must keep for as long as it keeps the group.

    These are the jobs of all targets but finished tickets, and at least one job, by which `convoy status`
    finds the group. A group with a pilot keeps all its jobs. With `gives_up`, tickets that need a retry or
    whose result is unmerged count as finished.
    """
    if group.pilot:  # it counts the targets that have begun
        return group.members
    steps = plan_group(group, pulls)
    staying = (
        one for name, one in group.targets.items() if not _may_leave(one, steps[name], gives_up=gives_up)
    )
    return [job for target in staying for job in target.jobs] or group.members[-1:]


def _may_leave(target: GroupTarget, step: TargetStep, *, gives_up: bool) -> bool:
    """Return whether a group can do without a target. The holds of its jobs still protect its work."""
    if not target.ticket or step.is_busy or not all(job.status.ended for job in target.jobs):
        return False
    if step.needs_retry:
        return gives_up
    if step.state is TargetState.READY:  # no log shows that its branch was merged or deleted
        return gives_up or step.is_success
    return is_finished(target, step)


def group_subject(owner: str, name: str) -> PruneSubject:
    return PruneSubject(SubjectKind.GROUP, f"{name} of {owner}" if owner else name)


def listing_subject(repository: str) -> PruneSubject:
    """Return the subject under which `convoy prune` keeps the recent lists of a repository's files.

    All local paths share one subject, since the worktrees of a repository share those lists.
    """
    return PruneSubject(SubjectKind.LISTING, "" if repository.startswith("/") else repository)


def partners_of(job: JobState) -> Iterator[PruneSubject]:
    """Yield the workspaces, earlier jobs and group that are pruned together with a job, or not at all.

    They share the job's goals or its budget, so keeping any of them keeps the job, and the other way round.
    """
    if job.spec is None:
        return
    if job.imported is not None:
        yield PruneSubject(SubjectKind.WORKSPACE, job.spec.workspace)
    for state in job.tasks.values():
        if state.unit:
            yield PruneSubject(SubjectKind.WORKSPACE, state.task.workspace)
        if state.task.carried:
            yield PruneSubject(SubjectKind.WORKSPACE, state.task.carried.workspace)
    for earlier in filter(None, (account_of(job), job.spec.retry.job)):
        yield PruneSubject(SubjectKind.JOB, earlier)
    if member := member_of(job):
        yield PruneSubject(SubjectKind.TARGET, ticket_digest(job.spec))
        if not member.ticket:  # `needed_members` decides about tickets
            yield group_subject(member.owner, member.group.name)


def needs_of(job: JobState) -> Iterator[PruneSubject]:
    """Yield what `convoy prune` must keep while it keeps a job: its tasks' results, attachments and group.

    An open job also needs its workspaces, and the lists of its repository's files.
    """
    if job.spec is None:
        return
    tasks = [state.task for state in job.tasks.values()]
    files = joined(job.spec.all_attachments, *(task.stored_files for task in tasks))
    for key in (*job.tasks, *(file.key for file in files)):
        yield PruneSubject(SubjectKind.RESULT, key)
    if group := job.membership.group:
        yield group_subject(job.owner, group.name)
    if not job.ended:
        yield PruneSubject(SubjectKind.WORKSPACE, job.spec.workspace)
        yield listing_subject(job.spec.repository)
        for state in job.tasks.values():
            if state.status.is_open:
                yield PruneSubject(SubjectKind.WORKSPACE, state.task.workspace)


def may_choose_workspace(job: JobState) -> bool:
    """Return whether an open job has yet to choose its workspace, so all of its repository's must stay."""
    if job.ended:
        return False
    if job.membership.is_waiting:
        return job.membership.chooses_workspace
    works = (state.task.import_work for state in job.tasks.values() if state.status.is_open)
    return any(work is not None and work.chooses_workspace for work in works)
