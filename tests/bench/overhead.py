"""The fixed costs on a laptop: commands, a run without a fleet, one on a standing fleet, and waiting.

The job is one goal in a repository of ten files, for an agent that appends a line and ends. CPU time and
memory include Kafka, Redis and the command itself.
"""

import json
import resource
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

import psutil

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu, wait_for
from tests.bench.user import CONVOY, START_SECONDS, User
from tests.support.samples.git_repos import repository, tree_of

ROUNDS = 3
COMMAND_ROUNDS = 7
SETTLE_SECONDS = 15
IDLE_SECONDS = 60
IDLE_AIM = 2.0
"""CPU seconds a minute."""
FILES = {f"module_{number}.py": b"value = 1\n" for number in range(10)}
ROLES = """
[roles.scripted]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", "echo '# edited' >> module_0.py"]
"""
WAITING_AIM = 10.0
"""Percent of one core."""
WAITING_AGENTS = 3
WAITING_FILES = {f"module_{number}.py": b"value = 1\n" for number in range(500)}
SLEEP = ["sleep", "600"]
SLEEPING_ROLES = f"""
[roles.sleeping]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", "{" ".join(SLEEP)}; echo done > $(mktemp result-XXXXXX)"]
"""


class Cost(NamedTuple):
    """The elapsed time and the CPU time of a run, in seconds."""

    elapsed: float
    cpu: float


def measure_start(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure `convoy run` in a repository that has never had a fleet."""
    programs = [CONVOY, testbed.against] if testbed.against else [CONVOY]
    costs: list[list[Cost]] = [[] for _ in programs]
    for number in range(testbed.count(ROUNDS)):
        for side, program in enumerate(programs):
            directory = testbed.directory / f"{side}-{number}"
            costs[side].append(_run(User(directory, ROLES, program), directory / "repository"))
            testbed.say(f"{program}: {costs[side][-1]}")
    ours = _median(costs[0])
    name, (elapsed, cpu) = ("other version", _median(costs[1])) if testbed.against else ("", (None, None))
    how = f"from the command to its exit, with the fleet's start and stop; median of {len(costs[0])}"
    yield Figure("run without a fleet", ours.elapsed, "s", name, elapsed, how=how)
    yield Figure("run without a fleet, CPU", ours.cpu, "s", name, cpu)


def measure_commands(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure the CPU time of everyday commands, without that of their fleet."""
    programs = [CONVOY, testbed.against] if testbed.against else [CONVOY]
    repos = {
        User(testbed.directory / str(side), ROLES, program): repository(
            testbed.directory / f"repository-{side}", FILES
        )
        for side, program in enumerate(programs)
    }
    rounds = testbed.count(COMMAND_ROUNDS)

    def measure(name: str, *arguments: str) -> Figure:
        costs = [[command_cpu(user, repo, arguments) for user, repo in repos.items()] for _ in range(rounds)]
        ours, *other = map(median, zip(*costs, strict=True))
        baseline = ("other version", *other) if other else ()
        return Figure(f"{name}, CPU", ours, "s", *baseline, how=f"median of {rounds}")

    yield measure("run --help", "run", "--help")
    yield measure("status before any job", "status")
    with ExitStack() as fleets:
        for user, repo in repos.items():
            fleets.enter_context(user.lingering(repo))
            user.run_at_terminal(repo, "run", "--agent", "scripted", "--check", "true", "Add a line")
        yield measure("status with a running fleet", "status")
    yield measure("status with a stopped fleet", "status")


def command_cpu(user: User, repo: Path, arguments: Sequence[str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    user.run(repo, *arguments)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure_standing(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure small jobs on a standing fleet, and then that fleet while it is idle."""
    user = User(testbed.directory, ROLES)
    seconds = testbed.count(IDLE_SECONDS, 2)
    with user.fleet("scripted") as pid:
        costs = [_run(user, testbed.directory / f"job-{number}") for number in range(testbed.count(ROUNDS))]
        time.sleep(testbed.count(SETTLE_SECONDS, 0))
        before = descendants_cpu()
        time.sleep(seconds)
        idle = (descendants_cpu() - before) * 60 / seconds
        up = psutil.Process(pid)
        memory = sum(one.memory_full_info().pss for one in (up, *up.children(recursive=True)))
    cost = _median(costs)
    yield Figure("run on a standing fleet", cost.elapsed, "s", how=f"median of {len(costs)}")
    yield Figure("run on a standing fleet, CPU", cost.cpu, "s")
    how = f"one role besides the service roles; over {seconds} s, after those jobs"
    yield Figure("idle fleet, CPU", idle, "s/min", "aim", IDLE_AIM, 1.0, at_most=True, how=how)
    yield Figure("idle fleet, memory", memory / 2**20, "MB", how="shared pages count once (PSS)")


def measure_waiting(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure `convoy run` at a terminal, with its own fleet, while its agents sleep."""
    user = User(testbed.directory, SLEEPING_ROLES)
    user.environment["TERM"] = "xterm"
    repo = repository(testbed.directory / "repository", WAITING_FILES)
    goals = [f"Goal {number}" for number in range(WAITING_AGENTS)]
    seconds = testbed.count(IDLE_SECONDS, 2)
    with user.lingering(repo), ThreadPoolExecutor() as threads:
        run = threads.submit(
            user.run_at_terminal, repo, "run", "--agent", "sleeping", "--check", "true", *goals
        )
        wait_for(lambda: run.done() or len(_sleepers()) == len(goals), "the agents sleep", START_SECONDS, 0.5)
        time.sleep(testbed.count(SETTLE_SECONDS, 0))
        before = descendants_cpu()
        time.sleep(seconds)
        share = 100 * (descendants_cpu() - before) / seconds
        for sleeper in _sleepers():
            sleeper.terminate()
        run.result()
    how = f"{len(goals)} agents, the live view, Kafka and Redis; over {seconds} s"
    yield Figure(
        "waiting for agents, CPU", share, "% of a core", "aim", WAITING_AIM, 1.0, at_most=True, how=how
    )


def _sleepers() -> list[psutil.Process]:
    sleepers = []
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):  # it has just ended
            if process.cmdline() == SLEEP:
                sleepers.append(process)
    return sleepers


def _run(user: User, path: Path) -> Cost:
    """Run the job in a new repository."""
    repo = repository(path, FILES)
    began = time.monotonic()
    cpu = descendants_cpu()
    printed = user.run(
        repo, "run", "--agent", "scripted", "--workspace", path.name, "-o", "json", "Add a line"
    )
    cost = Cost(time.monotonic() - began, descendants_cpu() - cpu)
    branch = json.loads(printed.splitlines()[-1])["branch"]
    if b"# edited" not in tree_of(repo, branch)["module_0.py"][1]:
        raise Wrong(f"{branch} lacks the agent's line")
    return cost


def _median(costs: Sequence[Cost]) -> Cost:
    return Cost(median(one.elapsed for one in costs), median(one.cpu for one in costs))
