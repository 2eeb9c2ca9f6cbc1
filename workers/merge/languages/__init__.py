"""Detects a file's language, and loads the `table.Syntax` that describes the language's tree-sitter nodes.

The structural merge uses a `Syntax` to find imports, definitions and lists. The validation of a merged file
uses it to find the names that the file defines.

To add a language, write its `Syntax`, list its files here, and add its grammar to the dependencies.
Each `Syntax` and grammar is imported on demand, because git starts `convoy merge` once for each file.
"""

from importlib import import_module
from pathlib import PurePosixPath
from typing import cast

lazy from codeconvoy.workers.merge.languages.table import Syntax

_LANGUAGES = {
    "c": ("c", ".c"),
    "cpp": ("c", ".h .cc .cpp .cxx .c++ .hh .hpp .hxx .h++"),  # this grammar also reads the headers of C
    "csharp": ("csharp", ".cs"),
    "go": ("go", ".go"),
    "java": ("java", ".java"),
    "json": ("data", ".json .jsonc .json5 .ipynb .webmanifest"),
    "kotlin": ("kotlin", ".kt .kts"),
    "php": ("php", ".php"),
    "python": ("python", ".py .pyi .pyw"),
    "ruby": ("ruby", ".rb .rake .gemspec .podspec gemfile rakefile podfile fastfile config.ru"),
    "rust": ("rust", ".rs"),
    "swift": ("swift", ".swift"),
    "toml": ("data", ".toml"),
    "tsx": ("typescript", ".tsx .js .jsx .mjs .cjs"),
    "typescript": ("typescript", ".ts .mts .cts"),
    "yaml": ("data", ".yaml .yml"),
}
"""For each language, the module of its table, and the suffixes or names of its files."""
_FILES = {file: language for language, (_, files) in _LANGUAGES.items() for file in files.split()}


def detect_language(path: str) -> str:
    """Return a file's language by its name or suffix, such as `python`; empty if it is not supported."""
    file = PurePosixPath(path.lower())
    if file.name.endswith(".blade.php"):  # a template, which is one piece of text to PHP's grammar
        return ""
    return _FILES.get(file.name) or _FILES.get(file.suffix, "")


def is_data(language: str) -> bool:
    return _LANGUAGES[language][0] == "data"


def load_syntax(language: str) -> Syntax:
    module, _ = _LANGUAGES[language]
    return cast("Syntax", getattr(import_module(f"{__name__}.{module}"), language.upper()))
