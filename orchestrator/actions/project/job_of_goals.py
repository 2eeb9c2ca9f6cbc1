"""Makes a job of goals, from the user's folder, uncommitted changes and the project's defaults."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.uncommitted import WorkingTree, start_folder
from codeconvoy.orchestrator.fleet.settings import find_root, load_settings
from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import UNWRITABLE
from codeconvoy.schemas.job_settings import CheckSettings, JobSettings, with_settings
from codeconvoy.schemas.job_spec import CAMPAIGN_SECONDS, JobSpec, Pipeline
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.forge.clones import remotes_of
from codeconvoy.workers.git.remote.partial_clones import open_with_files
from codeconvoy.workers.git.source import Local, Source, locate, open_source, ref_tip
from codeconvoy.workers.presets.presets import is_agent_setup
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults, find_defaults
from codeconvoy.workers.project_settings.goal_settings import goal_settings

PATHS_SHOWN = 10

type Warn = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class StartingPoint:
    """Where a new job starts: the repository, the ref, and the user's folder within the repository."""

    repository: str
    ref: str
    directory: str

    @property
    def path(self) -> Path:
        """The start folder in the user's working tree."""
        return Path(self.repository, self.directory)


def read_project(here: Path, cache: Path, warn: Warn) -> tuple[Path | None, StartingPoint, JobDefaults]:
    """Return the nearest convoy.toml, the starting point and the defaults for a new job in `here`.

    The path of convoy.toml is None if there is no such file.
    """
    start = find_start(here, cache, "HEAD", warn, include_uncommitted=False)
    file, defaults = find_defaults(here, find_root(here))
    return file, start, defaults.moved(file.parent if file else here, start.path)


def find_start(here: Path, cache: Path, ref: str, warn: Warn, *, include_uncommitted: bool) -> StartingPoint:
    """Return the repository, ref and folder from which a job starts if the user runs it in `here`.

    Warn of uncommitted changes, unless `include_uncommitted` adds them to the job.

    Raises:
        BadInput: there is no repository with a commit, or the changes can't be included.
    """
    root = find_root(here)
    ref = choose_ref(str(root), ref, cache, warn, include_uncommitted=include_uncommitted)
    directory = start_folder(open_with_files(str(root), ref, cache), here.relative_to(root))
    if root / directory != here:
        warn(f"Warning: this folder has no committed file. Starting in {root / directory}")
    return StartingPoint(str(root), ref, directory)


def choose_ref(
    repository: str,
    ref: str,
    cache: Path,
    warn: Warn,
    *,
    include_uncommitted: bool,
    job_file: Path | None = None,
    remedy: str = "",
) -> str:
    """Return the ref from which a job starts, and deal with the uncommitted changes in its working tree.

    With `include_uncommitted`, commit them on top of `ref` without moving a branch, and return that commit's
    id. Otherwise warn that the job will not see them, and return `ref`.

    Raises:
        BadInput: the changes can't be included.
    """
    try:
        source = open_source(repository, ref, cache) if isinstance(locate(repository), Local) else None
    except BadInput:
        if include_uncommitted:
            raise
        return ref  # reported with the job's other mistakes, in their usual order
    if source is None or not source.repo.workdir or ref_tip(source, "HEAD") != source.commit:
        if include_uncommitted:
            reason = f"{ref!r} of {repository} is not checked out on this machine"
            raise BadInput("--include-uncommitted", reason, "Check it out, or leave out the option")
        return ref
    root = Path(source.repo.workdir)
    try:
        tree = WorkingTree(root)
        # These files are read from the working tree, so their changes apply in any case.
        paths = [path for path in tree.changes() if Path(path).name != FILE_NAME and root / path != job_file]
    except BadInput as error:
        if include_uncommitted:
            raise
        warn(f"Warning: {error}")
        return ref
    if paths and include_uncommitted:
        ref = tree.commit(paths)
        warn(f"Including {_changes_in(paths)} as commit {ref[:12]}: {first_names(paths, PATHS_SHOWN)}")
    elif paths:
        for warning in _describe_uncommitted(paths):
            warn(warning)
        warn(remedy or _how_to_include(source))
    return ref


def _changes_in(paths: Sequence[str]) -> str:
    return f"uncommitted changes in {counted(len(paths), 'file')}"


def _describe_uncommitted(paths: Sequence[str]) -> Iterator[str]:
    """Yield the warnings. An agent's own files are named apart, since the worker reads the working tree's."""
    setup = [path for path in paths if is_agent_setup(path)]
    if others := [path for path in paths if not is_agent_setup(path)]:
        yield f"Warning: {_changes_in(others)} are left out: {first_names(others, PATHS_SHOWN)}"
    if setup:
        yield (
            f"Warning: {_changes_in(setup)} are not in the job's commit: {first_names(setup, PATHS_SHOWN)}. "
            "On this machine, an agent still gets its restrictions, such as deny rules,"
            " and untracked instructions"
        )


def _how_to_include(source: Source) -> str:
    if any(remotes_of(source.opened)) and load_settings().names_fleet:  # its workers are asked only later
        return "Commit and push them. Only a fleet that shares your disk takes --include-uncommitted"
    return "Commit them, or add --include-uncommitted"


def job_of_goals(
    start: StartingPoint,
    goals: Sequence[str],
    *,
    workspace: str = "",
    plan: bool = False,
    until: str | None = None,
) -> JobSpec:
    """Return the spec of a job in which each goal gets an agent.

    With `plan`, an agent first splits the goal into tasks. With `until`, the job is a campaign, and `until`
    is the command that lists its problems.

    Raises:
        BadInput: there is no goal, or the goals don't fit.
    """
    check_goal_texts(goals)
    if until is not None:
        check_campaign(goals, until, "--plan" if plan else "")
    if not goals:
        raise BadInput("goals", "there is none", "Give each agent something to do")
    goal = "\n".join(goals)
    spec = JobSpec(
        repository=start.repository,
        ref=start.ref,
        directory=start.directory,
        workspace=workspace,
        goal=goal,
        goals=(goal,) if plan else tuple(goals),
        pipeline=Pipeline(generate=(), review=(), test=()),
        plans_goals=plan,
    )
    if until:
        return replace(spec, until=until, deadline_seconds=CAMPAIGN_SECONDS)
    return spec


def with_defaults(spec: JobSpec, chosen: JobDefaults) -> JobSpec:
    """Write the agents, model, check and limits of `chosen` into a job's spec.

    The git worker could not read them itself, since they may be in no convoy.toml.
    """
    if not chosen.agents:
        raise BadInput("agent", "no agent is named", "Name one, or run `convoy init`")
    spec = replace(spec, models=models_of(chosen.agents, chosen.model))
    checks = CheckSettings.of(chosen)
    goals = goal_settings(spec, chosen)
    return with_settings(spec, JobSettings(directory=spec.directory, checks=checks, goals=goals))


def models_of(agents: Sequence[str], model: str) -> dict[str, str]:
    """Return a job's `models` for the option `--model`."""
    if model and len(names := dict.fromkeys(agents)) != 1:
        remedy = "Name one agent, or set `models` for each in a job file"
        raise BadInput("--model", f"it is for one agent, and the job has {len(names)}", remedy)
    return dict.fromkeys(agents if model else (), model)


def check_campaign(goals: Sequence[str], until: str, other_source: str = "") -> None:
    """Raise `BadInput` unless `--until` has a command, exactly one goal, and no competing option.

    `other_source` is the name of a given option that also makes tasks, such as `--plan`; empty if there is
    none.
    """
    if not until:
        raise BadInput("--until", "it is empty", "Give a command that lists problems, such as `ruff check`")
    if other_source:
        remedy = f"Leave out {other_source}, or --until"
        raise BadInput(other_source, "a campaign's tasks come from its finder", remedy)
    if len(goals) != 1:
        remedy = 'Quote the command and the goal: convoy run --until "mypy src" "Add the missing types"'
        raise BadInput("GOAL", f"a campaign has one goal, not {len(goals)}", remedy)


def check_goal_texts(goals: Sequence[str]) -> None:
    for goal in goals:
        if not isinstance(goal, str):
            raise BadInput("GOAL", f"a {type(goal).__name__} is not a text", "Pass each goal as an argument")
        if not goal.strip():
            raise BadInput("GOAL", "one of the goals is empty", "Give each agent something to do")
        if UNWRITABLE.search(goal):
            raise BadInput("GOAL", "it is not valid UTF-8, or contains a NUL character", "Send plain text")
