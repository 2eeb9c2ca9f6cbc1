"""Starts 100 agents on a repository of Django's shape, and lets none end before all are at work.

The fleet gets Linux's default limit of 1,024 descriptors. `--repository` names a real project instead.
"""

import fcntl
import os
import random
import resource
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from glob import glob
from pathlib import Path

import psutil

from tests.bench.coding_agents import generate
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.timeline import Timeline
from tests.bench.user import standing_user
from tests.support.samples.git_repos import git

AGENTS = 100
FILES = 6_900
FILES_A_FOLDER = 3
START_SECONDS = 300
DEFAULT_DESCRIPTORS = 1_024
DEFAULT_INSTANCES = 128
AGENT = (
    'set -- $(grep "^append "); echo "agent $2 0" > "$3/pipe"; flock -s "$3/lock" echo "# appended" >> "$2"'
)


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Count the agents that work at once, and what they take of the kernel's limits."""
    agents = testbed.count(AGENTS, 2)
    directory = testbed.directory / "crowd"
    role = f"[roles.agent]\nkind = 'edit'\nprovider = 'agent'\nconcurrency = {agents}\n"
    user = standing_user(testbed, directory, f"{role}options.argv = ['sh', '-c', '{AGENT}']\n")
    repo = directory / "repo"
    if testbed.repository:
        git(directory, "clone", "-q", str(testbed.repository), repo.name)
    else:
        generate(
            repo, [f"src/{n // 100}/{n // FILES_A_FOLDER}/{n}.py" for n in range(testbed.count(FILES, 300))]
        )
    sources = [
        path for path in git(repo, "ls-tree", "-r", "--name-only", "HEAD").split("\n") if _is_source(path)
    ]
    shown = directory / "shown"
    goals = [f"append {path} {shown}" for path in random.Random(1).sample(sources, agents)]
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    testbed.services.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
    resource.setrlimit(resource.RLIMIT_NOFILE, (DEFAULT_DESCRIPTORS, limits[1]))
    with closing(Timeline(user, shown)) as begun, user.fleet("agent") as up, ThreadPoolExecutor() as pool:
        cpu = descendants_cpu()
        began = time.monotonic()
        working = 0
        with (shown / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            job = pool.submit(user.run, repo, "run", "--agent", "agent", "--workspace", "crowd", *goals)
            while working < agents and time.monotonic() < began + START_SECONDS and wait([job], 0.2).not_done:
                working = len(begun.runs("agent"))
            seconds = time.monotonic() - began
            (instances, watches) = _inotify_use(up)
        job.result()
        cpu = descendants_cpu() - cpu
    if (landed := git(repo, "diff", "HEAD", "convoy/crowd").count("# appended")) != agents:
        raise Wrong(f"the branch has the work of {landed} of {agents} agents")
    allowed = int(Path("/proc/sys/fs/inotify/max_user_watches").read_text())
    yield Figure("agents at work at once", working, "", "started", agents, 1.0, how=f"as user {os.geteuid()}")
    yield Figure("until the last has started", seconds, "s")
    yield Figure("CPU of the job", cpu, "s")
    yield Figure("inotify instances", instances, "", "Linux's default", DEFAULT_INSTANCES, 0.5, at_most=True)
    yield Figure("inotify watches", watches, "", "this kernel's limit", allowed, 0.5, at_most=True)


def _is_source(path: str) -> bool:
    return path.endswith(".py") and path.removesuffix(".py").replace("/", "_").isidentifier()


def _inotify_use(pid: int) -> tuple[int, int]:
    """Return the instances and the watches of a process's descendants."""
    instances = 0
    watches = 0
    for process in psutil.Process(pid).children(recursive=True):
        # Unlike Path.glob, this raises no error for a process that has just ended.
        for descriptor in map(Path, glob(f"/proc/{process.pid}/fd/*")):
            with suppress(OSError):
                if os.readlink(descriptor) == "anon_inode:inotify":
                    about = Path(f"/proc/{process.pid}/fdinfo/{descriptor.name}").read_text()
                    instances, watches = instances + 1, watches + about.count("inotify wd:")
    return instances, watches
