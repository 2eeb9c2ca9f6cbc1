"""Reads pyproject.toml and the lock files: what is declared is what is there, and what is installed."""

import re
import shutil
import subprocess
import sys
import tomllib
from typing import Any

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.pages import ROOT

TOP = ("schemas", "workers", "orchestrator")
_PINNED = re.compile(r"^([A-Za-z0-9._-]+)==(\S+) (?:; .* )?\\$", re.M)
_OWN_VERSION = re.compile(
    r'(?:codeconvoy(?:-agents)?:|\b(?:version|appVersion)"?: "?)(\d+\.\d+\.\d+(?:-dev\d+)?)'
)


def project() -> dict[str, Any]:
    return tomllib.loads((ROOT / "pyproject.toml").read_text())


def pins(name: str) -> dict[str, str]:
    return {
        canonicalize_name(found): version for found, version in _PINNED.findall((ROOT / name).read_text())
    }


@pytest.mark.extended
def test_the_build_has_every_source_and_data_file(tmp_path) -> None:
    source = tmp_path / "source"
    built = tmp_path / "built"
    for top in TOP:
        shutil.copytree(ROOT / top, source / top, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, source)
    files = {path.relative_to(source) for top in TOP for path in (source / top).rglob("*") if path.is_file()}
    build = [sys.executable, "-c", "import setuptools; setuptools.setup()", "-q", "build_py", "-d", built]
    subprocess.run(build, cwd=source, check=True)
    packed = {path.relative_to(built / "codeconvoy") for path in built.rglob("*") if path.is_file()}
    # The demo runs only from a clone.
    assert {path.parts[-2:] for path in files ^ packed} == {
        ("demo", "docutils.txt"),
        ("demo", "docutils.yaml"),
    }


@pytest.mark.parametrize("name", ["requirements.lock", "requirements-dev.lock"])
def test_a_lock_file_holds_every_dependency_with_hashes_and_no_place(name: str) -> None:
    text = (ROOT / name).read_text()
    pinned = pins(name)
    about = project()["project"]
    wanted = [*about["dependencies"], "setuptools>=77"]
    if "dev" in name:
        wanted += project()["dependency-groups"]["dev"]
    for requirement in map(Requirement, wanted):
        version = pinned[canonicalize_name(requirement.name)]
        assert requirement.specifier.contains(version), f"{requirement} is locked at {version}"
    assert len(re.findall(r"^\S.*==", text, re.M)) == len(pinned)
    for block in re.split(r"\n(?=[a-z0-9])", text)[1:]:
        assert "--hash=sha256:" in block
    assert not re.search(r"https?://|--index|--find-links=|--trusted|/\w+/|file://", text)


def test_both_lock_files_agree() -> None:
    runtime = pins("requirements.lock")
    dev = pins("requirements-dev.lock")
    assert runtime.items() <= dev.items()


def test_the_licence_is_the_whole_one() -> None:
    licence = (ROOT / "LICENSE").read_text()
    assert "Apache License\n" in licence
    assert "END OF TERMS AND CONDITIONS" in licence


def test_the_changelog_begins_with_the_version() -> None:
    versions = re.findall(r"^## (.*)", (ROOT / "CHANGELOG.md").read_text(), re.M)
    assert versions[0] == project()["project"]["version"]


@pytest.mark.parametrize(
    "path",
    [
        "deploy/compose.yaml",
        "deploy/helm/codeconvoy/Chart.yaml",
        "docs/guides/kubernetes.md",
        "orchestrator/ui/mcp/plugin/.claude-plugin/plugin.json",
    ],
)
def test_a_file_that_repeats_the_version_agrees_with_pyproject(path: str) -> None:
    assert set(_OWN_VERSION.findall((ROOT / path).read_text())) == {project()["project"]["version"]}
