"""What commands print is what was written, whatever characters it holds and the terminal knows."""

import io
import os
import subprocess
import sys
from pathlib import Path

import pytest
from rich.console import Console

from codeconvoy.orchestrator.hosting.local.supervisor import Child, Service, State
from codeconvoy.orchestrator.ui.cli.common import print_table, stderr, stdout
from codeconvoy.orchestrator.ui.cli.standing_fleet import fleet_view

PROGRAM = """
import sys
from codeconvoy.orchestrator.ui import cli
from codeconvoy.orchestrator.ui.cli.common import stdout
cli.make_app = lambda *groups: lambda: stdout().print("\\U0001f199 \\u2502")
cli.main()
"""


def test_colons_are_no_emoji(capsys: pytest.CaptureFixture[str]) -> None:
    stdout().print("ruff:up: x1 [bold]")
    stderr().print("ruff:up: x1 [bold]")
    out, err = capsys.readouterr()
    assert out == err == "ruff:up: x1 [bold]\n"


def test_a_narrow_terminal_hides_no_column(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """In 80 columns, `convoy jobs` showed neither the status of a job nor the whole id."""
    monkeypatch.setenv("FORCE_COLOR", "1")  # as in a terminal
    monkeypatch.setenv("TERM", "dumb")
    monkeypatch.setenv("COLUMNS", "20")
    print_table(("job", "goal"), [("5f0c81aa", "Add type hints to storage"), ("日本", "")])
    assert capsys.readouterr().out == "job       goal\n5f0c81aa  Add type hints to storage\n日本\n"


def test_the_problem_of_a_process_hides_no_other_on_a_narrow_terminal() -> None:
    def child(name: str, last_exit: str) -> Child:
        return Child(Service(name, lambda port: (), Path(name)), State.CRASH_LOOP, 4711, last_exit=last_exit)

    console = Console(file=io.StringIO(), width=80)
    console.print(fleet_view([child("core-0", ""), child("workers-0", "the key is missing " * 9)]))
    assert isinstance(console.file, io.StringIO)
    shown = console.file.getvalue()
    assert shown.startswith("workers-0: the key is missing")
    assert shown.count("missing") == 9
    assert [line.split()[:2] for line in shown.splitlines()[-2:]] == [
        ["core-0", "4711"],
        ["workers-0", "4711"],
    ]


@pytest.mark.extended
def test_a_terminal_that_lacks_a_character_gets_its_number() -> None:
    environment = os.environ | {"PYTHONIOENCODING": "ascii"}
    argv = [sys.executable, "-c", PROGRAM]
    done = subprocess.run(argv, env=environment, capture_output=True, check=False)
    assert (done.returncode, done.stdout) == (0, b"\\U0001f199 \\u2502\n"), done.stderr
