"""Detects how a Python project is installed and tested: by pip, uv, Poetry, PDM, Hatch, Pipenv or tox."""

import configparser
import posixpath
import re
import shlex
from collections.abc import Mapping
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

from codeconvoy.schemas.parts.named_checks import PYTEST_SHARD_VARIABLE
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.ecosystems.project import (
    PRINTED_REPORT,
    REPORT_FILE,
    SHARD,
    SHARDS,
    ProjectFiles,
    ProjectKind,
    Rank,
    Reporting,
    is_below,
    is_listed,
    strings,
)
from codeconvoy.workers.ecosystems.python_extensions import with_rebuild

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
_ANY_REQUIREMENTS = re.compile(r"(?:tests?/)?[^/]*requirements[^/]*\.txt|requirements/[^/]*\.txt")
_LISTED_IN_CODE = re.compile(r"(?s)\btests_require\s*=\s*\[.*?(?<!\w)\]|\bsession\.install\(.*?\)")
_REQUIREMENT = r"\w[\w-]*(?:\[[\w,-]+\])?(?: *[<>=~!]=?[\w.*,<>=! ]+)?"
_ROOTS = (_PYPROJECT, "setup.py", "Pipfile")


def first_choice(files: ProjectFiles) -> ProjectKind | None:
    preferred = _detect_tox(files) if _prefers_tox(files) else _detect_python(files)
    return _ranked(files, preferred)


def second_choice(files: ProjectFiles) -> ProjectKind | None:
    alternative = _detect_python(files) if _prefers_tox(files) else _detect_tox(files)
    return _ranked(files, alternative)


def _ranked(files: ProjectFiles, kind: ProjectKind | None) -> ProjectKind | None:
    if kind is None:
        return None
    apart = _separate_projects(files)
    inner = files.folders_with(*_ROOTS, "requirements.txt", "manage.py", "tox.ini")
    covered = [folder for folder in inner if not is_below(f"{folder}/", apart)]
    rank = Rank.LANGUAGE if _is_package(files) else Rank.TOOLING
    return replace(kind, rank=rank, language="Python", covered=covered)


def _members(files: ProjectFiles) -> list[str]:
    workspace = files.table(_PYPROJECT, "tool", "uv", "workspace")
    listed = (
        folder for folder in files.folders_with(_PYPROJECT) if is_listed(folder, workspace.get("members"))
    )
    return [folder for folder in listed if not is_listed(folder, workspace.get("exclude"))]


def _separate_projects(files: ProjectFiles) -> list[str]:
    """Return the folders below that declare their own packages, which this project does not install."""
    roots = _ROOTS if _is_package(files) else (*_ROOTS, "requirements.txt")
    members = _members(files)
    return [
        folder
        for folder in files.folders_with(*roots)
        # A package may well have a module that is called setup.py.
        if not (folder in members or files.has(f"{folder}/__init__.py") or is_below(f"{folder}/", _FOR_TESTS))
    ]


def _detect_python(files: ProjectFiles) -> ProjectKind | None:
    tools = files.table(_PYPROJECT, "tool")
    if files.has("uv.lock") or ("uv" in tools and not files.has("poetry.lock")):
        detect = _uv
    elif files.has("poetry.lock") or "poetry" in tools:
        detect = _poetry
    elif (files.has("pdm.lock") or _pdm_groups(files)) and files.is_installed("pdm"):
        detect = _pdm
    elif files.has("Pipfile") and files.is_installed("pipenv"):
        detect = _pipenv
    elif _can_use_hatch(files):
        detect = _hatch
    elif files.has(*_ROOTS) or _requirements(files):
        detect = _pip
    else:
        return None
    usual = detect(files, wants_all=False)
    wider = detect(files, wants_all=True)
    if wider == usual:
        return usual
    return replace(usual, with_all_packages=wider)


def _is_package(files: ProjectFiles) -> bool:
    return files.has("setup.py") or bool(files.table(_PYPROJECT).keys() & {"project", "build-system"})


def _detect_tox(files: ProjectFiles) -> ProjectKind | None:
    settings = _tox_settings(files)
    if not settings.get("commands"):
        return None
    # An editable install stays valid while the sources change, and needs no network in the check.
    tox = ".venv/bin/tox run -e py --develop"
    prepare = f"python3 -m venv .venv && .venv/bin/pip install tox && {tox} --notest"
    check = f"{tox} --skip-pkg-install"
    takes_options = re.search(r"(?m)\bpytest\b.*\{posargs\}", str(settings["commands"]))
    has_report = takes_options and not settings.keys() & {"changedir", "change_dir"}
    # tox keeps the sandbox's variables from pytest, and with them the plug-in that runs one shard.
    reporting = replace(report_pytest(f"{check} --"), split_check="") if has_report else None
    kind = ProjectKind("Python with tox", prepare, check, reporting)
    return with_rebuild(kind, files, ".tox/py/bin/python")


def _prefers_tox(files: ProjectFiles) -> bool:
    """Return whether nothing but tox knows how the tests are installed or run."""
    if files.has("uv.lock", "poetry.lock", "pdm.lock") or files.table(_PYPROJECT, "tool").keys() & {
        "uv",
        "poetry",
    }:
        return False
    group = _for_tests(files.table(_PYPROJECT, "dependency-groups"))
    is_declared = (
        group
        or _extra(files)
        or _for_tests(_setuptools_extras(files))
        or {*_requirements(files)} - {"requirements.txt"}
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


def _uv(files: ProjectFiles, *, wants_all: bool) -> ProjectKind:
    argv = ["uv", "sync"]
    if files.table(_PYPROJECT, "tool", "uv", "workspace"):  # the root need not depend on its members
        argv.append("--all-packages")
    if wants_all:
        argv += ["--all-groups", "--all-extras"]
    else:
        group = _for_tests(files.table(_PYPROJECT, "dependency-groups"))
        argv += _options("--group", [] if group == "dev" else [group]) + _options("--extra", [_extra(files)])
    further = ["pytest"] if _lacks_pytest(files, "uv.lock") else []
    if wants_all:
        further += [*_options("-r", _requirements(files)), *_packages_of_other_tools(files, wants_all=True)]
    prepare = shlex.join(argv) + (f" && uv pip install {shlex.join(further)}" if further else "")
    return _kind(files, "Python with uv", prepare, "uv run --no-sync python")


def _poetry(files: ProjectFiles, *, wants_all: bool) -> ProjectKind:
    groups = _select(files.table(_PYPROJECT, "tool", "poetry", "group"), wants_all)
    extra = _extra(files) or _for_tests(files.table(_PYPROJECT, "tool", "poetry", "extras"))
    argv = ["poetry", "install", *_options("--with", groups)]
    argv += ["--all-extras"] if wants_all else _options("--extras", [extra])
    further = " && poetry run pip install pytest" if _lacks_pytest(files, "poetry.lock") else ""
    return _kind(files, "Python with Poetry", shlex.join(argv) + further, "poetry run python")


def _pdm(files: ProjectFiles, *, wants_all: bool) -> ProjectKind:
    """Return PDM's commands. It installs the development groups by itself, and no extra that isn't locked."""
    locked = strings(files.table("pdm.lock", "metadata").get("groups"))
    extras = _select(files.table(_PYPROJECT, "project", "optional-dependencies"), wants_all)
    if locked and not {*extras} <= {*locked}:
        return _pip(files, wants_all=wants_all)
    prepare = shlex.join(["pdm", "install", *_options("-G", extras)])
    python = "pdm run python"
    if _lacks_pytest(files, "pdm.lock"):
        prepare += f" && {python} -m ensurepip && {python} -m pip install pytest"
    return _kind(files, "Python with PDM", prepare, python)


def _pdm_groups(files: ProjectFiles) -> Mapping[str, object]:
    return files.table(_PYPROJECT, "tool", "pdm", "dev-dependencies")


def _pipenv(files: ProjectFiles, *, wants_all: bool) -> ProjectKind:
    if wants_all:
        return _pip(files, wants_all=True)
    prepare = "pipenv sync --dev" if files.has("Pipfile.lock") else "pipenv install --skip-lock --dev"
    python = "pipenv run python"
    if _lacks_pytest(files, "Pipfile"):
        prepare += f" && {python} -m pip install pytest"
    return _kind(files, "Python with Pipenv", prepare, python)


def _hatch(files: ProjectFiles, *, wants_all: bool) -> ProjectKind:
    if wants_all:
        return _pip(files, wants_all=True)
    name = shlex.quote(_hatch_environment(files)[0])
    return _kind(files, "Python with Hatch", f"hatch env create {name}", f"hatch -e {name} run python")


def _can_use_hatch(files: ProjectFiles) -> bool:
    """Return whether Hatch has a single environment with pytest. A matrix would run the tests many times."""
    name, settings = _hatch_environment(files)
    is_single = name != "hatch-test" and "matrix" not in settings
    has_pytest = "pytest" in str(
        [settings.get(key) for key in ("dependencies", "extra-dependencies", "scripts")]
    )
    return is_single and has_pytest and files.is_installed("hatch")


def _hatch_environment(files: ProjectFiles) -> tuple[str, Mapping[str, Any]]:
    """Return the name of Hatch's environment for tests, and its settings with those of its template."""
    declared = {**files.table(_PYPROJECT, "tool", "hatch", "envs"), **files.table("hatch.toml", "envs")}
    tables = {name: table for name, table in declared.items() if isinstance(table, dict)}
    if "hatch-test" in tables:
        return "hatch-test", tables["hatch-test"]
    name = _for_tests(tables) or "default"
    own = tables.get(name, {})
    return name, tables.get(str(own.get("template", "default")), {}) | own


def _pip(files: ProjectFiles, *, wants_all: bool) -> ProjectKind:
    steps = ["python3 -m venv .venv"]
    _, hatch = _hatch_environment(files)
    lists = sorted(filter(_ANY_REQUIREMENTS.fullmatch, files.paths)) if wants_all else _requirements(files)
    wanted = _options("-r", lists)
    if _is_package(files):
        declared = files.table(_PYPROJECT, "project", "optional-dependencies") or _setuptools_extras(files)
        extras = ",".join(dict.fromkeys([*_select(declared, wants_all), *strings(hatch.get("features"))]))
        wanted += ["-e", f".[{extras}]" if extras else "."]
    groups = _select(files.table(_PYPROJECT, "dependency-groups"), wants_all)
    if groups := [*groups, *strings(hatch.get("dependency-groups"))]:
        steps.append(".venv/bin/pip install 'pip>=25.1'")  # the first version with --group
        wanted += _options("--group", groups)
    wanted += _packages_of_other_tools(files, wants_all=wants_all)
    if _uses_pytest(files) and "pytest" not in wanted:
        wanted.append("pytest")
    if wanted:
        steps.append(f".venv/bin/pip install {shlex.join(wanted)}")
    with_pip = " && ".join(steps)
    kind = _kind(files, "Python with pip", with_pip, ".venv/bin/python")
    if not (wanted and files.is_installed("uv")):
        return kind
    if build_steps := kind.prepare.removeprefix(with_pip):  # they call pip, which uv's environments lack
        wanted.append("pip")
    # Without -p, uv would install into an activated environment.
    with_uv = f"uv venv --allow-existing && uv pip install -p .venv {shlex.join(wanted)}"
    # The file is shared with teammates and workers that may not have uv.
    either = f"if command -v uv >/dev/null; then {with_uv}; else {with_pip}; fi"
    return replace(kind, fast_prepare=either + build_steps)


def _packages_of_other_tools(files: ProjectFiles, *, wants_all: bool) -> list[str]:
    """Return the requirements from the places that pip does not read."""
    name, hatch = _hatch_environment(files)
    wanted = [*strings(hatch.get("dependencies")), *strings(hatch.get("extra-dependencies"))]
    if name == "hatch-test" and "dependencies" not in hatch:  # Hatch's defaults that tests may rely on
        wanted += ["pytest-mock", "pytest-rerunfailures", "pytest-xdist"]
    groups = _pdm_groups(files)
    wanted += (entry for group in _select(groups, wants_all) for entry in strings(groups[group]))
    pipfile = {**files.table("Pipfile", "packages"), **files.table("Pipfile", "dev-packages")}
    for package, entry in pipfile.items():
        version = entry.get("version") if isinstance(entry, dict) else entry
        if version:  # otherwise it is a path or a repository
            wanted.append(package if version == "*" else f"{package}{version}")
    if wants_all:
        code = " ".join(_LISTED_IN_CODE.findall(files.text("setup.py") + files.text("noxfile.py")))
        wanted += re.findall(rf"""["']({_REQUIREMENT})["']""", code)
        deps = _tox_settings(files).get("deps", "")
        wanted += strings(deps) or re.findall(rf"(?m)^{_REQUIREMENT}$", str(deps))
    # Options and placeholders have a meaning only for their own tool.
    return [entry for entry in dict.fromkeys(wanted) if re.fullmatch(r"\w[^{]*", entry)]


def _kind(files: ProjectFiles, name: str, prepare: str, python: str) -> ProjectKind:
    check = _check(files, python)
    reporting = report_pytest(check) if _uses_pytest(files) else _report_unittest(files, check)
    kind = ProjectKind(name, prepare, check, reporting)
    run = f"{python} -m pytest"
    alone = ProjectKind(name, "", run, report_pytest(run))
    if parts := [replace(alone.after(f"cd {shlex.quote(path)}"), member=path) for path in _unreached(files)]:
        kind = replace(kind, parts=(kind, *parts))
    return with_rebuild(kind, files, python, _members(files))


def _unreached(files: ProjectFiles) -> list[str]:
    """Return the members of a workspace whose tests are outside the `testpaths` of its top."""
    settings = files.table(_PYPROJECT, "tool", "pytest", "ini_options") or files.table(
        _PYPROJECT, "tool", "pytest"
    )
    globs = [f"/{posixpath.normpath(path)}" for path in strings(settings.get("testpaths"))]
    if not globs or "/." in globs:
        return []
    tests = {
        member: [path for path in _tests(files) if is_below(path, [member])] for member in _members(files)
    }
    return [
        member for member, paths in tests.items() if paths and not any(matches(globs, path) for path in paths)
    ]


def _options(option: str, values: list[str]) -> list[str]:
    return [word for value in dict.fromkeys(values) if value for word in (option, value)]


def _select(groups: Mapping[str, object], wants_all: bool) -> list[str]:
    return [name for name in groups if wants_all or name == _for_tests(groups)]


def _for_tests(groups: Mapping[str, object]) -> str:
    usual = [name for name in _FOR_TESTS if name in groups]
    with_pytest = [name for name in (*usual, *groups) if "pytest" in str(groups[name])]
    return next(iter(with_pytest or usual), "")


def _extra(files: ProjectFiles) -> str:
    return _for_tests(files.table(_PYPROJECT, "project", "optional-dependencies"))


def _setuptools_extras(files: ProjectFiles) -> Mapping[str, object]:
    """Guess from the text, since setup.py must not run here. pip only warns of an unknown extra."""
    text = "\n".join(files.text(name).partition("extras_require")[2] for name in ("setup.cfg", "setup.py"))
    return dict.fromkeys(re.findall(r"""\b([a-z](?:[\w-]*[a-z\d])?)['"]?\s*[:=](?!=)""", text))


def _requirements(files: ProjectFiles) -> list[str]:
    for_tests = [
        path for name in _FOR_TESTS for form in _REQUIREMENTS if files.has(path := form.format(name))
    ]
    return [path for path in ("requirements.txt", *for_tests[:1]) if files.has(path)]


def _tests(files: ProjectFiles) -> list[str]:
    apart = _separate_projects(files)
    return sorted(path for path in filter(_TEST_FILE.fullmatch, files.paths) if not is_below(path, apart))


def _uses_pytest(files: ProjectFiles) -> bool:
    """Return whether pytest runs the tests. It also finds those of unittest, except in Django projects."""
    settings = (
        _PYPROJECT,
        "pytest.ini",
        "setup.cfg",
        "tox.ini",
        "Pipfile",
        "hatch.toml",
        *_requirements(files),
    )
    if any("pytest" in files.text(path) for path in settings):
        return bool(_tests(files))
    return not _django_tests(files) and any("_" in PurePosixPath(path).stem for path in _tests(files))


def _django_tests(files: ProjectFiles) -> str:
    """Return the interpreter's arguments that run all tests with Django; empty if there are none such."""
    if files.has("manage.py"):
        return "manage.py test"
    tests = _tests(files)
    for folder in files.folders_with("manage.py"):
        if (
            tests
            and all(is_below(test, [folder]) for test in tests)
            and "django" in files.text(f"{folder}/manage.py")
        ):
            return shlex.join([f"{folder}/manage.py", "test", folder])
    return ""


def _lacks_pytest(files: ProjectFiles, lock: str) -> bool:
    is_declared = re.search(r"""(?m)(?:^|["'])pytest\b""", files.text(lock) or files.text(_PYPROJECT))
    return _uses_pytest(files) and not is_declared


def _check(files: ProjectFiles, python: str) -> str:
    if _uses_pytest(files):
        tests = [*filter(_TEST_FILE.fullmatch, files.paths)]
        apart = (
            folder for folder in _separate_projects(files) if any(is_below(test, [folder]) for test in tests)
        )
        return f"{python} -m pytest" + "".join(f" --ignore={shlex.quote(folder)}" for folder in apart)
    if arguments := _django_tests(files):
        return f"{python} {arguments}"
    if tests := _tests(files):
        return f"{python} -m unittest {shlex.join(tests)}"
    return ""


def _report_unittest(files: ProjectFiles, check: str) -> Reporting | None:
    if not check:
        return None
    return Reporting(f"{check} -v 2" if _django_tests(files) else f"{check} -v", PRINTED_REPORT, "")


def report_pytest(check: str) -> Reporting:
    # Otherwise one module that can't be imported hides the failures of all others.
    keep_going = "--continue-on-collection-errors"
    continuing = check if keep_going in check.split() else f"{check} {keep_going}"
    command = f"{continuing} --junitxml={REPORT_FILE}"
    recheck = command
    if hatch := re.match(r"(hatch -e .+? run) (python .*)", command):
        # Hatch expands braces in its arguments, as in a test's name. Its interpreter alone lacks `env-vars`.
        recheck = f"""printf '%s\\0' "$@" | {hatch[1]} xargs -0 {hatch[2]}"""
    return Reporting(command, REPORT_FILE, recheck, f"{PYTEST_SHARD_VARIABLE}={SHARD}/{SHARDS} {command}")
