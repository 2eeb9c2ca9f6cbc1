"""`prepare` runs when it must, the log has the reason, and a failed download is retried."""

import asyncio
import http.server
import os
import threading

import pytest

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.isolation.checkouts import preparation
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from tests.support.preparing import Project, plant

FILES = {
    "pyproject.toml": b"[project]\n",
    "README.md": b"# Shop\n",
    "shop/__init__.py": b'__version__ = "1"\n',
    "shop/cart.py": b"one\n",
    "shop/prompt.md": b"one\n",
    "tests/test_cart.py": b"one\n",
}
EDITABLE = "install-editable"
COPY = f"{EDITABLE}; cp -r shop .venv"
TOOLS = {
    # It accesses what pip does with setuptools-scm.
    EDITABLE: "#!/bin/sh\nmkdir .venv; cat *.toml *.md shop/__init__.py; find .; git describe --always\n",
    "index-shop": "#!/bin/sh\nmkdir -p ~/.cache; cat shop/*.py shop/*.md | wc > ~/.cache/index\n",
    "pip": "#!/bin/sh\nmkdir .venv; cat *.toml shop/*.py\n",  # its setup.py imports the whole package
    "npm": "#!/bin/sh\nmkdir node_modules; cat package.json\n",
    "uv": "#!/bin/sh\nmkdir .venv; cat *.toml setup.py extra.txt; true\n",
    "pdm": "#!/bin/sh\nmkdir .venv; cat *.toml\n",
    "poetry": "#!/bin/sh\ncat *.toml; cp -rs $PWD/shop build\n",  # as setuptools' strict editable mode
    "virtualenv": "#!/bin/sh\nmkdir .venv; ls\n",  # `python -m` lists its working directory
    "mvn": "#!/bin/sh\nmkdir target; cat pom.xml src/*/*/* > target/classes\n",
}


def reasons(project, command, edits=None):
    """Return the reasons that are reported for runs on the files with some edits."""
    tree, found = project.tree(), []
    for path, content in (edits or {}).items():
        tree = tree.changed({path: None}) if content is None else tree.with_file(path, content)

    async def report(reason):
        found.append(reason)

    asyncio.run(project.preparations.get(command, tree, log=CommandLog(on_prepare=report)))
    return found


def project_with_tools(root, files):
    project = Project(root, files)
    plant(root / "bin", TOOLS)
    project.use(root / "bin")
    return project


@pytest.fixture
def project(tmp_path):
    return project_with_tools(tmp_path, FILES)


def test_ordinary_edits_cause_no_new_install(project):
    assert reasons(project, EDITABLE) == ["this worker has no result of it for these tools"]
    project.world.edit({"shop/new.py": b"new\n", "shop/cart.py": None, "tests/data/orders.json": b"[]"})
    edits = {
        "README.md": b"# Store\n",
        "shop/__init__.py": b'__version__ = "1"\nimport os\n',
        "NOTES.md": b"x",
    }
    assert reasons(project, EDITABLE, edits) == []


def test_an_installer_that_imports_the_whole_package_is_not_run_again(project):
    command = "cd . && PIP_QUIET=1 pip install -e '.[test]'"
    project.prepare(command)
    assert reasons(project, command, {"shop/cart.py": b"two\n"}) == []


@pytest.mark.parametrize(
    ("command", "path", "content"),
    [
        (EDITABLE, "pyproject.toml", b"[project]\ndependencies = ['a']\n"),
        (EDITABLE, "uv.lock", b"new\n"),
        (EDITABLE, "README.md", None),
        (EDITABLE, "shop/__init__.py", b'__version__ = "2"\n'),
        (EDITABLE, "billing/__init__.py", b""),
        (f"{EDITABLE}; python3 -m shop.cart; true", "shop/cart.py", b"two\n"),
        (COPY, "shop/cart.py", b"two\n"),
        (COPY, "shop/new.py", b"new\n"),
        (COPY, "shop/prompt.md", b"two\n"),
        (f"{EDITABLE} && index-shop", "shop/cart.py", b"two\n"),
        (f"{EDITABLE} && index-shop", "shop/prompt.md", b"two\n"),
        (f"{EDITABLE}; cp README.md .venv", "README.md", b"# Store\n"),
        (f"{EDITABLE}; git archive HEAD > .venv/all.tar", "shop/cart.py", b"two\n"),
        ("cat pyproject.toml; ls shop > modules", "shop/deep/new.py", b"new\n"),
        ("cat pyproject.toml; test -e tests/extra.py; true", "tests/extra.py", b"new\n"),
    ],
)
def test_it_runs_again_for_what_its_result_depends_on_and_names_that(project, command, path, content):
    project.prepare(command)
    (reason,) = reasons(project, command, {path: content})
    assert repr(path) in reason


DATA = {"notes.txt": b"x", "config/prices.json": b"{}", "compose.yaml": b"x", "scripts/release.sh": b"x"}
PACKAGE = {"package.json": b'{"scripts": {"test": "tape"}, "dependencies": {}}'}


@pytest.mark.parametrize(
    "command", ["npm ci", "pip install -e .", "uv sync && CI=1 npm i", "virtualenv .venv"]
)
def test_new_data_causes_no_new_install(tmp_path, command):
    project = project_with_tools(tmp_path, FILES | PACKAGE)
    project.prepare(command)
    assert reasons(project, command, DATA) == []
    for path in ("npm-shrinkwrap.json", "pnpm-workspace.yaml", "requirements.txt", ".yarnrc.yml", "uv.toml"):
        assert reasons(project, command, {path: b"x"}), path


@pytest.mark.parametrize(
    ("command", "files"),
    [
        ("npm ci", {"package.json": b'{"scripts": {"postinstall": "test ! -e extra.txt || make"}}'}),
        ("npm ci && { test ! -e extra.t'x't; true; }", PACKAGE),
        ("npm ci $(ls | grep tra)", PACKAGE),
        ("npm ci --userconfig extra.txt", PACKAGE),
        ("uv sync", {"setup.py": b"import os\n"}),
        ("uv sync", {"extra.txt": b""}),
        ("npm ci & ls -R", PACKAGE),
        ("npm ci", {"package.json": b'{"scripts": {"postdependencies": "ls"}}'}),
        ("npm ci", {"package.json": b'{"scripts": {"pnpm:devPreinstall": "ls"}}'}),
        ("npm ci", {"package.json": b'{"bin": {"shop": "./extra.txt"}}'}),
        ("pdm install", {"pyproject.toml": b'[tool.pdm.scripts]\npost_install = "ls"\n'}),
        ("pdm install", {"pyproject.toml": b"[tool.hatch.build.hooks.protobuf]\n"}),
        ("pdm install", {"pyproject.toml": b'dependencies = {file = ["extra.txt"]}\n'}),
    ],
)
def test_new_data_counts_if_more_than_an_installer_may_have_looked_for_it(tmp_path, command, files):
    project = project_with_tools(tmp_path, FILES | files)
    project.prepare(command)
    (reason,) = reasons(project, command, {"extra.txt": b"x"})
    assert "'extra.txt'" in reason


@pytest.mark.parametrize("path", ["shop/new.py", "shop/prices.json"])
def test_new_files_count_if_an_installer_has_left_more_than_packages(project, path):
    project.prepare("poetry install")
    (reason,) = reasons(project, "poetry install", {path: b"x"})
    assert repr(path) in reason


def test_a_result_is_not_copied_by_a_program_of_the_checkout(project, monkeypatch):
    command = "mkdir -p bin deep/er; cp /bin/true bin/cp; echo whole > deep/er/a"
    monkeypatch.setenv("PATH", f"bin:{os.environ['PATH']}")
    assert project.check("cat deep/er/a", command).strip() == "whole"


def test_folders_that_only_a_result_has_are_writable(tmp_path):
    project, command = Project(tmp_path, FILES | {"a/b/c/old.py": b"x"}), "touch a/made a/b/c/made"
    project.prepare(command)
    tree = project.tree().changed({"a/b/c/old.py": None})
    assert project.check("touch a/b/new; ls a/b", command, tree).split() == ["c", "new"]


def test_a_new_file_counts_only_in_a_folder_that_a_build_has_looked_at(project):
    command = "cat shop/* > built"
    project.prepare(command)
    assert reasons(project, command, {"tests/test_new.py": b"new\n", "top.py": b"new\n"}) == []
    assert reasons(project, command, {"shop/new.py": b"new\n"})


def test_a_build_that_only_downloads_is_reused_without_its_classes(tmp_path):
    project = project_with_tools(tmp_path, {"pom.xml": b"1\n", "src/main/java/A.java": b"one\n"})
    command = "mvn -B test -Dmaven.test.failure.ignore"
    assert project.check("ls", command).split() == ["pom.xml", "src"]
    assert reasons(project, command, {"src/main/java/A.java": b"two\n", "src/main/java/B.java": b"b\n"}) == []
    assert reasons(project, command, {"src/test/java/ATest.java": b"first\n"})


def test_a_result_for_which_an_agents_code_has_run_reaches_no_other_agent(tmp_path):
    project = project_with_tools(tmp_path, {"pom.xml": b"1\n", "src/main/java/A.java": b"one\n"})
    assert reasons(project, "mvn test", {"src/main/java/A.java": b"mine\n"})
    assert reasons(project, "mvn test")


@pytest.fixture
def mirror(project, monkeypatch):
    """Return the statuses with which a mirror will answer, and a command that downloads from it."""
    statuses = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(statuses.pop(0))
            self.end_headers()

    monkeypatch.setattr(preparation, "RETRY_SECONDS", (0, 0))
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        url = f"http://127.0.0.1:{server.server_port}/"
        project.use(settings={"mirrors": [url]})
        yield statuses, f"mkdir deps && python3 -c 'import urllib.request as r; r.urlopen(\"{url}\")'"
        server.shutdown()


def test_a_failed_download_is_retried_on_a_fresh_checkout(project, mirror):
    statuses, command = mirror
    statuses += [503, 429, 200]
    _, second, third = reasons(project, command)
    assert "503); attempt 2 of 3" in second
    assert "429); attempt 3 of 3" in third


@pytest.mark.parametrize("answers", [[404], [503, 503, 502]])
def test_retries_end_and_a_missing_package_gets_none(project, mirror, answers):
    statuses, command = mirror
    statuses += [*answers, 200]
    with pytest.raises(AgentError, match=f"HTTP Error {answers[-1]}"):
        project.prepare(command)
    assert statuses == [200]
