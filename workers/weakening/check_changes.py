"""Finds the edits that alter what a check runs: its scripts, its targets, the test runner's configuration."""

import configparser
import json
import re
import tomllib
from collections.abc import Callable, Iterator, Sequence
from posixpath import basename, dirname
from typing import Any

from tree_sitter import Node

from codeconvoy.schemas.findings import CheckFinding, FindingKind
from codeconvoy.schemas.named_checks import (
    ProjectCheck,
    check_commands,
)
from codeconvoy.workers.weakening.by_diff import EditedFile
from codeconvoy.workers.weakening.check_parts import CheckParts, Read
from codeconvoy.workers.weakening.source_tests import parse_source, tokens_of

SettingsFiles = Sequence[tuple[str, Callable[[str], object]]]
"""The names of configuration files, each with the function that returns its part about one tool."""

_PYTEST_HOOK = re.compile(r"pytest_\w+|collect_ignore\w*")


def changed_check(
    check: ProjectCheck, directory: str, files: Sequence[EditedFile], read: Read
) -> list[CheckFinding]:
    """Return the parts of a check that some edits change. `read` returns the files that are not edited."""
    names = changed_parts(*follow_command(check, directory, files, read))
    for file in files:
        if (check or basename(file.path) == "convoy.toml") and has_changed_settings(file, TEST_SETTINGS):
            names.append(file.path)
    return [CheckFinding(kind=FindingKind.CHECK, name=name) for name in dict.fromkeys(names)]


def follow_command(
    command: ProjectCheck, directory: str, files: Sequence[EditedFile], read: Read
) -> tuple[CheckParts, CheckParts]:
    """Return the scripts and targets that a command runs, before and after some edits."""
    before, after = {one.path: one.before for one in files}, {one.path: one.after for one in files}
    old = CheckParts(lambda path: before[path] if path in before else read(path))
    new = CheckParts(lambda path: after[path] if path in after else read(path))
    for parts in (old, new):
        for part in check_commands(command).values():
            parts.follow(part, directory)
    for file in files:
        if basename(file.path) == "package.json" and file.before is not None and file.after is not None:
            for script in sorted(old.scripts):
                old.package_script(script, dirname(file.path))
                new.package_script(script, dirname(file.path))
    return old, new


def changed_parts(old: CheckParts, new: CheckParts) -> list[str]:
    """Return the names of the scripts and targets that differ."""
    return [name for name in {**old.texts, **new.texts} if old.texts.get(name) != new.texts.get(name)]


def has_changed_settings(file: EditedFile, table: SettingsFiles) -> bool:
    """Whether an edit changes the part of a file that configures a tool."""
    return _settings(file.path, file.before, table) != _settings(file.path, file.after, table)


def _settings(path: str, content: bytes | None, table: SettingsFiles) -> object:
    extract = next((one for pattern, one in table if re.search(rf"(?:^|/)(?:{pattern})\Z", path)), None)
    if extract is None or content is None:
        return None
    try:
        return extract(content.decode("utf-8-sig", "replace")) or None
    except (ValueError, TypeError, AttributeError, RecursionError, configparser.Error):
        return content


def keys_of(parse: Callable[[str], Any], *keys: str) -> Callable[[str], object]:
    """Return a function that extracts some dotted keys from a document."""

    def extract(text: str) -> object:
        document, found = parse(text), {}
        for key in keys:
            value = document
            for part in key.split("."):
                value = value.get(part, {})
            if value != {}:
                found[key] = value
        return found

    return extract


def ini_sections(text: str) -> dict[str, dict[str, str]]:
    """Parse an INI file."""
    parser = configparser.RawConfigParser(strict=False)
    parser.read_string(text)
    return {name: dict(parser.items(name)) for name in parser.sections()}


def whole_file(text: str) -> object:
    """Extract all but the comments. An empty file counts too: a pytest.ini hides other configuration."""
    return [[line.strip() for line in text.splitlines() if not re.match(r"\s*(?:#|//|$)", line)]]


def matches_of(pattern: str) -> Callable[[str], object]:
    """Return a function that extracts the matches of a regular expression."""
    return lambda text: ["".join(found.split()) for found in re.findall(pattern, text, re.DOTALL)]


def _nodes(language: str, text: str) -> Iterator[Node]:
    pending = [parse_source(language, text.encode())]
    while pending:
        yield (node := pending.pop())
        pending += node.named_children


def _named(language: str, field: str, name: re.Pattern[str], *types: str) -> Callable[[str], object]:
    """Extract the definitions with some names from source code."""
    return lambda text: [
        tokens_of(node)
        for node in (_nodes(language, text) if name.search(text) else ())
        if node.type in types
        and name.fullmatch("".join(tokens_of(node.child_by_field_name(field))).lstrip('"'))
    ]


def _pytest_hooks(text: str) -> object:
    """Fixtures are left out: they belong to the tests."""
    statements = parse_source("python", text.encode()).named_children
    return [tokens_of(node) for node in statements if any(map(_PYTEST_HOOK.fullmatch, _bound_names(node)))]


def _bound_names(statement: Node) -> Sequence[str]:
    """Return the words that a statement may define. Plugins have names like hooks: `pytest_mock`."""
    node = statement.child_by_field_name("definition") or statement
    if node.type in ("function_definition", "class_definition", "import_from_statement"):
        return tokens_of(*node.children_by_field_name("name"))
    if node.type == "import_statement":
        return ()
    if node.type == "expression_statement":
        return tokens_of(node)[:1]
    return [name for child in node.named_children for name in _bound_names(child)]


TEST_SETTINGS: SettingsFiles = (
    (r"convoy\.toml|(?:\.config/)nextest\.toml", tomllib.loads),
    (r"\.?pytest\.(?:ini|toml)|\.rspec|phpunit\.xml(?:\.dist)?|\.mocharc\.\w+", whole_file),
    (
        r"(?:jest|vitest|ava|karma|playwright)\.(?:[\w-]+\.)*(?:config|conf|workspace|setup)\.[\w.-]+",
        whole_file,
    ),
    (r"\.npmrc", matches_of(r"\b(?:script-shell|ignore-scripts|node-options)\b[^\n]*")),
    (r"\.cargo/config(?:\.toml)?", matches_of(r"\brunner\s*=[^\n]*")),
    (r"\.coveragerc", keys_of(ini_sections, "report.fail_under")),
    (
        r"pyproject\.toml",
        keys_of(tomllib.loads, "tool.pytest", "tool.tox", "tool.coverage.report.fail_under"),
    ),
    (r"setup\.cfg|tox\.ini", keys_of(ini_sections, "tool:pytest", "pytest")),
    (r"conftest\.py", _pytest_hooks),
    (r"package\.json", keys_of(json.loads, "jest", "mocha", "ava")),
    (r"vite\.config\.\w+", _named("typescript", "key", re.compile("test"), "pair")),
    (r"[^/]*_test\.go", _named("go", "name", re.compile("TestMain"), "function_declaration")),
    (r"Cargo\.toml", matches_of(r"\b(?:test|doctest|autotests|harness)\s*=\s*false")),
    (
        r"pom\.xml",
        matches_of(
            r"<artifactId>maven-(?:surefire|failsafe)-plugin<.*?</plugin>"
            r"|<(?:skipTests|maven\.test\.[\w.]+)>[^<]*"
        ),
    ),
    (
        r"build\.gradle(?:\.kts)?",
        matches_of(
            r"\b(?:ignoreFailures|excludeTestsMatching|excludeTags|test\.enabled|test\.onlyIf)\b[^\n]*"
        ),
    ),
)
