"""Detects how a Python project is installed (uv, Poetry, pip, tox) and tested (pytest, unittest, Django)."""

import configparser
import re
import shlex
from collections.abc import Mapping
from pathlib import PurePosixPath

from codeconvoy.orchestrator.actions.project.manifests import ProjectFiles, ProjectKind
from codeconvoy.orchestrator.actions.project.reporting import report_pytest

_PYPROJECT = "pyproject.toml"
_FOR_TESTS = ("test", "tests", "testing", "dev")
"""Usual names of the group, extra or requirements file for tests, the most specific first."""
_TEST_FILE = re.compile(r"(?:.*/)?(?:test_[^/]*|[^/]*_test|tests?)\.py")
_REQUIREMENTS = (
    "requirements-{}.txt",
    "requirements_{}.txt",
    "{}-requirements.txt",
    "{}_requirements.txt",
    "requirements/{}.txt",
    "{}/requirements.txt",
)


def detect_python(files: ProjectFiles) -> ProjectKind | None:
    """Return the kind of a Python project; None for other projects."""
    tools = files.table(_PYPROJECT, "tool")
    if files.has("uv.lock") or ("uv" in tools and not files.has("poetry.lock")):
        return _uv(files)
    if files.has("poetry.lock") or "poetry" in tools:
        return _poetry(files)
    if files.has(_PYPROJECT, "setup.py") or _requirements(files):
        return _pip(files)
    return None


def is_package(files: ProjectFiles) -> bool:
    """Return whether the project is a Python package that pip can install."""
    return files.has("setup.py") or bool(files.table(_PYPROJECT).keys() & {"project", "build-system"})


def detect_tox(files: ProjectFiles) -> ProjectKind | None:
    """Return the kind of a project that has tox run its tests; None for other projects."""
    settings = _tox_settings(files)
    if not settings.get("commands"):
        return None
    # An editable install stays valid while the sources change, and needs no network in the check.
    tox = ".venv/bin/tox run -e py --develop"
    prepare = f"python3 -m venv .venv && .venv/bin/pip install tox && {tox} --notest"
    check = f"{tox} --skip-pkg-install"
    takes_options = re.search(r"(?m)\bpytest\b.*\{posargs\}", str(settings["commands"]))
    has_report = takes_options and not settings.keys() & {"changedir", "change_dir"}
    return ProjectKind(
        "Python with tox", prepare, check, report_pytest(f"{check} --") if has_report else None
    )


def prefers_tox(files: ProjectFiles) -> bool:
    """Return whether nothing but tox knows how the tests are installed or run."""
    if files.has("uv.lock", "poetry.lock") or files.table(_PYPROJECT, "tool").keys() & {"uv", "poetry"}:
        return False
    group = _for_tests(files.table(_PYPROJECT, "dependency-groups"))
    is_declared = (
        group or _extra(files) or _setuptools_extra(files) or {*_requirements(files)} - {"requirements.txt"}
    )
    return not (is_declared and "pytest" in str(_tox_settings(files).get("commands")))


def _tox_settings(files: ProjectFiles) -> Mapping[str, object]:
    """Return the settings that all of tox's environments begin with."""
    legacy = str(files.table(_PYPROJECT, "tool", "tox").get("legacy_tox_ini", ""))
    for text in (files.text("tox.ini"), files.text("setup.cfg"), legacy):
        parser = configparser.ConfigParser(interpolation=None, strict=False)
        try:
            parser.read_string(text)
        except configparser.Error:  # other tools keep their settings there, too
            continue
        if parser.has_section("testenv"):
            return dict(parser["testenv"])
    return files.table(_PYPROJECT, "tool", "tox", "env_run_base") or files.table("tox.toml", "env_run_base")


def _uv(files: ProjectFiles) -> ProjectKind:
    argv = ["uv", "sync"]
    if files.table(_PYPROJECT, "tool", "uv", "workspace"):  # the root need not depend on its members
        argv.append("--all-packages")
    if group := _for_tests(files.table(_PYPROJECT, "dependency-groups")):
        argv += [] if group == "dev" else ["--group", group]
    if extra := _extra(files):
        argv += ["--extra", extra]
    prepare = shlex.join(argv) + (" && uv pip install pytest" if _lacks_pytest(files, "uv.lock") else "")
    return _kind(files, "Python with uv", prepare, "uv run --no-sync python")


def _poetry(files: ProjectFiles) -> ProjectKind:
    argv = ["poetry", "install"]
    if group := _for_tests(files.table(_PYPROJECT, "tool", "poetry", "group")):
        argv += ["--with", group]
    if extra := _extra(files) or _for_tests(files.table(_PYPROJECT, "tool", "poetry", "extras")):
        argv += ["--extras", extra]
    further = " && poetry run pip install pytest" if _lacks_pytest(files, "poetry.lock") else ""
    return _kind(files, "Python with Poetry", shlex.join(argv) + further, "poetry run python")


def _pip(files: ProjectFiles) -> ProjectKind:
    steps = ["python3 -m venv .venv"]
    wanted = [part for path in _requirements(files) for part in ("-r", path)]
    if is_package(files):
        extra = _extra(files) or _setuptools_extra(files)
        wanted += ["-e", f".[{extra}]" if extra else "."]
    if group := _for_tests(files.table(_PYPROJECT, "dependency-groups")):
        steps.append(".venv/bin/pip install 'pip>=25.1'")  # the first version with --group
        wanted += ["--group", group]
    if _uses_pytest(files):
        wanted.append("pytest")
    if wanted:
        steps.append(f".venv/bin/pip install {shlex.join(wanted)}")
    return _kind(files, "Python with pip", " && ".join(steps), ".venv/bin/python")


def _kind(files: ProjectFiles, name: str, prepare: str, python: str) -> ProjectKind:
    check = _check(files, python)
    return ProjectKind(name, prepare, check, report_pytest(check) if _uses_pytest(files) else None)


def _for_tests(groups: Mapping[str, object]) -> str:
    """Return the name of the group of dependencies that tests need; empty if there is none."""
    usual = [name for name in _FOR_TESTS if name in groups]
    with_pytest = [name for name in (*usual, *groups) if "pytest" in str(groups[name])]
    return next(iter(with_pytest or usual), "")


def _extra(files: ProjectFiles) -> str:
    return _for_tests(files.table(_PYPROJECT, "project", "optional-dependencies"))


def _setuptools_extra(files: ProjectFiles) -> str:
    """Guess from the text, since setup.py must not run here. pip only warns of an unknown extra."""
    text = "\n".join(files.text(name).partition("extras_require")[2] for name in ("setup.cfg", "setup.py"))
    return next((name for name in _FOR_TESTS if re.search(rf"""\b{name}['"]?\s*[:=]""", text)), "")


def _requirements(files: ProjectFiles) -> list[str]:
    for_tests = [
        path for name in _FOR_TESTS for form in _REQUIREMENTS if files.has(path := form.format(name))
    ]
    return [path for path in ("requirements.txt", *for_tests[:1]) if files.has(path)]


def _tests(files: ProjectFiles) -> list[str]:
    return sorted(filter(_TEST_FILE.fullmatch, files.paths))


def _uses_pytest(files: ProjectFiles) -> bool:
    """Return whether pytest runs the tests. It also finds those of unittest, except in Django projects."""
    settings = (_PYPROJECT, "pytest.ini", "setup.cfg", "tox.ini", *_requirements(files))
    if any("pytest" in files.text(path) for path in settings):
        return bool(_tests(files))
    return not files.has("manage.py") and any("_" in PurePosixPath(path).stem for path in _tests(files))


def _lacks_pytest(files: ProjectFiles, lock: str) -> bool:
    is_declared = re.search(r"""(?m)(?:^|["'])pytest\b""", files.text(lock) or files.text(_PYPROJECT))
    return _uses_pytest(files) and not is_declared


def _check(files: ProjectFiles, python: str) -> str:
    if _uses_pytest(files):
        return f"{python} -m pytest"
    if files.has("manage.py"):
        return f"{python} manage.py test"
    return f"{python} -m unittest {shlex.join(tests)}" if (tests := _tests(files)) else ""
