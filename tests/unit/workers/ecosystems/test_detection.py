"""The commands that `convoy init` detects."""

import json
from pathlib import Path

import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.globs import from_directory, matches
from codeconvoy.workers.ecosystems.catalog import default_inputs, detect_kinds
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.project_settings.defaults import JobDefaults

TESTS = {"tests/test_a.py": ""}
NODE = {"package.json": '{"scripts": {"test": "vitest run"}}'}
PIP = "python3 -m venv .venv && .venv/bin/pip install"
UV_PYTEST = "uv run --no-sync python -m pytest"
PIP_PYTEST = ".venv/bin/python -m pytest"


def detect(files):
    return detect_kinds(ProjectFiles(files, lambda path: files[path].encode()))


@pytest.mark.parametrize(
    ("files", "prepare", "check"),
    [
        ({"uv.lock": 'name = "pytest"', **TESTS}, "uv sync", UV_PYTEST),
        (
            {"pyproject.toml": '[tool.uv.workspace]\nmembers = ["libs/*"]', "uv.lock": '"pytest"', **TESTS},
            "uv sync --all-packages",
            UV_PYTEST,
        ),
        ({"uv.lock": "", **TESTS}, "uv sync && uv pip install pytest", UV_PYTEST),
        (
            {"pyproject.toml": '[tool.uv]\n[dependency-groups]\ndev = ["ruff"]\n"q a" = ["pytest"]', **TESTS},
            "uv sync --group 'q a'",
            UV_PYTEST,
        ),
        (
            {"pyproject.toml": '[tool.poetry.group.test.dependencies]\npytest = "*"', **TESTS},
            "poetry install --with test",
            "poetry run python -m pytest",
        ),
        (
            {"pyproject.toml": '[project.optional-dependencies]\ntests = ["pytest"]', **TESTS},
            f"{PIP} -e '.[tests]' pytest",
            PIP_PYTEST,
        ),
        ({"setup.py": "setup(extras_require={'dev': []})", **TESTS}, f"{PIP} -e '.[dev]' pytest", PIP_PYTEST),
        ({"requirements/test.txt": "", **TESTS}, f"{PIP} -r requirements/test.txt pytest", PIP_PYTEST),
        ({"setup.py": "", "test.py": ""}, f"{PIP} -e .", ".venv/bin/python -m unittest test.py"),
        (
            {"requirements.txt": "django", "manage.py": "", **TESTS},
            f"{PIP} -r requirements.txt",
            ".venv/bin/python manage.py test",
        ),
        ({**NODE, "package-lock.json": "", "requirements.txt": "mkdocs"}, "npm ci", "npm run test"),
        ({**NODE, "pnpm-lock.yaml": ""}, "pnpm install", "pnpm run test"),
        ({"package.json": '{"packageManager": "yarn@4.1.0"}'}, "yarn install", ""),
        ({"package.json": "[]"}, "npm install --no-package-lock", ""),
        ({"go.mod": "", **NODE}, "go mod download", "go test ./..."),
        ({"go.mod": "", "vendor/modules.txt": ""}, "", "go test ./..."),
        ({"Cargo.toml": '[workspace]\nmembers = ["a"]'}, "cargo fetch", "cargo test --offline --workspace"),
        (
            {"pom.xml": "", "mvnw": ""},
            "./mvnw -B -q test -Dtest='*#none' -DfailIfNoTests=false -Dsurefire.failIfNoSpecifiedTests=false "
            "-Dmaven.test.failure.ignore && ./mvnw -B -q clean",
            "./mvnw -B --offline test",
        ),
    ],
)
def test_the_commands_follow_the_manifests(files, prepare, check):
    first = detect(files)[0]
    assert (first.prepare, first.check) == (prepare, check)
    assert bool(default_inputs(prepare)) == bool(prepare)
    assert default_inputs(first.accelerated().prepare) == default_inputs(prepare)


@pytest.mark.parametrize(
    "command",
    [
        "pip install -r requirements.txt",
        "uv venv --python 3.12 && uv pip install --quiet -r requirements/dev.txt -c constraints.txt",
        'python3.12 -m venv env && env/bin/pip install --upgrade pip && env/bin/pip install -e ".[dev]"',
        'set -e\npython -m venv .venv\n. .venv/bin/activate\npip install -r requirements.txt "pytest<9"\n',
    ],
)
def test_usual_ways_to_install_requirements_do_not_depend_on_the_source(command):
    assert matches(default_inputs(command), "requirements.txt")
    assert not matches(default_inputs(command), "shop/models.py")


@pytest.mark.parametrize(
    "files",
    [
        {"build.gradle": ""},
        {"CMakeLists.txt": "FetchContent_Declare(a)"},
        {"tox.ini": "[testenv]\ncommands=a"},
    ],
)
def test_a_detected_command_depends_on_its_manifest(files):
    assert matches(default_inputs(detect(files)[0].prepare), min(files))


@pytest.mark.parametrize(
    "command",
    [
        "make deps",
        "npm ci && npm run build",
        f"{PIP} .",
        "pip install -r requirements.txt\npython manage.py collectstatic",
        "if command -v uv >/dev/null; then uv sync; else make; fi",
        "uv sync --no-editable",
        "mvn -B test -Dmaven.test.failure.ignore",
    ],
)
def test_a_command_that_may_leave_a_build_has_no_default_inputs(command):
    assert default_inputs(command) == ()


def test_inputs_follow_their_command():
    defaults = JobDefaults(prepare="make", prepare_inputs=("*.lock", "/Makefile"))
    assert defaults.overridden(prepare="make all").prepare_inputs == ()
    moved = defaults.moved(Path("/top/web"), Path("/top/web/src")).prepare_inputs
    assert [from_directory(glob, "web/src") for glob in moved] == ["/web/**/*.lock", "/web/Makefile"]


def test_manifests_of_subfolders_do_not_count():
    assert detect({"web/package.json": "{}"}) == []


def test_a_broken_manifest_is_named():
    with pytest.raises(BadInput, match=r"package\.json: it does not parse"):
        detect({"package.json": "{"})


@pytest.mark.parametrize(
    ("files", "report"),
    [
        ({"uv.lock": "", **TESTS}, ".convoy-junit.xml"),
        ({"setup.py": "", "test.py": ""}, "-"),
        ({"go.mod": ""}, "-"),
        ({"package.json": '{"scripts": {"test": "vitest && eslint"}}'}, None),
        ({"package.json": '{"scripts": {"test": "jest"}}'}, ".convoy-junit.xml"),
        ({"Cargo.toml": ""}, "-"),
        (
            {"Cargo.toml": "", ".config/nextest.toml": "profile.ci.junit.path = 'j.xml'"},
            "target/nextest/ci/j.xml",
        ),
    ],
)
def test_a_report_is_offered_if_the_project_can_write_one(files, report):
    reporting = detect(files)[0].reporting
    assert (reporting and reporting.check_report) == report


def test_the_report_moves_with_its_check_and_does_not_outlive_it():
    defaults = JobDefaults(check="a", check_report="r.xml", recheck="b").moved(Path("/x"), Path("/x/y"))
    assert defaults == JobDefaults(check="cd .. && a", check_report="../r.xml", recheck="cd .. && b")
    assert defaults.overridden(check="c", check_report=None) == JobDefaults(check="c")
    assert JobDefaults(check="a", check_report="-").moved(Path("/x"), Path("/x/y")).check_report == "-"


CMAKE = {"CMakeLists.txt": "include(CTest)\n"}
TOX = {"tox.ini": "[testenv]\ndeps = pytest\ncommands = pytest {posargs}\n", "setup.py": "", **TESTS}
MAKE = {"Makefile": ".PHONY: test\nlint test: build\n\ttrue\n"}


@pytest.mark.parametrize(
    ("files", "name"),
    [
        ({"settings.gradle.kts": "", **NODE, **MAKE}, "Gradle"),
        ({**CMAKE, **MAKE, "requirements.txt": "", **TESTS}, "CMake"),
        ({**CMAKE, "setup.py": "", **TESTS}, "Python with pip"),
        ({"CMakeLists.txt": "", **MAKE}, "Make"),
        ({"go.mod": "", **MAKE}, "Go"),
        (TOX, "Python with tox"),
        ({"tox.toml": "env_run_base.commands = [['pytest']]"}, "Python with tox"),
        ({**TOX, "uv.lock": ""}, "Python with uv"),
        ({**TOX, "requirements-dev.txt": ""}, "Python with pip"),
        ({**TOX, "tox.ini": "[flake8]\n"}, "Python with pip"),
        ({**TOX, "tox.ini": "no section"}, "Python with pip"),
    ],
)
def test_the_kind_that_knows_most_comes_first(files, name):
    assert detect(files)[0].name == name


@pytest.mark.parametrize("text", [".PHONY: test\n", "test := 1\n", "# test:\n", "all:\n\techo test:\n"])
def test_a_makefile_without_a_test_target_is_no_kind(text):
    assert detect({"Makefile": text}) == []


def test_make_tests_what_another_kind_installs():
    first = detect({"package.json": "{}", "package-lock.json": "", **MAKE})[0]
    assert (first.prepare, first.check) == ("npm ci", "make test")


def test_cmake_switches_tests_on_and_downloads_only_in_prepare():
    lists = 'option(SHOP_BUILD_TESTS "Build them" OFF)\nenable_testing()\n'
    files = {
        "CMakeLists.txt": lists,
        "cmake/deps.cmake": "FetchContent_Declare(x)",
        ".gitignore": "/build/\n",
    }
    (kind,) = detect(files)
    assert kind.prepare == "cmake -S . -B build -DSHOP_BUILD_TESTS=ON"
    assert kind.check.startswith(f"{kind.prepare} -DFETCHCONTENT_FULLY_DISCONNECTED=ON && ")
    assert (detect(CMAKE)[0].prepare, "-B .convoy-build" in detect(CMAKE)[0].check) == ("", True)


MEMBERS = {
    "apps/web/package.json": '{"scripts": {"test": "x"}, "dependencies": {"core": "*"}}',
    "libs/core/package.json": '{"name": "core", "main": "index.js", "scripts": {"test": "x", "build": "y"}}',
    "libs/core/index.js": "",
    "libs/old/package.json": '{"scripts": {"test": "x"}}',
    "libs/types/package.json": "{}",
}
WORKSPACES = '"workspaces": ["apps/*", "./libs/*/", "!libs/old"]'
PNPM = {"pnpm-workspace.yaml": "packages: ['apps/*', 'libs/**']"}


@pytest.mark.parametrize(
    ("files", "check"),
    [
        (PNPM, "pnpm --recursive --if-present run test"),
        ({**PNPM, **NODE}, "pnpm run test"),
        (
            {
                **PNPM,
                **NODE,
                "libs/core/package.json": MEMBERS["libs/core/package.json"].replace("index", "dist/i"),
            },
            "pnpm --recursive --if-present run build && pnpm run test",
        ),
        ({"package.json": f"{{{WORKSPACES}}}"}, "npm run test --workspaces --if-present"),
        (
            {"package.json": f"{{{WORKSPACES}}}", "yarn.lock": ""},
            "(cd ./libs/core && yarn run test) && (cd ./apps/web && yarn run test)",
        ),
        (
            {"package.json": f'{{{WORKSPACES}, "packageManager": "yarn@4.1.0"}}'},
            "yarn workspaces foreach --all --topological-dev run test",
        ),
    ],
)
def test_a_workspace_runs_the_tests_of_its_members(files, check):
    assert detect({**MEMBERS, **files})[0].check == check


def test_gradles_check_takes_no_test_result_from_the_run_of_prepare():
    [kind] = detect_kinds(ProjectFiles({"build.gradle"}, lambda path: b""))
    assert all("--no-build-cache" in check.split() for check in (kind.check, kind.reporting.check))


@pytest.mark.parametrize(
    ("scripts", "is_set"),
    [
        ({"test": "vitest"}, True),
        ({"test": "react-scripts test --env=jsdom"}, True),
        ({"test": "npm run unit && npm run lint", "unit": "vitest --dom"}, True),
        ({"test": "vitest && npm run lint"}, True),
        ({"test": "vitest run", "test:watch": "vitest"}, False),
        ({"test": "vitest --coverage --run"}, False),
        ({"test": "jest"}, False),
    ],
)
def test_a_test_runner_that_would_watch_for_edits_runs_once(scripts, is_set):
    manifest = json.dumps({"scripts": scripts})
    [alone] = detect({"package.json": manifest})
    checks = [alone.check, *([alone.reporting.check, alone.reporting.recheck] if alone.reporting else [])]
    for lock in ("package-lock.json", "yarn.lock"):
        [workspace] = detect({"package.json": '{"workspaces": ["a"]}', "a/package.json": manifest, lock: ""})
        checks.append(workspace.check.removeprefix("(cd ./a && "))
    assert {check.startswith("CI=true ") for check in checks} == {is_set}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_requirements_that_powershell_has_written_are_read(encoding):
    files = {"requirements.txt": "pytest\r\npytest-django\r\n".encode(encoding), "manage.py": b""}
    files["tests/test_a.py"] = b""
    assert detect_kinds(ProjectFiles(files, files.__getitem__))[0].check == PIP_PYTEST
