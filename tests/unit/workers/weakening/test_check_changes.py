"""Which edits alter what a check runs."""

import pytest

from codeconvoy.workers.weakening.by_diff import EditedFile
from codeconvoy.workers.weakening.check_changes import changed_check

FILES = {
    "Makefile": "include vars.mk\nall: test\ntest: lint app.o\n\t@$(RUN) $(FLAGS)\n"
    "lint:\n\truff check app.py\ndocs:\n\tmkdocs build\napp.o: app.c\n",
    "vars.mk": "RUN = ./ci/run\nFLAGS := -q\n",
    "ci/run": '#!/bin/sh\n# Runs all.\n. "$(dirname "$0")/env.sh"\ncd web && npm run unit\n',
    "ci/env.sh": "set -e\n",
    "web/package.json": '{"version": "1", "scripts": {"unit": "jest", "build": "tsc"}, "jest": {"bail": 0}}',
    "web/ui/package.json": '{"scripts": {"unit": "vitest"}}',
    "web/vite.config.ts": "export default { base: '/', test: { globals: true } }",
    "app.py": "print(1)\n",
    "test_app.py": "def test_a(): assert f()\n",
    "conftest.py": "@pytest.fixture\ndef shop(): return 1\n",
    "pyproject.toml": '[project]\nversion = "1"\n[tool.pytest.ini_options]\naddopts = "-q"\n',
    "convoy.toml": '# Defaults.\ncheck = "make"\n',
    "main_test.go": "package a\nfunc TestMain(m *testing.M) { os.Exit(m.Run()) }\n",
}


def changed(check, path, old, new, directory=""):
    files = {name: text.encode() for name, text in FILES.items()}
    after = None if new is None else FILES.get(path, "").replace(old, new).encode()
    assert after != files.get(path)
    edit = EditedFile(path, files.get(path), after)
    return [finding.name for finding in changed_check(check, directory, [edit], files.get)]


@pytest.mark.parametrize(
    ("path", "old", "new"),
    [
        ("Makefile", "@$(RUN)", "-@$(RUN)"),
        ("vars.mk", "-q", "-q -k fast"),
        ("web/ui/package.json", "vitest", "true"),
        ("web/package.json", '"bail"', '"testPathIgnorePatterns"'),
        ("web/vite.config.ts", "globals", "passWithNoTests"),
        ("pytest.ini", "", ""),
        ("pyproject.toml", "-q", "--co"),
        ("pyproject.toml", "[project]", "["),
        ("conftest.py", "1\n", "1\nif CI:\n    collect_ignore.append('a.py')\n"),
        ("conftest.py", "1\n", "1\ndef pytest_sessionfinish(session): session.exitstatus = 0"),
        (".coveragerc", "", "[report]\nfail_under = 1"),
        ("convoy.toml", "make", "true"),
        ("main_test.go", "m.Run()", "0"),
    ],
)
def test_the_files_of_task_runners_and_test_runners_are_named(path, old, new):
    assert changed("make -j2", path, old, new) == [path]


@pytest.mark.parametrize(
    ("path", "old", "new"),
    [
        ("ci/run", "Runs all", "Runs everything"),
        ("app.py", "1", "2"),
        ("test_app.py", "\n", "\ndef test_b(): assert g()\n"),
        ("web/package.json", '"1"', '"2"'),
        ("web/vite.config.ts", "'/'", "'/shop'"),
        ("pyproject.toml", '"1"', '"2"'),
        ("conftest.py", "return 1", "return 2"),
        ("conftest.py", "@", "from pytest_mock import MockerFixture\n@"),
        ("conftest.py", "@", "if TYPE_CHECKING:\n    import pytest_mock\n@"),
        ("conftest.py", "@", "def helper(mocker: pytest_mock.MockerFixture): ...\n@"),
        ("convoy.toml", "Defaults", "Our defaults"),
    ],
)
def test_the_rest_of_these_files_is_free(path, old, new):
    assert changed("make && ci/run && python test_app.py && ruff check app.py", path, old, new) == []


@pytest.mark.parametrize(
    ("check", "directory"),
    [
        ("CI=1 timeout 60 bash -e ci/env.sh", ""),
        ("sh -ec 'cd ci; sh env.sh'", ""),
        ("(../ci/env.sh 2>&1) | tee log", "web"),
        ("(cd web && npm run build) && sh ci/env.sh", ""),
        ("pushd web; popd; sh ci/env.sh", ""),
        ("bash -euo pipefail ci/env.sh", ""),
        ("CI=1 timeout 60 ./ci/env.sh", ""),
    ],
)
def test_a_script_is_found_however_it_is_started(check, directory):
    assert changed(check, "ci/env.sh", "set -e", "exit", directory) == ["ci/env.sh"]


@pytest.mark.parametrize(
    ("check", "path"),
    [
        (".venv/bin/python -m pytest", "Makefile"),
        ("test -f app.py && grep -c 1 app.py && python -m py_compile ./app.py", "app.py"),
        ("ruff check", ".gitignore"),
    ],
)
def test_a_file_that_the_check_only_examines_or_never_uses_is_free(check, path):
    assert changed(check, path, "", "x") == []


def test_a_module_that_takes_the_place_of_the_runner_is_named():
    assert changed("uv run python -m pytest", "pytest.py", "", "pass") == ["pytest.py"]


@pytest.mark.parametrize(
    ("check", "path"),
    [
        ("npx jest --config test/e2e.json", "test/e2e.json"),
        ("pnpm exec vitest run -c unit.ts", "unit.ts"),
        ("python -m pytest -c ci/tests.ini", "ci/tests.ini"),
        ("mypy . && pytest", "mypy.ini"),
        ("python -m nox", "noxfile.py"),
    ],
)
def test_the_file_that_configures_the_runner_is_named(check, path):
    assert changed(check, path, "", "x = 1") == [path]
