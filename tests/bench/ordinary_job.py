"""Three features in a Django application with a slow suite, beside a serial merge queue.

`convoy init` sets the project up, and the queue uses the commands that it has found. The suite mostly sleeps.
Its time and the agents' follow the scale, while installs and Django's start take what they take.
"""

import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

from tests.bench.django_shop import AGENT, DJANGO, MODELS, create_shop
from tests.bench.figures import Figure, Wrong
from tests.bench.serial_queue import Cost, run_serial_queue
from tests.bench.small_day import describe_runs, report_runs, set_up, shell
from tests.bench.testbed import BenchTestbed
from tests.bench.timeline import Run, Timeline
from tests.bench.user import standing_user
from tests.bench.waiting import ROLES
from tests.support.samples.git_repos import git

AIM = 0.8
SUITE_SECONDS = 60
WORK_SECONDS = (30, 60, 90)
REPAIR_SECONDS = 15


def measure(testbed: BenchTestbed, *, has_migrations: bool) -> Iterator[Figure]:
    directory = testbed.directory
    user = standing_user(testbed, directory / "user", ROLES)
    with closing(Timeline(user, directory / "timeline")) as timeline:
        repo = create_shop(directory / "shop", SUITE_SECONDS * testbed.scale, timeline.script)
        agents = write_agents(timeline.script.parent, testbed.scale, has_migrations=has_migrations)
        goals = [
            f"Relabel each {model}\nRUN {timeline.recorded(f'turn-{model}', agent)}"
            for model, agent in zip(MODELS, agents, strict=True)
        ]
        with user.fleet("script"):
            found = set_up(repo, user, timeline, wraps_check=False)
            git(repo, "clone", ".", str(directory / "queue"))
            began = time.monotonic()
            user.run(repo, "run", *goals)
            runs = [run for run in timeline.runs() if run.start >= began]
            ours = _cost_of(runs, time.monotonic())
            report_runs(testbed, runs, began)
            testbed.say(f"codeconvoy: {ours}")
            user.run(repo, "apply")
        install_and_check = f"({found.prepare}) && {found.check}"
        shell(repo, install_and_check)  # also fills the queue's download cache, as `init` has filled ours
        serial = run_serial_queue(directory / "queue", agents, install_and_check)
    for result in (repo, directory / "queue"):
        require_features(result, has_migrations=has_migrations)

    row = "django, migrations" if has_migrations else "django"
    how = f"{DJANGO}, `{install_and_check}`; after init, {describe_runs(runs)}"
    name = f"{row}: from the last agent's end"
    yield Figure(name, ours.wait_seconds, "s", "serial queue", serial.wait_seconds, AIM, True, how)
    yield Figure(f"{row}: suites", ours.suites, "", "serial queue", serial.suites)
    yield Figure(f"{row}: installs", ours.installs, "", "serial queue", serial.installs)
    yield Figure(f"{row}: turns", ours.turns, "", "serial queue", serial.turns)


def write_agents(directory: Path, scale: float, *, has_migrations: bool) -> list[str]:
    """Write the agents' script, and return the command of each."""
    script = directory / "agent.sh"
    script.write_text(AGENT)
    feature = "migration" if has_migrations else "label"
    return [
        f"sh {script} {model} {seconds * scale:g} {REPAIR_SECONDS * scale:g} {feature}"
        for model, seconds in zip(MODELS, WORK_SECONDS, strict=True)
    ]


def require_features(repo: Path, *, has_migrations: bool) -> None:
    """Raise `Wrong` if the work of an agent is missing."""
    for model in MODELS:
        if "No. 7" not in (repo / f"tests/test_{model}.py").read_text():
            raise Wrong(f"{repo.name} lacks the new label of {model}")
        if has_migrations and len(list(repo.glob(f"shop/migrations/*_{model}_note.py"))) != 1:
            raise Wrong(f"{repo.name} does not have exactly one migration of {model}")


def _cost_of(runs: Sequence[Run], ended: float) -> Cost:
    def of_kind(prefix: str) -> list[Run]:
        return [run for run in runs if run.kind.startswith(prefix)]

    last_end = max(of_kind(f"turn-{model}")[0].end for model in MODELS)
    return Cost(ended - last_end, len(of_kind("check")), len(of_kind("install")), len(of_kind("turn")))
