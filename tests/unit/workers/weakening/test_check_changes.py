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
    "link.sh": "ci/env.sh",
    "web/package.json": '{"version": "1", "scripts": {"unit": "jest", "build": "tsc"}, "jest": {"bail": 0}}',
    "web/ui/package.json": '{"scripts": {"unit": "vitest"}}',
    "web/vite.config.ts": "export default { base: '/', test: { globals: true } }",
    "tools/package.json": '{"scripts": {"test:shell": "sh ../ci/env.sh"}}',
    "tools/Makefile": "define run\n\tsh ../ci/env.sh\nendef\ntest:\n\t$(call run,unit)\n",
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
    ("path", "old", "new", "name"),
    [
        ("Makefile", "@$(RUN)", "-@$(RUN)", "Makefile (test)"),
        ("Makefile", "app.py", "app.py || true", "Makefile (lint)"),
        ("Makefile", "all:", ".IGNORE:\nall:", "Makefile (.IGNORE)"),
        ("vars.mk", "-q", "-q -k fast", "Makefile (FLAGS)"),
        ("ci/run", "unit", "unit || true", "ci/run"),
        ("ci/env.sh", "set -e", "exit 0", "ci/env.sh"),
        ("ci/env.sh", "", None, "ci/env.sh"),
        ("web/package.json", '"unit": "jest"', '"unit": "true"', "web/package.json (script unit)"),
        ("web/package.json", '"build"', '"postunit"', "web/package.json (script postunit)"),
        ("web/package.json", '"bail"', '"testPathIgnorePatterns"', "web/package.json"),
        ("web/ui/package.json", "vitest", "true", "web/ui/package.json (script unit)"),
        ("web/vite.config.ts", "globals", "passWithNoTests", "web/vite.config.ts"),
        ("web/jest.config.js", "", "module.exports = {}", "web/jest.config.js"),
        ("pytest.ini", "", "", "pytest.ini"),
        ("pyproject.toml", "-q", "--co", "pyproject.toml"),
        ("pyproject.toml", "[project]", "[", "pyproject.toml"),
        ("conftest.py", "1\n", "1\ncollect_ignore = ['test_app.py']\n", "conftest.py"),
        ("conftest.py", "1\n", "1\ndef pytest_sessionfinish(session): session.exitstatus = 0", "conftest.py"),
        ("conftest.py", "1\n", "1\nif CI:\n    collect_ignore.append('a.py')\n", "conftest.py"),
        ("conftest.py", "1\n", "1\nfrom hooks import skip as pytest_runtest_setup\n", "conftest.py"),
        ("conftest.py", "1\n", "1\ndef pytest_runtest_setup(item): skip(item.fixture)\n", "conftest.py"),
        ("vars.mk", "FLAGS", "export PYTEST_ADDOPTS = -k a\nFLAGS", "Makefile (PYTEST_ADDOPTS)"),
        ("web/vitest.unit.config.ts", "", "export default {}", "web/vitest.unit.config.ts"),
        ("web/.npmrc", "", "script-shell=true", "web/.npmrc"),
        (".cargo/config.toml", "", "[target.x]\nrunner = 'true'", ".cargo/config.toml"),
        (".coveragerc", "", "[report]\nfail_under = 1", ".coveragerc"),
        ("convoy.toml", "make", "true", "convoy.toml"),
        ("main_test.go", "m.Run()", "0", "main_test.go"),
    ],
)
def test_each_part_that_the_check_reaches_is_named(path, old, new, name):
    assert changed("make -j2", path, old, new) == [name]


@pytest.mark.parametrize(
    ("path", "old", "new"),
    [
        ("Makefile", "mkdocs build", "mkdocs build --strict"),
        ("Makefile", "app.c", "app.c app.h"),
        ("ci/run", "Runs all", "Runs everything"),
        ("app.py", "1", "2"),
        ("test_app.py", "\n", "\ndef test_b(): assert g()\n"),
        ("web/package.json", "tsc", "tsc -b"),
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
    assert changed("make && python test_app.py", path, old, new) == []


@pytest.mark.parametrize(
    ("check", "directory"),
    [
        ("CI=1 timeout 60 bash -e ci/env.sh", ""),
        ("sh -ec 'cd ci; sh env.sh'", ""),
        ("(../ci/env.sh 2>&1) | tee log", "web"),
        ("make -C .. test", "web"),
        ("./link.sh", ""),
        ("(cd web && npm run build) && sh ci/env.sh", ""),
        ("pushd web; popd; sh ci/env.sh", ""),
        ("bash -euo pipefail ci/env.sh", ""),
        ("uv run --extra dev make test", ""),
        ("run-s 'test:*'", "tools"),
        ("concurrently 'npm:test:*'", "tools"),
        ("make", "tools"),
    ],
)
def test_a_script_is_found_however_it_is_started(check, directory):
    assert changed(check, "ci/env.sh", "set -e", "exit", directory) == ["ci/env.sh"]


def test_a_module_that_takes_the_place_of_the_runner_is_named():
    assert changed("uv run python -m pytest", "pytest.py", "", "pass") == ["pytest.py"]


@pytest.mark.parametrize(
    ("check", "path"),
    [
        ("npx jest --config test/e2e.json", "test/e2e.json"),
        ("pnpm exec vitest run -c unit.ts", "unit.ts"),
        ("python -m pytest -c ci/tests.ini", "ci/tests.ini"),
        ("python -m nox", "noxfile.py"),
    ],
)
def test_the_file_that_configures_the_runner_is_named(check, path):
    assert changed(check, path, "", "x = 1") == [path]
