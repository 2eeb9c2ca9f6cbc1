"""What Python's bytecode saves and costs in the sandbox, on a project whose dependencies uv installs.

The baseline is the same commands with variables that forbid all bytecode.
"""

import asyncio
import os
import time
from collections.abc import Iterator
from pathlib import Path

from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, descendants_cpu
from tests.bench.user import COMMAND_SECONDS
from tests.support.servers.registry import WHEEL, wheel
from tests.support.worlds.preparing import Project

PACKAGES = "flask==3.1.0 requests==2.32.3 pytest==8.3.4"
TEST = b"import flask, requests\n\ndef test_it(): assert flask.Flask('shop')\n"
FORBIDDEN = "export PYTHONDONTWRITEBYTECODE=1 UV_COMPILE_BYTECODE=0; "


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure the CPU time of each step. The smallest scale installs a generated package from a file."""
    packages, arguments = (PACKAGES, "-m pytest") if testbed.scale else (f"./{WHEEL}", "-c 'import dep'")
    prepare = f"uv venv && uv pip install {packages}"
    check = f".venv/bin/python {arguments}"
    ours, baseline = (
        _measure_steps(testbed.directory / name, prefix + prepare, prefix + check)
        for name, prefix in (("ours", ""), ("baseline", FORBIDDEN))
    )
    for step, cpu in ours.items():
        how = f"{packages}; once for each set of dependencies" if step == "the first prepare" else ""
        yield Figure(f"bytecode: {step}", cpu, "CPU s", "without", baseline[step], at_most=True, how=how)


def _measure_steps(directory: Path, prepare: str, check: str) -> dict[str, float]:
    directory.mkdir()
    project = Project(directory, {WHEEL: wheel(), "test_it.py": TEST})
    project.use(**os.environ)
    tree = project.tree()

    def cpu_of(command: str, is_fresh: bool = False) -> float:
        commands = SnapshotCommands(project.preparations, CheckSetup(prepare=prepare), is_fresh=is_fresh)
        before = descendants_cpu() + time.process_time()
        outcome = asyncio.run(commands.run(command, tree, COMMAND_SECONDS))
        if not outcome.has_passed:
            raise Wrong(f"`{command}` has failed: {outcome.output}")
        return descendants_cpu() + time.process_time() - before

    return {
        "the first prepare": cpu_of("true"),
        "a check with caches": cpu_of(check),
        "a check from scratch": cpu_of(check, is_fresh=True),
        "from scratch, with three processes": cpu_of(" && ".join([f"({check})"] * 3), is_fresh=True),
    }
