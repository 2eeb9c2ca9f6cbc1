"""A fleet of rule-based agents for the tests of the command line."""

from collections.abc import Iterator

import pytest

from tests.support.processes.fleets import CORE, EDITORS, ProcessFleet, unique_prefix
from tests.support.servers.services import erase_prefix


@pytest.fixture(scope="module")
def fleet(kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProcessFleet]:
    """It ends with its module, since idle processes use CPU time, too. Nobody works as `comprehensions`."""
    prefix = unique_prefix()
    with ProcessFleet(kafka, redis_server, prefix, tmp_path_factory.mktemp("fleet")) as started:
        started.start(*CORE, *EDITORS, "lint-reviewer", "api-tester")
        yield started
    erase_prefix(redis_server, prefix)
