"""The command that runs only some tests follows from the check."""

import json

import pytest

from codeconvoy.workers.ecosystems.catalog import command_for_some_tests
from codeconvoy.workers.ecosystems.project import ProjectFiles


def selection(check, script="jest --ci"):
    package = json.dumps({"scripts": {"test": script}}).encode()
    return command_for_some_tests(check, ProjectFiles({"package.json"}, lambda path: package))


@pytest.mark.parametrize(
    ("check", "arguments"),
    [
        ("PYTHONPATH=src python3 -m pytest -q", "FILE::TEST"),
        ("uv run --frozen pytest", "FILE::TEST"),
        ("pytest -m 'not slow' tests", "-k TEST_NAME"),
        ("cd api && . .venv/bin/activate && pytest", "FILE::TEST"),
        ("pip install pytest && python -m unittest discover -s tests", "-k TEST_NAME"),
        ("go test ./...", "-run TEST_NAME"),
        ("cargo test --workspace", "TEST_NAME"),
        ("CI=true npm run test", "-- FILE"),
        ("npm test -- --silent", "FILE"),
        ("pnpm run test", "FILE"),
    ],
)
def test_arguments_are_added_to_the_check(check, arguments):
    assert selection(check) == f"{check} {arguments}"


def test_later_steps_are_left_out():
    assert selection("pytest && ruff check .") == "pytest FILE::TEST"


@pytest.mark.parametrize(
    "check",
    ["make test", "pytest | tee log", "pytest # all", "sh -c 'true && pytest'", "cd web && npm test", "tox"],
)
def test_nothing_is_guessed(check):
    assert not selection(check)


def test_a_script_with_further_commands_takes_no_arguments():
    assert not selection("npm test", script="jest && eslint .")
