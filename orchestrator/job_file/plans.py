"""Jobs that a coding agent plans, and the job file that holds a finished plan."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec
import yaml
from msgspec.structs import replace

from codeconvoy.orchestrator.job_file.job_yaml import parse
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import MAX_CONTRACT_CHARS, MAX_SPEC_CHARS, has_shared_goal
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_decoding import as_spec
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, Retry, TaskSpec
from codeconvoy.schemas.roles import Role, RoleKind

_HINT = "# Each task's agent also gets `goal` and `contract`. A task may have its own `effort` and `model`.\n"


def resolve_planner(spec: JobSpec, roles: Mapping[str, Role]) -> JobSpec:
    """Set `plans_goals` in a job's spec if its planner is a coding agent, since the fold can't look up roles.

    Such a planner also does the planned tasks, unless the job names other roles for them. The default roles
    can't do them, since they only edit a named file.
    """
    if spec.goals:  # its planner is chosen with its settings
        return spec
    if spec.planner not in roles or roles[spec.planner].needs_path:
        return replace(spec, plans_goals=False)
    current = spec.pipeline
    default = Pipeline()
    authors = () if current.generate == default.generate else current.generate
    if roles[spec.planner].kind is not RoleKind.EDIT:
        authors = tuple(name for name in authors if name != spec.planner)
    reviewers = () if current.review == default.review else current.review
    testers = () if current.test == default.test else current.test
    pipeline = replace(
        current,
        generate=authors or (spec.planner,),
        review=reviewers,
        test=testers,
    )
    return replace(spec, pipeline=pipeline, plans_goals=True)


def _shared_text_problems(spec: JobSpec) -> Iterator[BadInput]:
    """Refuse a spec or a contract that would not reach every step whole."""
    # A retry keeps the goal of its job, which may be older than this limit.
    is_spec = not spec.retry.tasks and (spec.planner or has_shared_goal(spec, spec.tasks))
    texts = (
        ("goal", spec.goal if is_spec else "", MAX_SPEC_CHARS),
        ("contract", spec.contract, MAX_CONTRACT_CHARS),
    )
    for field, text, limit in texts:
        if len(text) > limit:
            reason = f"it has {len(text):,} characters, but the steps of a plan can get only {limit:,}"
            yield BadInput(field, reason, "Move it into a file of the repository, and name that")
    if spec.contract and (spec.goals or spec.until):
        yield BadInput("contract", "a job with `goals` or `until` can't have one", "Use `tasks`")


def planning_problems(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    yield from _shared_text_problems(spec)
    if spec.plan_only and not (spec.planner or spec.plans_goals):
        yield BadInput("plan_only", "the job has no planner", "Set planner, or leave out plan_only")
    if not spec.plans_goals:
        return
    if spec.files or spec.exclude:
        reason = f"the planner {spec.planner!r} is a coding agent, which finds the files itself"
        field = "files" if spec.files else "exclude"
        yield BadInput(field, reason, "Name the files in the goal instead")
    for i, name in enumerate(spec.pipeline.generate):
        if name in roles and roles[name].needs_path:
            reason = f"role {name!r} needs a path, and {spec.planner!r} plans tasks without one"
            yield BadInput(f"pipeline.generate[{i}]", reason, "Use a coding agent")


def planned_job(job: JobState) -> JobSpec:
    """Return the spec of a new job whose tasks are those that the planner of `job` has planned.

    Raises:
        BadInput: that job has no plan.
    """
    if job.spec is None or job.planned is None:
        raise BadInput("job", f"{job.job_id} has no plan", f"See its state: convoy watch {job.job_id}")
    was_chosen = job.imported is not None and job.imported.choice is not None
    workspace = "" if was_chosen else job.spec.workspace
    owner = "" if job.spec.has_default_owner else job.spec.owner
    return replace(
        job.spec,
        workspace=workspace,
        tasks=job.planned.tasks,
        contract=job.planned.contract or job.spec.contract,
        pipeline=replace(job.spec.pipeline, generate=()),
        files=(),
        exclude=(),
        agent=(),
        model="",
        effort="",
        added_roles=(),
        outline=(),
        planner="",
        plans_goals=False,
        plan_only=False,
        retry=Retry(),
        owner=owner,
        has_default_owner=False,
    )


def job_file_text(spec: JobSpec) -> str:
    """Return a job as YAML for a person to edit: the plan first, and then the settings without defaults."""
    settings = _without_defaults(replace(spec, given=None, goal="", contract="", tasks=()))
    return f"{plan_text(spec.goal, spec.tasks, spec.contract)}\n# The settings of the job\n{_dump(settings)}"


def plan_text(goal: str, tasks: Sequence[TaskSpec], contract: str = "") -> str:
    """Return a plan as YAML for a person to edit: the goal, the contract and the tasks."""
    steps = [
        dict(
            sorted(_without_defaults(task).items(), key=lambda field: (field[0] != "id", field[0] == "goal"))
        )
        for task in tasks
    ]
    shared = {"contract": contract} if contract else {}
    return _HINT + _dump({"goal": goal, **shared, "tasks": steps})


def parse_plan_text(text: str, role: str) -> JobSpec:
    """Return a job with only the fields of an edited `plan_text`, or raise `BadInput`.

    A step that names no role gets `role`.
    """

    def convert(raw: object) -> JobSpec:
        has_known_keys = isinstance(raw, dict) and raw.keys() - {"contract"} == {"goal", "tasks"}
        if not (isinstance(raw, dict) and has_known_keys and raw["goal"] and raw["tasks"]):
            raise BadInput(
                "plan", "it needs `goal` and `tasks`, and no other field but `contract`", "Correct it"
            )
        steps = raw["tasks"]
        if isinstance(steps, list):
            steps = [{"role": role, **step} if isinstance(step, dict) else step for step in steps]
        return as_spec({**raw, "tasks": steps, "repository": "."})

    return parse(text.encode(), convert)


def _dump(fields: Mapping[str, object]) -> str:
    return yaml.dump(fields, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=110)


def _without_defaults(value: Any) -> Any:
    if isinstance(value, msgspec.Struct):
        return {
            field.name: _without_defaults(inner)
            for field in msgspec.structs.fields(value)
            if (inner := getattr(value, field.name)) != field.default and inner != {}
        }
    if isinstance(value, tuple):
        return list(map(_without_defaults, value))
    return msgspec.to_builtins(value)


class _Dumper(yaml.SafeDumper):
    """Writes a text of several lines as a block, and a list of names on one line."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> yaml.ScalarNode:
        if not set(value).isdisjoint("\x85\u2028\u2029"):  # YAML takes these for line breaks unless escaped
            style = '"'
        elif "\n" in value:
            style = "|"
        return super().represent_scalar(tag, value, style)

    def represent_sequence(
        self, tag: str, sequence: Any, flow_style: bool | None = None
    ) -> yaml.SequenceNode:
        are_names = all(isinstance(item, str) and " " not in item for item in sequence)
        return super().represent_sequence(tag, sequence, are_names)
