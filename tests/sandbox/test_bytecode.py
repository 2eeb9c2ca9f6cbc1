"""Python's dependencies are not compiled again and again, and the project's own bytecode is never kept."""

import asyncio
import sys

import pytest

from tests.support.servers.registry import WHEEL, wheel
from tests.support.worlds.preparing import Project

INSTALL = f"uv venv && uv pip install ./{WHEEL}"
IMPORT = f"{sys.executable} -c 'import shop'"
LIST = "find . -name 'dep.*.pyc' -o -name 'shop.*.pyc' | sed 's|.*/||; s|[.].*||'"


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path, {WHEEL: wheel(), "shop.py": b"price = 1\n"})
    project.use()
    return project


@pytest.mark.uv
def test_only_the_result_that_many_share_is_compiled_in_advance(project):
    def is_compiled(tree, fresh=False):
        prepared = asyncio.run(project.preparations.get(INSTALL, tree, fresh=fresh))
        return any(prepared.directory.rglob("dep.*.pyc"))

    assert project.check(LIST, INSTALL) == "dep"
    assert not is_compiled(project.tree(), fresh=True)
    assert not is_compiled(project.tree().with_file("shop.py", b"price = 2\n"))


def test_a_check_compiles_a_module_once_and_the_next_gets_none_of_that(project):
    assert project.check(f"{IMPORT}; {LIST}", prepare=IMPORT) == "shop"
    assert project.check(f"{LIST}; echo end", prepare=IMPORT) == "end"


@pytest.mark.parametrize(
    "files",
    [{f"__pycache__/shop.{sys.implementation.cache_tag}.pyc": b"old"}, {".gitignore": b"!__pycache__/\n"}],
    ids=["tracked", "not ignored"],
)
def test_bytecode_is_no_edit(tmp_path, files):
    run = Project(tmp_path, {"shop.py": b"", **files}).as_agent(
        f"echo 'price = 2' > shop.py; {IMPORT}; git status --short"
    )
    assert "__pycache__" in run.output
    assert [edit.path for edit in run.made.edits] == ["shop.py"]


def test_bytecode_that_the_agent_adds_by_force_is_an_edit(tmp_path):
    run = Project(tmp_path, {"shop.py": b""}).as_agent(
        f"{IMPORT}; mkdir -p data/__pycache__; echo old > data/__pycache__/sample.pyc; "
        "git add --all; git add --force data"
    )
    assert [edit.path for edit in run.made.edits] == ["data/__pycache__/sample.pyc"]
