"""The commands with which `convoy init` proposes to run one shard of a suite."""

import json
import os
import subprocess

import pytest

from codeconvoy.schemas.parts.named_checks import can_split
from codeconvoy.workers.ecosystems.catalog import command_for_some_tests
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.ecosystems.repository import detect_layout, find_splits, join_commands

PYTEST = {"setup.py": "", "tests/test_a.py": ""}
GO = {"go.mod": "", "a.go": ""}
NEXTEST = {"Cargo.toml": "", "src/lib.rs": "", ".config/nextest.toml": "profile.ci.junit.path = 'j.xml'"}


def node(test, folder=""):
    return {f"{folder}package.json": json.dumps({"scripts": {"test": test}})}


def files_of(files):
    return ProjectFiles(files, lambda path: files[path].encode(), {"cargo-nextest"}.__contains__)


def splits(files):
    return find_splits(detect_layout(files_of(files)).projects)


def calls_of(command, folder, **variables):
    """Run a command whose tools only print their arguments."""
    for tool in ("npm", "cargo"):
        (folder / tool).write_text(f'#!/bin/sh\necho {tool} "$@"\n')
        (folder / tool).chmod(0o755)
    environment = {"PATH": f"{folder}:{os.environ['PATH']}", **variables}
    return subprocess.check_output(["sh", "-uc", command], env=environment, text=True).splitlines()


@pytest.mark.parametrize(
    ("files", "ending"),
    [
        (node("jest"), "-- --json --outputFile=.convoy-junit.xml --passWithNoTests --shard={}"),
        (node("vitest run"), "--outputFile.junit=.convoy-junit.xml --passWithNoTests --shard={}"),
        (node("playwright test"), "npm run test -- --reporter=list,junit --shard={}"),
        (NEXTEST, "--no-tests=pass --partition=hash:{}"),
    ],
)
def test_a_tool_gets_its_shard_and_runs_whole_in_the_users_shell(files, ending, tmp_path):
    (split,) = splits(files).values()
    assert can_split(split)
    assert calls_of(split, tmp_path)[0].endswith(ending.format("1/1"))
    assert calls_of(split, tmp_path, CONVOY_SHARD="2", CONVOY_SHARDS="3")[0].endswith(ending.format("2/3"))


def test_only_the_first_shard_runs_the_doctests(tmp_path):
    (split,) = splits(NEXTEST).values()
    assert calls_of(split, tmp_path)[1:] == ["cargo test --offline --doc"]
    assert calls_of(split, tmp_path, CONVOY_SHARD="2", CONVOY_SHARDS="3")[1:] == []


@pytest.mark.parametrize(
    "files",
    [
        node("node --test"),
        node("jest && eslint ."),
        {"Cargo.toml": ""},
        {"setup.py": "", "tests.py": ""},
        {"tox.ini": "[testenv]\ncommands = pytest {posargs}", "tests/test_a.py": ""},
    ],
)
def test_other_tools_stay_whole(files):
    assert splits(files) == {}


def test_each_named_command_has_its_split_and_keeps_its_folder_and_report():
    files = {f"api/{path}": "" for path in PYTEST} | node("jest", "web/") | {"pom.xml": ""}
    check = join_commands(detect_layout(files_of(files)).projects).check
    found = splits(files)
    assert found.keys() == {check["api"], check["web"]}
    assert found[check["api"]].startswith("cd api && CONVOY_PYTEST_SHARD=")
    assert all("TEST-convoy-junit.xml" in split for split in found.values())


@pytest.mark.parametrize(("other", "count"), [("jest", 1), ("vitest run", 2)])
def test_the_members_of_a_workspace_are_split(other, count):
    top = {"package.json": json.dumps({"workspaces": ["p/*"]})}
    assert len(splits(top | node("jest", "p/a/") | node(other, "p/b/"))) == count


def test_each_shard_builds_first():
    (split,) = splits(node("jest") | {"binding.gyp": ""}).values()
    assert split.startswith("npm exec -c 'node-gyp rebuild' && npm run test")


@pytest.mark.parametrize(
    ("files", "selection"), [(PYTEST, "FILE::TEST"), (node("jest"), "FILE"), (GO, "-run TEST_NAME")]
)
def test_agents_still_learn_how_to_run_some_tests(files, selection):
    (split,) = splits(files).values()
    assert command_for_some_tests(split, files_of(files)) == f"{split} {selection}"


@pytest.mark.parametrize("files", [PYTEST, GO, node("jest"), node("vitest run"), NEXTEST])
def test_a_recheck_is_never_split(files):
    projects = detect_layout(files_of(files)).projects
    assert not can_split(join_commands(projects).recheck)
