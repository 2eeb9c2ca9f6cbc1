"""Python: pip, uv, Poetry, tox, pytest, unittest, Django, and the linters."""

import configparser
import re
import shlex
import tomllib
from collections.abc import Mapping
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

import tomli_w

from codeconvoy.workers.ecosystems.ecosystem import (
    OPTIONS,
    RULES,
    BuildTool,
    Ecosystem,
    Evasions,
    Purpose,
    SettingsFile,
    VersionManager,
)
from codeconvoy.workers.ecosystems.mirrors import basic_login
from codeconvoy.workers.ecosystems.project import REPORT_FILE, ProjectFiles, ProjectKind, Rank, Reporting
from codeconvoy.workers.ecosystems.tool_settings import (
    ToolSettings,
    assignments,
    read_existing,
    variable_name,
)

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
_PYTHON = ("pyproject.toml", "setup.py", "setup.cfg", ".python-version")
_PIP = (*_PYTHON, "*requirements*.txt", "*constraints*.txt", "requirements/")
_NAME = r"(?:\w[\w.-]*|'\w[\w .-]*')"
_PYTHON_SOURCES = ("index-url", "extra-index-url", "find-links")
_PIP_OPTIONS = (
    *("trusted-host", "no-index", "timeout", "default-timeout", "retries", "pre", "prefer-binary"),
    *("only-binary", "no-binary", "break-system-packages", "disable-pip-version-check"),
)
_UV_OPTIONS = (
    *("index-strategy", "no-index", "allow-insecure-host", "insecure-host", "exclude-newer", "prerelease"),
    *("resolution", "python", "python-preference", "python-downloads", "http-timeout", "frozen", "locked"),
)
CONDA_RECORDS = "conda-meta"
"""Holds an environment's stored variables, and the logins of channels in its history and packages' URLs."""
_RUN = rf"(?:(?:\S*/)?(?:uv|poetry|pdm|pipenv) run{OPTIONS} )?"
_INTERPRETER = r"(?:\S*/)?python[\d.]*"
_PYTEST = rf"(?:{_INTERPRETER} -m |\S*/)?pytest"


def _first_choice(files: ProjectFiles) -> ProjectKind | None:
    return _ranked(files, _detect_tox(files) if _prefers_tox(files) else _detect_python(files))


def _second_choice(files: ProjectFiles) -> ProjectKind | None:
    return _ranked(files, _detect_python(files) if _prefers_tox(files) else _detect_tox(files))


def _ranked(files: ProjectFiles, kind: ProjectKind | None) -> ProjectKind | None:
    return kind if kind is None or _is_package(files) else replace(kind, rank=Rank.TOOLING)


def _detect_python(files: ProjectFiles) -> ProjectKind | None:
    tools = files.table(_PYPROJECT, "tool")
    if files.has("uv.lock") or ("uv" in tools and not files.has("poetry.lock")):
        return _uv(files)
    if files.has("poetry.lock") or "poetry" in tools:
        return _poetry(files)
    if files.has(_PYPROJECT, "setup.py") or _requirements(files):
        return _pip(files)
    return None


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
    return ProjectKind(
        "Python with tox", prepare, check, _report_pytest(f"{check} --") if has_report else None
    )


def _prefers_tox(files: ProjectFiles) -> bool:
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
    if _is_package(files):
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
    return ProjectKind(name, prepare, check, _report_pytest(check) if _uses_pytest(files) else None)


def _for_tests(groups: Mapping[str, object]) -> str:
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


def _report_pytest(check: str) -> Reporting:
    # Otherwise one module that can't be imported hides the failures of all others.
    command = f"{check} --continue-on-collection-errors --junitxml={REPORT_FILE}"
    return Reporting(command, REPORT_FILE, command)


def _read_pip(settings: ToolSettings) -> None:
    parser = configparser.RawConfigParser(strict=False)
    activated = settings.environment.get("VIRTUAL_ENV") or settings.environment.get("CONDA_PREFIX")
    for text in read_existing(
        *("/etc/xdg/pip/pip.conf", "/etc/pip.conf", settings.home / ".pip/pip.conf"),
        settings.locate("XDG_CONFIG_HOME", ".config") / "pip/pip.conf",
        f"{activated}/pip.conf" if activated else "",
        settings.locate("PIP_CONFIG_FILE", ""),
    ):
        parser.read_string(text)
    sections = filter(parser.has_section, ("global", "install"))
    values = {
        key.replace("_", "-"): " ".join(value.split())
        for name in sections
        for key, value in parser.items(name)
    }
    values |= settings.variables_with("PIP_")
    settings.add_certificates(values.get("cert", ""))
    settings.proxy = settings.proxy or values.get("proxy", "")
    if kept := settings.select(values, _PYTHON_SOURCES, _PIP_OPTIONS):
        settings.files[".config/pip/pip.conf"] = f"[global]\n{assignments(kept)}"


def _read_uv(settings: ToolSettings) -> None:

    def login(index: str) -> str:
        prefix = f"UV_INDEX_{variable_name(index)}_"
        user, password = (settings.environment.get(prefix + part, "") for part in ("USERNAME", "PASSWORD"))
        return basic_login(user, password) if user or password else ""

    own = settings.locate("UV_CONFIG_FILE", settings.locate("XDG_CONFIG_HOME", ".config") / "uv/uv.toml")
    kept: dict[str, Any] = {}
    for values in map(tomllib.loads, read_existing(own, "/etc/uv/uv.toml")):
        kept = settings.select(values, _PYTHON_SOURCES, _UV_OPTIONS) | kept
        if "pip" in values:
            kept.setdefault("pip", settings.select(values["pip"], _PYTHON_SOURCES, _UV_OPTIONS))
        for index in values.get("index", ()):
            options = ("name", "default", "explicit", "format")
            kept.setdefault("index", []).append(
                settings.select(index, ["url"], options, login(index.get("name", "")))
            )
    if kept:
        settings.files[".config/uv/uv.toml"] = tomli_w.dumps(kept)
    for key, value in settings.variables_with("UV_").items():
        if key in (*_PYTHON_SOURCES, "index", "default-index", "python-install-mirror"):
            indexes = (settings.add_sources(url, login(url.partition("=")[0])) for url in value.split())
            settings.variables[f"UV_{variable_name(key)}"] = " ".join(indexes)
        elif key in _UV_OPTIONS:
            settings.variables[f"UV_{variable_name(key)}"] = value


def _linter(name: str, own_file: str, *keys: str) -> tuple[SettingsFile, ...]:
    tools = f"(?:d|based)?{name}"
    return (
        SettingsFile(Purpose.LINT, tools, own_file),
        SettingsFile(Purpose.LINT, tools, r"pyproject\.toml", (f"tool.{name}", *keys)),
        SettingsFile(Purpose.LINT, tools, r"setup\.cfg|tox\.ini", (f"{name}*",)),
    )


_TYPE_CHECKERS = "d?mypy|(?:based)?pyright|ty"
_SOURCES = (".py", ".pyi")
_LITERALS = r"""#.*|("{3}|'{3})(?s:.*?)\1|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'"""
_WHOLE_ANY = (
    r"^(?!.*\bdef __(?!init_|new_|call_)).*(?:->|(?<![*\w])\w+ *:|\||^\w+ =) *"
    r"""["']?(?:(?:\w+\.)?Optional\[)?(?:\w+\.)?Any\b"""
)
"""`Any` as a whole type. It is often the true one in `dict[str, Any]`, `**options: Any` and `__getattr__`."""

PYTHON = Ecosystem(
    detectors=(_first_choice, _second_choice),
    manifests=(_PYPROJECT, "setup.py"),
    import_lists=(_PYPROJECT, "setup.py", "setup.cfg", "*requirements*.txt", "**/requirements/*.txt"),
    prepare_steps={
        r"python3 -m venv \.venv": (),
        r"\.venv/bin/pip install(?: -q| -r \S*requirements\S*\.txt| -e (?:\.|'\.\[[\w.-]+\]')"
        rf"| --group {_NAME}| '?\w[\w-]*(?:[>=]=[\d.]+)?'?)+": _PIP,
        r"\.venv/bin/tox run -e [\w.-]+ --develop --notest": (*_PIP, "tox.ini", "tox.toml"),
        rf"uv sync(?: --(?:all-packages|locked|frozen|(?:group|extra) {_NAME}))*|uv pip install pytest": (
            *_PYTHON,
            "uv.lock",
            "uv.toml",
        ),
        rf"poetry install(?: --(?:with|extras) {_NAME})*|poetry run pip install pytest": (
            *_PYTHON,
            "poetry.lock",
            "poetry.toml",
        ),
    },
    generated=(
        *("__pycache__/", ".venv/", "/venv/", "*.egg-info/", ".tox/"),
        *(".pytest_cache/", ".mypy_cache/", ".ruff_cache/"),
    ),
    downloads=(
        *(".cache/pip/http*", ".cache/uv/wheels-*", ".cache/uv/archive-*", ".cache/uv/simple-*"),
        *(".cache/pypoetry/cache", ".cache/pypoetry/artifacts", ".local/share/uv/python", ".conda/pkgs"),
    ),
    build_tools=(BuildTool("mypy", lambda paths: (path for path in paths if "/.mypy_cache/" in f"/{path}")),),
    registries=("pypi.org", "files.pythonhosted.org"),
    settings_readers={"pip.conf": _read_pip, "uv.toml": _read_uv},
    user_settings=(
        ".pip/pip.conf",
        ".config/pip/pip.conf",
        ".config/uv/uv.toml",
        "/etc/pip.conf",
        "/etc/uv/uv.toml",
    ),
    settings_variables=("PIP_CONFIG_FILE", "UV_CONFIG_FILE"),
    certificate_variables=("REQUESTS_CA_BUNDLE", "PIP_CERT"),
    offline_variables={"UV_OFFLINE": "1"},
    variables=("PYENV_ROOT", "PYENV_VERSION"),
    prefix_variables=("CONDA_PREFIX",),
    version_managers=(
        VersionManager(
            "uv", "UV_PYTHON_INSTALL_DIR", ("XDG_DATA_HOME", ".local/share"), "uv/python", ("*-*",)
        ),
    ),
    installations={
        CONDA_RECORDS: (CONDA_RECORDS, "share", "ssl", "go", "*-conda-linux-gnu"),
        "pyvenv.cfg": ("pyvenv.cfg",),
    },
    secrets=(
        *(".pypirc", "pip.conf", "versions/*/pip.conf", "versions/*/envs/*/pip.conf"),
        *(
            ".condarc",
            "condarc",
            "pkgs/urls",
            "pkgs/urls.txt",
            "versions/*/.condarc",
            "versions/*/pkgs/urls*",
        ),
        # Not a secret: this hook rewrites pyenv's read-only shims after `pip install`, and would fail.
        "pyenv.d/exec/pip-rehash.bash",
    ),
    test_selections={
        rf"{_RUN}{_PYTEST}{OPTIONS}": "FILE::TEST",
        # A second `-k` would replace the first one, or add to it.
        rf"(?!.* -k){_RUN}(?:{_PYTEST}|{_INTERPRETER} (?:-m unittest|manage\.py test))(?: .*)?": (
            "-k TEST_NAME"
        ),
    },
    failed_tests=(
        r"(?:FAILED|ERROR|SUBFAIL.*?(?= \S+::)) ([^\s:]+\.py(?:::[^\[]+?(?:\[.*?\])?)?)(?: - .*)?$",  # pytest
        r"(?:FAIL|ERROR): (\w+ \([\w.]+\))",  # unittest
    ),
    settings_files=(
        SettingsFile(Purpose.TASKS, "tox|nox", r"tox\.(?:ini|toml)|noxfile\.py"),
        SettingsFile(Purpose.TASKS, "pre-commit", r"\.pre-commit-config\.yaml"),
        SettingsFile(Purpose.TESTS, "pytest", r"\.?pytest\.(?:ini|toml)"),
        SettingsFile(Purpose.TESTS, "pytest", r"\.coveragerc", ("report.fail_under",)),
        SettingsFile(Purpose.TESTS, "pytest", r"setup\.cfg|tox\.ini", ("*pytest",)),
        SettingsFile(
            Purpose.TESTS,
            "pytest",
            r"pyproject\.toml",
            ("tool.pytest", "tool.tox", "tool.coverage.report.fail_under"),
        ),
        SettingsFile(  # its hooks, each with its indented lines; fixtures belong to the tests
            Purpose.TESTS,
            "pytest",
            r"conftest\.py",
            pattern=r"(?:(?:\bdef |\bas |^from .* import .*|^)pytest_\w+|\bcollect_ignore)"
            r".*(?:\n+[ \t)\]].*)*",
        ),
        *_linter("mypy", r"\.?mypy\.ini"),
        SettingsFile(Purpose.LINT, "d?mypy", r"[^/]*\.pyi", hides=".py"),
        *_linter("pyright", r"pyrightconfig\.json", "tool.basedpyright"),
        *_linter("ty", r"ty\.toml"),
        *_linter("ruff", r"\.?ruff\.toml", "project.requires-python"),
        SettingsFile(Purpose.SEARCH, "ruff", r"\.(?:git)?ignore"),
        *_linter("flake8", r"\.flake8"),
        *_linter("pylint", r"\.?pylintrc(?:\.toml)?"),
        *_linter("bandit", r"\.bandit"),
    ),
    suppressions=(
        r"#\s*((?:type|pyright|ty|pyrefly|ruff):\s*(?:file-)?ignore)\b(?:\[([^\]]*)\])?",
        r"#\s*((?:(?:ruff|flake8):\s*)?noqa)\b(?::\s*([A-Z]+\d+(?:[\s,]+[A-Z]+\d+)*))?",
        r"#\s*(ruff:\s*disable)\[([^\]]*)\]",
        r"#\s*(mypy:|pyright:(?!\s*ignore))\s*(?!strict\s*$)(\S.*)",
        rf"#\s*(pylint:\s*(?:disable[\w-]*|skip-file))(?:[= ]\s*({RULES}))?",
        r"#\s*((?:fmt|isort):\s*(?:off|skip\w*))()",
        r"#\s*(nosec|pragma:\s*no cover|pyre-(?:ignore|fixme))\b()",
        r"(@(?:typing\.)?no_type_check)\b()",
    ),
    evasions=(
        Evasions(f"{_TYPE_CHECKERS}|ruff|flake8", _SOURCES, {"Any": _WHOLE_ANY}, _LITERALS),
        Evasions(
            _TYPE_CHECKERS,
            _SOURCES,
            {
                "cast": r"(?<![\w.])(?<!def )(?:(?:t|tp|typing\w*)\.)?cast\(",
                "not TYPE_CHECKING": r"^if not (?:\w+\.)?TYPE_CHECKING\b",
            },
            _LITERALS,
        ),
        Evasions(
            "pytest",
            _SOURCES,
            {"ignored warning": r"""(?:filterwarnings|simplefilter)\(["']ignore"""},
            _LITERALS,
        ),
    ),
)
