"""The CPU time of commands that have to start their fleet: with a short history, and with a long one.

The times include Kafka, Redis and the command. The long history is made once, on a standing fleet. Its
baseline is the same start without the copy that the last stop has left, so that Redis is rebuilt.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median
from unittest import mock

from codeconvoy.orchestrator.client import Client
from codeconvoy.orchestrator.hosting.local.data_directory import COPY
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.user import COMMAND_SECONDS, User
from tests.bench.waiting import ROLES
from tests.support.samples.git_repos import git, repository

ROUNDS = 3
BATCHES = 4
SMALL_JOBS = 33
HUGE_JOBS = 2
"""The jobs in each batch."""
HUGE_FILES = 900
JOB_AIM = 10.0
LATE_JOB_AIM = 12.0
APPLY_AIM = 6.0
_JOB = ("run", "--agent", "script", "--check", "true", "RUN echo 1 >> a.txt")


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    user = User(testbed.directory, ROLES)
    repo = repository(testbed.directory / "shop", {"a.txt": b"1\n"})
    for key, value in {"user.name": "Bench", "user.email": "bench@example.invalid"}.items():
        git(repo, "config", key, value)
    data = Path(user.environment["CONVOY_DATA"])
    rounds = range(testbed.count(ROUNDS))

    def cpu_of(*arguments: str) -> float:
        before = descendants_cpu()
        user.run(repo, *arguments)
        return descendants_cpu() - before

    def cpu_with_rebuild() -> float:
        (data / COPY).unlink()
        return cpu_of(*_JOB)

    user.run(repo, *_JOB)  # it creates the topics, and may archive Java's classes
    job, apply = map(median, zip(*((cpu_of(*_JOB), cpu_of("apply")) for _ in rounds), strict=True))
    yield Figure("a job from cold, CPU", job, "s", "aim", JOB_AIM, 1.0, at_most=True)
    yield Figure("apply from cold, CPU", apply, "s", "aim", APPLY_AIM, 1.0, at_most=True)

    name = f"a job from cold after {_make_history(testbed, user, repo)} jobs, CPU"
    late, rebuilt = map(median, zip(*((cpu_of(*_JOB), cpu_with_rebuild()) for _ in rounds), strict=True))
    yield Figure(name, late, "s", "aim", LATE_JOB_AIM, 1.0, at_most=True)
    yield Figure(name, late, "s", "with a rebuild", rebuilt)
    # Each of these files is named after an offset. The second kind is written at the log's end, by each stop.
    snapshot, end = (_last_offset(data, suffix) for suffix in ("checkpoint", "snapshot"))
    yield Figure("metadata that the broker replays", end - snapshot, "records", "without snapshots", end)


def _make_history(testbed: BenchTestbed, user: User, repo: Path) -> int:
    """Run and merge jobs, and return their number. The files of the huge ones are removed again."""
    count = 0
    with user.fleet("script"), mock.patch.dict(os.environ, user.environment, clear=True):
        for batch in range(testbed.count(BATCHES)):
            small = [f"RUN seq 300 > small-{batch}-{n}.txt" for n in range(testbed.count(SMALL_JOBS))]
            huge = [
                f"RUN for n in $(seq {testbed.count(HUGE_FILES)}); "
                f"do seq -f {batch}-{number}-$n-%g 200 > huge-{number}-$n.txt; done"
                for number in range(testbed.count(HUGE_JOBS))
            ]
            for goals in (small, huge):
                _run_and_merge(repo, goals)
                count += len(goals)
            git(repo, "rm", "-q", "huge-*")
            git(repo, "commit", "-qm", "Tidy up")
            testbed.say(f"{count} jobs have ended")
    return count


def _run_and_merge(repo: Path, goals: Sequence[str]) -> None:
    client = Client(repo)
    jobs = [client.start(goal, agent="script") for goal in goals]
    for report in [client.wait(job, COMMAND_SECONDS) for job in jobs]:
        if not report.has_succeeded:
            raise Wrong(f"a job of the history is {report.status}")
        git(repo, "merge", "-q", "--no-edit", report.branch)


def _last_offset(data: Path, suffix: str) -> int:
    files = data.glob(f"kafka/logs/__cluster_metadata-0/*.{suffix}")
    return max((int(file.stem.partition("-")[0]) for file in files), default=0)
