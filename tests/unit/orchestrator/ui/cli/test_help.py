"""The help: short at first, and with values that have names instead of Python types."""

import re

import pytest
import typer
from typer.testing import CliRunner

from codeconvoy.orchestrator.ui.cli import commands_for, make_app
from codeconvoy.orchestrator.ui.cli.command_table import COMMANDS


def paths(command, *path):
    yield path
    for name, below in getattr(command, "commands", {}).items():
        yield from paths(below, *path, name)


@pytest.mark.extended
def test_values_have_names_and_flags_have_none():
    app = make_app()
    pages = {
        path: CliRunner().invoke(app, ["help", *path], env={"COLUMNS": "200"}).output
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


def assert_fits_a_screen(text):
    assert len(text.splitlines()) <= 40
    assert max(map(len, text.splitlines())) <= 80


def test_the_short_help_fits_one_screen_and_the_long_one_has_every_command():
    short = shown("--help")
    assert short == shown("-h") == shown("help")
    assert_fits_a_screen(short)
    listed = set(re.findall(r"(?m)^  (\w+) ", short))
    assert {"run", "tickets", "up", "worker"} < listed < set(COMMANDS)
    assert set(COMMANDS) == set(re.findall(r"(?m)^│ (\w+) ", shown("help", "all")))


@pytest.mark.extended
@pytest.mark.parametrize("name", ["run", "tickets", "retry"])
def test_a_long_command_shows_its_everyday_options_and_the_way_to_all(name):
    short = shown(name, "-h")
    assert short == shown(name, "--help")
    assert_fits_a_screen(short)
    assert "--budget DOLLARS" in short
    assert f"\n  convoy {name} " in short, "it has examples"

    full = shown(*re.findall(r"`convoy (.*?)`", short)[-1].split())
    command = typer.main.get_command(make_app([name])).commands[name]
    assert short.startswith("Usage:")
    assert command.help.splitlines()[0] in " ".join(short.split())
    assert "Default: None" not in short
    flags = {flag for one in command.params for flag in one.opts if flag.startswith("--")}
    assert flags < set(re.findall(r"(?m)^│ (--\S+)", full))


def test_an_option_that_the_short_help_omits_is_completed():
    assert "--quorum" not in shown("run", "-h")
    typed = {"_CONVOY_COMPLETE": "complete_bash", "COMP_WORDS": "convoy run --quo", "COMP_CWORD": "2"}
    assert CliRunner().invoke(make_app(["run"]), env=typed).output.split() == ["--quorum"]


def test_every_way_to_ask_explains_a_command():
    assert shown("help", "task", "show") == shown("task", "show", "-h") == shown("task", "show", "--help")


def test_the_options_of_run_are_grouped():
    parameters = typer.main.get_command(make_app(["run"])).commands["run"].params
    assert [one.name for one in parameters if not one.rich_help_panel] == ["what", "output"]
