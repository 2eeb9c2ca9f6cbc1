"""The help of every command names values, not Python types."""

import re

import typer
from typer.testing import CliRunner

from codeconvoy.orchestrator.ui.cli import make_app


def paths(command, *path):
    yield path
    for name, below in getattr(command, "commands", {}).items():
        yield from paths(below, *path, name)


def test_values_have_names_and_flags_have_none():
    app = make_app()
    pages = {
        path: CliRunner().invoke(app, [*path, "--help"], env={"COLUMNS": "200"}).output
        for path in paths(typer.main.get_command(app))
    }
    assert [path for path, page in pages.items() if re.search(r"<(bool|str|int|float|path|list)", page)] == []
    assert re.search(r"--check +COMMAND", pages["run",])
    assert re.search(r"--broker +auto\|kafka\|embedded", pages["up",])
    assert "convoy task show [OPTIONS] TASK" in pages["task", "show"]
