"""Which edits alter what a check runs."""

import json
from posixpath import join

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


MAKEFILE = (
    ".PHONY: test\nALL = lint \\\n\tunit\ntest: $(ALL)\n\tpytest\nifdef CI\n\tmypy\nendif\n"
    "all: test\n\tone docs\n\ttwo\ncheck-%:\n\ttox\nclean:\n\trm -r docs/out\n"
)
DOCS = "docs:\n\tmkdocs build\n"


def is_named(before, after, check="make test"):
    edit = EditedFile("Makefile", before.encode(), after.encode())
    return bool(changed_check(check, "", [edit], {}.get))


@pytest.mark.parametrize(
    "after",
    [
        MAKEFILE + "\n# The manual.\n" + DOCS,
        MAKEFILE + ".PHONY: docs\n" + DOCS + "serve: docs $(ALL) ## Show it\n\t$(RUN) serve\n",
        MAKEFILE.replace("test\nALL", "test docs\nALL") + DOCS,
        MAKEFILE.replace("clean:", DOCS + "clean:"),
        (MAKEFILE + DOCS).replace("\n", "\r\n"),
    ],
)
def test_a_new_target_that_nothing_asks_for_is_free(after):
    assert not is_named(MAKEFILE, after)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("pytest", "true"),
        (".PHONY: test", ".PHONY: docs"),
        ("ALL =", "first:\nALL ="),
        ("clean:", "test:\n\ttrue\nclean:"),
        ("clean:", "unit:\n\ttrue\nclean:"),
        ("clean:", "check-api:\n\ttrue\nclean:"),
        ("clean:", "Makefile:\n\ttrue\nclean:"),
        ("clean:", ".IGNORE:\nclean:"),
        ("clean:", "SHELL = true\nclean:"),
        ("clean:", "other: $(eval SHELL = true)\nclean:"),
        ("\ttwo", "other:\n\ttwo"),
        ("\ttwo", ".PHONY: other\n\ttwo"),
        ("ifdef", "other:\nifdef"),
        ("ifdef", ".PHONY: other\nifdef"),
    ],
)
def test_a_new_target_hides_no_other_edit(old, new):
    assert is_named(MAKEFILE, MAKEFILE.replace(old, new) + DOCS)


def test_a_new_target_is_named_if_the_check_or_an_included_file_may_use_it():
    assert is_named(MAKEFILE, MAKEFILE + DOCS, "make test docs")
    assert is_named(f"include a.mk\n{MAKEFILE}", f"include a.mk\n{MAKEFILE}{DOCS}")
    assert not is_named(f"-include .env\n{MAKEFILE}", f"-include .env\n{MAKEFILE}{DOCS}")


def package(folder, script="jest"):
    manifest = f'{{"name": "{folder}", "scripts": {{"test": "{script}"}}}}'
    return {f"{folder}/package.json": manifest, f"{folder}/jest.config.js": "a", f"{folder}/a.test.js": "b"}


def listing(*globs):
    return {"package.json": json.dumps({"workspaces": globs})}


def changed_between(before, after, directory=""):
    old, new = (
        {join(directory, path): text.encode() for path, text in files.items()} for files in (before, after)
    )
    edits = [EditedFile(path, old.get(path), new.get(path)) for path in old | new]
    edits = [edit for edit in edits if edit.before != edit.after]
    return {finding.name for finding in changed_check("npm test -ws", directory, edits, old.get, old)}


@pytest.mark.parametrize("directory", ["", "web"])
def test_a_package_may_move_if_it_stays_listed(directory):
    before = listing("packages/*") | package("packages/mail")
    assert not changed_between(before, listing("packages/*") | package("packages/post"), directory)
    assert not changed_between(before, listing("./apps/mail") | package("apps/mail"), directory)
    assert changed_between(before, listing("packages/*") | package("attic/mail"), directory)


def test_packages_that_move_together_are_each_compared_with_themselves():
    before = package("a/mail") | package("a/shop", "vitest")
    assert not changed_between(before, package("b/mail") | package("b/shop", "vitest"))
    assert changed_between(before, package("b/mail") | package("b/shop")) == {"b/shop/package.json"}


def test_a_package_that_leaves_or_loses_files_has_not_moved():
    moved = package("b/mail")
    assert changed_between(package("a/mail"), moved | {"a/mail/a.test.js": "b"})
    assert changed_between(package("a/mail"), moved | {"a/mail/a.test.js": "edited"})
    del moved["b/mail/jest.config.js"]
    assert "a/mail/jest.config.js" in changed_between(package("a/mail"), moved)
    assert changed_between(package("a/mail"), {})


def test_a_folder_of_settings_is_no_package():
    assert changed_between({"ci/jest.config.js": "a"}, {"old/jest.config.js": "a"})


STEPS = {
    "Makefile": "all: unit\nunit e2e: build\n\t# ./old/test.sh\n\t@./ci/run.sh \\\n\t  tests/data.py\n"
    "build:\n\t./shop.sh\nperf:\n\t./perf/test.sh\n",
    "ci/run.sh": "cd web && npm test\n",
    "web/package.json": json.dumps(
        {
            "scripts": {
                "pretest": "sh lint.sh",
                "test": "run-s unit:*",
                "unit:a": "node test.js",
                "b": "./ci.sh",
            }
        }
    ),
}


def changed_step(check, path, after=b"exit 0"):
    files = {name: text.encode() for name, text in STEPS.items()}
    return bool(changed_check(check, "", [EditedFile(path, files.get(path, b"run"), after)], files.get))


@pytest.mark.parametrize("check", ["make -j2", "make e2e", "./ci/run.sh"])
@pytest.mark.parametrize("path", ["ci/run.sh", "web/lint.sh", "web/test.js"])
def test_a_script_that_the_check_starts_through_other_steps_is_named(check, path):
    assert changed_step(check, path)


@pytest.mark.parametrize("path", ["shop.sh", "perf/test.sh", "old/test.sh", "tests/data.py", "web/ci.sh"])
def test_the_code_under_test_and_the_scripts_of_other_steps_are_free(path):
    assert not changed_step("make e2e", path)


@pytest.mark.parametrize("check", ["make perf", "pytest unit", "cd web && pytest test"])
def test_only_its_own_tool_starts_a_step(check):
    assert not changed_step(check, "web/test.js")


@pytest.mark.parametrize(
    ("added", "is_part_of_check"),
    [
        ({"docs": "typedoc", "preview": "vite"}, False),
        ({"docs": "typedoc", "test": "true"}, True),
        ({"posttest": "true"}, True),
        ({"preb": "true"}, True),
        ({"postinstall": "true"}, True),
        ({"unit:b": "true"}, True),
        ({"node": "true"}, True),
    ],
)
def test_a_new_script_is_free_unless_something_may_start_it(added, is_part_of_check):
    after = json.dumps({"scripts": json.loads(STEPS["web/package.json"])["scripts"] | added})
    assert changed_step("make e2e", "web/package.json", after.encode()) == is_part_of_check


def test_a_new_script_hides_no_new_settings_of_the_runner():
    after = json.loads(STEPS["web/package.json"]) | {"jest": {"testMatch": []}}
    after["scripts"]["docs"] = "typedoc"
    assert changed_step("make e2e", "web/package.json", json.dumps(after).encode())
