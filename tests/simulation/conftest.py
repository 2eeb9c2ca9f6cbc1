"""Reads the seeds that were selected, writes their simulations: on all cores, ahead of the tests."""

import logging
import multiprocessing
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor

import pytest

from codeconvoy.orchestrator.hosting.processes.host import collect_rarely
from tests.simulation.simulation import Verdict, simulate


def _begin() -> None:
    """In each process: what a simulated one logs while it is struck is of no use to anybody."""
    logging.disable(logging.CRITICAL)
    collect_rarely()


@pytest.fixture(scope="session")
def pool() -> Iterator[ProcessPoolExecutor]:
    """Processes for simulations, one for each core."""
    context = multiprocessing.get_context("spawn")
    pool = ProcessPoolExecutor(mp_context=context, initializer=_begin)
    yield pool
    pool.shutdown(cancel_futures=True)


@pytest.fixture(scope="module")
def verdict_of(request: pytest.FixtureRequest, pool: ProcessPoolExecutor) -> Callable[[str, int], Verdict]:
    """The verdict on a seed of a world; all that this file will ask for are begun at once."""
    runs: dict[tuple[str, int], Future[Verdict]] = {}
    for item in request.session.items:
        params = getattr(getattr(item, "callspec", None), "params", {})
        world, seed = params.get("world"), params.get("seed")
        if item.path == request.path and isinstance(world, str) and isinstance(seed, int):
            runs[world, seed] = pool.submit(simulate, world, seed)
    return lambda world, seed: runs[world, seed].result()
