"""Makes a job of the arguments of `convoy run`, which are goals or a job file."""

import os
import re
from collections.abc import Sequence
from pathlib import Path

import typer

from codeconvoy.orchestrator.actions.project.job_of_goals import PATHS_SHOWN, check_campaign
from codeconvoy.orchestrator.client.options import make_job, read_job, refuse_issue
from codeconvoy.orchestrator.ui.cli.common import is_interactive, print_note
from codeconvoy.orchestrator.ui.cli.goals.checks import check_goals, check_quotes
from codeconvoy.orchestrator.ui.cli.goals.files import is_goal_file, read_goals
from codeconvoy.orchestrator.ui.cli.run.options import RunOptions
from codeconvoy.orchestrator.ui.cli.starting_point import project_defaults, project_folders
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.text.excerpts import first_names
lazy from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal

_PATH = re.compile(r"\S*\.(?:ya?ml|json)|[\w~./-]*[./][\w-]+", re.ASCII)


def spec_of_arguments(arguments: Sequence[str], options: RunOptions, cache: Path) -> JobSpec:
    """Return the job that a command line asks for.

    Raises:
        BadInput: the arguments are neither goals for an agent nor one job file.
    """
    if (options.name, options.max_targets, options.max_prs) != (None, None, None) or options.agent_setup:
        raise BadInput(
            "--each",
            "it is missing, and --name, --max-targets, --max-prs or --agent-setup needs it",
            "Add --each and the targets, or --separate",
        )
    if (until := options.job.get("until")) is not None:
        issue_flag = "--issue" if options.job.get("issue") else ""
        task_source = "--plan" if options.job.get("plan") else issue_flag
        check_campaign(arguments, until, task_source)
    if not (arguments or options.job.get("issue")):
        raise BadInput("GOAL", "there is nothing to do", "Give a job file, goals, or --issue NUMBER")
    check_quotes(arguments)
    if are_goals(arguments, options):
        return _spec_of_goals(arguments, options, cache)
    if len(arguments) == 1 and os.path.exists(arguments[0]):
        return read_job(Path(arguments[0]), options.job, cache, print_note)
    raise _no_job_file(arguments)


def are_goals(arguments: Sequence[str], options: RunOptions) -> bool:
    """Return whether the arguments of `convoy run` are meant as goals, and not as a job file."""
    return bool(options.job.get("agent")) or not any(map(_is_meant_as_file, arguments))


def _spec_of_goals(goals: Sequence[str], options: RunOptions, cache: Path) -> JobSpec:
    path, defaults = project_defaults()
    if not (options.job.get("agent") or defaults.agents):
        if path is None and (folders := project_folders(cache)):
            reason = (
                f"no agent is named, and there is a convoy.toml only in {first_names(folders, PATHS_SHOWN)}"
            )
            raise BadInput("--agent", reason, "Run the goal in such a folder, or use --agent NAME")
        if options.job.get("plan"):
            raise BadInput("--agent", "no agent is named to plan", "Use --agent NAME, or run `convoy init`")
        raise BadInput("--agent", "no agent is named", "Run `convoy init` first, or use --agent NAME")
    typed = read_goals(goals)
    texts = [goal.text for goal in typed]
    check_goals(texts)
    return make_job(
        Path.cwd(), texts, options.job, cache, print_note, confirm_issue=confirm_issue, typed=typed
    )


def confirm_issue(goal: IssueGoal) -> None:
    if not is_interactive():
        refuse_issue(goal)
    if not typer.confirm("Give this text to an agent?", err=True):
        raise BadInput(f"--issue {goal.number}", "it was not confirmed", "Give the goal in your own words")


def _is_meant_as_file(argument: str) -> bool:
    """Return whether an argument is a path. A misspelled job file must not become a goal that is paid for."""
    if is_goal_file(argument):
        return False
    return os.path.exists(argument) or _PATH.fullmatch(argument) is not None


def _no_job_file(arguments: Sequence[str]) -> BadInput:
    reason = "one job file is expected" if len(arguments) > 1 else f"there is no file {arguments[0]!r}"
    return BadInput("JOB.yaml", reason, "Check the path, or use --agent NAME to give goals")
