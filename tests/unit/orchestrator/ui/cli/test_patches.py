"""What agents have written reaches a pipe byte for byte, and can't steer a terminal."""

import sys

import pytest

from codeconvoy.orchestrator.ui.cli.common import print_content
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured, diffstat, escaped
from tests.support.samples.git_repos import commit, git, repository

HIDING = b"+os.system(cmd)\x1b[2K\r+pass [bold]\n"


@pytest.mark.parametrize("for_terminal", [coloured, escaped])
def test_an_edit_cannot_erase_its_own_line(capsysbinary, monkeypatch, for_terminal):
    print_content(HIDING, for_terminal)
    assert capsysbinary.readouterr().out == HIDING
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    print_content(HIDING, for_terminal)
    assert rb"+os.system(cmd)\x1b[2K\x0d+pass [bold]" in capsysbinary.readouterr().out


@pytest.mark.parametrize("form", ["--binary", "--patch"])
def test_the_table_of_files_is_complete_in_a_subfolder(tmp_path, monkeypatch, form):
    repo = repository(tmp_path / "repo", {"sub/a.txt": b"one\n"})
    commit(repo, {"logo.png": b"\0", "sub/a.txt": b"two\n", "über.txt": b"new\n"})
    patch = git(repo, "diff", form, "HEAD~1", "HEAD") + "\n"
    monkeypatch.chdir(repo / "sub")
    table = diffstat(patch.encode()).decode()
    assert [line.split()[0] for line in table.splitlines()[:3]] == ["logo.png", "sub/a.txt", "über.txt"]
    assert "3 files changed, 2 insertions(+), 1 deletion(-)" in table
    assert table.startswith(" logo.png")
    assert table.endswith("\n")
    assert diffstat(b"") == b""
