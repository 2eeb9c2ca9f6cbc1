"""Test scripts in watch mode are made to run once, or else are found before they run."""

import json

import pytest

from codeconvoy.workers.ecosystems.catalog import detect_kinds, find_watcher
from codeconvoy.workers.ecosystems.project import ProjectFiles


def project(script):
    files = {
        "package.json": {"scripts": {"test": script, "unit": "mocha -w"}, "workspaces": ["web"]},
        "web/package.json": {"scripts": {"test": "jest --watch"}},
    }
    return ProjectFiles(files, lambda path: json.dumps(files[path]).encode())


@pytest.mark.parametrize(
    ("script", "option"),
    [
        ("jest --watch", "--watch=false"),
        ("tsc && cross-env TZ=UTC jest --watchAll --verbose", "--watchAll=false"),
        ("vitest watch", "--run"),
        ("vitest --dom -w", "--run"),
        ("mocha --watch test/", "--watch=false"),
    ],
)
def test_the_detected_check_runs_once(script, option):
    files = project(script)
    [kind] = detect_kinds(files)
    assert find_watcher("npm test", files)[1] == option
    for check in (kind.check, (kind.reporting or kind).check):
        assert f"npm run test -- {option}" in check
        assert check.count(" -- ") == 1
        assert find_watcher(check, files) is None


@pytest.mark.parametrize(
    ("check", "script", "runner"),
    [
        ("CI=true yarn test", "node --test --watch", "node --test --watch"),
        ("npm test", "npm run unit && eslint .", "mocha -w"),
        ("(cd ./web && pnpm run test)", "", "jest --watch"),
        ("(cd web && true) && npm run unit", "", "mocha -w"),
        ("npm run test --workspaces --if-present", "", "jest --watch"),
    ],
)
def test_a_watcher_is_found_through_scripts_and_folders(check, script, runner):
    assert find_watcher(check, project(script))[0] == runner


@pytest.mark.parametrize(
    "script",
    [
        *("jest -w 2 --watchman", "jest --watchAll=false", "mocha --watch-files src", "vitest run watch"),
        *("is-ci && jest || jest --watch", "jest --watch $ONCE", "timeout 9 jest --watch", "npm test"),
        "npm run unit --prefix web",
    ],
)
def test_a_script_that_may_end_is_no_watcher(script):
    assert find_watcher("npm test", project(script)) is None
