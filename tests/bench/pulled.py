"""The CPU time of commands that only look, while five goals are pending and a busy team commits.

Each goal edits a line of one table of routes. Each pulled commit edits one of 2,000 modules, and every
tenth also adds a route. A second project has one job on the same fleet, which is stopped.
"""

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from tests.bench.figures import Figure, Wrong
from tests.bench.overhead import command_cpu
from tests.bench.testbed import BenchTestbed
from tests.bench.user import COMMAND_SECONDS, CONVOY, User
from tests.support.samples.git_repos import git, repository

COMMITS = 1_000
MODULES = 2_000
ROUNDS = 3
ROUTES = "".join(f"route number {number}\n" for number in range(200))
GOALS = [f"RUN sed -i 's/^route number {number}$/renamed/' routes.txt" for number in range(20, 120, 20)]
ROLES = """
[roles.scripted]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", "sed -n 's/^RUN //p' | head -1 | sh"]
"""


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure each version on its own fleet, in turns."""
    programs = [CONVOY, testbed.against] if testbed.against else [CONVOY]
    modules = {_module(number): b"value = 0\n" for number in range(testbed.count(MODULES))}
    users = {}
    for side, program in enumerate(programs):
        folder = testbed.directory / str(side)
        user = User(folder, ROLES, program)
        for name, files, goals in (("blog", {}, GOALS[:1]), ("shop", modules, GOALS)):
            repo = repository(folder / name, {"routes.txt": ROUTES.encode(), **files})
            user.run(repo, "run", "--agent", "scripted", "--check", "true", *goals)
        users[folder] = user
    rounds = testbed.count(ROUNDS)

    def figure(command: str, when: str, project: str = "shop") -> Figure:
        costs = [
            [command_cpu(user, folder / project, command.split()) for folder, user in users.items()]
            for _ in range(rounds)
        ]
        ours, *other = map(median, zip(*costs, strict=True))
        baseline = ("other version", *other) if other else ()
        return Figure(f"{command} {when}, CPU", ours, "s", *baseline, how=f"median of {rounds}")

    for command in ("status", "diff"):
        yield figure(command, "with a stopped fleet")
    # If a command starts a fleet, its own CPU time does not show that.
    ours, *other = (_seconds(user, folder / "shop", "tasks") for folder, user in users.items())
    yield Figure("tasks with a stopped fleet", ours, "s", *(("other version", *other) if other else ()))
    count = testbed.count(COMMITS)
    for folder in users:
        _pull(folder / "shop", count, len(modules))
    for command in ("status", "diff"):
        yield figure(command, f"after {count:,} commits")
        yield figure(command, "in another project", "blog")
    for folder, user in users.items():
        if "5 of 5 ready" not in user.run(folder / "shop", "status"):
            raise Wrong("the goals are no longer ready")


def _seconds(user: User, repo: Path, command: str) -> float:
    began = time.monotonic()
    user.run(repo, command)
    return time.monotonic() - began


def _module(number: int) -> str:
    return f"src/p{number // 400}/m{number // 20 % 20}/f{number}.py"


def _pull(repo: Path, count: int, modules: int) -> None:
    stream = []
    routes = ROUTES
    for number in range(count):
        files = {_module(number * 7 % modules): f"value = {number + 1}\n"}
        if number % 10 == 0:
            routes += f"route of change {number}\n"
            files["routes.txt"] = routes
        stream += ["commit refs/heads/main", f"committer Bob <bob@example.invalid> {int(time.time())} +0000"]
        stream += ["data 6", "Change"]
        if not number:
            stream.append("from refs/heads/main^0")
        for path, text in files.items():
            stream += [f"M 644 inline {path}", f"data {len(text)}", text]
    command = ("git", "fast-import", "--quiet")
    subprocess.run(command, cwd=repo, input="\n".join(stream), text=True, check=True, timeout=COMMAND_SECONDS)
    git(repo, "reset", "--hard")
