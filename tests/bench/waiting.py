"""How long a user at a terminal waits, beside a script that does the same with git worktrees.

Three agents each note when they began, and sleep. The script gives each a worktree. It merges their
branches one after the other, and runs the check after each merge. The fleet does a first job with agents that
don't sleep, and then the job that counts.
"""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.bench.figures import Figure, Wrong
from tests.bench.real_projects import Project
from tests.bench.testbed import BenchTestbed
from tests.bench.user import COMMAND_SECONDS, CONVOY, User
from tests.support.samples.git_repos import git, repository

GOALS = 3
FILES = 500
SLEEP_SECONDS = 20
CHECK_SECONDS = 5
ROUNDS = 3
EXTRA_SECONDS = 2.0
COMMAND_AIM = 1.0
LOOKING_AIM = 4.0
"""The time of a command that only looks, in units of `convoy --help`."""
ROLES = """
[roles.script]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", 'exec sh -c "$(sed -n "s/^RUN //p" | head -1)"']
"""
WORKTREES = """
all=$PWD.all
[ -d "$all" ] || git worktree add -q -b all "$all" main
for goal; do
    tree=$(mktemp -d "$PWD.XXXXXX")
    git worktree add -q --detach "$tree" all
    (cd "$tree"; sh -c "${goal#RUN }"; git add -A; git commit -qm "$goal") &
    pids="$pids $!" trees="$trees $tree"
done
for pid in $pids; do wait "$pid"; done
cd "$all"
for tree in $trees; do git merge -q --no-edit "$(git -C "$tree" rev-parse HEAD)"; (eval "$CHECK"); done
"""


class Wait(NamedTuple):
    """Seconds from Enter."""

    first_agent: float
    branch: float


def measure_second_job(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure a job on the fleet that the first one has left lingering, and then commands about it."""
    project, repo = _generated(testbed, testbed.directory / "shop")
    seconds = testbed.count(SLEEP_SECONDS, 0)
    user = User(testbed.directory / "user", ROLES)
    script = _job(repo, project, "script", seconds, _with_worktrees)
    with user.lingering(repo):
        _job(repo, project, "first", 0, partial(_with_convoy, user))
        ours = _job(repo, project, "second", seconds, partial(_with_convoy, user))
        commands = {
            command[0]: median(_time(user, repo, command) for _ in range(testbed.count(ROUNDS)))
            for command in (("jobs",), ("why", "second-0.txt:1"), ("tasks",))
        }
    how = f"{GOALS} goals of {seconds} s, check `{project.check}`"
    aim = script.first_agent + EXTRA_SECONDS
    yield Figure("second job: first agent", ours.first_agent, "s", "script + 2 s", aim, 1.0, at_most=True)
    yield Figure("second job: branch", ours.branch, "s", "script", script.branch, 1.0, at_most=True, how=how)
    for name, took in commands.items():
        yield Figure(f"convoy {name}", took, "s", "aim", COMMAND_AIM, 1.0, at_most=True)


def measure_no_fleet(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure the first job of a repository, and a later one after the fleet has stopped."""
    waits = []
    for side, program in enumerate([CONVOY, testbed.against] if testbed.against else [CONVOY]):
        project, repo = _generated(testbed, testbed.directory / f"shop-{side}")
        user = User(testbed.directory / f"user-{side}", ROLES, program)
        for name in ("first", "later"):
            with user.lingering(repo):
                waits.append(_job(repo, project, name, 0, partial(_with_convoy, user)).first_agent)
            testbed.say(f"{program}, {name} job: {waits[-1]:.1f} s")
    for number, name in enumerate(("new repository", "later job")):
        baseline = ("other version", waits[number + 2], 0.5) if testbed.against else ()
        how = f"check `{project.check}`"
        yield Figure(f"no fleet, {name}: first agent", waits[number], "s", *baseline, at_most=True, how=how)


def measure_looking(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure `status`, `jobs` and `diff` after a job: on its lingering fleet, and after that has stopped."""
    project, repo = _generated(testbed, testbed.directory / "shop")
    user = User(testbed.directory / "user", ROLES)

    def seconds_of(command: str) -> float:
        user.run_at_terminal(repo, command)  # the first run may compile modules
        return median(_time(user, repo, (command,)) for _ in range(testbed.count(ROUNDS)))

    def figures(fleet: str) -> Iterator[Figure]:
        baseline = ("convoy --help", seconds_of("--help"), LOOKING_AIM)
        for command in ("status", "jobs", "diff"):
            yield Figure(f"convoy {command}, {fleet}", seconds_of(command), "s", *baseline, at_most=True)

    with user.lingering(repo):
        _job(repo, project, "first", 0, partial(_with_convoy, user))
        yield from figures("lingering fleet")
        user.run(repo, "down")
        yield from figures("stopped fleet")
        if json.loads(user.run(repo, "status", "-o", "json"))["fleet"] != "stopped":
            raise Wrong("a command that only looks has started a fleet")


def _generated(testbed: BenchTestbed, path: Path) -> tuple[Project, Path]:
    lines = "".join(f"{number}\n" for number in range(40)).encode()
    repo = repository(path, {f"f{number}.txt": lines for number in range(testbed.count(FILES))})
    return Project(
        "generated", "", "", f"cat *.txt > /dev/null; sleep {testbed.count(CHECK_SECONDS, 0)}"
    ), repo


def _job(
    repo: Path, project: Project, name: str, seconds: int, run: Callable[[Path, Project, Sequence[str]], str]
) -> Wait:
    """Measure a function that does a job, and returns its branch."""
    notes = [f"{name}-{number}.txt" for number in range(GOALS)]
    goals = [f"RUN date +%s.%N > {note}; sleep {seconds}" for note in notes]
    began = time.time()
    branch = run(repo, project, goals)
    took = time.time() - began
    if missing := set(notes) - set(git(repo, "ls-tree", "--name-only", branch).split()):
        raise Wrong(f"{branch} lacks {', '.join(sorted(missing))}")
    return Wait(min(float(git(repo, "show", f"{branch}:{note}")) for note in notes) - began, took)


def _with_worktrees(repo: Path, project: Project, goals: Sequence[str]) -> str:
    variables = {"CHECK": project.check}
    for who in ("AUTHOR", "COMMITTER"):
        variables |= {f"GIT_{who}_NAME": "bench", f"GIT_{who}_EMAIL": "bench@example.invalid"}
    done = subprocess.run(
        ("sh", "-ec", WORKTREES, "sh", *goals),
        cwd=repo,
        env={**os.environ, **variables, "GIT_CONFIG_GLOBAL": os.devnull},
        capture_output=True,
        text=True,
        timeout=COMMAND_SECONDS,
    )
    if done.returncode:
        raise Wrong(f"the script has failed: {(done.stdout + done.stderr)[-2_000:]}")
    return "all"


def _with_convoy(user: User, repo: Path, project: Project, goals: Sequence[str]) -> str:
    user.run_at_terminal(repo, "run", "--agent", "script", "--check", project.check, *goals)
    [branch] = git(repo, "for-each-ref", "--format=%(refname)", "refs/heads/convoy").split()
    return branch


def _time(user: User, repo: Path, command: Sequence[str]) -> float:
    began = time.monotonic()
    user.run_at_terminal(repo, *command)
    return time.monotonic() - began
