"""Hostile programs in the sandbox, each after its control has succeeded where there is none."""

import asyncio
import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.sandbox.limits import Limits
from tests.sandbox.attacks import LIMITS, PRELUDE, ROOMY, Attack, attacks_on_host
from tests.sandbox.canaries import plant
from tests.support.samples.directories import copy_of
from tests.support.worlds.sandboxed import run_sandboxed


@pytest.fixture(scope="module")
def facts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, object]]:
    with contextlib.ExitStack() as stack:
        yield plant(stack, tmp_path_factory.mktemp("canaries"))


def written(attack: Attack, directory: Path, facts: dict[str, object]) -> Path:
    """A checkout that holds the attack."""
    directory.mkdir()
    (directory / "facts.json").write_text(json.dumps(facts))
    (directory / "attack.py").write_text(PRELUDE + attack.code)
    return directory


def run(checkout: Path, limits: Limits) -> CommandOutcome:
    outcome = asyncio.run(run_sandboxed([sys.executable, "attack.py"], copy_of(checkout), limits))
    assert (outcome.isolation.is_sandboxed, outcome.isolation.unset_limits) == (True, ()), outcome.output
    return outcome


@pytest.mark.smoke
@pytest.mark.parametrize("attack", attacks_on_host(), ids=lambda attack: attack.name)
def test_the_host_is_out_of_reach(attack: Attack, facts: dict[str, object], tmp_path: Path) -> None:
    control = subprocess.run(
        [sys.executable, "attack.py"], cwd=written(attack, tmp_path / "control", facts), capture_output=True
    )
    assert b"REACHED" in control.stdout, f"it proves nothing: {control}"
    outcome = run(written(attack, tmp_path / "tree", facts), Limits(wall_seconds=60))
    assert "REACHED" not in outcome.output
    assert str(facts["secret"]) not in outcome.output


@pytest.mark.parametrize("attack", LIMITS, ids=lambda attack: attack.name)
def test_limits_hold_for_all_that_a_command_does(attack: Attack, tmp_path: Path) -> None:
    assert attack.limits is not None
    control = run(written(attack, tmp_path / "control", {"hold_seconds": 0}), ROOMY)
    assert "REACHED" in control.output, f"it proves nothing: {control}"
    # Without a cgroup, the launcher polls the use of memory, and may be late on a busy machine.
    checkout = written(attack, tmp_path / "tree", {"hold_seconds": attack.limits.wall_seconds / 2})
    assert "REACHED" not in run(checkout, attack.limits).output
