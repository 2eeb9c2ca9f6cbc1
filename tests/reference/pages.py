"""The generated pages. Each begins with text that is edited by hand, up to the marker."""

from tests.reference import client, commands, json_output
from tests.support.pages import ROOT

MARKER = "<!-- `make reference` generates the rest of this page. Don't edit it by hand. -->"
GENERATED = {
    ROOT / "docs/reference/commands.md": commands.paragraphs,
    ROOT / "docs/reference/json.md": json_output.paragraphs,
    ROOT / "docs/reference/python-api.md": client.paragraphs,
}


def current_text(page):
    """Return the text that a page has if it is up to date."""
    introduction = page.read_text().partition(MARKER)[0].rstrip()
    return "\n\n".join(filter(None, (introduction, MARKER, *GENERATED[page]()))) + "\n"
