"""The workspace's check, run on a coding agent's edits with what the job has prepared."""

import asyncio
from pathlib import Path

import pytest

from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.tasks.coding.check import AgentCheck
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands
from tests.support.checkout_world import CheckoutWorld, collect

pytestmark = pytest.mark.sandbox

FILES = {".gitignore": b"deps/\n", "package.json": b"one", "a.py": b"x = 1\n"}
PREPARE = "grep -v missing package.json && mkdir deps && cp package.json deps"
"""Installs what the lock file names."""
CHECK = "grep -q one deps/package.json && grep 1 a.py"


@pytest.mark.parametrize(
    ("edits", "check", "failure"),
    [
        ({"a.py": b"x = 21\n"}, CHECK, ""),
        ({"a.py": b"x = 2\n"}, f"{CHECK} || ! echo broken", "broken"),
        ({"a.py": b"x = 2\n"}, "exit 1", ""),  # it has failed before
        ({"package.json": b"one, two", "a.py": b"two"}, "grep two deps/package.json || grep 1 a.py", ""),
        ({"package.json": b"missing"}, CHECK, f"{PREPARE!r} has ended with status 1: "),
    ],
)
def test_only_a_failure_of_the_edits_is_reported(
    tmp_path: Path, edits: dict[str, bytes], check: str, failure: str
) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    for path, content in edits.items():
        (checkout.path / path).write_bytes(content)
    commands = SnapshotCommands(Preparations(tmp_path))
    one = AgentCheck(check, 10, commands, PREPARE)
    assert asyncio.run(one.failure(checkout.tree, collect(checkout).edits)) == failure
