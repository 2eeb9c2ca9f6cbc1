"""Declares each option of a job. CONTRIBUTING.md shows how to add one."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from operator import not_
from typing import Annotated, TypedDict, get_args

from codeconvoy.schemas.job_spec import MAX_ISSUE_NUMBER, MAX_PARALLEL, MAX_ROUNDS
from codeconvoy.schemas.options.option import InGroup, InRetry, Option, Panel
from codeconvoy.schemas.options.values import ci_check_names, distinct_names, duration_seconds, effort_level
from codeconvoy.schemas.parts.agent_choice import EFFORTS
from codeconvoy.schemas.parts.attachments import MAX_ATTACHMENT_BYTES, MEGABYTE, Attachable


class JobOptions(TypedDict, total=False):
    """The options of `convoy run`, as keywords. None keeps the default; an empty string overrides it."""

    agent: Annotated[
        str | Sequence[str] | None,
        Option(
            Panel.AGENTS,
            "The coding agent, such as claude-code. Several share the goals.",
            metavar="NAME",
            decides=("tasks.role", "planner", "pipeline.generate"),
            in_file="The coding agent, or a list of agents that share the goals. `convoy roles` lists them.",
            in_retry=InRetry.CHOSEN,
        ),
    ]
    model: Annotated[
        str | None,
        Option(
            Panel.AGENTS,
            "The agent's model, such as sonnet.",
            metavar="NAME",
            in_file="The agent's model, such as sonnet. Default: the one that the agent chooses.",
            in_retry=InRetry.CHOSEN,
        ),
    ]
    effort: Annotated[
        str | None,
        Option(
            Panel.AGENTS,
            f"How hard the model thinks: {', '.join(EFFORTS)}.",
            metavar="LEVEL",
            convert=effort_level,
            in_file=f"How hard the model thinks: {', '.join(EFFORTS)}. Default: as the agent chooses.",
            in_retry=InRetry.CHOSEN,
        ),
    ]
    plan: Annotated[
        bool, Option(Panel.AGENTS, "Have the first agent split the goal into tasks.", in_group=InGroup.FIXED)
    ]
    script: Annotated[
        str | None,
        Option(
            Panel.AGENTS,
            "Make the change with this shell command. An agent then does only what is left to do.",
            metavar="COMMAND",
            field="script",
            in_group=InGroup.FIXED,
        ),
    ]
    budget: Annotated[
        float | None,
        Option(
            Panel.AGENTS,
            "The most that a job may cost; 0: no limit. Default: 20.",
            metavar="DOLLARS",
            min=0,
            field="budget.usd",
            in_file="The most dollars that one job may cost; 0 means no limit.",
        ),
    ]
    task_budget: Annotated[
        float | None,
        Option(
            Panel.AGENTS,
            "Stop a task that has cost this much; the job goes on.",
            metavar="DOLLARS",
            min=0,
            field="budget.task_usd",
        ),
    ]
    max_time: Annotated[
        str | None,
        Option(
            Panel.AGENTS,
            "The job's time limit, such as 90m or 6h. Default of `run`: 2h since the latest landing; "
            "a year for a campaign.",
            metavar="DURATION",
            field="deadline_seconds",
            convert=duration_seconds,
            in_file='The time limit of a job, with a unit and in quotes, such as "6h".',
            in_retry=InRetry.REPLACEABLE,
        ),
    ]
    max_round_time: Annotated[
        str | None,
        Option(
            Panel.AGENTS,
            "The time limit of one attempt at a goal. If set, a check may take two thirds of it. "
            "Default of `run`: 1h.",
            metavar="DURATION",
            field="task_deadline_seconds",
            convert=duration_seconds,
            in_file='The time limit of one attempt at a goal, with a unit and in quotes, such as "90m".',
            in_retry=InRetry.REPLACEABLE,
        ),
    ]
    max_rounds: Annotated[
        int | None,
        Option(
            Panel.AGENTS,
            "The most attempts at each goal. Default of `run`: 3.",
            metavar="N",
            min=1,
            max=MAX_ROUNDS,
            field="max_rounds",
            in_file=f"The most attempts at each goal, from 1 to {MAX_ROUNDS}.",
            in_retry=InRetry.REPLACEABLE,
        ),
    ]
    escalate: Annotated[
        str | None,
        Option(Panel.AGENTS, "The role that takes over each failed task.", metavar="ROLE", field="escalate"),
    ]
    parallel: Annotated[
        int | None,
        Option(
            Panel.AGENTS,
            "The most agents that run concurrently. Default: 4 of each role.",
            metavar="N",
            min=1,
            max=MAX_PARALLEL,
            field="parallel",
            in_file=f"How many agents work at once, up to {MAX_PARALLEL}.",
        ),
    ]

    check: Annotated[
        str | None,
        Option(
            Panel.CHECK,
            "The command that the result must pass.",
            metavar="COMMAND",
            field="check",
            in_file="The command that the result must pass, or a table of named commands. It has no network.",
            in_retry=InRetry.REREAD,
            command="check",
        ),
    ]
    check_report: Annotated[
        str | None,
        Option(
            Panel.CHECK,
            "The test reports that the check writes, or - for its output.",
            metavar="GLOB",
            field="check_report",
            in_file="The check's test reports (- is its output), so that only new failures are blamed.",
            in_retry=InRetry.REREAD,
            command="check",
        ),
    ]
    recheck: Annotated[
        str | None,
        Option(
            Panel.CHECK,
            "A command that reruns the tests in its arguments.",
            metavar="COMMAND",
            field="recheck",
            in_file="The command that runs the tests in its arguments, to find the change that broke them.",
            in_retry=InRetry.REREAD,
            command="check",
        ),
    ]
    prepare: Annotated[
        str | None,
        Option(
            Panel.CHECK,
            "The command that installs the dependencies.",
            metavar="COMMAND",
            field="prepare",
            in_file="The command that installs what the project depends on. It has a network.",
            in_retry=InRetry.REREAD,
            command="prepare",
        ),
    ]
    no_preflight: Annotated[
        bool,
        Option(
            Panel.CHECK,
            "Skip the trial run of `prepare` and the check. Agents start even if `prepare` fails.",
            field="preflight",
            convert=not_,
            in_retry=InRetry.REPLACEABLE,
        ),
    ]
    no_gate: Annotated[
        bool,
        Option(
            Panel.CHECK,
            "Accept changes unchecked, and run the check at the job's end.",
            field="gate",
            convert=not_,
            in_group=InGroup.FIXED,
        ),
    ]

    until: Annotated[
        str | None,
        Option(
            Panel.CAMPAIGN,
            "Work on the problems that this command lists, until none is left.",
            metavar="COMMAND",
            in_group=InGroup.FIXED,
        ),
    ]
    groundwork: Annotated[
        str | None,
        Option(
            Panel.CAMPAIGN,
            "A first task, such as a shared helper. The others wait for it, and see its diff.",
            metavar="GOAL",
            field="groundwork",
            in_group=InGroup.FIXED,
        ),
    ]
    pilot: Annotated[
        int | None,
        Option(
            Panel.CAMPAIGN,
            "Do this many tasks, show their diff and a forecast, and wait for approval.",
            metavar="TASKS",
            min=0,
            field="pilot",
        ),
    ]
    forbid_silencing: Annotated[
        bool,
        Option(
            Panel.CAMPAIGN,
            "Refuse changes that hide problems, for example with `noqa`.",
            field="forbid_silencing",
        ),
    ]

    attach: Annotated[
        Sequence[str] | Sequence[Attachable] | None,
        Option(
            Panel.START,
            f"Give agents a file of up to {MAX_ATTACHMENT_BYTES // MEGABYTE} MB; -: stdin. May be repeated.",
            metavar="FILE",
            decides=("attachments",),
        ),
    ]
    internet: Annotated[
        bool,
        Option(
            Panel.START,
            "Let this job's agents use the public web, for example to read documentation.",
            field="internet",
            in_retry=InRetry.REPLACEABLE,
            in_group=InGroup.FIXED,
        ),
    ]
    include_uncommitted: Annotated[
        bool,
        Option(
            Panel.START, "Start from your working tree, not from your last commit.", in_group=InGroup.REFUSED
        ),
    ]
    workspace: Annotated[
        str,
        Option(
            Panel.START,
            "Start or continue a separate result with this name.",
            field="workspace",
            in_group=InGroup.REFUSED,
        ),
    ]
    owner: Annotated[
        str | None, Option(Panel.START, "Whom the job is for. Default: you.", metavar="NAME", field="owner")
    ]
    label: Annotated[
        Sequence[str] | Mapping[str, str] | None,
        Option(Panel.START, "A label to find the job by.", metavar="NAME=VALUE"),
    ]

    review: Annotated[
        Sequence[str] | None,
        Option(
            Panel.REVIEW,
            "A role that reviews each change before it is accepted. Several vote.",
            metavar="ROLE",
            field="accept.reviewers",
            convert=tuple,
        ),
    ]
    tester: Annotated[
        str | None,
        Option(
            Panel.REVIEW, "The role that adds tests to each change.", metavar="ROLE", field="accept.tester"
        ),
    ]
    quorum: Annotated[
        int | None,
        Option(
            Panel.REVIEW,
            "Approvals that a change needs. Default: all.",
            metavar="N",
            min=1,
            field="accept.quorum",
        ),
    ]
    arbiter: Annotated[
        str | None,
        Option(
            Panel.REVIEW,
            "The role that decides a split vote, or `human` for you.",
            metavar="ROLE",
            field="accept.arbiter",
        ),
    ]

    issue: Annotated[
        Sequence[int] | None,
        Option(
            Panel.PULL_REQUEST,
            "Use this issue as a goal. May be repeated.",
            metavar="NUMBER",
            min=1,
            max=MAX_ISSUE_NUMBER,
            in_group=InGroup.REFUSED,
        ),
    ]
    trust: Annotated[
        Sequence[str] | None,
        Option(
            Panel.PULL_REQUEST,
            "Let agents read this user's issues and comments, although the user has no write access.",
            metavar="LOGIN",
            field="pull_request.ci.trust",
            convert=distinct_names,
        ),
    ]
    pr: Annotated[
        bool,
        Option(
            Panel.PULL_REQUEST,
            "Push the branch, and open or update its pull request.",
            decides=("pull_request",),
            in_group=InGroup.PERMANENT,
        ),
    ]
    pr_base: Annotated[
        str,
        Option(
            Panel.PULL_REQUEST,
            "The branch to merge into. Default: yours; with --each, the remote's default branch.",
            metavar="BRANCH",
            field="pull_request.base",
            in_group=InGroup.DESTINATION,
        ),
    ]
    pr_remote: Annotated[
        str,
        Option(
            Panel.PULL_REQUEST,
            "The remote with the issues and the pull request. Default: as for git pull.",
            metavar="REMOTE",
            field="pull_request.remote",
            in_group=InGroup.DESTINATION,
        ),
    ]
    pr_fork: Annotated[
        str,
        Option(
            Panel.PULL_REQUEST,
            "The remote to push the branch to. Default: as for git push.",
            metavar="REMOTE",
            field="pull_request.fork",
            in_group=InGroup.DESTINATION,
        ),
    ]
    pr_title: Annotated[
        str,
        Option(
            Panel.PULL_REQUEST,
            "The pull request's title. Default: the agent writes it.",
            metavar="TEXT",
            field="pull_request.title",
        ),
    ]
    pr_body: Annotated[
        str,
        Option(
            Panel.PULL_REQUEST,
            "Markdown for the top of the pull request's description.",
            metavar="TEXT",
            field="pull_request.body",
        ),
    ]
    pr_label: Annotated[
        Sequence[str] | None,
        Option(
            Panel.PULL_REQUEST,
            "A label on the forge. May be repeated.",
            metavar="NAME",
            field="pull_request.labels",
            convert=distinct_names,
        ),
    ]
    pr_reviewer: Annotated[
        Sequence[str] | None,
        Option(
            Panel.PULL_REQUEST,
            "Request a review of this user, or of ORG/TEAM. May be repeated.",
            metavar="LOGIN",
            field="pull_request.reviewers",
            convert=distinct_names,
        ),
    ]
    allow_ci_changes: Annotated[
        bool,
        Option(
            Panel.PULL_REQUEST,
            "Push even if agents have changed the CI configuration.",
            field="pull_request.allow_ci_changes",
        ),
    ]
    allow_uncommitted: Annotated[
        bool,
        Option(
            Panel.PULL_REQUEST,
            "Push even if the branch includes your uncommitted files.",
            field="pull_request.allow_uncommitted",
        ),
    ]
    ci: Annotated[
        bool,
        Option(
            Panel.PULL_REQUEST,
            "Wait until CI is green. The fleet fixes red checks, conflicts and review comments.",
            in_group=InGroup.PERMANENT,
        ),
    ]
    ci_check: Annotated[
        Sequence[str] | None,
        Option(
            Panel.PULL_REQUEST,
            "Wait until the CI check with this name has passed. Implies --ci. May be repeated.",
            metavar="NAME",
            field="pull_request.ci.checks",
            convert=ci_check_names,
        ),
    ]
    merge: Annotated[
        bool,
        Option(
            Panel.PULL_REQUEST,
            "Test and merge each pull request once a person has approved it. Implies --ci.",
            field="pull_request.ci.merge",
        ),
    ]
    merge_method: Annotated[
        str | None,
        Option(
            Panel.PULL_REQUEST,
            "How --merge merges: squash, merge or rebase. Default: a method that the base allows.",
            metavar="METHOD",
            field="pull_request.ci.merge_method",
        ),
    ]

    wait_for_answers: Annotated[
        bool | None,
        Option(
            Panel.WATCH,
            "Wait if an agent asks a question. Default: only at a terminal.",
            field="human.wait_for_answers",
        ),
    ]


_ONLY_IN_FILE = (
    Option(
        field="fresh_check",
        in_file="If false, a job may succeed without a last run from scratch. For very long builds.",
        in_retry=InRetry.REREAD,
    ),
    Option(
        field="prepare_inputs",
        in_file="Globs of the files that `prepare` depends on. It runs again if one of them changes.",
        in_retry=InRetry.REREAD,
        command="prepare",
    ),
    Option(
        field="services",
        in_file="A server that runs beside each agent and each check, in their sandbox.",
        in_retry=InRetry.REREAD,
    ),
    Option(
        field="hooks",
        in_file="Runs on each agent's changed files: pre-commit, husky, lefthook or a command.",
        in_retry=InRetry.REREAD,
    ),
    Option(
        field="protect",
        in_file="A list of globs, as in a .gitignore, of the files that no agent may change.",
        in_retry=InRetry.REREAD,
    ),
    Option(name="start", in_file="Starts the application, for the board and for `convoy shell --start`."),
)
"""The keys of convoy.toml that have no flag. One that sets a field of a job has the name of that field."""


def _declared() -> Iterator[Option]:
    for name, annotation in JobOptions.__annotations__.items():
        kind, option = get_args(annotation)
        yield replace(option, name=name, types=get_args(kind) or (kind,))
    for option in _ONLY_IN_FILE:
        yield replace(option, name=option.name or option.field)


OPTIONS: Mapping[str, Option] = {option.name: option for option in _declared()}
FILE_KEYS: Mapping[str, str] = {name: option.in_file for name, option in OPTIONS.items() if option.in_file}
"""The keys of convoy.toml, with their meanings."""
CHECK_SETTINGS = tuple(name for name, option in OPTIONS.items() if option.in_retry is InRetry.REREAD)
"""The keys that decide whether work is accepted. A job has fields of the same names."""


def options_with(rule: InGroup | InRetry) -> list[Option]:
    return [option for option in OPTIONS.values() if rule in (option.in_group, option.in_retry)]


def option_of(field: str) -> Option | None:
    """Return the option that sets a job's `field`, or else the option of that name; None if there is none."""
    setting = (option for option in OPTIONS.values() if field in (option.field, *option.decides))
    return next(setting, OPTIONS.get(field)) if field else None
