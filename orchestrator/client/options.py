"""Builds a job's spec from the options of `convoy run`, and either its goals or a job file."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import zip_longest
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.choosing import wish_of
from codeconvoy.orchestrator.actions.project.attaching import (
    TypedText,
    attach_pictures,
    committed_in,
    read_attachments,
)
from codeconvoy.orchestrator.actions.project.job_of_goals import (
    StartingPoint,
    Warn,
    check_campaign,
    choose_ref,
    find_start,
    job_of_goals,
    models_of,
    with_defaults,
)
from codeconvoy.orchestrator.actions.project.overrides import with_uncommitted_settings
from codeconvoy.orchestrator.job_file.loading import load
from codeconvoy.orchestrator.job_file.script import check_script_file
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_settings import OVERRIDABLE, with_agent_wish
from codeconvoy.schemas.job_spec import (
    CiSpec,
    GivenSettings,
    GoalDetails,
    IssueLink,
    JobSpec,
    PullRequestSpec,
    parse_label,
)
from codeconvoy.schemas.options.copying import fields_of, with_options
from codeconvoy.schemas.options.table import CHECK_SETTINGS, FILE_KEYS, OPTIONS, JobOptions
from codeconvoy.schemas.parts.attachments import Attachment, joined
from codeconvoy.schemas.text.paths import check_workspace
from codeconvoy.workers.git.remote.remotes import find_remotes
from codeconvoy.workers.git.source import open_source, ref_name
from codeconvoy.workers.project_settings.defaults import JobDefaults
lazy from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal, read_issue_goals
lazy from codeconvoy.workers.ecosystems.catalog import find_reporting


def refuse_issue(goal: IssueGoal) -> None:
    remedy = f"Confirm it at a terminal, or add --trust {goal.author or 'LOGIN'}"
    raise BadInput(f"--issue {goal.number}", goal.doubt, remedy)


def make_job(
    here: Path,
    goals: Sequence[str],
    options: JobOptions,
    cache: Path,
    warn: Warn,
    *,
    confirm_issue: Callable[[IssueGoal], None] = refuse_issue,
    typed: Sequence[TypedText] = (),
) -> JobSpec:
    """Return the spec for `convoy run GOAL…` in the folder `here`. The fleet later fills in convoy.toml.

    `confirm_issue` is called for each `--issue` whose author is not trusted, and raises unless an agent may
    read it. If the user has written the goals, `typed` has them again. Only then are the pictures attached
    that they name.
    """
    _check_names(options)
    if options.get("agent") in ((), []):
        raise BadInput("agent", "no agent is named", "Name one, or leave it out")
    options = _with_test_report(options)
    until = options.get("until")
    plan = options.get("plan", False)
    numbers = options.get("issue")
    if until is not None:
        issue_flag = "--issue" if numbers else ""
        check_campaign(goals, until, "--plan" if plan else issue_flag)
    if workspace := options.get("workspace", ""):
        check_workspace(workspace)
    includes = options.get("include_uncommitted", False)
    start = find_start(here, cache, "HEAD", warn, include_uncommitted=includes)
    pull_request = _for_start(pull_request_of(None, options), start.repository, "HEAD", start.ref, cache)
    attached = read_attachments(options.get("attach"), here)
    is_committed = committed_in(Path(start.repository), start.ref, cache)
    pictures = [attach_pictures(own, attached, is_committed, warn) for own in typed] or [() for _ in goals]
    issues: dict[int, str] = {}
    for goal in accepted_issues(start.repository, options, cache, warn, confirm_issue):
        issues[goal.number] = goal.text
        pictures.append(goal.files)
    spec = job_of_goals(start, (*goals, *issues.values()), workspace=workspace, plan=plan, until=until)
    given = GivenSettings(is_complete=True, is_from_command=True)
    spec = _with_typed_settings(replace(spec, pull_request=pull_request, given=given), options)
    task_ids = (*("" for _ in goals), *map(issue_task_id, issues))
    spec = with_attachments(spec, attached, pictures, task_ids)
    spec = with_uncommitted_settings(spec, cache, Path(start.repository))
    return _over_job(closing_issues(spec, tuple(issues)), options)


def accepted_issues(
    repository: str,
    options: JobOptions,
    cache: Path,
    warn: Warn,
    confirm_issue: Callable[[IssueGoal], None],
) -> Iterator[IssueGoal]:
    """Read the issues of `--issue` from the forge, and yield each as a goal.

    If an issue's author is not trusted, show its text and call `confirm_issue`, which raises to refuse it.
    """
    if not (numbers := options.get("issue")):
        return
    remote = options.get("pr_remote", "")
    trusted = options.get("trust") or ()
    for goal in read_issue_goals(repository, numbers, remote, trusted, cache):
        if goal.doubt:
            warn(_quoted(goal))
            confirm_issue(goal)
        else:
            warn(f"Issue {goal.number}: {goal.text.partition(chr(10))[0]}")
            for part in goal.left_out:
                warn(f"Warning: issue {goal.number} comes without {part}")
        for file in goal.files:
            warn(f"Attaching {file.name}")
        yield goal


def make_job_at(
    start: StartingPoint, defaults: JobDefaults, goal: str, options: JobOptions, position: int = 0
) -> JobSpec:
    """Return the complete spec of a job with one goal: `defaults`, overridden by the command's `options`.

    The repository may have no clone here. If there are several agents, the goal's `position` chooses one.
    """
    if (script := options.get("script")) and start.path.is_absolute():
        check_script_file(script, Path.cwd(), start.path)
    chosen = _over_defaults(defaults, options)
    if position and chosen.agents:
        chosen = replace(chosen, agent=chosen.agents[position % len(chosen.agents)])
    spec = job_of_goals(start, [goal], plan=options.get("plan", False), until=options.get("until"))
    names = tuple(name for name in CHECK_SETTINGS if options.get(name) is not None)
    given = GivenSettings(names=names, is_complete=True)
    spec = replace(with_defaults(spec, chosen), given=given, pull_request=pull_request_of(None, options))
    return _over_job(spec, options)


def make_remote_job(repository: str, ref: str, goals: Sequence[str], options: JobOptions) -> JobSpec:
    """Return the job of goals for a repository without a clone here. The git worker reads its defaults."""
    plan = options.get("plan", False)
    if plan and len(goals) != 1:
        raise BadInput("goals", f"a plan has one goal, not {len(goals)}", "Join them")
    spec = JobSpec(repository=repository, ref=ref, goals=tuple(goals), plans_goals=plan)
    options = _with_test_report(options)
    return _over_job(_with_typed_settings(spec, options), options)


def read_job(path: Path, options: JobOptions, cache: Path, warn: Warn, here: Path | None = None) -> JobSpec:
    """Return the job of a job file, overridden by the options."""
    _check_names(options)
    if options.get("until"):
        raise BadInput("--until", f"{str(path)!r} is a file, not a goal", "Set until in the job file")
    if options.get("plan"):
        raise BadInput("GOAL", f"{str(path)!r} is a file, not a goal to plan", "Set planner in the job file")
    spec = load(path)
    for name in ("issue",) if spec.goals else ("issue", "agent"):
        if options.get(name):
            raise BadInput(f"--{name}", f"{str(path)!r} has its own tasks", "Leave out the job file")
    if spec.internet and not options.get("internet"):  # the file may be a repository's
        raise BadInput("internet", "a job file can't give agents web access", "Use `convoy run --internet`")
    includes = options.get("include_uncommitted", False)
    own = JobDefaults(**{name: getattr(spec, name) for name in CHECK_SETTINGS})
    chosen = _over_defaults(own, options)
    ref = choose_ref(
        spec.repository, spec.ref, cache, warn, include_uncommitted=includes, job_file=path.resolve()
    )
    wanted = pull_request_of(spec.pull_request, options)
    spec = replace(spec, pull_request=wanted)
    if spec.goals:
        spec = _with_typed_settings(spec, options)
    else:
        authors = [task.role for task in spec.tasks] or spec.pipeline.generate
        models = spec.models | models_of(authors, chosen.model)
        efforts = spec.efforts | dict.fromkeys(authors if chosen.effort else (), chosen.effort)
        spec = replace(_with_typed_names(spec, options), models=models, efforts=efforts)
    spec = with_uncommitted_settings(spec, cache)
    spec = replace(
        spec,
        ref=ref,
        attachments=joined(spec.attachments, read_attachments(options.get("attach"), here or Path.cwd())),
        pull_request=_for_start(wanted, spec.repository, spec.ref, ref, cache),
        **{name: getattr(chosen, name) for name in CHECK_SETTINGS},
    )
    return _over_job(spec, options)


def pull_request_of(known: PullRequestSpec | None, options: JobOptions) -> PullRequestSpec | None:
    overrides = fields_of(options, "pull_request")
    if (ci := _ci_of(known.ci if known else None, options)) is not None:
        overrides["ci"] = ci
    if known is not None or options.get("pr"):
        return replace(known or PullRequestSpec(), **overrides)
    if overrides.keys() - {"remote"}:  # the remote also has the issues
        raise BadInput("--pr", "it is missing, and other options need it", "Add --pr")
    return None


def _ci_of(known: CiSpec | None, options: JobOptions) -> CiSpec | None:
    if options.get("merge_method") and not (options.get("merge") or (known and known.merge)):
        raise BadInput("--merge", "--merge-method works only with --merge", "Add --merge")
    if known is None and not (options.get("ci_check") or options.get("ci") or options.get("merge")):
        return None
    return replace(known or CiSpec(), **fields_of(options, "pull_request.ci"))


def _with_test_report(options: JobOptions) -> JobOptions:
    """Have a plan's check write a test report, if the user has typed a plain call of a known tool.

    A plan often begins with failing tests. Without a report, its steps would land unchecked until all pass.
    """
    check = options.get("check")
    if not options.get("plan") or options.get("check_report") is not None or not isinstance(check, str):
        return options
    if (reporting := find_reporting(check)) is None:
        return options
    return options | {"check": reporting.check, "check_report": reporting.check_report}


def _check_names(options: Mapping[str, object]) -> None:
    if unknown := sorted(options.keys() - JobOptions.__annotations__):
        raise TypeError(f"unexpected keyword argument {unknown[0]!r}")


def _with_typed_settings(spec: JobSpec, options: JobOptions) -> JobSpec:
    """Add the options to the overrides of a job of goals."""
    return with_agent_wish(_with_typed_names(spec, options), wish_of(options))


def _with_typed_names(spec: JobSpec, options: JobOptions) -> JobSpec:
    """Record which keys of convoy.toml the options override."""
    typed = [OPTIONS[key] for key in FILE_KEYS if OPTIONS[key].is_given(options.get(key))]
    fields = {option.field.partition(".")[0] or option.name for option in typed}
    given = spec.given or GivenSettings()
    given = replace(given, names=tuple(name for name in OVERRIDABLE if name in (*fields, *given.names)))
    return replace(spec, given=given)


def _over_defaults(defaults: JobDefaults, options: Mapping[str, object]) -> JobDefaults:
    return defaults.overridden(**{key: options.get(key) for key in defaults.__struct_fields__})


def _over_job(spec: JobSpec, options: JobOptions) -> JobSpec:
    if options.get("script") == "" and not spec.script:  # as after "$(cat typo.sh)": agents would do it all
        raise BadInput("--script", "it is empty", "Give a shell command, or leave it out")
    return replace(with_options(spec, options), labels=spec.labels | _labels_of(options.get("label") or ()))


def _labels_of(given: Sequence[str] | Mapping[str, str]) -> dict[str, str]:
    if isinstance(given, Mapping):
        return dict(given)
    labels = [given] if isinstance(given, str) else given
    return dict(map(parse_label, labels))


def _for_start(
    wanted: PullRequestSpec | None, repository: str, ref: str, start: str, cache: Path
) -> PullRequestSpec | None:
    """Keep the defaults of `ref` if the job starts from `start`, a commit of the uncommitted files on it."""
    if wanted is None or start == ref:
        return wanted
    if not wanted.allow_uncommitted:
        reason = "the pull request would publish your uncommitted files"
        raise BadInput("--include-uncommitted", reason, "Commit them, or add --allow-uncommitted")
    source = open_source(repository, ref, cache)
    return find_remotes(source.repo, ref_name(source, ref), wanted)


def with_attachments(
    spec: JobSpec,
    shared: tuple[Attachment, ...],
    by_goal: Sequence[tuple[Attachment, ...]],
    task_ids: Sequence[str] = (),
) -> JobSpec:
    """Add attachments to a job's spec: `shared` for all agents, and `by_goal[i]` for the agent of goal i.

    `task_ids[i]` becomes the id of that goal's task. If a planner or a finder makes the tasks later, all
    agents get all files.
    """
    if spec.plans_goals or spec.until:
        return replace(spec, attachments=joined(shared, *by_goal))
    details = (GoalDetails(id=name or "", attachments=own) for own, name in zip_longest(by_goal, task_ids))
    given = replace(spec.given or GivenSettings(), goal_details=tuple(details))
    return replace(spec, attachments=shared, given=given)


def _quoted(goal: IssueGoal) -> str:
    text = "\n".join(f"  | {line}" for line in goal.text.split("\n"))
    return f"Issue {goal.number} needs your approval, because {goal.doubt}. An agent would get:\n{text}"


def issue_task_id(issue: int) -> str:
    return f"issue-{issue}"


def closing_issues(spec: JobSpec, issues: Sequence[int]) -> JobSpec:
    """Record in a job's spec the issues that its pull request closes, each with the task that resolves it.

    If a planner is still to make the tasks, the issues are linked to the whole job.
    """
    if spec.pull_request is None:
        return spec
    closes = (
        IssueLink(issue=issue, task="" if spec.plans_goals else issue_task_id(issue)) for issue in issues
    )
    return replace(spec, pull_request=replace(spec.pull_request, closes=tuple(closes)))
