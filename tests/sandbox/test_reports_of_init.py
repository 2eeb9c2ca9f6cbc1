"""With the settings of `convoy init` and the real tools, no change to a red head can break a passing test."""

import asyncio
import os
import tomllib

import pytest

from codeconvoy.workers.checks.blame import is_worse
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.regressions import regressions_of
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.whole_check import run_check
from tests.support.processes.command_line import Command
from tests.support.samples.git_repos import repository
from tests.support.worlds.preparing import Project

RUSTUP = os.environ.get("RUSTUP_HOME") or os.path.expanduser("~/.rustup")
# In each project, the first test fails and the second one passes. Each edit replaces the first test's body.
GO = {
    "go.mod": "module shop.invalid/m\ngo 1.21\n",
    "a_test.go": 'package m\nimport "testing"\nfunc TestA(t *testing.T) { BODY }\n',
    "b_test.go": 'package m\nimport "testing"\nfunc TestB(t *testing.T) {}\n',
}
GO_BODIES = {"fails": "t.Fail()", "passes": "", "crashes": 'panic("todo")', "does not build": "("}
RUST = {
    "Cargo.toml": '[package]\nname = "shop"\nversion = "0.1.0"\nedition = "2021"\n',
    ".cargo/config.toml": '[env]\nRUST_TEST_THREADS = "1"\n',
    "src/lib.rs": "#[test] fn a() { BODY }\n#[test] fn b() {}\n",
    "tests/later.rs": "#[test] fn c() {}\n",
}
RUST_BODIES = {"fails": "todo!()", "passes": "", "crashes": "std::process::abort()", "does not build": "("}
PYTHON = {
    "requirements.txt": "",
    "tests.py": "import os, unittest\nclass T(unittest.TestCase):\n def test_a(s): BODY\n def test_b(s): 1\n",
}
PYTHON_BODIES = {"fails": "1 / 0", "passes": "1", "crashes": "os._exit(3)", "does not build": "("}


def with_body(files, body):
    return {path: text.replace("BODY", body).encode() for path, text in files.items()}


def init(folder, files, *options):
    (folder / "home").mkdir(parents=True)
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder / "home"), "RUSTUP_HOME": RUSTUP}
    repo = repository(folder / "repo", files)
    done = Command(repo, ("init", "--agent", "codex", *options), environment).end()
    assert done.returncode == 0, done.stdout + done.stderr
    written = tomllib.loads((repo / "convoy.toml").read_text())
    return CheckSetup(**{key: written.get(key, "") for key in ("prepare", "check", "check_report")})


@pytest.mark.parametrize(
    ("files", "bodies", "passing"),
    [
        pytest.param(GO, GO_BODIES, 1, marks=[pytest.mark.go, pytest.mark.journey], id="go"),
        pytest.param(RUST, RUST_BODIES, 2, marks=pytest.mark.cargo, id="cargo"),
        pytest.param(PYTHON, PYTHON_BODIES, 1, id="unittest"),
        pytest.param(
            {f"{folder}/{path}": text for folder in "ab" for path, text in RUST.items()},
            RUST_BODIES,
            4,
            marks=pytest.mark.cargo,
            id="two projects",
        ),
    ],
)
def test_a_change_is_blamed_if_a_passing_test_no_longer_runs(tmp_path, files, bodies, passing):
    red = with_body(files, bodies["fails"])
    setup = init(tmp_path / "init", red, "--no-preflight")
    project = Project(tmp_path, red)
    project.use(RUSTUP_HOME=RUSTUP)
    commands = SnapshotCommands(project.preparations, setup)
    edited = next(path for path, text in files.items() if "BODY" in text)

    def check(tree):
        return asyncio.run(run_check(commands, tree, 200, Reuse.NONE))

    head = check(project.tree())
    assert head.counts.passed == passing, head.output
    for what, body in bodies.items():
        run = check(project.tree().with_file(edited, with_body(files, body)[edited]))
        regressions = regressions_of(run, head, (), may_reveal=True)
        is_harmful = what in ("crashes", "does not build")
        assert is_worse(run, head, regressions, has_report=True) == is_harmful, (what, run.output)
        assert bool(regressions.lost) == is_harmful, what
        if what == "passes":
            assert run.counts.passed == passing + 1


@pytest.mark.cargo
def test_a_project_that_does_not_compile_yet_keeps_its_report(tmp_path):
    assert init(tmp_path, with_body(RUST, "missing()")).check_report == "-"
