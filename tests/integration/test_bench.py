"""The benchmarks run at their smallest size. Each checks its own results; no time is judged."""

import json
import os
import subprocess
import sys

import pytest

from tests.bench.__main__ import ALL
from tests.bench.real_projects import PROJECTS
from tests.support.waits import WAIT_SECONDS

_NEEDS = {"board": pytest.mark.browser, "bytecode": pytest.mark.uv, "features": pytest.mark.agents}
_LEFT_OUT = {
    *PROJECTS,
    *(f"{name}-{kind}" for name in PROJECTS for kind in ("sound", "steps")),
    "cold",  # it starts seven fleets
    "commands",
    "django",
    "django-migrations",
    "gate-one",
    "gate-sound",
    "gate-no-report",
    "gate-campaign",
    "looking",
    "no-fleet",
    "one-line",
    "pull-requests",  # it starts a Gitea and a Kafka of its own
    "pulled",
    "result-page",
    "standing",
    "tickets",  # the soak of tickets has the same harness
    "waiting",
}
"""The real projects and Django need their registries. Most others share a module with one that runs."""
NAMES = [pytest.param(name, marks=_NEEDS.get(name, ())) for name in ALL if name not in _LEFT_OUT]


@pytest.mark.rotating
@pytest.mark.parametrize("name", NAMES)
def test_a_benchmark_measures_something(name: str, kafka: str, redis_server: str) -> None:
    command = (sys.executable, "-m", "tests.bench", name, "--scale", "0", "-o", "json")
    environment = {**os.environ, "CONVOY_TEST_KAFKA": kafka, "CONVOY_TEST_REDIS": redis_server}
    done = subprocess.run(
        command, env=environment, capture_output=True, text=True, check=False, timeout=3 * WAIT_SECONDS
    )
    assert done.returncode == 0, done.stderr
    values = [json.loads(line)["value"] for line in done.stdout.splitlines()]
    # A CPU time may be below the resolution of its clock.
    assert values, done.stdout
    assert max(values) > 0, done.stdout
