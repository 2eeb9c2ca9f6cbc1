"""What agents have written reaches a pipe byte for byte, and can't steer a terminal."""

import sys

import pytest

from codeconvoy.orchestrator.ui.cli.common import print_content
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured, escaped

HIDING = b"+os.system(cmd)\x1b[2K\r+pass [bold]\n"


@pytest.mark.parametrize("for_terminal", [coloured, escaped])
def test_an_edit_cannot_erase_its_own_line(capsysbinary, monkeypatch, for_terminal):
    print_content(HIDING, for_terminal)
    assert capsysbinary.readouterr().out == HIDING
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    print_content(HIDING, for_terminal)
    assert rb"+os.system(cmd)\x1b[2K\x0d+pass [bold]" in capsysbinary.readouterr().out
