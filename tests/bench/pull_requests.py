"""One script in ten repositories of a real Gitea, with ten pull requests, beside a shell loop."""

import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import psutil

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.user import User
from tests.support.runner.reaper import measure_descendants
from tests.support.samples.git_repos import git, repository
from tests.support.servers.gitea import Person, gitea

GOAL = "Use the modern name"
SCRIPT = "sed -i s/legacy/modern/ app.sh"
CHECK = "sh app.sh"
ROLES = "[roles.agent]\nkind = 'edit'\nprovider = 'agent'\noptions.argv = ['false']\n"
LOOP = f"""for url; do (
  git clone -q "$url"; cd "$(basename "$url" .git)"
  {SCRIPT}; {CHECK}
  git commit -qam Edit
  git push -q origin HEAD:loop 2> push.log
) done"""
GIT_CONFIG = """[user]
name = Test
email = test@example.invalid
[credential]
helper = "!f() {{ echo username={login}; echo password={token}; }}; f"
"""
REQUESTS_PER_TARGET = 15
_GIT_REQUEST = re.compile(r'"(?:GET|POST) \S+git-(?:upload|receive)-pack ')


class _Cost(NamedTuple):
    requests: int
    cpu: float
    seconds: float


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    directory = testbed.directory
    log = directory / "gitea.log"
    names = [f"shop{n}" for n in range(testbed.count(10))]
    with gitea(request_log=log) as owner:
        user = _user_of(owner, directory / "user")
        urls = [_create(owner, name, directory / "sources") for name in names]
        argv = ("sh", "-ec", LOOP, "loop", *urls)
        loop = _cost_of(lambda: subprocess.run(argv, cwd=directory, env=user.environment, check=True), log)
        options = ("--name", "modern", "--pr", "--agent", "agent", "--script", SCRIPT, "--check", CHECK)
        with user.lingering(directory):
            ours = _cost_of(lambda: user.run(directory, "run", "--each", *urls, *options, GOAL), log)
        for name in names:
            _check(owner, directory / name)
    title = f"{len(names)} pull requests"
    aim = REQUESTS_PER_TARGET * len(names)
    how = f"public repositories by URL, counted in Gitea's log; the shell loop makes {loop.requests}"
    yield Figure(f"{title}, git requests", ours.requests, "requests", "aim", aim, 1, at_most=True, how=how)
    how = "with the start of a new fleet, Kafka and Redis, and without Gitea; the loop only pushes"
    yield Figure(f"{title}, CPU", ours.cpu, "CPU s", "shell loop", loop.cpu, how=how)
    yield Figure(title, ours.seconds, "s", "shell loop", loop.seconds)


def _user_of(owner: Person, directory: Path) -> User:
    user = User(directory, ROLES)
    (directory / "gitconfig").write_text(GIT_CONFIG.format(login=owner.login, token=owner.token))
    user.environment |= {
        "GIT_CONFIG_GLOBAL": str(directory / "gitconfig"),
        "GITEA_INSTANCE_URL": owner.url,
        "GITEA_TOKEN": owner.token,
        "no_proxy": "127.0.0.1",
    }
    return user


def _create(owner: Person, name: str, directory: Path) -> str:
    created = owner("POST", "/user/repos", name=name, default_branch="main")
    source = repository(directory / name, {"app.sh": f"legacy={name}\n".encode()})
    git(source, "push", "-q", owner.git_url(created["full_name"]), "HEAD:refs/heads/main")
    return str(created["clone_url"])


def _cost_of(run: Callable[[], object], log: Path) -> _Cost:
    before = _cost_so_far(log)
    run()
    after = _cost_so_far(log)
    return _Cost(after.requests - before.requests, after.cpu - before.cpu, after.seconds - before.seconds)


def _cost_so_far(log: Path) -> _Cost:
    server = min(psutil.Process().children(), key=psutil.Process.create_time)
    own = server.cpu_times()
    cpu = descendants_cpu() - measure_descendants(server) - own.user - own.system
    return _Cost(len(_GIT_REQUEST.findall(log.read_text())), cpu, time.monotonic())


def _check(owner: Person, clone: Path) -> None:
    pulls = owner("GET", f"/repos/{owner.login}/{clone.name}/pulls")
    git(clone, "fetch", "-q")
    if len(pulls) != 1 or git(clone, "diff", "origin/loop", pulls[0]["head"]["sha"]):
        raise Wrong(f"{clone.name} has no pull request with the result of the loop")
