"""Starts 300 agents in 30 repositories on one worker, and lets them sleep until all are at work.

Each component has a process of its own, so that the figures show which one saturates first.
"""

import fcntl
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from pathlib import Path

import psutil

from codeconvoy.orchestrator.actions.submit import write_submission
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from tests.bench.coding_agents import generate
from tests.bench.crowd import AGENT
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, cpu_seconds, wait_for
from tests.bench.timeline import Timeline
from tests.support.processes.fleets import ProcessFleet
from tests.support.samples.git_repos import git

REPOSITORIES = 30
AGENTS_EACH = 10
FILES = 200
SLEEP_SECONDS = 30
LIMIT_SECONDS = 900
COMPONENTS = ("orchestrator", "projector", "detector", "git", "agent")


class _Phase:
    """Measures the time, and each component's own CPU time, since its creation."""

    def __init__(self, fleet: ProcessFleet) -> None:
        self._fleet = fleet
        self._began = time.monotonic()
        self._before = self._cpu()

    def _cpu(self) -> Mapping[str, float]:
        return {name: cpu_seconds([self._fleet[name].pid]) for name in COMPONENTS}

    def figure(self, name: str) -> Figure:
        seconds = time.monotonic() - self._began
        used = {component: cpu - self._before[component] for component, cpu in self._cpu().items()}
        shares = ", ".join(f"{component} {cpu:.1f}" for component, cpu in used.items())
        return Figure(name, sum(used.values()), "s", "elapsed", seconds, how=f"without programs: {shares}")


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure the fleet's CPU time while the agents start, sleep and finish."""
    repos = [testbed.directory / f"repo-{number}" for number in range(testbed.count(REPOSITORIES))]
    each = AGENTS_EACH if testbed.scale else 2
    agents = each * len(repos)
    shown = testbed.directory / "shown"
    specs = [_job_in_new_repository(repo, each, shown) for repo in repos]
    role = f"[roles.agent]\nkind = 'edit'\nprovider = 'agent'\nconcurrency = {agents}\n"
    role += f"options.argv = ['sh', '-c', '{AGENT}']\n"
    directory = testbed.directory / "fleet"
    with (
        testbed.prefix() as prefix,
        ProcessFleet(testbed.kafka, testbed.redis, prefix, directory, roles=role) as fleet,
        closing(Timeline(fleet, shown)) as begun,
    ):
        fleet.start(*COMPONENTS)
        with (shown / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            phase = _Phase(fleet)
            fleet.ask(lambda connected: _submit(connected, specs))
            wait_for(lambda: len(begun.runs()) >= agents, "all agents are at work", LIMIT_SECONDS, 0.2)
            yield phase.figure(f"CPU until {agents} agents in {len(repos)} repositories work at once")
            testbed.say("the agents sleep")
            phase = _Phase(fleet)
            time.sleep(SLEEP_SECONDS if testbed.scale else 1)
            yield phase.figure("CPU while they sleep")
            yield from _resources_of(psutil.Process(fleet["agent"].pid))
        testbed.say("the agents finish")
        phase = _Phase(fleet)
        wait_for(lambda: not fleet["orchestrator"].metric("convoy_jobs"), "the jobs end", LIMIT_SECONDS, 1)
        yield phase.figure("CPU until all have landed and are published")
    landed = sum(git(repo, "diff", "HEAD", f"convoy/{repo.name}").count("# appended") for repo in repos)
    if landed != agents:
        raise Wrong(f"the branches have the work of {landed} of {agents} agents")


def _job_in_new_repository(repo: Path, agents: int, shown: Path) -> JobSpec:
    paths = [f"{repo.name}/{number // 10}/{number}.py" for number in range(FILES)]
    generate(repo, paths)
    tasks = tuple(TaskSpec(role="agent", goal=f"append {path} {shown}") for path in paths[:agents])
    return JobSpec(repository=str(repo), tasks=tasks, workspace=repo.name, owner=repo.name)


async def _submit(fleet: Fleet, specs: Sequence[JobSpec]) -> None:
    for spec in specs:
        await write_submission(fleet, spec, spec.workspace)


def _resources_of(worker: psutil.Process) -> list[Figure]:
    return [
        Figure("memory of the agents' worker", worker.memory_info().rss / 1e6, "MB"),
        Figure("its threads", worker.num_threads(), ""),
        Figure("its descriptors", worker.num_fds(), ""),
        Figure("processes of its sandboxes", len(worker.children(recursive=True)), ""),
    ]
