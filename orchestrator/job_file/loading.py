"""Loads and checks a job file.

The same checks run in `convoy submit` and on every record of `submissions`. Every complaint names the field
in the words of the file.
"""

import math
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec
from msgspec.structs import asdict, replace

from codeconvoy.orchestrator.job_file.accept_checks import accept_problems, unknown_role
from codeconvoy.orchestrator.job_file.attachment_checks import attachment_problems
from codeconvoy.orchestrator.job_file.campaigns import campaign_problems
from codeconvoy.orchestrator.job_file.catching import caught
from codeconvoy.orchestrator.job_file.goals import coding_agents, goal_problems
from codeconvoy.orchestrator.job_file.group_checks import group_problems, lock_file_problems, ticket_problems
from codeconvoy.orchestrator.job_file.job_yaml import parse
from codeconvoy.orchestrator.job_file.model_checks import model_problems, takes_model
from codeconvoy.orchestrator.job_file.owner_checks import owner_problems
from codeconvoy.orchestrator.job_file.plans import planning_problems
from codeconvoy.orchestrator.job_file.pull_request_checks import pull_request_problems
from codeconvoy.orchestrator.job_file.script import script_problems
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.job.user_rules import check_rules
from codeconvoy.schemas.job_spec import (
    MAX_PARALLEL,
    MAX_PRIORITY,
    MAX_ROUNDS,
    MAX_SECONDS,
    Budget,
    JobMode,
    JobSpec,
    Pipeline,
    TaskKind,
    TaskSpec,
)
from codeconvoy.schemas.parts.messages import new_rule
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.project_setup import ProjectSettings
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.schemas.text.file_limits import MAX_JOB_BYTES
from codeconvoy.schemas.text.globs import compile_glob, compile_globs
from codeconvoy.schemas.text.paths import check_workspace, normalise
from codeconvoy.schemas.topics import MAX_TASKS_PER_JOB
from codeconvoy.workers.checks.check_setup import check_prepare_inputs, check_reporting
from codeconvoy.workers.git.linked_worktrees import present_worktree
from codeconvoy.workers.git.source import Local, check_ref, locate
from codeconvoy.workers.git.writing.publish import check_branch
from codeconvoy.workers.llm.prices import MODEL_PROVIDERS
from codeconvoy.workers.project_settings.protect_checks import protect_problems
from codeconvoy.workers.sandbox.services.ready_made import service_problems

DEFAULTS = frozenset({Strategy.FIRST_WRITER_WINS, Strategy.LAST_WRITER_WINS})
"""The strategies that may resolve a conflict if no person does so in time."""
DECISIVE = DEFAULTS | {Strategy.HUMAN}
"""Strategies that end every conflict: nothing is tried after them."""
MAX_NUMBER = 2**31 - 1


def load(path: Path) -> JobSpec:
    """The job that a YAML file asks for, with a relative repository path made absolute.

    A relative path starts from the file's own directory, wherever the command is run.

    Raises:
        BadInput: the file can't be read, is not YAML or is not a job; nothing else is checked here.
    """
    try:
        with path.open("rb") as file:
            text = file.read(MAX_JOB_BYTES + 1)
    except OSError as error:
        raise BadInput(str(path), f"it can't be read: {error.strerror}", "Check the path") from error
    return absolute(parse(text, source=str(path)), path.resolve().parent)


def absolute(spec: JobSpec, directory: Path) -> JobSpec:
    """Return a job's spec with the path of a local repository made absolute, starting from `directory`.

    A worker has another working directory.

    Raises:
        BadInput: the repository is neither a path nor a URL, or this fleet would take it for its own project.
    """
    where = locate(spec.repository)
    if isinstance(where, Local):
        named = os.path.realpath(directory / spec.repository)
        if present_worktree(named) != named and os.path.exists(named):
            reason = f"this project was moved or copied from {named}, so its fleet can't work there"
            raise BadInput("repository", reason, "Run the job in that folder, or name this project")
        return msgspec.structs.replace(spec, repository=str((directory / where.path).resolve()))
    return spec


def check_absolute(spec: JobSpec) -> None:
    """Raise `BadInput` if the path of a local repository is relative, since a worker can't find it."""
    where = locate(spec.repository)
    if isinstance(where, Local) and not where.path.is_absolute():
        remedy = "Give a URL, or an absolute path on the machine of the git workers"
        raise BadInput("repository", f"{spec.repository!r} is a relative path", remedy)


def spec_of_goals(
    directory: Path,
    goals: Sequence[str],
    agents: Sequence[str],
    *,
    check: ProjectCheck = "",
    prepare: str = "",
    usd: float = 0,
    workspace: str = "",
) -> JobSpec:
    """The job that gives each goal a coding agent of its own.

    Args:
        directory: in the repository that they work on.
        goals: what shall be done.
        agents: roles of coding agents, which share the goals.
        check: a command that the result must pass; empty: none.
        prepare: a command that installs what the project depends on; empty: none.
        usd: a limit for all of them; 0: none.
        workspace: the job's; empty: the one that all jobs on this repository share.
    """
    root = next(
        (folder for folder in (directory, *directory.parents) if (folder / ".git").exists()), directory
    )
    tasks = (TaskSpec(role=agents[i % len(agents)], goal=goal) for i, goal in enumerate(goals))
    return JobSpec(
        repository=str(root),
        goal="\n".join(goals),
        tasks=tuple(tasks),
        pipeline=Pipeline(generate=(), review=(), test=()),
        check=check,
        prepare=prepare,
        budget=Budget(usd=usd),
        workspace=workspace,
    )


def check(spec: JobSpec, roles: Mapping[str, Role]) -> None:
    """Raise the first problem of a job that can't be run as written, as `BadInput`."""
    for problem in problems(spec, roles):
        raise problem


def roles_called(spec: JobSpec) -> tuple[str, ...]:
    """Return the roles of a job's agents, and the runner if the job has commands or tests to run."""
    has_tests = spec.accept.tester or (spec.pipeline.test and JobMode.FILES in spec.mode)
    needs_runner = spec.check or spec.prepare or spec.until or has_tests
    if needs_runner:
        return *roles_asked(spec), RUNNER_ROLE
    return roles_asked(spec)


def paid_roles(spec: JobSpec, roles: Mapping[str, Role]) -> list[str]:
    return [name for name in possible_roles(spec, roles) if name in roles and _calls_model(roles[name])]


def free_roles(roles: Mapping[str, Role]) -> tuple[str, ...]:
    """Return the coding agents that call no model. A program with a `key` calls one through the proxy."""
    agents = (role for role in roles.values() if not role.needs_path)
    return tuple(role.name for role in agents if not (_calls_model(role) or "key" in role.options))


def possible_roles(spec: JobSpec, roles: Mapping[str, Role]) -> tuple[str, ...]:
    """Return the roles that a job may get. For `goals`, convoy.toml may still name any agent."""
    agents = (spec.agent or tuple(coding_agents(roles))) if spec.goals else ()
    return *agents, *roles_asked(spec)


def _calls_model(role: Role) -> bool:
    providers = (variant.provider for _, variant in role.by_provider())
    return takes_model(role) or not MODEL_PROVIDERS.isdisjoint(providers)


def roles_asked(spec: JobSpec) -> tuple[str, ...]:
    stages = spec.pipeline
    judges = (*stages.review, *stages.test) if JobMode.FILES in spec.mode else ()
    merger = (stages.merge,) if _merges(spec) else ()
    stronger = (spec.escalate,) if spec.escalate else ()
    return tuple(
        dict.fromkeys((*spec.authors, *spec.added_roles, *stronger, *judges, *merger, *spec.accept.roles))
    )


def problems(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    """Everything that is wrong with a job, in the order of its fields."""
    yield from _texts(spec)
    yield from goal_problems(spec, roles)
    has_goals = (
        spec.goals or spec.goal.strip() or (spec.tasks and all(task.goal.strip() for task in spec.tasks))
    )
    if not (has_goals or spec.purpose.is_update):
        yield BadInput("goal", "it is empty", "Write what the agents should do")
    yield from campaign_problems(spec, roles)
    yield from _work(spec)
    for i, task in enumerate(spec.tasks[:MAX_TASKS_PER_JOB]):
        yield from _task(task, f"tasks[{i}]", roles)
    yield from order_problems(spec.tasks[:MAX_TASKS_PER_JOB])
    yield from planning_problems(spec, roles)
    yield from _setup(spec, roles)
    yield from _pipeline(spec, roles)
    yield from _escalation(spec, roles)
    yield from script_problems(spec)
    yield from model_problems(spec, roles)
    yield from accept_problems(spec, roles)
    yield from protect_problems(spec)
    yield from pull_request_problems(spec)
    yield from _strategies(spec)
    yield from _merge(spec, roles)
    yield from _limits(spec)
    yield from _retry(spec)
    yield from _other_checks(spec, roles)
    yield from _test_command(spec.test_command)
    yield from service_problems(spec.services)
    yield from _hooks(spec, roles)
    yield from owner_problems(spec)
    yield from attachment_problems(spec, roles)
    providers = (roles[name].provider for name in roles_asked(spec) if name in roles)
    if spec.internet and not spec.goals and CODING_AGENT not in providers:
        yield BadInput("internet", "only coding agents use the web, and this job has none", "Leave it out")
    yield from group_problems(spec.group) if spec.group else ()
    yield from ticket_problems(spec)
    yield from lock_file_problems(spec.lock_files)


def _texts(spec: JobSpec) -> Iterator[BadInput]:
    yield from caught(locate, spec.repository)
    yield from caught(check_ref, spec.ref)
    for workspace in filter(None, (spec.workspace, spec.retry.workspace)):
        yield from caught(check_workspace, workspace)
    if spec.branch:
        yield from caught(check_branch, spec.branch)
    yield from caught(compile_globs, spec.files, "files")
    yield from caught(compile_globs, spec.exclude, "exclude")
    for i, override in enumerate(spec.overrides):
        yield from caught(compile_glob, override.glob, f"overrides[{i}].glob")
    if spec.directory:
        yield from caught(_check_spelling, spec.directory, "directory", spec.directory.rstrip("/"))
    yield from caught(_check_spelling, spec.test_directory, "test_directory", spec.test_directory.rstrip("/"))
    if (
        not spec.awaits_settings
    ):  # otherwise they may build on keys of convoy.toml, and are checked with those
        yield from caught(check_reporting, spec.check, spec.check_report, spec.recheck, spec.directory)
        yield from caught(check_prepare_inputs, spec.prepare, spec.prepare_inputs, spec.directory)


def _setup(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    if spec.setup is None:
        return
    if JobMode.FILES in spec.mode or ProjectSettings.of(spec) != ProjectSettings():
        yield BadInput("setup", "it needs a coding agent, and a job without commands", "Leave it out")
    else:
        yield from problems(replace(spec, setup=None, **asdict(spec.setup.detected)), roles)


def _work(spec: JobSpec) -> Iterator[BadInput]:
    has_work = any((spec.goals, spec.files, spec.tasks, spec.planner, spec.until))
    if not (has_work or spec.purpose.is_update):
        yield BadInput("files", "nothing to work on", "Set one of goals, files, tasks, planner or until")
    if has_work and spec.purpose.is_update:
        yield BadInput("retry.is_update", "an update has no work of its own", "Leave it out")
    if spec.planner and spec.tasks:
        yield BadInput("planner", "tasks are set, too", "Leave out planner, or tasks")
    if len(spec.tasks) > MAX_TASKS_PER_JOB:
        yield BadInput(
            "tasks", f"{len(spec.tasks)} are more than {MAX_TASKS_PER_JOB}", "Make several jobs of it"
        )
    if spec.files and not spec.pipeline.generate:
        yield BadInput("pipeline.generate", "no role edits the files", "Name one")


def _task(task: TaskSpec, field: str, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    kind = RoleKind.TEST if task.kind is TaskKind.TEST else RoleKind.EDIT
    yield from _role(task.role, f"{field}.role", kind, roles)
    if not task.path:
        yield from _without_path(task, field, roles)
    elif task.writes:
        yield BadInput(f"{field}.writes", "the task has a path", "Name the other files in `also`")
    named = [(task.path, f"{field}.path")] if task.path else []
    named += [(path, f"{field}.also[{i}]") for i, path in enumerate(task.also)]
    named += [(path, f"{field}.reads[{i}]") for i, path in enumerate(task.reads)]
    for path, at in named:
        yield from caught(_check_spelling, path, at, path)


def _check_spelling(given: str, field: str, path: str) -> None:
    """Refuse a path that has a shorter spelling: two of them would be two files."""
    if (spelled := normalise(path, field)) != given:
        raise BadInput(field, f"{given!r} is not the shortest spelling", f"Write {spelled}")


def _without_path(task: TaskSpec, field: str, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    """Yield the problems of a task without a path. Only a coding agent can find the files by itself."""
    if task.kind is TaskKind.TEST:
        yield BadInput(f"{field}.path", "there is none", "Name the file that needs tests")
    elif task.role in roles and roles[task.role].needs_path:
        fit = ", ".join(sorted(role.name for role in roles.values() if not role.needs_path))
        reason = f"there is none, and role {task.role!r} only edits files that are named"
        yield BadInput(f"{field}.path", reason, f"Name a file, or use a coding agent: {fit or 'none yet'}")
    if task.also:
        yield BadInput(f"{field}.also", "the task has no path", "Use globs in `writes`")
    yield from caught(compile_globs, task.writes, f"{field}.writes")


def _pipeline(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    stages = (
        ("generate", spec.pipeline.generate, RoleKind.EDIT),
        ("review", spec.pipeline.review, RoleKind.REVIEW),
        ("test", spec.pipeline.test, RoleKind.TEST),
    )
    for stage, names, kind in stages:
        for i, name in enumerate(names):
            yield from _role(name, f"pipeline.{stage}[{i}]", kind, roles)
            if name in names[:i]:
                yield BadInput(f"pipeline.{stage}[{i}]", f"{name!r} is listed twice", "List each role once")
    if spec.planner:
        yield from _role(spec.planner, "planner", RoleKind.PLAN, roles)
    if len(spec.pipeline.test) > 1:
        yield BadInput("pipeline.test", "only one role can write the tests", "Name one")
    reviewers = len(spec.pipeline.review)
    if spec.pipeline.quorum < 1 or (reviewers and spec.pipeline.quorum > reviewers):
        yield BadInput(
            "pipeline.quorum",
            f"{spec.pipeline.quorum} of {reviewers} reviewers",
            f"Use 1 to {max(reviewers, 1)}",
        )


def _escalation(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    """Check that the role in `escalate` can do each task, and does not already do all of them."""
    if not (name := spec.escalate):
        return
    yield from _role(name, "escalate", RoleKind.EDIT, roles)
    if name in roles and roles[name].needs_path and JobMode.GOALS in spec.mode:
        fit = ", ".join(sorted(role.name for role in roles.values() if not role.needs_path))
        reason = f"role {name!r} only edits files that are named"
        yield BadInput("escalate", reason, f"Use a coding agent: {fit or 'none yet'}")
    generators = spec.pipeline.generate if spec.files or not spec.tasks else ()
    is_continued = spec.purpose.is_continuation  # its tasks may all be escalated ones
    if {*generators, *(task.role for task in spec.tasks)} == {name} and not is_continued:
        reason = f"{name!r} does all tasks already"
        yield BadInput("escalate", reason, "Name a stronger role: `convoy roles` lists them")


def _role(name: str, field: str, kind: RoleKind, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    role = roles.get(name)
    if role is None:
        yield unknown_role(name, field, roles)
    elif not _can_do(role, kind):
        fit = ", ".join(sorted(other.name for other in roles.values() if _can_do(other, kind)))
        yield BadInput(
            field, f"{name!r} is a role for {role.kind}, not {kind}", f"Use one of: {fit or 'none yet'}"
        )


def _can_do(role: Role, kind: RoleKind) -> bool:
    """Whether a role does a kind of work. Every coding agent can plan."""
    return role.kind is kind or (kind is RoleKind.PLAN and not role.needs_path)


def _strategies(spec: JobSpec) -> Iterator[BadInput]:
    lists = [("strategies", spec.strategies)]
    lists += [(f"overrides[{i}].strategies", o.strategies) for i, o in enumerate(spec.overrides)]
    usable = sorted(Strategy)
    for field, strategies in lists:
        if not strategies:
            yield BadInput(field, "it is empty", f"Use some of: {', '.join(usable)}")
        for i, strategy in enumerate(strategies):
            if strategy in strategies[:i]:
                yield BadInput(
                    f"{field}[{i}]", f"{str(strategy)!r} is listed twice", "Name each strategy once"
                )
            elif i and strategies[i - 1] in DECISIVE:
                last = str(strategies[i - 1])
                yield BadInput(
                    f"{field}[{i}]",
                    f"{str(strategy)!r} is never tried, since {last!r} ends every conflict",
                    f"List it before {last!r}, or leave it out",
                )
    yield from _overwriting(spec, (*lists, ("human.default", (spec.human.default,))))
    if spec.human.default not in DEFAULTS:
        yield BadInput(
            "human.default",
            f"{spec.human.default!s} may resolve nothing",
            f"Use one of: {', '.join(sorted(DEFAULTS))}",
        )


def _overwriting(spec: JobSpec, lists: Iterable[tuple[str, Sequence[Strategy]]]) -> Iterator[BadInput]:
    """Refuse strong consistency together with a strategy that overwrites unseen changes."""
    if spec.consistency is not Consistency.STRONG:
        return
    for field, strategies in lists:
        if Strategy.LAST_WRITER_WINS in strategies:
            yield BadInput(
                field,
                "'last_writer_wins' overwrites changes that its author has not seen, which "
                "'consistency: strong' rules out",
                "Use another strategy, or 'consistency: eventual'",
            )


def _merge(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    """Check that the merger role exists and has a provider. The built-in merger has none by default."""
    if not _merges(spec):
        return
    name = spec.pipeline.merge
    yield from _role(name, "pipeline.merge", RoleKind.MERGE, roles)
    if name in roles and not roles[name].provider:
        reason = f"{name!r}, which `semantic` asks, has no provider"
        remedy = "Give it one in the roles file (CONVOY_ROLES), or leave semantic out of the strategies"
        yield BadInput("pipeline.merge", reason, remedy)


def _other_checks(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    """Hold the checks of other directories to the same rules as the job's own."""
    retry = msgspec.structs.replace(spec.retry, other_checks=())
    for i, other in enumerate(spec.retry.other_checks):
        settings = {"check": other.check, **other.setup}
        for error in problems(msgspec.structs.replace(spec, retry=retry, recheck="", **settings), roles):
            if error.field.startswith(tuple(settings)):
                yield BadInput(f"retry.other_checks[{i}].{error.field}", error.reason, error.remedy)


def _retry(spec: JobSpec) -> Iterator[BadInput]:
    try:
        check_rules(map(new_rule, spec.retry.rules))
    except BadInput as error:
        yield BadInput("retry.rules", error.reason, "Use `convoy retry`")
    for i, task in enumerate(spec.retry.tasks):
        field = f"retry.tasks[{i}]"
        if not 0 <= task.index < len(spec.tasks):
            yield BadInput(f"{field}.index", f"there is no task {task.index}", "Use `convoy retry`")
            continue
        own = spec.tasks[task.index]
        if outside := set(task.changed) - {own.path, *own.also}:
            reason = f"{min(outside)!r} is not a file of the task"
            yield BadInput(f"{field}.changed", reason, "Use `convoy retry`")


def _limits(spec: JobSpec) -> Iterator[BadInput]:
    limits: tuple[tuple[str, float, float, float], ...] = (
        ("max_rounds", spec.max_rounds, 1, MAX_ROUNDS),
        ("task_deadline_seconds", spec.task_deadline_seconds, 0, MAX_SECONDS),
        ("deadline_seconds", spec.deadline_seconds, 1, MAX_SECONDS),
        ("human.deadline_seconds", spec.human.deadline_seconds, 1, MAX_SECONDS),
        ("budget.usd", spec.budget.usd, 0, MAX_NUMBER),
        ("budget.task_usd", spec.budget.task_usd, 0, MAX_NUMBER),
        ("retry.spent_usd", spec.retry.spent_usd, 0, MAX_NUMBER),
        ("retry.account_usd", spec.retry.account_usd, 0, MAX_NUMBER),
        ("retry.deducted.tokens", spec.retry.deducted.tokens, 0, 2**53),
        ("retry.deducted.seconds", spec.retry.deducted.seconds, 0, MAX_SECONDS),
        ("budget.tokens", spec.budget.tokens, 0, 2**53),
        ("budget.seconds", spec.budget.seconds, 0, MAX_SECONDS),
        ("parallel", spec.parallel, 0, MAX_PARALLEL),
        ("priority", spec.priority, -MAX_PRIORITY, MAX_PRIORITY),
    )
    for field, value, least, most in limits:
        if not math.isfinite(value) or not least <= value <= most:
            yield BadInput(field, f"{value} is out of range", f"Use {least} to {most}")


def _merges(spec: JobSpec) -> bool:
    lists = (spec.strategies, *(override.strategies for override in spec.overrides))
    return any(Strategy.SEMANTIC in strategies for strategies in lists)


def _hooks(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    """Refuse hooks if a role that edits is not a coding agent. Hooks run only on a checkout."""
    for name in roles_asked(spec) if spec.hooks else ():
        if name in roles and roles[name].needs_path and roles[name].kind in (RoleKind.EDIT, RoleKind.TEST):
            reason = f"they run only on the edits of coding agents, and role {name!r} is not one"
            yield BadInput("hooks", reason, "Use a coding agent, or run the hooks in the check")


def _test_command(command: str) -> Iterator[BadInput]:
    if "{path}" not in command:
        yield BadInput("test_command", "{path} is missing", "Put it where the path of the test file belongs")
    if "PYTHONPATH=" in command and "$PYTHONPATH" not in command:
        # The sandbox has the reporter of tests there.
        reason = "it replaces the sandbox's PYTHONPATH, so no test can be reported as passed"
        yield BadInput("test_command", reason, "Add to it: PYTHONPATH=src:$PYTHONPATH")
