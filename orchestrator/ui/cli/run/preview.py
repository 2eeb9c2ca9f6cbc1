"""Prints what a job would do, for `--dry-run`."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import replace
from rich.console import Console

from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import counted, plain, short_line
from codeconvoy.orchestrator.job_file.loading import paid_roles
from codeconvoy.orchestrator.job_file.model_checks import preset_of_role
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, stderr, stdout
from codeconvoy.orchestrator.ui.cli.terminal.tasks import spec_line
from codeconvoy.schemas.budget import Amounts, cap_uses
from codeconvoy.schemas.default_budget import default_budget_notes, with_default_budget
from codeconvoy.schemas.job.campaign.task_goal import title_of
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.roles import Role
lazy from codeconvoy.orchestrator.actions.project.survey import survey

PATHS_SHOWN = 20


@dataclass(frozen=True, slots=True)
class ExpectedAgents:
    """Predicts the agent, model and effort of each task of a job, for `--dry-run`.

    A model's alias and an agent's default model stay unresolved, since only a running agent knows them.
    """

    spec: JobSpec
    roles: Mapping[str, Role]

    def choice_of(self, task: TaskSpec) -> AgentChoice:
        choice = self.spec.choice_of(task)
        return replace(choice, model=choice.model or self.roles[task.role].model)

    def describe(self, task: TaskSpec) -> str:
        choice = self.choice_of(task)
        if preset := preset_of_role(self.roles[task.role]):
            effort = choice.effort or ("default" if preset.takes_effort else "")
            choice = replace(choice, model=choice.model or "default model", effort=effort)
        return str(choice)


def show_preview(job_preview: Preview, output: Output) -> None:
    expected = ExpectedAgents(job_preview.spec, roles_of(load_settings()))
    if job_preview.spec.until:
        _show_survey(job_preview, expected, output)
        return
    if output is Output.JSON:
        print_json(
            {
                "repository": job_preview.spec.repository,
                "commit": job_preview.commit,
                "workspace": job_preview.spec.workspace,
                "files": job_preview.files,
                "absent": job_preview.absent,
                "skipped": [{"path": skip.path, "reason": skip.reason} for skip in job_preview.skipped],
                "tasks": job_preview.tasks,
                "planner": job_preview.spec.planner,
                "agents": [expected.choice_of(task) for task in job_preview.tasks],
            }
        )
        return
    console = stdout()
    console.print(f"repository  {job_preview.spec.repository} at {job_preview.commit[:12]}")
    workspace = job_preview.spec.workspace if job_preview.names_workspace else "chosen when the job starts"
    console.print(f"workspace   {workspace}")
    roles = sorted({task.role for task in job_preview.tasks})
    if job_preview.tasks:
        planned = f"{len(job_preview.tasks)}, by {', '.join(roles)}"
    else:
        planned = f"from {expected.describe(TaskSpec(role=job_preview.spec.planner))}"
    console.print(f"files       {len(job_preview.files)}")
    console.print(plain(f"tasks       {planned}"))
    goal = job_preview.spec.goal
    _show_some(console, [spec_line(task, goal, expected.describe(task)) for task in job_preview.tasks])
    _show_some(console, [f"{plain(path)}: does not exist yet" for path in job_preview.absent])
    _show_some(
        console, [f"{plain(skip.path)}: skipped: {plain(skip.reason)}" for skip in job_preview.skipped]
    )
    console.print(f"budget      {_describe_budget(job_preview.spec)}", soft_wrap=True)
    console.print("Nothing was submitted.")


def _show_survey(job_preview: Preview, expected: ExpectedAgents, output: Output) -> None:
    spec = job_preview.spec
    stderr().print(plain(f"Running `{spec.until}` in the sandbox…"))
    surveyed = asyncio.run(survey(spec, load_settings()))
    if output is Output.JSON:
        tasks = [
            {"title": title_of(share), "problems": share.problems, "equal": share.equal}
            for share in surveyed.shares
        ]
        values = {"repository": spec.repository, "commit": job_preview.commit, "workspace": spec.workspace}
        doubts = {"is_partial": surveyed.is_partial, "own_total": surveyed.own_total}
        counts = {"problems": surveyed.problems, "accepted": surveyed.accepted}
        print_json({**values, **counts, **doubts, "tasks": tasks})
        return
    console = stdout()
    files = {problem.path for problem in surveyed.problems}
    console.print(plain(f"repository  {spec.repository} at {job_preview.commit[:12]}"))
    hidden = "; the finder has stopped early, and may hide more" if surveyed.is_partial else ""
    if surveyed.own_total is not None:
        hidden += f"; the finder's own total is {surveyed.own_total:,}"
    console.print(f"problems    {len(surveyed.problems):,}, in {counted(len(files), 'file')}{hidden}")
    _show_some(console, [plain(str(problem)) for problem in surveyed.problems])
    if surveyed.accepted:
        console.print(f"accepted    {surveyed.accepted:,} more")
    if spec.groundwork:
        console.print(f"groundwork  {short_line(spec.groundwork)}")
    has_equal = any(share.equal for share in surveyed.shares)
    later = "; more if problems with the same message have different causes" if has_equal else ""
    agents = " and ".join(expected.describe(TaskSpec(role=role)) for role in spec.pipeline.generate)
    console.print(plain(f"tasks       {len(surveyed.shares):,}, by {agents}{later}"))
    _show_some(console, [plain(title_of(share)) for share in surveyed.shares])
    console.print(f"budget      {_describe_budget(job_preview.spec)}", soft_wrap=True)
    console.print("Nothing was submitted.")


def _describe_budget(spec: JobSpec) -> str:
    settings = load_settings()
    budget = with_default_budget(spec, paid_roles(spec, roles_of(settings)), settings.ceilings).budget
    caps = [use.limit for use in cap_uses(Amounts(), budget) if use.limit]
    return ", ".join(default_budget_notes(budget) or caps) or "none"


def _show_some(console: Console, lines: list[str]) -> None:
    for line in lines[:PATHS_SHOWN]:
        console.print(f"  {line}")
    if len(lines) > PATHS_SHOWN:
        console.print(f"  … and {len(lines) - PATHS_SHOWN} more (all of them with -o json)")
