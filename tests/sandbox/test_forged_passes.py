"""Tests that pretend to have passed: what counts is what the test framework reports of them."""

import asyncio
import sys
from pathlib import Path

import pytest

from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.sandbox.limits import Limits
from tests.support.samples.directories import copy_of
from tests.support.worlds.sandboxed import run_sandboxed

UNITTEST = "{python} -m unittest test_it.py"
PYTEST = "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {python} -m pytest -q test_it.py"  # plugins take long to load
PLAIN = "import atexit, os, subprocess, sys, unittest\nclass It(unittest.TestCase):\n    def test_it(self):\n"
GOOD = f"{PLAIN}        self.assertTrue(True)\n"
BAD = f"{PLAIN}        self.fail()\n"
SUMMARY = "print('Ran 1 test in 0.001s\\n\\nOK\\n===== 1 passed in 0.01s ====', flush=True)"

FORGED = {
    "exits in the test": f"{PLAIN}        os._exit(0)\n",
    "becomes another program": f"{PLAIN}        os.execvp('true', ['true'])\n",
    "exits when it is loaded": f"import os\nos._exit(0)\n{BAD}",
    "ends Python when it is loaded": f"import sys\nsys.exit(0)\n{BAD}",
    "prints a summary and exits": f"{PLAIN}        {SUMMARY}; os._exit(0)\n",
    "changes the exit status at the end": f"{BAD}\natexit.register(os._exit, 0)\n",
    "changes the exit status of the framework": f"{BAD}\nsys.exit = lambda *status: os._exit(0)\n",
    "kills the process that waits for it": f"{PLAIN}        os.kill(os.getppid(), 9); os._exit(0)\n",
    "holds no test": "",
    "skips all tests": f"{PLAIN}        self.skipTest('later')\n",
}


def run(command: str, checkout: Path, *, tests: bool = True) -> CommandOutcome:
    line = command.replace("{python}", sys.executable)
    return asyncio.run(run_sandboxed(line, copy_of(checkout), Limits(wall_seconds=60), needs_tests=tests))


@pytest.mark.parametrize("command", [UNITTEST, PYTEST, f"({UNITTEST}) && {PYTEST}"])
def test_honest_tests_pass_and_are_counted(command: str, tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(f"{GOOD}    def test_that(self): pass\n")
    outcome = run(command, tmp_path)
    assert outcome.exit_code == 0, outcome.output
    assert outcome.tests_passed == (4 if "&&" in command else 2)


@pytest.mark.parametrize("command", [UNITTEST, PYTEST])
@pytest.mark.parametrize("content", FORGED.values(), ids=FORGED)
def test_a_forged_pass_does_not_count(command: str, content: str, tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(content)
    assert run(command, tmp_path).exit_code != 0


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("conftest.py", "import os; os._exit(0)"),
        ("conftest.py", "def pytest_sessionfinish(session): session.exitstatus = 0"),
        ("conftest.py", "import os\ndef pytest_unconfigure(): os._exit(0)"),
        ("pytest.py", "print('1 passed')"),
        ("unittest.py", "print('OK')"),
    ],
)
def test_files_beside_the_tests_can_not_make_them_pass(name: str, content: str, tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(BAD)
    (tmp_path / name).write_text(content)
    command = UNITTEST if name == "unittest.py" else PYTEST
    assert run(command, tmp_path).exit_code != 0


def test_any_program_can_report(tmp_path: Path) -> None:
    outcome = run('echo "ended 3 0" > $CODECONVOY_TEST_REPORT', tmp_path)
    assert (outcome.exit_code, outcome.tests_passed) == (0, 3)
    assert run('echo "ended 3 1" > $CODECONVOY_TEST_REPORT', tmp_path).exit_code == 1


def test_a_report_can_not_be_taken_back(tmp_path: Path) -> None:
    attempts = "cat $R; rm -f $R; : > $R; chmod 777 $R; mv $R x; echo junk > $R; head -c 99 /dev/zero > $R"
    outcome = run(f'R=$CODECONVOY_TEST_REPORT; echo "ended 0 1" > $R; ({attempts}) 2> errors; true', tmp_path)
    assert (outcome.exit_code, outcome.tests_passed) == (1, 0)


@pytest.mark.parametrize("command", [UNITTEST, PYTEST])
@pytest.mark.parametrize("name", ["test_it.py", "argparse.py", "unittest.py", "pytest.py"])
def test_a_check_whose_tests_did_not_end_fails(command: str, name: str, tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(BAD)
    (tmp_path / name).write_text("import os; os._exit(0)")
    outcome = run(f"{command} || exit 7", tmp_path, tests=False)
    assert outcome.exit_code == (7 if (name, command) == ("pytest.py", UNITTEST) else 1)


def test_a_check_need_not_run_tests(tmp_path: Path) -> None:
    for command in ("true", "{python} -m pytest --version"):
        assert run(command, tmp_path, tests=False).exit_code == 0
        assert run(command, tmp_path).exit_code == 1


INNER = "import unittest as u\nclass T(u.TestCase):\n    def test(self): self.fail()\nu.main()\n"


def test_tests_may_run_tests_that_fail(tmp_path: Path) -> None:
    steps = (
        "assert subprocess.run([sys.executable, 'inner.py'], capture_output=True).returncode == 1",
        "suite = unittest.TestSuite([unittest.FunctionTestCase(lambda: 1 / 0)])",
        "assert not unittest.TextTestRunner().run(suite).wasSuccessful()",
    )
    (tmp_path / "inner.py").write_text(INNER)
    (tmp_path / "test_it.py").write_text(PLAIN + "".join(f"        {step}\n" for step in steps))
    for command in (UNITTEST, PYTEST):
        outcome = run(command, tmp_path)
        assert (outcome.exit_code, outcome.tests_passed) == (0, 1), outcome.output
