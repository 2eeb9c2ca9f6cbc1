"""`make mutants`: its faults, and its verdicts on a small project."""

import os
import re
import subprocess
import sys

import pytest

from tests.mutants.faults import list_mutants
from tests.mutants.reach import MeasuredTest
from tests.mutants.targets import COSTLY, find_changed_lines, find_files
from tests.mutants.trial import Trial, Verdict
from tests.support.pages import ROOT
from tests.support.waits import WAIT_SECONDS

SOURCE = """\
class Account:
    @property
    def checked(self):
        return True
def unchecked():
    return True
def unused():
    return True
def only_in_a_red_test():
    return True
def only_in_a_test_that_passes_once():
    return True
def endless():
    is_running = False
    while is_running:
        pass
"""
TESTS = """\
import os
from codeconvoy.schemas.rules import *
def test_checked(): assert Account().checked
def test_unchecked(): unchecked()
def test_red(): assert only_in_a_red_test() is None
def test_once(): only_in_a_test_that_passes_once(); os.mkdir("once")
def test_ends(): endless()
"""


@pytest.mark.parametrize(
    ("line", "faults"),
    [
        (
            "return 'é' < a or not b",
            ["return 'é' <= a or not b", "return 'é' < a and not b", "return 'é' < a or b"],
        ),
        ("return (a) - 1", ["return (a) + 1", "return (a) - 2"]),
        ("if a: pass", ["if not (a): pass"]),
        ("save(a)", ["if False: save(a)"]),
        ("a = b", ["if False: a = b"]),
        ("return replace(a, b=b)", ["return replace(a, **{})"]),
        ("c = b", []),
        ("c: Literal[1] = f'{a + 1}' + 'text'", []),
        ("log.info('%d', a + 1)", []),
    ],
)
def test_only_logic_is_mutated(line, faults):
    mutants = list_mutants("rules.py", f"def rule(a, b):\n    {line}\n".encode())
    assert [mutant.after for mutant in mutants] == faults


@pytest.mark.parametrize(
    "gap", [{"waiting": [MeasuredTest("test", 1, 1)]}, {"unclear": 1}, {"unmeasured_files": 1}]
)
def test_a_mutant_is_unfinished_until_each_test_has_a_result(gap):
    [mutant] = list_mutants("rules.py", b"def rule(): return True")
    assert Trial(mutant, passed=1, **{"waiting": [], **gap}).verdict is Verdict.UNFINISHED


def test_each_costly_path_exists(monkeypatch):
    monkeypatch.chdir(ROOT)
    assert len(find_files(["costly"])) >= len(COSTLY)
    with pytest.raises(pytest.UsageError, match="schemas/gone"):
        find_files(["schemas/gone"])


def git(command):
    identity = ["-c", "user.name=Test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    subprocess.run(["git", *identity, *command.split()], check=True, timeout=WAIT_SECONDS)


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("schemas", "workers", "orchestrator", "tests/unit"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "__init__.py").write_text("a = 1\nb = 1\nc = 1\n")
    git("init -b main")
    git("add .")
    git("commit -m first")
    return tmp_path


def test_changed_lines_are_committed_uncommitted_or_in_new_files(project):
    git("switch -c work")
    (project / "workers/__init__.py").write_text("a = 2\nb = 1\nc = 1\n")
    git("commit -am second")
    (project / "workers/__init__.py").write_text("a = 2\nb = 1\nc = 2\n")
    (project / "workers/new.py").write_text("a = 1\nb = 1\n")
    assert find_changed_lines("main") == {"workers/__init__.py": {1, 3}, "workers/new.py": {1, 2}}


def find_uncaught(project, *options):
    environment = {"PYTHONPATH": f"{project / 'site'}:{ROOT}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    argv = [sys.executable, "-P", "-m", "tests.mutants", *options]
    output = subprocess.check_output(argv, env=os.environ | environment, text=True, timeout=4 * WAIT_SECONDS)
    return {int(line): verdict for line, verdict in re.findall(r"rules\.py:(\d+): (\w+)", output)}


@pytest.mark.extended
def test_only_a_test_that_passes_without_a_mutant_catches_it(project):
    source = project / "schemas/rules.py"
    source.write_text(SOURCE)
    (project / "tests/unit/test_rules.py").write_text(TESTS)
    (project / "pytest.ini").touch()
    (project / "site").mkdir()
    (project / "site/codeconvoy.py").write_text(f"__path__ = [{str(project)!r}]")
    assert find_uncaught(project) == {6: "survived", 8: "unreached", 10: "unreached", 12: "unfinished"}
    assert source.read_text() == SOURCE

    source.write_text(f"\n{SOURCE}")
    (project / "tests/unit/test_rules.py").write_text(TESTS.replace(": unchecked()", ": assert unchecked()"))
    assert find_uncaught(project, "--again").keys() == {9, 11, 13}
