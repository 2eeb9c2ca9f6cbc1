"""Turns the help of every command into Markdown."""

import inspect
import re
from enum import Enum

import typer.main

from codeconvoy.orchestrator import merge_command
from codeconvoy.orchestrator.ui.cli import make_app
from codeconvoy.orchestrator.ui.cli.command_table import COMMANDS, HelpSection
from tests.reference.markdown import code_list, heading_link, table

ONE_TABLE = 15
"""A command with more options has a table for each group of them."""
_INDENTED_CODE = re.compile(r"^    \S.*(?:\n+    \S.*)*", re.MULTILINE)


def root_context():
    convoy = typer.main.get_command(make_app())
    # Parsing a command line, even an empty one, gives the values the names that they have in --help.
    return convoy.make_context("convoy", [], resilient_parsing=True)


def leaf_commands(name, command):
    """Yield the name and the command of everything that can be run, such as `convoy task show`."""
    if not hasattr(command, "commands"):
        yield name, command
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from leaf_commands(f"{name} {word}", subcommand)


def paragraphs():
    context = root_context()
    sections = {section: [] for section in HelpSection}
    for word, entry in COMMANDS.items():
        sections[entry.section] += leaf_commands(f"convoy {word}", context.command.commands[word])
    yield "These options come in place of a command:"
    yield table(("option", "meaning"), map(_option_row, context.command.params))
    for section, commands in sections.items():
        yield f"## {section}"
        summaries = (
            (heading_link(f"`{name}`"), command.help.partition("\n\n")[0]) for name, command in commands
        )
        yield table(("command", "purpose"), summaries)
        for name, command in commands:
            yield f"### `{name}`"
            yield from _merge() if name == "convoy merge" else _command(name, command, context)


def _command(name, command, context):
    shown = [parameter for parameter in command.params if not parameter.hidden]
    arguments = [parameter for parameter in shown if parameter.param_type_name == "argument"]
    options = [parameter for parameter in shown if parameter not in arguments]
    usages = [argument.get_usage_pieces(context)[0] for argument in arguments]
    yield _usage(name, *(["[OPTIONS]"] if options else []), *usages)
    yield inspect.cleandoc(command.help)
    names = (code_list(re.split(r" ?\| ?", re.sub(r"[][…]", "", usage))) for usage in usages)
    yield table(("argument", "meaning"), zip(names, map(_meaning, arguments), strict=True))
    if len(options) <= ONE_TABLE:
        yield table(("option", "meaning"), map(_option_row, options))
        return
    for panel in dict.fromkeys(option.rich_help_panel for option in options):
        yield f"**{panel or 'Other options'}**"
        rows = (_option_row(option) for option in options if option.rich_help_panel == panel)
        yield table(("option", "meaning"), rows)


def _usage(*words):
    return f"```text\n{' '.join(words)}\n```"


def _option_row(option):
    flags = [*sorted(option.opts, key=len), *option.secondary_opts]
    value, *alternatives = (option.metavar or "").split("|")
    *others, last = flags
    spellings = (*(f"`{flag}`" for flag in others), code_list((f"{last} {value}".strip(), *alternatives)))
    return ", ".join(spellings), _meaning(option)


def _meaning(parameter):
    assert parameter.help, f"{parameter.name} has no help"
    default = parameter.default.value if isinstance(parameter.default, Enum) else parameter.default
    return parameter.help + (f" Default: `{default}`." if default and parameter.show_default else "")


def _merge():
    """`convoy merge` has a parser of its own, which loads faster."""
    parser = merge_command.make_parser()
    actions = [action for action in parser._actions if action.dest != "help"]
    arguments = {action.dest.upper(): action.help for action in actions if not action.option_strings}
    options = {
        action.option_strings[0] + ("" if action.nargs == 0 else f" {action.dest.upper()}"): action.help
        for action in actions
        if action.option_strings
    }
    yield _usage("convoy merge [OPTIONS]", *arguments)
    yield _INDENTED_CODE.sub(_fenced, parser.description.strip())
    for header, meanings in (("argument", arguments), ("option", options)):
        yield table((header, "meaning"), ((f"`{name}`", meaning) for name, meaning in meanings.items()))


def _fenced(code):
    return "\n".join(("```sh", *(line.strip() for line in code[0].splitlines() if line), "```"))
