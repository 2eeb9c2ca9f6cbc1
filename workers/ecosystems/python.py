"""Python: pip, uv, Poetry, tox, pytest, unittest, Django, and the linters."""

from codeconvoy.workers.ecosystems.ecosystem import RULES, Ecosystem, Purpose, SettingsFile


def _linter(name: str, own_file: str, *keys: str) -> tuple[SettingsFile, ...]:
    tools = f"(?:d|based)?{name}"
    return (
        SettingsFile(Purpose.LINT, tools, own_file),
        SettingsFile(Purpose.LINT, tools, r"pyproject\.toml", (f"tool.{name}", *keys)),
        SettingsFile(Purpose.LINT, tools, r"setup\.cfg|tox\.ini", (f"{name}*",)),
    )


PYTHON = Ecosystem(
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
)
