"""Handles a repeated `convoy run --each`: compares its options with the earlier ones, and applies them."""

import json
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import CiSpec, GivenSettings, JobSpec, PullRequestSpec
from codeconvoy.schemas.options.option import InGroup, flag_of
from codeconvoy.schemas.options.table import CHECK_SETTINGS, OPTIONS, options_with

GOAL = "GOAL"
ALLOW_CI_CHANGES = "--allow-ci-changes"
SEPARATE = "--separate"
AGENT_SETUP = "--agent-setup"
COMMAND_FLAGS = frozenset(("--no-preflight", *(option.flag for option in OPTIONS.values() if option.command)))
"""The options that leave an agent nothing to set up."""
_IDENTITY = (
    "repository",
    "ticket",
    "issue",
    "workspace",
    "branch",
    "directory",
    "retry",
    "group",
    "owner",
    "has_default_owner",
)
_WORK = (
    "ref",
    "goals",
    "tasks",
    "files",
    "exclude",
    "planner",
    "plans_goals",
    "until",
    "groundwork",
    "pilot",
    "gate",
)
_DERIVED = ("ref", "given", "target", "lock_files")


def options_of(goal: str, options: Mapping[str, object]) -> dict[str, str]:
    """Return the goal and the given options of a `convoy run --each`, as JSON texts by flag.

    That is the form of `StatedCommand.options`, such as `{"GOAL": '"Fix it"', "--pr": "true"}`.
    """
    named = {GOAL: json.dumps(goal, ensure_ascii=False)}
    for name, value in options.items():
        if value or _is_switched_off(name, value):
            named[flag_of(name)] = json.dumps(value, ensure_ascii=False)
    if options.get("merge"):
        named["--ci"] = json.dumps(True)
    return named


def _is_switched_off(name: str, value: object) -> bool:
    """Return whether an empty value differs from an absent one, as in `--check ''`."""
    if (option := OPTIONS.get(name)) is None or value is None:
        return False
    return option.is_negatable or bool(option.command)


def check_agent_setup(flags: Collection[str]) -> None:
    if AGENT_SETUP in flags and (others := COMMAND_FLAGS.intersection(flags)):
        raise BadInput(AGENT_SETUP, f"it can't be combined with {min(others)}", "Leave out one of them")


def infer_options(spec: JobSpec, now: Mapping[str, str]) -> dict[str, str]:
    """Reconstruct the options of the command that started a group which has not recorded them.

    They are read from `spec`, one of the group's jobs. An option that a job does not show is taken from
    `now`, the options of the present command.
    """
    pull = spec.pull_request
    shown = {
        "until": spec.finder,
        "pr": pull is not None,
        "ci": bool(pull and pull.ci) and ("--ci" in now or "--ci-check" not in now),
        "merge": bool(pull and pull.ci and pull.ci.merge),
        "allow_ci_changes": bool(pull and pull.allow_ci_changes),
        "check": spec.check if "--check" in now or "check" in _given(spec) else None,
        "pr_base": pull.base if pull and "--pr-base" in now else None,
    }
    flags = options_of("", dict.fromkeys(shown, True))
    return {flag: now[flag] for flag in now if flag not in flags} | options_of(goal_of(spec), shown)


def describe_difference(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    return [
        f"{flag}: {before.get(flag, 'not given')} → {now.get(flag, 'not given')}"
        for flag in {**before, **now}
        if before.get(flag) != now.get(flag)
    ]


def check_difference(before: Mapping[str, str], now: Mapping[str, str]) -> None:
    """Raise `BadInput` if a repeated command changes an option that can't change once work has begun.

    `before` and `now` are the options of the two commands, by flag.
    """
    remedy = "Nothing was changed. Use the option as before, or start a new group with another --name"
    for flag in _flags(InGroup.PERMANENT):
        if flag in before and flag not in now:
            raise BadInput(flag, "it is missing, and the group's work has begun with it", remedy)
    destination = _flags(InGroup.DESTINATION) if "--pr" in before else []
    for flag in (*_flags(InGroup.FIXED), *destination):
        if before.get(flag) != now.get(flag):
            raise BadInput(flag, f"it was {before.get(flag, 'not given')} when the work began", remedy)


def _flags(rule: InGroup) -> list[str]:
    return [option.flag for option in options_with(rule)]


def goal_of(spec: JobSpec) -> str:
    return spec.goal or "\n\n".join(task.goal for task in spec.tasks)


def ci_of(spec: JobSpec) -> CiSpec | None:
    return spec.pull_request.ci if spec.pull_request else None


def with_merge_switch(spec: JobSpec, switch: CiSpec) -> JobSpec:
    """Return the job with the `--merge` and `--merge-method` of `switch`.

    A job without `--ci` gets `--ci` only if `switch` turns `--merge` on.
    """
    pull = spec.pull_request
    if pull is None or not (pull.ci or switch.merge):
        return spec
    ci = replace(pull.ci or switch, merge=switch.merge, merge_method=switch.merge_method)
    return replace(spec, pull_request=replace(pull, ci=ci))


def asks_for_same(before: JobSpec, now: JobSpec, *, has_changes: bool) -> bool:
    """Return whether a repeated command asks for the same job for a target as the earlier command.

    If the target `has_changes`, the settings from convoy.toml are not compared, since work that exists
    follows that file anyway.
    """
    # `switch_merging` changes that option without a job, whose push could cost an approval.
    before = with_merge_switch(before, CiSpec(merge=False))
    now = with_merge_switch(now, CiSpec(merge=False))
    ignored = (*_IDENTITY, *_DERIVED, *(("setup", *_from_project(before, now)) if has_changes else ()))
    return replace(_keeping(before, now, ignored), labels=before.labels | now.labels) == before


def as_wanted(spec: JobSpec, wanted: JobSpec) -> JobSpec:
    """Return the waiting job `spec` with the options of `wanted`, the job of the user's latest command.

    The job keeps its identity, such as its repository and branch. If it continues earlier work, it also keeps
    its tasks.
    """
    wanted = replace(wanted, labels=spec.labels | wanted.labels)
    if not spec.purpose.is_continuation:
        return _keeping(spec, wanted, _IDENTITY)
    own_work = _WORK if spec.retry.tasks or spec.purpose.is_follow_up else ("ref", "pilot")
    # A setup has no commands yet, and must not leave the work without any.
    own_settings = _from_project(wanted) if wanted.setup else _from_project(spec, wanted)
    changed = _keeping(spec, wanted, (*_IDENTITY, *own_work, *own_settings))
    return replace(
        changed,
        setup=spec.setup and wanted.setup,
        # It may have only the rest of a budget, or one that its user has just named.
        budget=replace(spec.budget, task_usd=wanted.budget.task_usd),
        pull_request=_wanted_pull(spec.pull_request, wanted.pull_request),
        retry=replace(spec.retry, replaces_check=True),
    )


def _wanted_pull(own: PullRequestSpec | None, wanted: PullRequestSpec | None) -> PullRequestSpec | None:
    if own is None or wanted is None:
        return own or wanted
    return replace(
        wanted,
        base=own.base,
        feedback=own.feedback,
        ci=wanted.ci or own.ci,
        allow_ci_changes=own.allow_ci_changes or wanted.allow_ci_changes,
    )


def _from_project(*specs: JobSpec) -> list[str]:
    """Return the settings that all these jobs have from convoy.toml."""
    given = {name for spec in specs for name in _given(spec)}
    replaced = {OPTIONS[name].command for name in CHECK_SETTINGS if name in given}
    return [name for name in CHECK_SETTINGS if OPTIONS[name].command not in replaced]


def _given(spec: JobSpec) -> tuple[str, ...]:
    return (spec.given or GivenSettings()).names


def _keeping(own: JobSpec, other: JobSpec, names: tuple[str, ...]) -> JobSpec:
    return replace(other, **{name: getattr(own, name) for name in names})
