"""The workspace's check, run on a coding agent's edits with what the job has prepared."""

import asyncio
from itertools import count
from pathlib import Path

import pytest

from codeconvoy.schemas.errors import AgentError, ServiceFailed
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.preparation import Preparations, PrepareFailed, outcome_of_prepare
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck
from tests.support.worlds.checkout_world import CheckoutWorld, collect

pytestmark = pytest.mark.sandbox

FILES = {".gitignore": b"deps/\n", "package.json": b"one", "a.py": b"x = 1\n"}
PREPARE = "grep -v missing package.json && mkdir deps && cp package.json deps"
"""Installs what the lock file names."""
CHECK = "grep -q one deps/package.json && grep 1 a.py"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("edits", "check", "failure"),
    [
        ({"a.py": b"x = 21\n"}, CHECK, ""),
        ({"a.py": b"x = 2\n"}, f"{CHECK} || ! echo broken", "broken"),
        ({"a.py": b"x = 2\n"}, "exit 1", ""),  # it has failed before
        ({"package.json": b"one, two", "a.py": b"two"}, "grep two deps/package.json || grep 1 a.py", ""),
        ({"package.json": b"missing"}, CHECK, f"prepare failed: {PREPARE!r} has ended with status 1"),
        ({"a.py": b"x = 2\n"}, "grep -q 1 a.py || ! printf 'not ok 1 - adds\\n# fail 1'", "adds failed"),
        ({"a.py": b"x = 2\n"}, "grep -q 1 a.py || exit 139", "killed by SIGSEGV"),
    ],
)
def test_only_a_failure_of_the_edits_is_reported(
    tmp_path: Path, edits: dict[str, bytes], check: str, failure: str
) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    for path, content in edits.items():
        (checkout.path / path).write_bytes(content)
    commands = SnapshotCommands(Preparations(tmp_path), CheckSetup(check=check, prepare=PREPARE))
    agent_check = AgentCheck(commands, 10)
    blamed = asyncio.run(agent_check.failure(checkout.tree, collect(checkout).edits))
    assert (blamed.outcome.cause if blamed else "") == failure


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["exit 1", "prepare"])
@pytest.mark.parametrize("failing", [{1}, {1, 2}, {1, 2, 3}])
def test_a_flaky_run_or_an_outage_is_not_reported(tmp_path: Path, failing: set[int], fault: str) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    runs = count(1)
    (checkout.path / "a.py").write_bytes(b"x = 2\n")

    class Unsteady(SnapshotCommands):
        async def run(self, command, *arguments, **options):
            is_down = next(runs) in failing
            if is_down and fault == "prepare":
                return outcome_of_prepare(AgentError("the download was dropped"))
            return await super().run(fault if is_down else command, *arguments, **options)

    check = AgentCheck(Unsteady(Preparations(tmp_path), CheckSetup(check="true")), 10)
    assert not asyncio.run(check.failure(checkout.tree, collect(checkout).edits))


def test_without_a_gate_edits_that_only_break_a_new_install_are_reported(tmp_path: Path) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    setup = CheckSetup(
        check="true", prepare="test ! -e bad", prepare_inputs=("package.json",), fresh_check=True
    )
    commands = SnapshotCommands(Preparations(tmp_path), setup, is_fresh=True)
    asyncio.run(commands.prepare(checkout.tree))
    (checkout.path / "bad").write_bytes(b"")
    blamed = asyncio.run(AgentCheck(commands, 10).failure(checkout.tree, collect(checkout).edits))
    assert "prepare failed" in blamed.outcome.cause


def test_a_failed_service_is_no_evidence_that_the_check_passes_without_the_edits(tmp_path: Path) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    (checkout.path / "a.py").write_bytes(b"x = 2\n")

    class Unsteady(SnapshotCommands):
        async def run(self, command, tree, *arguments, **options):
            if not tree.edited:
                return CommandOutcome.unavailable(ServiceFailed("db", "was not ready after 120 s"))
            return await super().run(command, tree, *arguments, **options)

    check = AgentCheck(Unsteady(Preparations(tmp_path), CheckSetup(check="false")), 10)
    assert not asyncio.run(check.failure(checkout.tree, collect(checkout).edits))


@pytest.mark.extended
def test_each_stored_run_names_its_files_and_its_end(tmp_path: Path) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    (checkout.path / "a.py").write_bytes(b"x = 2\n")
    commands = SnapshotCommands(Preparations(tmp_path), CheckSetup(check="grep 1 a.py"))
    asyncio.run(AgentCheck(commands, 10).failure(checkout.tree, collect(checkout).edits))
    failed = "=== the base commit with edits of a.py: failed with exit status 1 ===\n"
    failed += "$ grep 1 a.py\n[exit status 1]\n"
    passed = "=== the base commit without edits: passed ===\n$ grep 1 a.py\nx = 1\n[exit status 0]\n"
    assert commands.log.content().decode() == f"{failed}\n{passed}\n{failed}"


@pytest.mark.extended
def test_a_killed_prepare_is_reported_as_killed_whatever_it_has_printed(tmp_path: Path) -> None:
    checkout = CheckoutWorld(tmp_path, FILES).open()
    setup = CheckSetup(prepare="echo 'error: slow mirror'; kill -9 $$")
    with pytest.raises(PrepareFailed) as failed:
        asyncio.run(SnapshotCommands(Preparations(tmp_path), setup).prepare(checkout.tree))
    assert failed.value.cause == "killed by SIGKILL, perhaps for lack of memory"
