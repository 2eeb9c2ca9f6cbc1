"""`convoy init`: detects a project's commands, tries them, and writes convoy.toml."""

import os
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.project.detection import (
    choose_agent,
    detection_gap,
    files_of,
    report_gaps,
)
from codeconvoy.orchestrator.actions.project.local_commands import local_commands, local_tree
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.job_file.loading import problems, spec_of_goals
from codeconvoy.orchestrator.ui.cli.arguments import (
    AgentOption,
    BudgetOption,
    CheckOption,
    CheckReportOption,
    NoPreflightOption,
    ParallelOption,
    PrepareOption,
    RecheckOption,
    UncommittedOption,
)
from codeconvoy.orchestrator.ui.cli.common import is_interactive, print_note, stderr
from codeconvoy.orchestrator.ui.cli.init.agent import AgentOffer
from codeconvoy.orchestrator.ui.cli.init.detection import with_services_and_hooks
from codeconvoy.orchestrator.ui.cli.init.file import (
    OTHER_WAYS,
    read_replaced,
    write_defaults,
    write_detected,
    write_tried,
)
from codeconvoy.orchestrator.ui.cli.init.trial import SetupTrial
from codeconvoy.orchestrator.ui.cli.starting_point import starting_point
from codeconvoy.orchestrator.views.coverage import command_rows
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import COMMAND_FLAGS, check_agent_setup, options_of
from codeconvoy.schemas.parts.project_setup import ProjectSettings
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.checks.check_setup import CheckSetup, check_reporting
from codeconvoy.workers.ecosystems.catalog import default_inputs
from codeconvoy.workers.ecosystems.repository import JoinedCommands, Layout, detect_layout, join_commands
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults, read_defaults
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_UNTRIED = "they are untried, and may test less than CI does"


def init(
    *,
    agent: AgentOption = None,
    prepare: PrepareOption = None,
    check: CheckOption = None,
    check_report: CheckReportOption = None,
    recheck: RecheckOption = None,
    budget: BudgetOption = None,
    parallel: ParallelOption = None,
    include_uncommitted: UncommittedOption = False,
    no_preflight: NoPreflightOption = False,
    agent_setup: Annotated[
        bool,
        typer.Option(
            "--agent-setup",
            help="Let the agent write the settings if detection falls short; with --force, in any case.",
        ),
    ] = False,
    force: Annotated[bool, typer.Option("--force", help="Replace an existing convoy.toml.")] = False,
) -> None:
    """Set up this project, so that `convoy run "GOAL"` needs no options.

    Detects how the project is installed and tested, tries both commands in the sandbox, and writes them to
    convoy.toml with an agent and a budget. Options override what is detected.

    If detection falls short, the agent can read the project's CI files and write the settings. No model is
    called unless you agree at a terminal, or pass --agent-setup.

    ```sh
    convoy init
    convoy init --agent codex --check "make test"
    ```
    """
    commands = {"prepare": prepare, "check": check, "check_report": check_report, "recheck": recheck}
    flags = options_of("", {**commands, "no_preflight": no_preflight, "agent_setup": agent_setup})
    check_agent_setup(flags)
    settings = load_settings()
    start = starting_point(settings.cache, include_uncommitted=include_uncommitted)
    path = start.path / FILE_NAME
    if os.path.lexists(path) and not force:
        raise BadInput(os.path.relpath(path), "it exists already", "Edit it, or replace it with --force")
    roles = roles_of(settings)
    old_file = read_replaced(path)
    # A typo in the file must not lift the budget of a paid setup.
    replaced = read_defaults(path) if agent_setup and path.is_file() else old_file.defaults
    # New commands must not change who is paid how much.
    agents = tuple(agent or replaced.agents or [choose_agent(settings, roles, print_note)])
    budget = old_file.kept_budget() if budget is None else budget
    _check_as_a_job(agents, budget, roles)
    tree = local_tree(settings, start.repository, start.ref)
    common = _without_commands(agents, budget, parallel or replaced.parallel, replaced)
    trial = None if no_preflight else local_commands(settings, CheckSetup(), CommandLog())
    common = with_services_and_hooks(common, tree, start.directory, trial)
    may_ask = is_interactive() and COMMAND_FLAGS.isdisjoint(flags)
    unwanted = ProjectSettings.of(replaced) if force else None
    offer = AgentOffer(start, common, unwanted, is_agreed=agent_setup, may_ask=may_ask)
    layout = Layout()
    try:
        if prepare is None or check is None:
            layout = _detect(tree, start.directory, is_needed=prepare is None and check is None)
    except BadInput as error:
        if not offer.is_taken(error.reason):
            raise
        write_tried(old_file, common, offer.run(common, error.reason))
        return
    has_own_report = check is not None or check_report is not None
    projects = [project.without_report() if has_own_report else project for project in layout.projects]

    def defaults_for(detected: JoinedCommands) -> JobDefaults:
        chosen = common.overridden(**asdict(detected))
        chosen = chosen.overridden(prepare=prepare, check=check, check_report=check_report)
        own_inputs = replaced.prepare_inputs if replaced.prepare == chosen.prepare else ()
        inputs = own_inputs or _choose_inputs(chosen.prepare, start.directory)
        return chosen.overridden(prepare_inputs=inputs, recheck=recheck if chosen.check_report else None)

    chosen = defaults_for(join_commands([project.accelerated() for project in projects]))
    check_reporting(chosen.check, chosen.check_report, recheck or chosen.recheck, start.directory)
    if no_preflight:
        write_defaults(old_file, chosen, command_rows(ProjectSettings.of(chosen)))
        return
    if agent_setup and (force or offer.has_kept_settings()):
        write_tried(old_file, common, offer.run(chosen, _UNTRIED))
        return
    setup_trial = SetupTrial(settings, tree, start.directory, defaults_for)
    detected = setup_trial.run(projects, [name for name in common.services if name not in replaced.services])
    gap = detection_gap(layout, files_of(tree), start.directory, common.services)
    if (shortfall := detected.why_agent_may_help(gap, is_asked=agent_setup)) and offer.is_taken(shortfall):
        write_tried(old_file, detected.defaults, offer.run(detected.defaults, detected.note_for_agent(gap)))
    else:
        write_detected(old_file, setup_trial, detected, advises_agent=COMMAND_FLAGS.isdisjoint(flags))


def _without_commands(
    agents: tuple[str, ...], budget: float | None, parallel: int | None, replaced: JobDefaults
) -> JobDefaults:
    agent_or_agents = agents if len(agents) > 1 else agents[0]
    kept_model = replaced.model if replaced.agents == tuple(agents) else None
    return JobDefaults().overridden(
        agent=agent_or_agents,
        budget=budget,
        parallel=parallel,
        # No option could bring these back.
        protect=replaced.protect,
        model=kept_model,
        effort=replaced.effort,
        services=replaced.services,
        hooks=replaced.hooks,
        start=replaced.start,
        fresh_check=replaced.fresh_check,
        max_time=replaced.max_time,
        max_round_time=replaced.max_round_time,
        max_rounds=replaced.max_rounds,
    )


def _choose_inputs(prepare: str, directory: str) -> tuple[str, ...]:
    """Return the default inputs as globs from a folder. A workspace's lock file may be above that folder."""
    to_top = "../" * len(Path(directory).parts)
    from_top = (f"{to_top}**/{glob}" if to_top else glob for glob in default_inputs(prepare))
    return tuple(from_top)


def _check_as_a_job(agents: tuple[str, ...], budget: float | None, roles: Mapping[str, Role]) -> None:
    """Check the agents and the budget as a job would."""

    def problem(usd: float) -> BadInput | None:
        return next(problems(spec_of_goals(Path.cwd(), ["goal"] * len(agents), agents, usd=usd), roles), None)

    if (error := problem(0)) is not None:
        raise BadInput("--agent", error.reason, error.remedy)
    if budget and (error := problem(budget)) is not None:
        raise BadInput("--budget", error.reason, error.remedy)


def _detect(tree: SnapshotTree, directory: str, *, is_needed: bool) -> Layout:
    files = files_of(tree)
    layout = detect_layout(files.inside(directory))
    for project in layout.projects:
        stderr().print(plain(f"Detected: {project}"))
    report_gaps(layout, print_note)
    if not layout.projects and is_needed:
        reason = "this folder has no committed manifest of Python, Node, Go, Rust, Maven, Gradle or CMake"
        reason += ", and no Makefile with a target `test`"
        raise BadInput("project", reason, f"Run it in the project's folder. {OTHER_WAYS}")
    return layout
