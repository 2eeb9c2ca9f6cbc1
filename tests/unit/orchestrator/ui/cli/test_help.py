"""The help: short at first, and with values that have names instead of Python types."""

import re

import pytest
import typer
from typer.testing import CliRunner

from codeconvoy.orchestrator.ui.cli import commands_for, make_app
from codeconvoy.orchestrator.ui.cli.command_table import COMMANDS, EVERYDAY


def paths(command, *path):
    yield path
    for name, below in getattr(command, "commands", {}).items():
        yield from paths(below, *path, name)


@pytest.mark.extended
def test_values_have_names_and_flags_have_none():
    app = make_app()
    pages = {
        path: CliRunner().invoke(app, [*path, "--help"], env={"COLUMNS": "200"}).output
        for path in paths(typer.main.get_command(app))
    }
    assert [path for path, page in pages.items() if re.search(r"<(bool|str|int|float|path|list)", page)] == []
    assert re.search(r"--check +COMMAND", pages["run",])
    assert re.search(r"--broker +auto\|kafka\|embedded", pages["up",])
    assert "convoy task show [OPTIONS] [TASK]" in pages["task", "show"]


def shown(*arguments):
    result = CliRunner().invoke(make_app(commands_for(arguments)), arguments, env={"COLUMNS": "80"})
    assert result.exit_code == 0, result.output
    return result.output


def test_the_short_help_fits_one_screen_and_the_long_one_has_every_command():
    short = shown("--help")
    assert short == shown("-h") == shown("help")
    assert len(short.splitlines()) < 24
    assert max(map(len, short.splitlines())) < 80
    assert set(EVERYDAY) < set(COMMANDS) == set(re.findall(r"(?m)^│ (\w+) ", shown("help", "all")))


def test_every_way_to_ask_explains_a_command():
    assert shown("help", "task", "show") == shown("task", "show", "-h") == shown("task", "show", "--help")


def test_the_options_of_run_are_grouped():
    parameters = typer.main.get_command(make_app(["run"])).commands["run"].params
    assert [one.name for one in parameters if not one.rich_help_panel] == ["what", "output"]
