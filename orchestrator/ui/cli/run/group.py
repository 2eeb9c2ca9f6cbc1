"""`convoy run --each`: one goal for many targets."""

import os
import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field, replace
from functools import cache, partial
from typing import Any

import msgspec
import typer

from codeconvoy.orchestrator.actions.project.attaching import attach_to_message
from codeconvoy.orchestrator.actions.project.job_of_goals import check_goal_texts
from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.group_repeat import RepeatedCommand, read_repeat
from codeconvoy.orchestrator.client.group_targets import TargetPlanner, TargetTrial, try_target
from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.client.target_lists import list_targets
from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind, report_merging, server_lines
from codeconvoy.orchestrator.job_file.group_checks import group_problems
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, print_note, stdout
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, terminal_control
from codeconvoy.orchestrator.ui.cli.goals.files import is_goal_file, read_goals
from codeconvoy.orchestrator.ui.cli.groups.commands import GroupCommands
from codeconvoy.orchestrator.ui.cli.run.options import RunOptions
from codeconvoy.orchestrator.ui.cli.terminal.group_table import aligned, count_cell
from codeconvoy.orchestrator.views.groups.group import short_names
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import (
    AGENT_SETUP,
    ALLOW_CI_CHANGES,
    SEPARATE,
    check_agent_setup,
    options_of,
)
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.job_spec import GroupSpec
from codeconvoy.schemas.options.option import InGroup, flag_of
from codeconvoy.schemas.options.table import JobOptions, options_with
from codeconvoy.schemas.parts.named_checks import shell_line

_OPTIONS = {
    "name": "name",
    "usd": "budget",
    "pilot": "pilot",
    "max_targets": "max_targets",
    "max_pull_requests": "max_prs",
}
"""The option for each field of a group."""


def run_group(arguments: Sequence[str], options: RunOptions) -> None:
    if options.name is None:
        raise BadInput("--name", "it is missing", "Name the group, for example: --name httpx")
    for option in options_with(InGroup.REFUSED):
        if options.job.get(option.name):
            raise BadInput(option.flag, "it can't be combined with --each", "Leave out one of them")
    limits = limits_of(options, options.name)
    group = GroupSpec(**limits)
    (typed,) = read_goals([_goal_in(arguments)])
    goal = typed.text
    attachments = attach_to_message(typed, options.job.get("attach"), load_settings().cache, print_note)
    control = group_control()
    targets = list_targets(arguments[:-1], print_note)
    print_note(f"Reading {counted(len(targets), 'target')}…")
    for_each = options_for_targets(options)
    commands = GroupCommands(for_each["owner"] or "", group.name, options.output)
    stated: Mapping[str, str] = options_of(goal, {**for_each, "agent_setup": options.agent_setup})
    check_agent_setup(stated)
    with ExitStack() as stack:
        repeat = None
        if control.may_have_jobs:
            stack.enter_context(stored_fleet())
            repeat = commands.steer(partial(read_repeat, options=stated))
        if repeat is not None:
            stated = repeat.options
            for_each["allow_ci_changes"] = ALLOW_CI_CHANGES in stated
            group = msgspec.structs.replace(repeat.group.spec, **limits)
        known = list(repeat.wanted.values()) if repeat else []
        planner = TargetPlanner(
            control,
            group,
            goal,
            for_each,
            options.is_dry_run,
            known,
            readings=targets,
            may_set_up=AGENT_SETUP in stated,
            attachments=attachments,
        )
        jobs, problems = _plan(planner, list(targets), repeat)
        if options.is_dry_run:
            _show_trials(jobs, problems, group, options.output)
            return
        if not jobs:
            raise _none_usable(problems)
        commands.problems |= problems
        command = PlannedCommand(jobs, limits, stated, is_repeat=repeat is not None, problems=problems)
        command.run(control, commands, is_detached=options.is_detached)


def group_control() -> JobControl:
    # Each target has the same warnings. And a question would hold a place while nobody sees it.
    return replace(terminal_control(cache(print_note)), is_watched=False)


def options_for_targets(options: RunOptions) -> JobOptions:
    """Return the job options for each target of a group, with the owner filled in.

    `--budget` and `--pilot` are removed, since they count for the whole group. Only a budget of 0, which is
    no limit, is passed on.
    """
    owner = options.job.get("owner") or current_owner()
    own_budget = 0.0 if options.job.get("budget") == 0 else None
    return {**options.job, "owner": owner, "budget": own_budget, "pilot": None}


@dataclass(frozen=True)
class PlannedCommand:
    jobs: Mapping[str, Preview]
    limits: Mapping[str, Any]
    options: Mapping[str, str]
    is_repeat: bool
    problems: Mapping[str, str] = field(default_factory=dict)

    def run(self, control: JobControl, commands: GroupCommands, *, is_detached: bool) -> None:
        """Start the workers, submit the group's planned jobs, and watch the group unless detached."""
        specs = [job.spec for job in self.jobs.values()]
        if self.is_repeat:
            specs += commands.steer(lambda steering: steering.open_specs(restated=self.jobs))
        with control.attend_group(specs) as kind:
            commands.steer(partial(self._begin, control, kind))
            if is_detached:
                commands.detach(kind)
            else:
                commands.watch(kind)

    async def _begin(self, control: JobControl, kind: FleetKind, steering: GroupSteering) -> None:
        is_own_fleet = kind is not FleetKind.STANDING
        for job in self.jobs.values():
            async for line in server_lines(steering.fleet, job.spec, is_own_fleet=is_own_fleet):
                control.on_note(line)
            report_merging(job.spec, control.on_note, is_own_fleet=is_own_fleet)
        await steering.state(self.jobs, self.limits, self.options)
        if await steering.find() is None:
            raise _none_usable(steering.problems, SEPARATE if SEPARATE in self.options else "--each")
        await steering.record_unusable({**self.problems, **steering.problems})
        if self.is_repeat:  # some may have been merged while the fleet was stopped
            await steering.request_reports()


def _plan(
    planner: TargetPlanner, targets: Sequence[str], repeat: RepeatedCommand | None
) -> tuple[dict[str, Preview], dict[str, str]]:
    """Plan the listed targets, and the group's others if the command has changed."""
    jobs, problems = planner.plan(targets)
    if repeat is None or not jobs:
        return jobs, problems
    listed = {*jobs, *problems}
    other_jobs, other_problems = planner.plan(repeat.unlisted(listed))
    problems = repeat.check_problems(problems | other_problems, listed)
    for note in repeat.notes(listed):
        print_note(note)
    return jobs | other_jobs, problems


def _none_usable(problems: Mapping[str, str], flag: str = "--each") -> BadInput:
    target, reason = next(iter(problems.items()))
    return BadInput(flag, f"no target is usable. {target}: {reason}", "--dry-run lists all of them")


def limits_of(options: RunOptions, group: str) -> dict[str, Any]:
    """Return the `GroupSpec` fields that the options of `convoy run` set, such as name and budget.

    Fields without an option are left out, so that an existing group keeps its values.
    """
    return group_limits({**asdict(options), **options.job, "name": group})


def group_limits(given: Mapping[str, Any]) -> dict[str, Any]:
    """Validate the options for a group, and return the given ones by their `GroupSpec` field names."""
    limits = {limit: given[name] for limit, name in _OPTIONS.items() if given.get(name) is not None}
    for problem in group_problems(GroupSpec(**limits)):
        raise BadInput(
            flag_of(_OPTIONS[problem.field.removeprefix("group.")]), problem.reason, problem.remedy
        )
    return limits


def _goal_in(arguments: Sequence[str]) -> str:
    """Return the last argument. A single word is a target, or the end of a goal without quotes."""
    check_goal_texts(arguments[-1:])
    if arguments and is_goal_file(arguments[-1]) and not arguments[-1].startswith("@"):
        return arguments[-1]
    if not arguments or re.fullmatch("[!-~]+", arguments[-1]) or os.path.exists(arguments[-1]):
        remedy = (
            'End with a goal of several words, in quotes: convoy run --each shop-* --name httpx "Use httpx"'
        )
        raise BadInput("GOAL", "the last argument is not a goal", remedy)
    return arguments[-1]


def _show_trials(
    jobs: Mapping[str, Preview], problems: Mapping[str, str], group: GroupSpec, output: Output
) -> None:
    print_note("Running their commands in the sandbox…")
    trials = {target: TargetTrial(TargetState.UNUSABLE, reason=reason) for target, reason in problems.items()}
    with ThreadPoolExecutor(group.max_targets) as pool:
        trials.update(zip(jobs, pool.map(partial(try_target, load_settings()), jobs.values()), strict=True))
    trials = dict(sorted(trials.items()))
    names = short_names(trials)
    checks = {target: shell_line(jobs[target].spec.check) if target in jobs else "" for target in trials}
    if output is Output.JSON:
        listed = [
            {"target": target, "name": names[target], "check": checks[target], **asdict(trial)}
            for target, trial in trials.items()
        ]
        print_json({"group": group.name, "targets": listed})
    else:
        rows = [
            (names[target], trial.state, count_cell(trial.problems), checks[target])
            for target, trial in trials.items()
        ]
        causes = [(f"{names[target]}:", trial.reason) for target, trial in trials.items() if trial.reason]
        lines = (*aligned([("target", "state", "problems", "check"), *rows]), *aligned(causes))
        stdout().print("\n".join((*lines, "Nothing was submitted.")), soft_wrap=True)
    if any(trial.reason for trial in trials.values()):
        raise typer.Exit(1)
