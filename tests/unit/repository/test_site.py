"""Builds the manual as `make docs` does, and reads the site."""

import json
import re
import subprocess
import sys

import pytest

from tests.reference.commands import leaf_commands, root_context
from tests.support.pages import ROOT


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", directory]
    built = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    return directory


@pytest.mark.extended
def test_the_search_index_has_every_command_with_its_options(site):
    sections = json.loads((site / "search" / "search_index.json").read_text())["docs"]
    texts = {section["location"]: section["text"] for section in sections}
    for name, command in leaf_commands("convoy", root_context().command):
        text = texts[f"reference/commands.html#{name.replace(' ', '-')}"]
        options = [
            option for parameter in command.params if not parameter.hidden for option in parameter.opts
        ]
        assert [option for option in options if option.startswith("--") and option not in text] == [], name


@pytest.mark.extended
def test_no_page_loads_anything_from_another_host(site):
    pages = list(site.rglob("*.html"))
    assert pages
    for page in pages:
        text = page.read_text()
        assert re.findall(r'<(?!a )\w+ [^>]*\b(?:src|href)="(?:https?:)?//[^"]*', text) == [], page
        assert 'class="mermaid"' not in text, "the theme would fetch Mermaid to draw it"
