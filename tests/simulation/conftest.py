"""Keeps the logs of simulated processes out of the tests' output."""

import logging

import pytest


@pytest.fixture(autouse=True)
def _silent_processes(request):
    """A process logs each fault that it is struck by. Only a replay needs that."""
    if request.function.__name__ != "test_replay":
        logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)
