"""The commands that `convoy init` joins for all projects of a repository."""

import json
import subprocess

import pytest

from codeconvoy.schemas.parts.named_checks import MAX_COMMANDS, validate_named_checks
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.ecosystems.catalog import default_inputs, find_reporting
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.ecosystems.repository import detect_layout, join_commands

TESTS = {"tests/test_a.py": ""}


def package(test, **scripts):
    return json.dumps({"workspaces": ["p/*"], "scripts": {"test": test, **scripts}})


def go(*folders):
    return {f"{folder}/{name}": "" for folder in folders for name in ("go.mod", "a.go")}


def layout(files, programs=()):
    return detect_layout(ProjectFiles(files, lambda path: files[path].encode(), programs.__contains__))


def commands(files, programs=(), **options):
    return join_commands(layout(files, programs).projects, **options)


def test_a_second_module_becomes_a_named_check():
    joined = commands({"go.mod": "", **go("my web")}, with_reports=False)
    assert joined.check == {"go": "go test ./...", "my-web": "cd 'my web' && go test ./..."}
    assert joined.prepare == "go mod download && (cd 'my web' && go mod download)"
    assert matches(default_inputs(joined.prepare), "my web/go.sum")


@pytest.mark.parametrize(
    "files",
    [
        {"go.work": "use (\n\t./in // a\n\t// ./out\n)", **go("in", "out")},
        {"Cargo.toml": "workspace.exclude = ['out']", "in/Cargo.toml": "", "out/Cargo.toml": ""},
        {"Cargo.toml": "workspace.default-members = ['i*']", "in/Cargo.toml": "", "out/Cargo.toml": ""},
        {"pom.xml": "<module>in</module><!-- <module>out</module> -->", "in/pom.xml": "", "out/pom.xml": ""},
        {"settings.gradle": "", "in/build.gradle": "", "out/settings.gradle": "", "out/a/build.gradle": ""},
        dict.fromkeys(("package.json", "p/in/package.json", "out/package.json"), package("jest")),
        {"go.mod": "", "out/package.json": package("", build="tsc")},
        {"setup.py": "", **TESTS, "in/requirements.txt": "", "out/setup.py": "", "out/test_b.py": ""},
    ],
)
def test_only_what_the_outer_check_does_not_cover_is_a_project(files):
    found = layout(files)
    assert [project.folder for project in found.projects] == ["", "out"]
    assert not found.left_out


@pytest.mark.parametrize(
    ("files", "check", "report"),
    [
        (go("api"), "cd api && go test -v ./...", "-"),
        (
            {"Cargo.toml": "", ".config/nextest.toml": "profile.ci.junit.path = 'j.xml'"},
            "cargo test --offline --no-fail-fast",
            "-",
        ),
        ({"setup.py": "", "tests.py": ""}, ".venv/bin/python -m unittest tests.py -v", "-"),
        (
            {"requirements.txt": "django", "manage.py": "", **TESTS},
            ".venv/bin/python manage.py test -v 2",
            "-",
        ),
        (go("a", "b"), {"a": "cd a && go test -v ./...", "b": "cd b && go test -v ./..."}, "-"),
        (
            {"a/package.json": package("jest"), **go("b")},
            {
                "a": "cd a && npm run test -- --json --outputFile=.convoy-junit.xml",
                "b": "cd b && go test -v ./...",
            },
            "**/.convoy-junit.xml",
        ),
    ],
)
def test_a_report_needs_no_further_program(files, check, report):
    joined = commands(files)
    assert (joined.check, joined.check_report) == (check, report)


def test_an_option_that_a_check_has_already_is_not_repeated():
    check = "pytest --continue-on-collection-errors"
    assert find_reporting(check).check == f"{check} --junitxml=.convoy-junit.xml"


def test_pytest_leaves_out_the_tests_whose_packages_another_project_installs():
    check = commands({"setup.py": "", **TESTS, "api/setup.py": "", "api/test_b.py": ""}).check
    assert "--ignore=api" in check["python"]


def test_what_is_not_set_up_is_named():
    files = {"go.mod": "", "examples/a/go.mod": "", "b/package.json": "{", "c/Gemfile": "", "d/setup.py": ""}
    names = {name for names in layout(files).left_out.values() for name in names}
    assert names == {"Go in examples/a/", "b/package.json", "c/Gemfile", "Python with pip in d/"}


def test_a_script_that_only_calls_the_projects_below_does_not_run_them_again():
    files = {"Makefile": "test:\n\tcd api && go test", "api/go.mod": "", "api/a_test.go": ""}
    assert commands(files).check_report == "-"
    assert commands({**files, "test.sh": ""}).check.keys() == {"make", "api"}


def test_the_names_and_the_number_of_checks_are_valid():
    found = layout(go(*(f"{number}/{'x' * 50}ü" for number in range(MAX_COMMANDS + 1))))
    check = join_commands(found.projects).check
    validate_named_checks(check)
    assert len(check) == MAX_COMMANDS
    assert found.left_out


def test_one_glob_matches_the_reports_of_maven_and_of_a_front_end():
    joined = commands({"pom.xml": "", "web/package.json": package("vitest run")})
    assert matches([joined.check_report], "target/surefire-reports/TEST-A.xml")
    assert matches([joined.check_report], f"web/{joined.check['web'].rpartition('=')[2]}")


@pytest.mark.parametrize(
    ("tool", "files"),
    [
        ("hatch", {"pyproject.toml": "tool.hatch.envs.default.dependencies = ['pytest', 'six>=1']"}),
        (
            "hatch",
            {"pyproject.toml": "", "hatch.toml": "envs.test.extra-dependencies = ['pytest', 'six>=1']"},
        ),
        ("pdm", {"pyproject.toml": "tool.pdm.dev-dependencies.test = ['six>=1']"}),
        ("pipenv", {"Pipfile": "dev-packages.six = '>=1'"}),
    ],
)
def test_declared_packages_are_installed_by_their_tool_or_else_by_pip(tool, files):
    by_tool = commands(files | TESTS, [tool]).prepare
    by_pip = commands(files | TESTS).prepare
    assert by_tool.startswith(tool)
    assert "'six>=1'" in by_pip
    assert default_inputs(by_tool)
    assert default_inputs(by_pip)


def test_the_names_of_tests_reach_pytest_without_being_arguments_of_hatch(tmp_path):
    scripts = {
        "hatch": 'case "$*" in *{*) echo Unknown context field; exit 1;; esac; shift 3; exec "$@"',
        "python": 'printf "%s\\n" "$@"',
    }
    for name, text in scripts.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    files = {"pyproject.toml": "tool.hatch.envs.test.dependencies = ['pytest']"}
    names = ["a.py::test_route[/users/{id}]", "a.py::test_text[it's a \\n]"]
    argv = ["/bin/sh", "-c", commands(files | TESTS, ["hatch"]).recheck, "sh", *names]
    printed = subprocess.check_output(argv, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True)
    assert printed.splitlines()[-2:] == names


def test_optional_packages_are_kept_for_tests_that_need_them():
    files = {
        "pyproject.toml": "project.optional-dependencies.xml = []",
        "noxfile.py": "session.install('six')",
    }
    [project] = layout(files | TESTS).projects
    assert project.kind.prepare.endswith("-e . pytest")
    assert project.kind.with_all_packages.prepare.endswith("-e '.[xml]' six pytest")


@pytest.mark.parametrize(
    ("files", "build"),
    [
        ({"setup.py": "", "src/a.c": ""}, "--no-build-isolation"),
        ({"pyproject.toml": "build-system.requires = ['maturin>=1,<2']", "uv.lock": ""}, "uv pip install"),
        ({"package.json": package("vitest"), "binding.gyp": ""}, "node-gyp rebuild"),
        ({"package.json": package("vitest", prepare="tsc")}, "npm run prepare"),
    ],
)
def test_the_check_compiles_again_what_the_install_has_compiled(files, build):
    joined = commands(files | TESTS)
    assert build in joined.check.partition(" && ")[0]
    assert build in joined.recheck
    assert default_inputs(joined.prepare)


@pytest.mark.parametrize(("lock", "has_option"), [({}, True), ({"uv.lock": ""}, False)])
def test_pip_rebuilds_without_setup_py_develop_which_needs_the_network(lock, has_option):
    check = commands({"setup.py": "ext_modules"} | lock | TESTS).check
    assert ("--use-pep517" in check) is has_option


MEMBERS = dict.fromkeys(("p/a/package.json", "p/b/package.json"), package("vitest run"))


@pytest.mark.parametrize(
    ("script", "lock", "passage"),
    [
        ("pnpm -r run test", "pnpm-lock.yaml", "pnpm --no-bail -r run test --reporter"),
        ("", "pnpm-lock.yaml", "pnpm --no-bail --recursive --if-present run test --reporter"),
        ("tsc && pnpm -F './p/*' test", "pnpm-lock.yaml", "tsc && pnpm --no-bail -F './p/*' run test --rep"),
        ("npm test --workspaces", "package-lock.json", "npm run test -- -- --reporter"),
        ("", "package-lock.json", "--if-present -- --reporter"),
    ],
)
def test_a_workspace_collects_the_reports_of_all_members(script, lock, passage):
    joined = commands({"package.json": package(script), lock: "", **MEMBERS})
    assert passage in joined.check
    assert matches([joined.check_report], "p/b/.convoy-junit.xml")


def test_members_with_different_runners_get_a_check_each_and_other_steps_stay():
    top = {"package.json": package("yarn lint && yarn workspaces run test"), "yarn.lock": ""}
    check = commands({**top, **MEMBERS, "p/b/package.json": package("mocha")}).check
    assert "--reporter=junit" in check.pop("p-a")
    assert check == {"node": "yarn lint", "p-b": "cd ./p/b && yarn run test"}


def test_a_member_outside_the_test_paths_of_a_uv_workspace_gets_a_check():
    top = "tool.uv.workspace.members = ['p/*']\ntool.pytest.ini_options.testpaths = ['p/a']"
    members = {f"p/{name}/{file}": "" for name in "ab" for file in ("pyproject.toml", "test_it.py")}
    assert commands({"pyproject.toml": top, **members}).check.keys() == {"python", "p-b"}


def test_yarn_would_stop_at_a_failing_member_so_each_gets_a_check():
    top = {"package.json": package("yarn workspaces foreach -A run test"), "yarn.lock": ""}
    assert commands(top | MEMBERS).check.keys() == {"p-a", "p-b"}


@pytest.mark.parametrize("sources", [{}, {"tools/tools.go": "//go:build tools\n\npackage tools"}])
def test_a_go_module_without_packages_gets_no_check_since_go_test_would_fail(sources):
    found = layout({"go.mod": "", "tools/go.mod": "", **sources})
    assert found.left_out == {"no tests were found": ["Go in tools/"]}


def test_a_maven_module_that_only_a_profile_lists_is_named():
    pom = "<module>core</module><profiles><module>core</module><module>extra</module></profiles>"
    [project] = layout({"pom.xml": pom, "core/pom.xml": "", "extra/pom.xml": ""}).projects
    assert project.kind.caveat.endswith(": extra")


def test_django_may_be_in_a_folder_below_its_requirements():
    files = {"requirements.txt": "django", "site/manage.py": "import django", "site/shop/test_cart.py": ""}
    assert commands(files).check == ".venv/bin/python site/manage.py test site -v 2"


@pytest.mark.parametrize("script", ["pnpm turbo run test", "pnpm exec turbo test", "npx turbo test"])
def test_turbo_keeps_going_whichever_program_starts_it(script):
    check = commands({"package.json": package(script), "pnpm-lock.yaml": "", **MEMBERS}).check
    assert check.startswith("pnpm run test --continue ")


@pytest.mark.parametrize("pretest", ["", "pnpm run build"])
def test_a_workspace_is_built_once(pretest):
    files = {
        "package.json": package("pnpm -r test", pretest=pretest, build="tsc -b"),
        "pnpm-lock.yaml": "",
        "p/a/package.json": json.dumps({"name": "a", "main": "dist/a.js", "scripts": {"build": "tsc"}}),
        "p/b/package.json": json.dumps({"dependencies": {"a": "*"}, "scripts": {"test": "vitest run"}}),
    }
    assert commands(files).check.count("pnpm run build") == 1
