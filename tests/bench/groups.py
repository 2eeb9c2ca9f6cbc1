"""One change in 10 and in 100 repositories, beside a shell loop that clones, edits, tests and pushes."""

import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import psutil

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.user import User, standing_user
from tests.support.samples.git_repos import git, repository

AGENT = "sleep 1; sed -i s/legacy/modern/ app.sh"
CHECK = "sh app.sh"
ROLES = f"[roles.agent]\nkind = 'edit'\nprovider = 'agent'\noptions.argv = ['sh', '-c', '{AGENT}']\n"
LOOP = f"""for target; do
  git clone -q "$target" "$target-clone"; cd "$target-clone"
  {AGENT}; {CHECK}
  git -c user.name=Test -c user.email=test@example.invalid commit -qam Edit
  git push -q origin HEAD:loop
done"""
TARGET = 1.2


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    user = standing_user(testbed, testbed.directory / "user", ROLES)
    peaks = []
    sizes = (testbed.count(10), testbed.count(100))
    with user.fleet("agent"):
        for name, size in zip(("few", "many"), sizes, strict=True):
            files = [{"app.sh": f"legacy={name}{n}\n".encode()} for n in range(size)]
            targets = [repository(testbed.directory / f"{name}{n}", files[n]) for n in range(size)]
            began = time.monotonic()
            subprocess.run(("sh", "-ec", LOOP, "loop", *targets), check=True)
            loop = time.monotonic() - began
            cpu = descendants_cpu()
            seconds, peak = _run_group(user, name, targets)
            peaks.append(peak)
            how = "a standing fleet with 4 targets at work; the agent takes 1 s; local repositories, no forge"
            aim = TARGET if name == "many" else None
            yield Figure(f"{size} targets", seconds, "s", "shell loop", loop, aim, at_most=True, how=how)
            yield Figure(f"{size} targets, each", (descendants_cpu() - cpu) / size, "CPU s")
            _check(targets)
    how = "the peak of the command and the fleet, with Kafka and Redis (PSS)"
    yield Figure(f"{sizes[1]} targets, memory", peaks[1], "MB", f"{sizes[0]} targets", peaks[0], how=how)


def _run_group(user: User, name: str, targets: list[Path]) -> tuple[float, float]:
    """Return the seconds, and the most megabytes."""
    arguments = ("--name", name, "--agent", "agent", "--check", CHECK, "Use the modern name")
    began = time.monotonic()
    peak = _megabytes()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(user.run, targets[0].parent, "run", "--each", *map(str, targets), *arguments)
        while wait([running], timeout=2).not_done:
            peak = max(peak, _megabytes())
        running.result()
    return time.monotonic() - began, peak


def _megabytes() -> float:
    total = 0
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            total += process.memory_full_info().pss
    return total / 2**20


def _check(targets: list[Path]) -> None:
    for target in targets:
        branches = git(target, "branch", "--list", "--format=%(refname)", "convoy/*").split()
        if len(branches) != 1 or git(target, "diff", "loop", *branches):
            raise Wrong(f"{target.name} has not got the result of the loop: {branches}")
