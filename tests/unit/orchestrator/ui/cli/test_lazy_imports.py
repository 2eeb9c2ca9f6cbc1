"""Commands that a user waits for load nothing slow that they don't use."""

import os
import subprocess
import sys

import pytest

AGENTS = "codeconvoy.workers.roles.factory"
SERVERS = {"confluent_kafka", "redis", "fastavro", "opentelemetry", "prometheus_client"}
JOBS = {"pygit2", "yaml", "httpx2", "codeconvoy.orchestrator.views", "codeconvoy.orchestrator.client"}
RUN_AND_LIST = """
import atexit, sys
atexit.register(lambda: print(*sys.modules, file=sys.stderr))
from codeconvoy.orchestrator.__main__ import main
main()
"""


@pytest.mark.extended
@pytest.mark.parametrize(
    ("module", "unused"),
    [
        ("commands.jobs", {AGENTS, "pygit2", "httpx2", "yaml", "markdown_it"}),
        ("commands.tasks", {AGENTS, "pygit2", "httpx2"}),
        ("commands.why", {AGENTS, "httpx2"}),
        ("commands.up", {AGENTS, "pygit2", "httpx2", "prometheus_client"}),
        ("commands.processes", {AGENTS, "httpx2"}),
        ("run.dispatch", {AGENTS, "httpx2", "aiohttp"}),
        (
            "status_results",
            {
                AGENTS,
                "httpx2",
                "yaml",
                "confluent_kafka",
                "filelock",
                "markdown_it",
                "pathspec",
                "codeconvoy.schemas.job.fold",
                "codeconvoy.workers.agents.contract",
                "codeconvoy.workers.ecosystems.catalog",
                "codeconvoy.workers.merge.three_way",
            },
        ),
    ],
)
def test_a_command_does_not_load(module, unused):
    script = f"import sys, codeconvoy.orchestrator.ui.cli.{module}; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout
    assert not unused.intersection(loaded.split())


@pytest.mark.extended
@pytest.mark.parametrize(
    ("arguments", "unused"),
    [
        ("run --help", SERVERS | JOBS | {"pydantic_settings"}),
        ("diff --help", {"opentelemetry.sdk.metrics", "pathspec"}),
        ("status", SERVERS | JOBS),
        ("status -o json", SERVERS | JOBS),
    ],
)
def test_a_command_that_reads_no_job_does_not_load(arguments, unused, tmp_path):
    argv = [sys.executable, "-c", RUN_AND_LIST, *arguments.split()]
    environment = {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
    done = subprocess.run(argv, cwd=tmp_path, env=environment, check=True, capture_output=True, text=True)
    loaded = set(done.stderr.split())
    assert "typer" in loaded
    assert not unused & loaded
