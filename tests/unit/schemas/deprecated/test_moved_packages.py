"""One row of `MOVED` keeps a whole package importable. Each case runs in a Python of its own."""

import subprocess
import sys

import pytest

ROWS = {
    "schemas.old": ("schemas.job",),
    "schemas.old.elsewhere": ("schemas.ids",),
    "schemas.older": ("schemas.old",),
    "schemas.oldest": ("schemas.older.elsewhere",),
    "schemas.dissolved.names": ("schemas.ids",),
    "schemas.encoding": ("schemas.encoding.inner",),
    "old_commands": ("orchestrator",),
}


def run(code):
    table = f"from codeconvoy.schemas.deprecated.modules import MOVED; MOVED.update({ROWS})"
    argv = [sys.executable, "-W", "always::DeprecationWarning", "-c", f"{table}\n{code}"]
    return subprocess.run(argv, capture_output=True, text=True, check=False)


@pytest.mark.extended
@pytest.mark.parametrize("statement", ["import {0}.{1} as old", "from {0} import {1} as old"])
@pytest.mark.parametrize(
    ("package", "name", "new"),
    [
        ("schemas.old", "rounds", "schemas.job.rounds"),
        ("schemas.old", "elsewhere", "schemas.ids"),
        ("schemas.older", "rounds", "schemas.job.rounds"),
        ("schemas", "oldest", "schemas.ids"),
        ("schemas.dissolved", "names", "schemas.ids"),
    ],
)
def test_an_old_name_gives_the_same_module_and_a_warning(statement, package, name, new):
    done = run(
        statement.format(f"codeconvoy.{package}", name)
        + f"\nimport codeconvoy.{new} as new\nassert old is new and new.__spec__.name == 'codeconvoy.{new}'"
    )
    assert done.returncode == 0, done.stderr
    notice = f"codeconvoy.{package}.{name} is deprecated. Its names are now in codeconvoy.{new}\n"
    assert f"<string>:2: DeprecationWarning: {notice}" in done.stderr


@pytest.mark.parametrize("name", ["schemas.old.missing", "schemas.encoding.missing", "schemas.oldish"])
def test_a_module_that_never_existed_is_not_found(name):
    assert (
        f"ModuleNotFoundError: No module named 'codeconvoy.{name}'" in run(f"import codeconvoy.{name}").stderr
    )


def test_a_name_that_is_in_use_again_keeps_its_new_meaning():
    done = run("import codeconvoy.schemas.encoding.record_rules")
    assert (done.returncode, done.stderr) == (0, "")


def test_a_moved_package_runs_as_a_program():
    done = run(
        "import runpy, sys; sys.argv[1:] = ['merge', '--help']\n"
        "runpy.run_module('codeconvoy.old_commands', run_name='__main__')"
    )
    assert done.returncode == 0, done.stderr
    assert "merge" in done.stdout, done.stderr
    assert "codeconvoy.old_commands.__main__ is deprecated" in done.stderr
