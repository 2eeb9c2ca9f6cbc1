"""How much of a job's time is ours, if its agents only sleep and some goals need others.

`measure_morning` compares three jobs with the least time that they could take. `measure_project` compares one
job in a real project with worktrees and a merge queue, which end with a fresh clone.
"""

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from codeconvoy.workers.project_settings.defaults import (
    FILE_NAME,
    JobDefaults,
    read_defaults,
    render_defaults,
)
from tests.bench.figures import Figure, Wrong
from tests.bench.real_projects import PROJECTS
from tests.bench.small_day import describe_runs, report_runs, set_up, shell
from tests.bench.testbed import BenchTestbed
from tests.bench.timeline import Timeline
from tests.bench.user import User, standing_user
from tests.bench.waiting import ROLES
from tests.support.samples.git_repos import commit, git, repository

INSTALL_SECONDS = 30
CHECK_SECONDS = 20
AGENT_SECONDS = 10
FIRST_AGENT_AIM = 3
_SETTINGS = ("prepare", "prepare_inputs", "check", "check_report", "recheck")


class Goal(NamedTuple):
    """An agent that notes when it began, and sleeps."""

    name: str
    seconds: float
    needs: tuple[str, ...] = ()
    edit: str = "true"

    @property
    def script(self) -> str:
        return f"date +%s.%N > began-{self.name}.txt; {self.edit}; sleep {self.seconds}"


def measure_morning(testbed: BenchTestbed) -> Iterator[Figure]:
    """Run three jobs, each after a commit of the user's. The install and the check only sleep."""
    install, check, agent = (testbed.scale * full for full in (INSTALL_SECONDS, CHECK_SECONDS, AGENT_SECONDS))
    settings = JobDefaults(
        agent="script",
        prepare=f"sleep {install}; mkdir -p .deps; cp requirements.txt .deps",
        prepare_inputs=("requirements.txt",),
        check=f"test -e .deps/requirements.txt && sleep {check}",
    )
    files = {".gitignore": ".deps\n", "requirements.txt": "left-pad\n", FILE_NAME: render_defaults(settings)}
    repo = repository(testbed.directory / "shop", {path: text.encode() for path, text in files.items()})
    staggered = [Goal(f"four{n}", agent * (1 + 2.5 * n)) for n in range(4)]
    steps = [Goal("step1", agent), Goal("step2", agent, ("step1",)), Goal("step3", agent, ("step2",))]
    jobs = {
        "one goal": ([Goal("one", agent)], agent),
        "four goals that end one by one": (staggered, staggered[-1].seconds),
        "three dependent steps": (steps, 3 * agent + 2 * check),
    }
    user = standing_user(testbed, testbed.directory / "user", ROLES)
    waits = []
    with user.fleet("script"):
        _run_job(user, repo, [Goal("first", 0)])
        for name, (goals, before_the_end) in jobs.items():
            commit(repo, {"notes.txt": name.encode()})  # else the trial run knows these files already
            first_agent, seconds = _run_job(user, repo, goals)
            waits.append(first_agent)
            limit = before_the_end + install + check
            how = (
                "the limit has the agents' time, a check between steps, and one install and check at the end"
            )
            yield Figure(name, seconds, "s", "its limit", limit, 1.1, at_most=True, how=how)
    how = "the longest of the three jobs"
    yield Figure(
        "until the first agent", max(waits), "s", "the aim", FIRST_AGENT_AIM, 1, at_most=True, how=how
    )


def measure_project(language: str, testbed: BenchTestbed) -> Iterator[Figure]:
    """Run two dependent goals and two others, with the settings of `convoy init`."""
    project = PROJECTS[language]
    repo = testbed.directory / language
    project.fetch(repo)
    goals = [
        Goal("first", AGENT_SECONDS, edit=project.sound_edit),
        Goal("other1", AGENT_SECONDS),
        Goal("other2", AGENT_SECONDS),
        Goal("second", AGENT_SECONDS, ("first",), project.sound_edit),
    ]
    user = User(testbed.directory / "user", ROLES)
    with closing(Timeline(user, testbed.directory / "timeline")) as timeline:
        found = set_up(repo, user, timeline)
        baseline = _use_worktrees(repo, testbed.directory / "worktrees", goals, found)
        with user.fleet("script"):
            began = time.monotonic()
            _, seconds = _run_job(user, repo, goals)
    runs = [run for run in timeline.runs() if run.start >= began]
    report_runs(testbed, runs, began)
    how = f"{project.title}; each agent takes {AGENT_SECONDS} s; {describe_runs(runs)}"
    yield Figure(f"{language}: four goals", seconds, "s", "worktrees", baseline, 0.7, at_most=True, how=how)


def _run_job(user: User, repo: Path, goals: Sequence[Goal]) -> tuple[float, float]:
    """Run and apply a job. Return the seconds until its first agent began, and until it ended."""
    settings = read_defaults(repo / FILE_NAME)
    job: dict[str, object] = {name: value for name in _SETTINGS if (value := getattr(settings, name))}
    job["repository"] = str(repo)
    job["tasks"] = [
        {"id": goal.name, "role": "script", "needs": goal.needs, "goal": f"RUN {goal.script}"}
        for goal in goals
    ]
    file = repo.with_suffix(".json")
    file.write_text(json.dumps(job))
    began = time.time()
    user.run(repo, "run", str(file))
    seconds = time.time() - began
    user.run(repo, "apply")
    return min(_read_starts(repo, goals).values()) - began, seconds


def _read_starts(repo: Path, goals: Sequence[Goal]) -> Mapping[str, float]:
    try:
        return {goal.name: float((repo / f"began-{goal.name}.txt").read_text()) for goal in goals}
    except FileNotFoundError as error:
        raise Wrong(f"a goal is missing: {error}") from error


def _use_worktrees(repo: Path, folder: Path, goals: Sequence[Goal], settings: JobDefaults) -> float:
    """Return the seconds that a script needs. Its queue tests one merge at a time, in a clone that is warm.

    Each agent's worktree gets an install, since an agent must be able to run the tests.
    """
    install = settings.prepare or "true"
    main = folder / "main"
    git(repo, "clone", str(repo), str(main))
    shell(
        main,
        f"git config user.name Ann; git config user.email ann@example.org; ({install}) && {settings.check}",
    )
    landed: dict[str, Future[None]] = {}

    def work(goal: Goal) -> None:
        for name in goal.needs:
            landed[name].result()
        git(main, "worktree", "add", "-b", goal.name, str(folder / goal.name), "main")
        shell(
            folder / goal.name, f"({install}) && ({goal.script}) && git add -A && git commit -m {goal.name}"
        )
        queue.submit(shell, main, f"git merge --no-edit {goal.name} && {settings.check}").result()

    began = time.monotonic()
    with ThreadPoolExecutor(1) as queue, ThreadPoolExecutor(len(goals)) as team:
        for goal in goals:
            landed[goal.name] = team.submit(work, goal)
        for each in landed.values():
            each.result()
    git(main, "clone", ".", str(folder / "fresh"))
    shell(folder / "fresh", f"({install}) && {settings.check}")
    seconds = time.monotonic() - began
    _read_starts(folder / "fresh", goals)
    return seconds
