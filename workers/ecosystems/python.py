"""Describes the tools of Python projects: their commands, files, caches and output.

The tools are pip, uv, Poetry, PDM, Hatch, Pipenv, tox, pytest, unittest, Django, and the linters.
"""

import configparser
import re
from os.path import exists, isabs
from typing import Any

import tomli_w

from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.ecosystems.ecosystem import (
    OPTIONS,
    RULES,
    BuildTool,
    Ecosystem,
    Evasions,
    PackageRegistry,
    Purpose,
    SettingsFile,
    VersionManager,
)
from codeconvoy.workers.ecosystems.mirrors import basic_login
from codeconvoy.workers.ecosystems.project import Reporting
from codeconvoy.workers.ecosystems.python_projects import first_choice, report_pytest, second_choice
from codeconvoy.workers.ecosystems.setting_rules import SettingRules
from codeconvoy.workers.ecosystems.tool_settings import (
    ASSIGNMENT,
    ToolSettings,
    assignments,
    read_existing,
    variable_name,
)

_PYPROJECT = "pyproject.toml"
_PYTHON = ("pyproject.toml", "setup.py", "setup.cfg", ".python-version")
_PIP = (*_PYTHON, "*requirements*.txt", "*constraints*.txt", "requirements/")
_NAME = r"(?:\w[\w.-]*|'\w[\w .-]*')"
_PIP_RULES = SettingRules(
    prefix="PIP_",
    sources=r"(?:extra-)?index-url|find-links|(?:build-)?constraint|requirement",
    texts=r"trusted-host|(?:only|no)-binary|only-final|all-releases|uploaded-prior-to|use-(?:feature|deprecated)",
    left_out=r"config-file|user|target|root|prefix|src|log|log-file|python|keyring-provider|index|build-tracker",
)
_UV_RULES = SettingRules(
    prefix="UV_",
    sources=r"(?:pip-)?(?:(?:extra-)?index-url|find-links)|(?:default-)?index|(?:build-)?constraint|override"
    r"|exclude|.*-install-mirror|python-downloads-json-url|astral-mirror-url|(?:audit-)?malware-check-url",
    texts=r"(?:pip-|index-)?(?:.*-(?:package|dependencies)|(?:only|no)-binary|exclude-newer|(?:allow-)?insecure-host"
    r"|index-(?:strategy|name)|prerelease|python(?:-platform)?|torch-backend)|required-version"
    r"|preview-features|no-group|audit-ignore.*",
    left_out=r"(?:pip-)?(?:link-mode|keyring-provider|target|prefix)|(?:config|env)-file|project(?:-environment)?"
    r"|publish-.*|(?:index-)?publish-url|check-url|cache-keys|internal-.*|run-.*|index-authenticate"
    r"|native-tls|system-certs|extra-build-variables|index-cache-control-.*",
)
CONDA_RECORDS = "conda-meta"
"""Holds an environment's stored variables, and the logins of channels in its history and packages' URLs."""
_RUN = rf"(?:(?:\S*/)?(?:uv|poetry|pdm|pipenv|hatch -e \S+) run{OPTIONS} )?"
_INTERPRETER = r"(?:\S*/)?python[\d.]*"
_PYTEST = rf"(?:{_INTERPRETER} -m |\S*/)?pytest"
_PIP_ARGUMENT = (
    r"-[qU]+|--(?:quiet|upgrade|no-deps|no-cache-dir|require-hashes|prefer-binary|disable-pip-version-check)"
    r"|(?:-p|--python) [\w./-]+|-[rc] \S*(?:requirements|constraints)\S*\.txt"
    r"""|-e (?:\.|['"]?\.\[[\w.,-]+\]['"]?)"""
    rf"""|--group {_NAME}|\w[\w.=,-]*|'\w[^'/]*'|"\w[^"/$`]*["]"""
)
"""Matches the arguments of `pip install` that neither build the project nor name an unknown file."""
_PIP_FILE = ".config/pip/pip.conf"
_UV_INDEXES = ("index", "default-index", "index-url", "extra-index-url", "no-index")


def _read_pip(settings: ToolSettings) -> None:
    parser = configparser.RawConfigParser(strict=False)
    activated = settings.environment.get("VIRTUAL_ENV") or settings.environment.get("CONDA_PREFIX")
    environment_config = f"{activated}/pip.conf" if activated else ""
    for text in read_existing(
        *(f"{folder}/pip/pip.conf" for folder in _system_folders(settings)),
        *("/etc/pip.conf", settings.home / ".pip/pip.conf"),
        settings.locate("XDG_CONFIG_HOME", ".config") / "pip/pip.conf",
        environment_config,
        settings.locate("PIP_CONFIG_FILE", ""),
    ):
        parser.read_string(text)
    sections = {
        name: {key.replace("_", "-"): " ".join(value.split()) for key, value in parser.items(name)}
        for name in parser.sections()
    }
    values = sections.pop("global", {}) | sections.pop("install", {}) | settings.variables_with("PIP_")
    settings.add_certificates(values.get("cert", ""))
    settings.proxy = settings.proxy or values.get("proxy", "")
    # The last section is the one that counts for `_inherit_from_pip`.
    kept = {name: settings.carry(own, _PIP_RULES) for name, own in (sections | {"global": values}).items()}
    if text := "".join(f"[{name}]\n{assignments(own)}" for name, own in kept.items() if own):
        settings.files[_PIP_FILE] = text
    settings.carry_variables(_PIP_RULES)


def _system_folders(settings: ToolSettings) -> list[str]:
    return (settings.environment.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")


def _read_uv(settings: ToolSettings) -> None:
    own = settings.locate("UV_CONFIG_FILE", settings.locate("XDG_CONFIG_HOME", ".config") / "uv/uv.toml")
    system = read_existing(
        *(f"{folder}/uv/uv.toml" for folder in _system_folders(settings)), "/etc/uv/uv.toml"
    )
    values = _merge(*(parse_document(next(texts, ""), "toml") for texts in (read_existing(own), system)))
    names = {index.get("url"): index.get("name", "") for index in values.get("index", ())}

    def find_login(source: str) -> str:
        """Return the login for the URL of a named index, or for `NAME=URL` in a variable."""
        prefix = f"UV_INDEX_{variable_name(names.get(source) or source.partition('=')[0])}_"
        user, password = (settings.environment.get(prefix + part, "") for part in ("USERNAME", "PASSWORD"))
        if user or password:
            return basic_login(user, password)
        return ""

    settings.proxy = settings.proxy or values.get("https-proxy", "")
    kept = settings.carry(values, _UV_RULES, find_login)
    settings.carry_variables(_UV_RULES, find_login)
    _inherit_from_pip(kept, settings)
    if kept:
        settings.files[".config/uv/uv.toml"] = tomli_w.dumps(kept)


def _merge(own: Any, system: Any) -> Any:
    """Merge two settings as uv does: lists are joined, and of two other values the user's own counts."""
    if isinstance(own, dict) and isinstance(system, dict):
        return system | {key: _merge(value, system.get(key)) for key, value in own.items()}
    return own + system if isinstance(own, list) and isinstance(system, list) else own


def _inherit_from_pip(uv: dict[str, Any], settings: ToolSettings) -> None:
    """Give `uv pip` the settings of pip that uv has none of. `convoy init` writes `uv pip` in place of pip.

    uv ignores pip's settings, and would ask PyPI for private packages. `uv sync` does not read this table, so
    no lock file changes.
    """
    pip = dict(ASSIGNMENT.findall(settings.files.get(_PIP_FILE, "")))
    configured = {*uv, *uv.get("pip", ()), *settings.variables_with("UV_")}
    is_on = configparser.RawConfigParser.BOOLEAN_STATES
    inherited: dict[str, Any] = {
        "exclude-newer": pip.get("uploaded-prior-to"),
        **{key: is_on.get(pip.get(key, "").lower()) for key in ("require-hashes", "no-deps")},
        **{key: pip.get(key, "").replace(",", " ").split() for key in ("only-binary", "no-binary")},
    }
    if configured.isdisjoint(_UV_INDEXES):
        links = pip.get("find-links", "").split()
        inherited |= {
            "index-url": pip.get("index-url"),
            "extra-index-url": pip.get("extra-index-url", "").split(),
            # pip skips a missing folder, whereas uv fails.
            "find-links": [link for link in links if "://" in link or (isabs(link) and exists(link))],
            "no-index": is_on.get(pip.get("no-index", "").lower()),
            "prerelease": "allow" if is_on.get(pip.get("pre", "").lower()) else None,
        }
        if hosts := pip.get("trusted-host", "").split():
            uv.setdefault("allow-insecure-host", hosts)
    if pip.get("only-final"):  # uv has no such list of packages
        inherited["prerelease"] = "disallow"
    if added := {key: value for key, value in inherited.items() if value and key not in configured}:
        uv["pip"] = added | uv.get("pip", {})
    for key in {"constraint", "build-constraint"} & pip.keys():  # uv.toml has no key for these files
        settings.variables.setdefault(f"UV_{variable_name(key)}", pip[key])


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
"""Matches `Any` as a whole type, but not in `dict[str, Any]`, `**options: Any` or `__getattr__`.

In those places it is often the correct type.
"""


def report_plain_pytest(check: str) -> Reporting | None:
    """Return the variant with a test report of a check that only calls pytest, and asks for no report."""
    is_plain = re.fullmatch(rf"{_RUN}{_PYTEST}(?: (?!--junit|--(?: |$))[\w./:=,+-]+)*", check.strip())
    return report_pytest(check.strip()) if is_plain else None


PYTHON = Ecosystem(
    programs=("python3", "uv", "poetry", "pdm", "hatch", "ruff"),
    missing_tools=(
        ("Python", r"requires a different Python: (?P<found>\S+) not in '(?P<needed>[^']+)'"),
        # pip lists the ignored releases after any failure, so the wanted one must be among them.
        (
            "Python",
            r"different python version:.*? (\d\S*?)(?:\.0)* Requires-Python (?P<needed>[^;\n]+)"
            r".*\n.*satisfies the requirement \S+[=>~]=\1(?:\.0)*[ ,]",
        ),
        ("Python", r"Python version \((?P<found>\S+)\) does not satisfy\s+Python(?P<needed>\S+)"),
        ("Python", r"Because \S+ requires Python (?P<needed>\S+(?: [<!]\S+)*) and"),
        ("Python", r"No interpreter found for Python (?P<needed>.+?) in "),
        ("Python", r"Python version \((?P<found>\S+)\) is not allowed by the project \((?P<needed>.+)\)"),
        ("Python", r"pyenv: version `(?P<needed>\S+)' is not installed"),
        ("uv", r"Required uv version `(?P<needed>.+?)` does not match the running version `(?P<found>.+?)`"),
        ("", r"Error: (?P<tool>\w+) executable not found"),
        ("", r"Cannot find command '(?P<tool>\w+)'"),
        ("", r"error: command '(?P<tool>\S+)' failed: No such file"),
        ("git", r"Git executable not found"),
        ("Rust", r"can't find Rust compiler|Cargo, the Rust package manager, is not installed"),
        ("Python's C headers", r"fatal error: Python\.h: No such file"),
        ("pkg-config", r"pkg-config: (?:command )?not found(?s:.*)Can not find valid pkg-config name"),
    ),
    detectors=(first_choice, second_choice),
    shared_locks={_PYPROJECT: ("uv.lock", "poetry.lock", "pdm.lock", "pixi.lock")},
    manifests=(_PYPROJECT, "setup.py"),
    further_manifests=("requirements.txt", "Pipfile", "manage.py", "tox.ini"),
    unsupported_manifests=(r"environment\.ya?ml|pixi\.toml",),
    missing_packages=(
        r"No module named '([\w.]+)'",
        r"(fixture '\w+') not found",
        r"(unrecognized arguments: .*|Unknown config option: .*|Missing required plugins: .*)",
        r"(async def functions) are not natively supported",
    ),
    import_lists=(
        *(_PYPROJECT, "setup.py", "setup.cfg", "*requirements*.txt", "**/requirements/*.txt"),
        *("Pipfile", "hatch.toml", "pixi.toml", "environment.y*ml"),
    ),
    prepare_steps={
        rf"(?:{_INTERPRETER} -m venv|uv venv|virtualenv)(?: [\w./=-]+)*": (".python-version",),
        r"\. [\w./-]+/bin/activate": (),
        rf"(?:[\w./-]+/|uv |{_RUN}{_INTERPRETER} -m )?pip3? install(?: (?:{_PIP_ARGUMENT}))+": (
            *_PIP,
            "uv.toml",
        ),
        rf"{_RUN}{_INTERPRETER} -m ensurepip": (),
        rf"pdm install(?: -G (?::all|{_NAME}))*": (*_PYTHON, "pdm.lock", "pdm.toml"),
        rf"hatch env create {_NAME}": (*_PYTHON, "hatch.toml"),
        r"pipenv (?:sync|install --skip-lock) --dev": (*_PYTHON, "Pipfile", "Pipfile.lock"),
        r"\.venv/bin/tox run -e [\w.-]+ --develop --notest": (*_PIP, "tox.ini", "tox.toml"),
        rf"uv sync(?: --(?:all-\w+|locked|frozen|(?:group|extra) {_NAME}))*": (
            *_PYTHON,
            "uv.lock",
            "uv.toml",
        ),
        rf"poetry install(?: --all-extras| --(?:with|extras) {_NAME})*|poetry run pip install pytest": (
            *_PYTHON,
            "poetry.lock",
            "poetry.toml",
        ),
    },
    generated=(".venv/", "/venv/", "*.egg-info/", ".tox/", ".pdm-python", ".pdm-build/"),
    run_caches=("__pycache__/", ".pytest_cache/", ".mypy_cache/", ".ruff_cache/"),
    build_output=dict.fromkeys(
        ("setup.py", "pyproject.toml"),
        ("build/lib/*/", "build/lib/*.py", "build/lib.*/", "build/temp.*/", "build/bdist.*/"),
    ),
    downloads=(
        *(".cache/pip/http*", ".cache/uv/wheels-*", ".cache/uv/archive-*", ".cache/uv/simple-*"),
        *(".cache/pypoetry/cache", ".cache/pypoetry/artifacts", ".local/share/uv/python", ".conda/pkgs"),
        *(".cache/pdm/http", ".cache/pipenv/http*"),
    ),
    build_tools=(BuildTool("mypy", lambda paths: (path for path in paths if "/.mypy_cache/" in f"/{path}")),),
    registries=(
        PackageRegistry(
            r"pyproject\.toml|requirements.*\.txt|Pipfile|tox\.ini|environment\.ya?ml|.*\.(?:py|ipynb)",
            ("pypi.org", "files.pythonhosted.org"),
        ),
    ),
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
    container_variables=(r"(?:PIP|UV)_\w+",),
    host_variables=(r"UV_\w+_DIR",),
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
    test_name_options={rf"(?!.* -k){_RUN}{_INTERPRETER} (?:-m unittest|\S*manage\.py test)(?: .*)?": "-k"},
    test_selections={
        rf"{_RUN}{_PYTEST}{OPTIONS}": "FILE::TEST",
        # A second `-k` would replace the first one, or add to it.
        rf"(?!.* -k){_RUN}(?:{_PYTEST}|{_INTERPRETER} (?:-m unittest|manage\.py test))(?: .*)?": (
            "-k TEST_NAME"
        ),
    },
    failure_headings=(
        r"_+ (?:ERROR (?:collecting|at \w+ of) )?(?!_ |coverage: )(\S.*) _+$",  # pytest
        r"(?:FAIL|ERROR): (\w+ \([\w.]+\))",  # unittest
    ),
    failure_ends=(r"={3,}(?: |$)|-+ generated xml file|Ran \d+ tests? in |_+ coverage: ",),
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
