"""A hook of MkDocs: puts the help of each command into the reference, with Typer's own generator."""

import re

import typer
from typer.cli import get_docs_for_click

from codeconvoy.orchestrator.ui.cli import make_app

MARKER = "<!-- the help of each command -->"
_SUBCOMMANDS = re.compile(r"^\*\*Commands\*\*:\n\n(?:\* .*\n)+", re.MULTILINE)
_HELP_OPTION = re.compile(r"^\* `(-h, )?--help.*\n", re.MULTILINE)
_ARGUMENT_TYPE = re.compile(r" <[a-z \[\]]+>(?=`)")
_EMPTY_OPTIONS = re.compile(r"^\*\*Options\*\*:\n\n(?!\* )", re.MULTILINE)


def on_page_markdown(markdown: str, **_: object) -> str:
    """Replace the marker by a section for each command."""
    if MARKER not in markdown:
        return markdown
    convoy = typer.main.get_command(make_app())
    # Parsing a command line, even an empty one, gives the values the names that they have in --help.
    context = convoy.make_context("convoy", [], resilient_parsing=True)
    text = get_docs_for_click(obj=convoy, ctx=context, name="convoy")
    # The table of contents lists the commands, all of them have --help, and Python types mean nothing here.
    for noise in (_SUBCOMMANDS, _HELP_OPTION, _ARGUMENT_TYPE, _EMPTY_OPTIONS):
        text = noise.sub("", text)
    return markdown.replace(MARKER, f"#{text}")  # the page has its own title
