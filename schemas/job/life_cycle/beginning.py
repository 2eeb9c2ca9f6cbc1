"""Begins a job: imports its repository, runs its preflight and its planner, and starts its first tasks.

The order is: submitted → import → [preflight] → [plan → import what the plan adds] → units.
"""

import re

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.gate import gate_settings, wants_gate
from codeconvoy.schemas.job.campaign.tasks import begin_campaign
from codeconvoy.schemas.job.campaign_finder import repairs_check
from codeconvoy.schemas.job.life_cycle.preflight import holds_agents, start_preflight
from codeconvoy.schemas.job.life_cycle.project_setup import end_setup, start_setup
from codeconvoy.schemas.job.life_cycle.submission_replies import refuse
from codeconvoy.schemas.job.plan_outline import digests_of, make_outline
from codeconvoy.schemas.job.reviews.stages import start_units
from codeconvoy.schemas.job.reviews.test_paths import test_path_for
from codeconvoy.schemas.job.scheduling.membership import admit, join_group, join_queue
from codeconvoy.schemas.job.scheduling.needs import order_tasks
from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.job.state import GIT_ROLE, TaskState
from codeconvoy.schemas.job.state_parts.features import GateUse, PullNotes, Switches
from codeconvoy.schemas.job.state_parts.planning import Planning
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobAdmitted, JobStatus, JobSubmitted
from codeconvoy.schemas.job_settings import UNKNOWN_ROLE, JobSettings, with_settings
from codeconvoy.schemas.job_spec import JobMode, JobSpec, RetriedTask, TaskKind, TaskSpec, complete
from codeconvoy.schemas.parts.group_records import StartCause
from codeconvoy.schemas.results import Checked, Imported, Planned
from codeconvoy.schemas.tasks import ImportWork, PlanWork
from codeconvoy.schemas.text.globs import matches
from codeconvoy.schemas.topics import MAX_TASKS_PER_JOB

_PATHS = re.compile(r"paths\[(\d+)\]\Z")


def on_submitted(step: Step, fact: JobSubmitted, timestamp: int) -> None:
    """Begin the job with the import of its repository."""
    spec = complete(fact.spec)
    step.change(
        spec=spec,
        submitted_at=timestamp,
        pool=fact.pool,
        deadline=step.no_deadline_yet,
        switches=Switches(
            has_preflight=fact.has_preflight,
            allows_rise=fact.allows_rise,
            remembers_votes=fact.remembers_votes,
            has_pauses=fact.has_pauses,
            has_fresh_check=fact.may_check_fresh and fact.spec.fresh_check,
            paces_goals=fact.paces_goals and spec.budget.usd > 0,
            guides_campaign=fact.guides_campaign and bool(spec.finder),
            follows_ref=fact.follows_ref and not spec.plan_only,
            watches_ref=fact.watches_ref and fact.follows_ref and _may_watch_ref(spec),
            titles_commits=fact.titles_commits,
            cancels_if_stopped=fact.cancels_if_stopped,
            stops_any_role=fact.stops_any_role,
            names_sections=fact.names_sections,
            takes_turns=fact.takes_turns,
            pauses_late=fact.pauses_late,
            lands_unread_merges=fact.lands_unread_merges,
            overlaps_preflight=fact.overlaps_preflight,
            carries_with_needs=fact.carries_with_needs,
            shares_plans=fact.shares_plans,
            judges_outcomes=fact.judges_outcomes,
            shares_messages=fact.shares_messages,
            continues_plans=fact.continues_plans,
            free_roles=fact.free_roles,
            waits_for_checks=fact.waits_for_checks,
            returns_resolutions=fact.returns_resolutions,
            words_last_check=fact.words_last_check,
        ),
        notes=spec.retry.notes,
        gate=GateUse(is_wanted=fact.may_use_gate and wants_gate(spec)),
    )
    if (plan := spec.retry.plan) is not None:
        step.change(planning=Planning(turns=plan.continues, earlier_steps=plan.steps, written=plan.written))
    if spec.group is not None:
        join_group(step, fact)
    elif fact.queued_at:
        join_queue(step, fact)
    else:
        _import(step, globs_of(spec), named_paths(spec.tasks), chooses_workspace=fact.chooses_workspace)


def _may_watch_ref(spec: JobSpec) -> bool:
    """Return whether a job may get the user's commits at any time. Its authors must resolve the conflicts."""
    if spec.finder or spec.pull_request is not None or JobMode.FILES in spec.mode:
        return False
    dropping = {Strategy.FIRST_WRITER_WINS, Strategy.LAST_WRITER_WINS}
    lists = (spec.strategies, *(override.strategies for override in spec.overrides))
    return all(Strategy.REWORK in listed and dropping.isdisjoint(listed) for listed in lists)


def on_admitted(step: Step, fact: JobAdmitted) -> None:
    if step.job.awaits_admission:
        if fact.spec is not None:
            _replace_spec(step, fact.spec)
        admit(step, fact)
        chooses = step.job.membership.chooses_workspace
        _import(step, globs_of(step.spec), named_paths(step.spec.tasks), chooses_workspace=chooses)


def _replace_spec(step: Step, spec: JobSpec) -> None:
    """Give a job that has not begun other options, with the switches that depend on them."""
    switches = step.job.switches.updated(
        has_preflight=spec.preflight,
        has_fresh_check=spec.fresh_check,
        paces_goals=spec.budget.usd > 0,
        guides_campaign=bool(spec.finder),
        watches_ref=step.job.switches.watches_ref and _may_watch_ref(spec),
    )
    membership = step.job.membership
    if membership.cause is StartCause.APPLY and spec.check != step.spec.check:
        step.change(membership=membership.updated(has_new_check=True))
    step.change(spec=spec, switches=switches, gate=GateUse(is_wanted=wants_gate(spec)))


def globs_of(spec: JobSpec) -> tuple[str, ...]:
    """Return the globs of a job's files. Without any, a planner without a checkout chooses from all files."""
    return spec.files or (("*",) if spec.planner and not spec.plans_goals else ())


def named_paths(tasks: tuple[TaskSpec, ...]) -> tuple[str, ...]:
    return tuple(sorted({path for task in tasks for path in (task.path, *task.also, *task.reads) if path}))


def field_of(spec: JobSpec, field: str) -> str:
    """Translate the field that an import's error names, such as `paths[2]`, to that of the job file.

    For example, the result may be `tasks[0].reads[1]`.
    """
    match = _PATHS.match(field)
    if match is None:
        return field
    path = named_paths(spec.tasks)[int(match[1])]
    for i, task in enumerate(spec.tasks):
        if path == task.path:
            return f"tasks[{i}].path"
        for name, paths in (("also", task.also), ("reads", task.reads)):
            if path in paths:
                return f"tasks[{i}].{name}[{paths.index(path)}]"
    raise AssertionError(f"no task names {path!r}")


def _import(
    step: Step, files: tuple[str, ...], paths: tuple[str, ...], *, chooses_workspace: bool = False
) -> None:
    ordinal = 0 if step.job.imported is None else 1
    work = _import_work(step, files, paths, chooses_workspace=chooses_workspace)
    step.send_to_service(ids.task_id(step.job.job_id, "import", GIT_ROLE, "", ordinal), work)


def import_again(step: Step, check_failure: str = "", *, only_if_merged: bool = False) -> None:
    """Dispatch another import, in which the git worker looks for new commits on the user's branch.

    `check_failure` is the output of the check, if the result has failed it together with such commits.
    """
    following = step.job.following
    choice = step.job.imported.choice if step.job.imported else None
    is_chosen = choice is not None and not choice.is_after_merge
    work = _import_work(step, (), (), chooses_workspace=is_chosen)
    work = msgspec.structs.replace(
        work, is_again=True, check_failure=check_failure, test_directory="", only_if_merged=only_if_merged
    )
    following = following.updated(imports=following.imports + 1, seen_changes=step.tally.changes)
    step.change(following=following)
    step.send_to_service(ids.task_id(step.job.job_id, "follow", GIT_ROLE, "", following.imports), work)


def _import_work(
    step: Step, files: tuple[str, ...], paths: tuple[str, ...], *, chooses_workspace: bool
) -> ImportWork:
    spec = step.spec
    tests = bool(spec.pipeline.test) or any(task.kind is TaskKind.TEST for task in spec.tasks)
    test_directory = spec.test_directory if tests else ""
    prepare = spec.prepare if chooses_workspace or spec.retry.replaces_check else None
    pull_request = None if spec.plan_only else spec.pull_request
    return ImportWork(
        repository=spec.repository,
        ref=spec.ref,
        branch=spec.branch,
        check=spec.check,
        files=files,
        exclude=spec.exclude,
        protect=spec.protect,
        paths=paths,
        test_directory=test_directory,
        chooses_workspace=chooses_workspace,
        prepare=prepare,
        gate=gate_settings(step),
        needs_gate=bool(spec.until),
        pull_request=pull_request,
        follows_ref=step.job.switches.follows_ref,
        is_update=spec.purpose.is_update,
        replaces_check=spec.retry.replaces_check,
        reads_settings=spec.given is not None and spec.given.is_complete,
        may_adopt=spec.has_default_owner,
        earlier_workspace=spec.retry.workspace,
        replaces_closed=spec.purpose.is_resumption and step.job.imported is None,
    )


def _take_settings(step: Step, settings: JobSettings) -> None:
    spec = with_settings(step.spec, settings)
    if spec.deadline_seconds != step.spec.deadline_seconds:
        step.restart_deadline()
    switches = step.job.switches.updated(has_fresh_check=spec.fresh_check, paces_goals=spec.budget.usd > 0)
    step.change(spec=spec, switches=switches)
    if settings.goals and (ordinals := step.job.turns) and UNKNOWN_ROLE in ordinals:
        step.change(turns={**dict.fromkeys(settings.goals.agents, ordinals[UNKNOWN_ROLE]), **ordinals})


def on_imported(step: Step, state: TaskState, result: Imported) -> None:
    if result.settings is not None:
        _take_settings(step, result.settings)
    if result.inherited_check:
        needed = result.shared_check.services if result.shared_check else {}
        services = {**needed, **step.spec.services}
        step.change(spec=msgspec.structs.replace(step.spec, check=result.inherited_check, services=services))
    if isinstance(state.task.work, ImportWork) and state.task.work.is_again:
        if result.choice is not None or result.has_open_reset or not state.task.work.only_if_merged:
            _on_imported_again(step, result)
        elif result.needs_check and not result.commit:
            step.change(following=step.job.following.updated(needs_check=True))  # only for warm work
        return
    step.change(since=step.job.since or state.change)
    _enter_chosen(step, result)
    if (before := step.job.imported) is None:
        _note_work_to_follow(step, result)
        delays_start = bool(result.carried) or result.needs_check
        step.change(following=step.job.following.updated(delays_start=delays_start))
        result = msgspec.structs.replace(result, carried=())
    else:
        result = msgspec.structs.replace(
            before,
            files=before.files + result.files,
            absent=before.absent + result.absent,
            skipped=before.skipped + result.skipped,
        )
    step.change(imported=result)
    if step.spec.retry.since >= 0:
        step.change(since=step.spec.retry.since)
    plan_or_begin(step)


def _on_imported_again(step: Step, result: Imported) -> None:
    before = step.job.imported
    assert before is not None, "the repository has been read"
    if result.choice is not None and step.open_tasks:
        # A message or a new goal has started work in the old workspace. The job moves when that has ended.
        step.change(following=step.job.following.updated(seen_changes=-1))
        return
    _enter_chosen(step, result)
    _note_work_to_follow(step, result)
    left_out = tuple(dict.fromkeys((*before.left_out, *result.left_out)))
    imported = msgspec.structs.replace(
        before,
        commit=result.commit,
        has_gate=result.has_gate,
        left_out=left_out,
        has_waiting_goals=result.has_waiting_goals,
        shared_check=result.shared_check,
        other_checks=result.other_checks,
        unusable_checks=result.unusable_checks,
    )
    if result.choice is not None:
        imported = msgspec.structs.replace(
            imported, choice=result.choice, start=result.start, has_pull_request=result.has_pull_request
        )
        step.change(published=None)
    step.change(imported=imported)


def _enter_chosen(step: Step, result: Imported) -> None:
    if (choice := result.choice) is not None:
        # The import was answered in the workspace that the job leaves: its change numbers don't count.
        spec = msgspec.structs.replace(step.spec, workspace=choice.workspace, ref=choice.ref)
        if choice.is_after_merge and spec.pull_request is not None:
            wanted = msgspec.structs.replace(spec.pull_request, feedback=())
            retry = msgspec.structs.replace(spec.retry, since=-1)
            spec = msgspec.structs.replace(spec, branch="", pull_request=wanted, retry=retry)
            step.change(pull=PullNotes())
        step.change(spec=spec, since=choice.change, change=choice.change)


def _note_work_to_follow(step: Step, result: Imported) -> None:
    following = step.job.following.updated(
        pending=result.carried, unlisted=result.unlisted, needs_check=result.needs_check
    )
    step.change(following=following)


def on_preflight(step: Step, result: Checked) -> None:
    """End the job if the preflight shows that `prepare` or the check can't run. Otherwise let it go on.

    A check that runs and fails may be what the job is to fix. But that usually ends a job of a group. A job
    also ends if nothing would be checked, and its user wants to confirm that first.
    """
    needs_pass = step.spec.group and not (step.spec.purpose.is_follow_up or repairs_check(step.spec))
    effect = "the agents are paused with their work kept" if step.tally.turns else "no agent was started"
    if not result.executed:
        step.ends(JobStatus.FAILED, f"{effect}, because {result.reason}\nRemedy: {result.remedy}")
    elif result.is_red and needs_pass and not step.spec.ticket:
        # Nobody watches each target, and its pull request would be red.
        cause = result.cause or f"exit status {result.exit_code}"
        reason = f"no agent was started, because the check fails already: {cause}"
        step.ends(JobStatus.FAILED, f"{reason}\nRemedy: If the goal is to repair that, add --no-preflight")
    elif result.timed_out and needs_pass:  # no later run gets more time than a group's preflight
        reason = "no agent was started, because the check exceeds its time limit already"
        remedy = "Give a quicker --check. If the goal is to repair that, add --no-preflight"
        step.ends(JobStatus.FAILED, f"{reason}\nRemedy: {remedy}")
    elif result.checks_nothing and step.spec.human.confirms_unchecked:
        step.ends(JobStatus.CANCELLED, f"{effect}, because nothing would be checked")
    if holds_agents(step) or (step.spec.plan_only and step.job.planned):
        plan_or_begin(step)


def plan_or_begin(step: Step) -> None:
    result = step.job.imported
    assert result is not None, "the repository has been read"
    if step.job.ends_as is not None or step.job.following.delays_start or step.spec.purpose.is_update:
        return
    if step.spec.setup and not step.job.membership.only_counts:
        start_setup(step)
    elif step.spec.until:
        if step.job.membership.only_counts or not start_preflight(step):
            begin_campaign(step)
    elif step.job.membership.only_counts:
        step.ends(JobStatus.SUCCEEDED, "its group no longer has a finder")
    elif step.spec.planner and step.job.planned is None:
        if start_preflight(step) and holds_agents(step):
            return
        _start_planner(step, result)
    else:
        _begin(step, result)


def _start_planner(step: Step, imported: Imported) -> None:
    spec = step.spec
    earlier = spec.retry.planner or RetriedTask(index=0)
    work = PlanWork(
        files=imported.files,
        roles=tuple(dict.fromkeys(spec.pipeline.generate)),
        prepare=spec.prepare if spec.plans_goals else "",
        messages=earlier.messages,
        continues=earlier.continues,
    )
    task_id = ids.task_id(step.job.job_id, "plan", spec.planner, "")
    step.send(task_id, spec.planner, "", work)
    turns = (task_id, *earlier.continues)
    step.change(planning=step.job.planning.updated(turns=turns, seen_rules=len(step.job.inbox.rules)))


def on_planned(step: Step, result: Planned) -> None:
    """Store a planner's plan and start its tasks, after importing the further files that the plan names."""
    imported = step.job.imported
    assert imported is not None, "planned after the import"
    written = (*step.job.planning.written, *digests_of(result.tasks, result.contract))
    step.change(planned=result, planning=step.job.planning.updated(written=tuple(dict.fromkeys(written))))
    if result.contract:
        step.change(spec=msgspec.structs.replace(step.spec, contract=result.contract))
    if step.job.ends_as is not None:
        return
    known = {*imported.files, *imported.absent}
    if step.spec.setup:
        end_setup(step, result.setup)
    elif unknown := tuple(path for path in named_paths(result.tasks) if path not in known):
        _import(step, (), unknown)
    else:
        _begin(step, imported)


def planned_tasks(spec: JobSpec, imported: Imported, planned: Planned | None = None) -> tuple[TaskSpec, ...]:
    """Return a job's first tasks: its planner's, or else its `tasks` and one for each role and file."""
    if planned is not None:
        return planned.tasks
    tests = (
        {test_path_for(path, spec.test_directory) for path in imported.files} if spec.pipeline.test else ()
    )
    apart = {*tests, *(task.path for task in spec.tasks if task.kind is TaskKind.EDIT)}
    named = frozenset(named_paths(spec.tasks))  # these are imported whether a glob matches them or not
    matched = [
        path
        for path in (imported.files if spec.files else ())
        if path not in apart
        and (path not in named or (matches(spec.files, path) and not matches(spec.exclude, path)))
    ]
    return spec.tasks + tuple(
        TaskSpec(role=role, path=path) for path in matched for role in spec.pipeline.generate
    )


def _begin(step: Step, imported: Imported) -> None:
    specs = planned_tasks(step.spec, imported, step.job.planned)
    if (error := unplannable(specs)) is None:
        if step.spec.plan_only:
            noun = "tasks" if len(specs) > 1 else "task"
            if not step.is_beside_preflight:
                step.ends(JobStatus.SUCCEEDED, f"planned {len(specs)} {noun}")
        elif not (start_preflight(step) and holds_agents(step)):
            if step.job.switches.shares_plans and not (step.spec.outline or step.spec.retry.tasks):
                step.change(spec=msgspec.structs.replace(step.spec, outline=make_outline(step.spec, specs)))
            start_units(step, specs, frozenset(imported.files))
            order_tasks(step, specs)
        return
    refuse(step, Refusal.of(error))
    step.ends(JobStatus.FAILED, error.reason)


def unplannable(tasks: tuple[TaskSpec, ...]) -> BadInput | None:
    if not tasks:
        return BadInput("files", "nothing to do: no file and no task was found", "Choose other files")
    if len(tasks) > MAX_TASKS_PER_JOB:
        reason = f"{len(tasks)} tasks (files × roles) are more than {MAX_TASKS_PER_JOB}"
        return BadInput("files", reason, "Narrow the globs, or make several jobs of it")
    return next(order_problems(tasks), None)
