"""Compares a standing fleet with a shell script that gives each agent a git worktree.

Both run the same agents at once. Each notes when it began, sleeps, and appends to a file of its own. The
script commits and merges the results. CPU time is that of all processes, including Kafka and Redis. Each
repository is new to the fleet, so its figures include the first checkout. A job with `prepare` installs
once more at its end, from scratch, which the script does not.
"""

import os
import random
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from statistics import geometric_mean
from typing import NamedTuple

import psutil

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.user import User, standing_user
from tests.support.samples.git_repos import git

AGENTS = 10
SLEEP_SECONDS = 30
SIZES = (500, 7_000, 70_000)
PREPARED_FILES = 30_000
CPU_LIMIT = 1.1
AGENT = 'began=$(date +%s.%N); set -- $(grep "^append "); sleep "$3"; echo "# began $began" >> "$2"'
ROLES = f"""
[roles.agent]
kind = "edit"
provider = "agent"
concurrency = {AGENTS}
options.argv = ['sh', '-c', '{AGENT}']
"""
WORKTREES = """
work() { git checkout -qf; eval "$PREPARE"; echo "$1" | sh -c "$AGENT"; git add .; git commit -qm "$1"; }
for goal; do
    tree=$(mktemp -d "$PWD.XXXXXX")
    git worktree add -q --detach --no-checkout "$tree"
    (cd "$tree"; work "$goal") &
done
wait
git -C "$tree" merge -q --no-edit $(for one in "$PWD".*; do git -C "$one" rev-parse HEAD; done)
git -C "$tree" branch worktrees
for one in "$PWD".*; do git worktree remove --force "$one"; done
"""


class Case(NamedTuple):
    name: str
    repo: Path
    goals: list[str]
    prepare: str


class Cost(NamedTuple):
    cpu_seconds: float
    last_start_seconds: float
    megabytes: float
    """The largest drop of the whole machine's available memory."""


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Run the script on each repository while no fleet idles beside it, and then the fleet."""
    sizes = sorted({testbed.count(size, 300) for size in SIZES})
    cases = [_case(testbed, f"{size:,} files", size) for size in sizes]
    install = f"head -c {testbed.count(PREPARED_FILES) * 14_000} /dev/zero | split -a 4 -b 14000 - deps/"
    cases.append(_case(testbed, "with prepare", sizes[0], f"mkdir deps; {install}"))
    baselines = [_cost(case, _with_worktrees) for case in cases]
    user = standing_user(testbed, testbed.directory / "agents-user", ROLES)
    ratios = []
    with user.fleet("agent"):
        if testbed.scale:
            _with_convoy(user, _case(testbed, "warm-up", 1)._replace(goals=[f"append {_path(0)} 0"]))
        for case, baseline in zip(cases, baselines, strict=True):
            cost, name = _cost(case, partial(_with_convoy, user)), f"{len(case.goals)} agents, {case.name}"
            ratios.append(cost.cpu_seconds / baseline.cpu_seconds)
            parts = ("CPU", "s"), ("last start", "s"), ("memory", "MB")
            for (part, unit), ours, theirs in zip(parts, cost, baseline, strict=True):
                yield Figure(f"{name}: {part}", ours, unit, "worktrees", theirs, at_most=True)
        user.run(cases[0].repo, "audit")
    mean = geometric_mean(ratios)
    yield Figure("agents: CPU", mean, "times", "worktrees", 1.0, CPU_LIMIT, True, "geometric mean")


def _path(number: int) -> str:
    return f"src/{number // 1000}/{number // 10}/{number}.py"


def _case(testbed: BenchTestbed, name: str, files: int, prepare: str = "") -> Case:
    repo = testbed.directory / re.sub(r"\W", "", name)
    generate(repo, [_path(number) for number in range(files)])
    agents = testbed.count(AGENTS, 2)
    seconds = testbed.count(SLEEP_SECONDS, 0)
    goals = [f"append {_path(agent * files // agents)} {seconds}" for agent in range(agents)]
    return Case(name, repo, goals, prepare)


def generate(repo: Path, paths: list[str]) -> None:
    """Create a packed repository with files of 4 kB."""
    rng = random.Random(len(paths))
    git(repo.parent, "init", "--initial-branch=main", repo.name)
    for setting in (("user.name", "bench"), ("user.email", "bench@example.com")):
        git(repo, "config", *setting)
    stream = ["commit refs/heads/main\ncommitter bench <bench@example.com> 0 +0000\ndata 0\n"]
    stream.append("M 644 inline .gitignore\ndata 5\ndeps\n")
    for path in paths:
        text = "".join(f"setting_number_{line} = {rng.random()}\n" for line in range(100))
        stream.append(f"M 644 inline {path}\ndata {len(text)}\n{text}")
    load = ("git", "fast-import", "--quiet", "--depth=0")
    subprocess.run(load, cwd=repo, input="".join(stream), text=True, check=True)


def _with_worktrees(case: Case) -> str:
    variables = {**os.environ, "AGENT": AGENT, "PREPARE": case.prepare, "GIT_CONFIG_GLOBAL": os.devnull}
    script = ("sh", "-ec", WORKTREES, "sh", *case.goals)
    subprocess.run(script, cwd=case.repo, env=variables, stdout=subprocess.DEVNULL, check=True)
    return "worktrees"


def _with_convoy(user: User, case: Case) -> str:
    if case.prepare:
        settings = f'prepare = "{case.prepare}"\nprepare_inputs = ["/.gitignore"]\n'
        (case.repo / "convoy.toml").write_text(settings)
    user.run(case.repo, "run", "--agent", "agent", "--workspace", case.repo.name, *case.goals)
    return f"convoy/{case.repo.name}"


def _cost(case: Case, run: Callable[[Case], str]) -> Cost:
    """Measure a function that returns the branch with the agents' work."""
    cpu = descendants_cpu()
    began = time.time()
    available = [psutil.virtual_memory().available]
    with ThreadPoolExecutor() as pool:
        running = pool.submit(run, case)
        while wait([running], timeout=0.2).not_done:
            available.append(psutil.virtual_memory().available)
    cpu = descendants_cpu() - cpu
    starts = re.findall(r"(?m)^\+# began (.+)", git(case.repo, "diff", "main", running.result()))
    if len(starts) != len(case.goals):
        raise Wrong(f"{running.result()} has the work of {len(starts)} of {len(case.goals)} agents")
    return Cost(cpu, max(map(float, starts)) - began, 1 + (available[0] - min(available)) // 2**20)
