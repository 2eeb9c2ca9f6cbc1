"""Finds the edits that alter what a finder looks for: its scripts, and the configuration of its tools."""

import json
import posixpath
import re
import tomllib
from collections.abc import Mapping, Sequence

from codeconvoy.workers.weakening.by_diff import EditedFile
from codeconvoy.workers.weakening.check_changes import (
    TEST_SETTINGS,
    SettingsFiles,
    changed_parts,
    follow_command,
    has_changed_settings,
    ini_sections,
    keys_of,
    matches_of,
    whole_file,
)
from codeconvoy.workers.weakening.check_parts import Read

_CONFIGURATION_OPTION = re.compile(
    r"(?:\s(?:-[cpf]|--(?:config(?:-file)?|project|rcfile|ignore-path|exclude-from))[ =]+|\s@|\$\(cat +)"
    r"""["']?([^\s"';&|)]+)"""
)
_CONFIGURATION_FOLDER = re.compile(r"""(?:\s--(?:config|rulesdir)[ =]+|\bgo run +)["']?([^\s"';&|)]+)""")
_ENTERED_FOLDER = re.compile(r"""\bcd +["']?([^\s"';&|)]+)""")
_SHARED_FILES = ("pyproject.toml", "setup.cfg", "tox.ini", "package.json")
"""Only a part of these files configures a tool."""
_IGNORE_FILES = (r"\.(?:git|rg|fd)?ignore", whole_file)


def _python_tool(name: str, own_files: str, *keys: str) -> SettingsFiles:
    return (
        (own_files, whole_file),
        (r"pyproject\.toml", keys_of(tomllib.loads, f"tool.{name}", *keys)),
        (r"setup\.cfg|tox\.ini", lambda text: {k: v for k, v in ini_sections(text).items() if name in k}),
    )


_TOOLS: Mapping[str, SettingsFiles] = {
    "d?mypy": _python_tool("mypy", r"\.?mypy\.ini"),
    "(?:based)?pyright": _python_tool("pyright", r"pyrightconfig\.json", "tool.basedpyright"),
    "ty": _python_tool("ty", r"ty\.toml"),
    "ruff": (*_python_tool("ruff", r"\.?ruff\.toml", "project.requires-python"), _IGNORE_FILES),
    "flake8": _python_tool("flake8", r"\.flake8"),
    "pylint": _python_tool("pylint", r"\.?pylintrc(?:\.toml)?"),
    "bandit": _python_tool("bandit", r"\.bandit"),
    "pre-commit": ((r"\.pre-commit-config\.yaml", whole_file),),
    "tsc|tsgo": ((r"[tj]sconfig[\w.-]*\.json", whole_file),),
    "eslint": (
        (r"eslint\.config\.\w+|\.eslintrc(?:\.\w+)?|\.eslintignore|eslint-suppressions\.json", whole_file),
        (r"package\.json", keys_of(json.loads, "eslintConfig", "eslintIgnore")),
    ),
    "biome|oxlint|prettier|stylelint": (
        (r"biome\.jsonc?|\.(?:oxlint|prettier|stylelint)(?:rc[\w.]*|ignore)", whole_file),
        (r"(?:prettier|stylelint)\.config\.\w+", whole_file),
    ),
    "cargo": (
        (r"\.?clippy\.toml|\.cargo/config(?:\.toml)?|rust-toolchain(?:\.toml)?", whole_file),
        (r"Cargo\.toml", keys_of(tomllib.loads, "lints", "workspace.lints", "workspace.exclude")),
    ),
    "go|golangci-lint|staticcheck": ((r"\.golangci\.\w+|staticcheck\.conf", whole_file),),
    "rubocop|shellcheck|semgrep": (
        (r"\.rubocop\w*\.yml|\.shellcheckrc|\.semgrep\w*(?:\.ya?ml)?", whole_file),
    ),
    "rg|ag|fd|ast-grep": (_IGNORE_FILES,),
    "grep": ((r"\.gitattributes", matches_of(r"[^\n]*(?:\bbinary|-diff)\b")),),
    "pytest|jest|vitest|mocha": TEST_SETTINGS,
}
"""The files that configure each tool, by the tool's name on a command line."""


def changed_finder(finder: str, directory: str, files: Sequence[EditedFile], read: Read) -> list[str]:
    """Return the parts of a finder that some edits change. `read` returns the files that are not edited."""
    old, new = follow_command(finder, directory, files, read)
    text = "\n".join((finder, *old.texts.values()))
    tools = [name for name in _TOOLS if re.search(rf"(?<![\w.])(?:{name})(?![\w.])", text)]
    if not tools or "pre-commit" in tools:  # it may run any of them
        tools = list(_TOOLS)
    starts = [posixpath.join(directory, one) for one in ("", *_ENTERED_FOLDER.findall(text))]

    def paths(option: re.Pattern[str]) -> set[str]:
        return {
            posixpath.normpath(posixpath.join(start, one)) for start in starts for one in option.findall(text)
        }

    named = paths(_CONFIGURATION_OPTION)
    # The folder in which a finder runs holds the code to correct, whatever else it holds.
    folders = tuple(f"{one}/" for one in paths(_CONFIGURATION_FOLDER) - {*map(posixpath.normpath, starts)})
    return [
        *changed_parts(old, new),
        *(
            file.path
            for file in files
            if file.path not in old.texts
            and (
                (file.path in named and posixpath.basename(file.path) not in _SHARED_FILES)
                or file.path.startswith(folders)
                or any(has_changed_settings(file, _TOOLS[name]) for name in tools)
                or ("d?mypy" in tools and _is_shadowing_stub(file, read))
            )
        ),
    ]


def _is_shadowing_stub(file: EditedFile, read: Read) -> bool:
    """mypy skips a module that has a stub beside it."""
    return file.path.endswith(".pyi") and file.before is None and read(file.path[:-1]) is not None
