"""A pytest plugin that starts one Kafka and one Redis for all workers of a parallel run."""

import os
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from codeconvoy.schemas.errors import ConvoyError
from tests.support.runner.search_path import search_path
from tests.support.servers.services import shared_services


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option `--servers`."""
    parser.addoption(
        "--servers",
        choices=("bundled", "system"),
        help="share a Kafka and a Redis, on the Java and Valkey of the wheels or on the system's programs",
    )


@pytest.hookimpl(tryfirst=True)  # xdist starts its workers in this hook, and they inherit the addresses
def pytest_sessionstart(session: pytest.Session) -> None:
    """Start the servers in the main process, and stop them when pytest ends."""
    config = session.config
    servers = config.getoption("servers")
    if servers is None or hasattr(config, "workerinput"):
        return
    if servers == "bundled":
        os.environ["PATH"] = search_path()
    print("Starting Kafka and Redis. The first run downloads Kafka.", flush=True)
    stack = ExitStack()
    config.add_cleanup(stack.close)
    directory = Path(stack.enter_context(TemporaryDirectory(prefix="convoy-tests-")))
    try:
        os.environ.update(stack.enter_context(shared_services(directory)))
    except ConvoyError as error:
        pytest.exit(str(error), pytest.ExitCode.USAGE_ERROR)
