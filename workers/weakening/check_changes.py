"""Finds the edits that alter a check or a finder: of the files that its command runs, and of tools' settings.

No script is interpreted. So any edit of a Makefile or of the scripts of a `package.json` is named, except for
a new target or script that nothing calls.
"""

import configparser
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from fnmatch import fnmatchcase
from functools import partial
from posixpath import basename, dirname

from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.parts.named_checks import ProjectCheck, check_commands
from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.ecosystem import Purpose, SettingsFile
from codeconvoy.workers.weakening.by_diff import EditedFile
from codeconvoy.workers.weakening.check_steps import (
    as_commands,
    find_words,
    is_called,
    only_adds_scripts,
    read_rules,
    read_scripts,
)
from codeconvoy.workers.weakening.source_tests import read_tests

type Read = Callable[[str], bytes | None]
"""Returns the content of a file by its path from the top of the repository; None if there is none."""

_SETTINGS_FILES = gather(lambda ecosystem: ecosystem.settings_files)
_OWN_SETTINGS = SettingsFile(Purpose.TESTS, "convoy", r"convoy\.toml")
_WORD = r"""["']?([\w./@+-]+)"""
_SCRIPT = re.compile(
    r"""(?m)(?:(?:^|[;&|(]|-c ["']|\b(?:exec|env|run|timeout \w+) )\s*(?:\w+=\S* +)*(?=[\w.-]*/)"""
    r"|(?<![\w.-])(?:(?:ba|da|z)?sh|source|\.|python[\d.]*|node|tsx|ts-node|ruby|perl|php) +"
    rf"(?:-(?!m )\S+ +|pipefail +)*)(?![\"']?-){_WORD}"
)
"""A path in the place of a program, or after an interpreter. Other arguments are the code under test."""
_RUNNER_NAME = re.compile(r"(?i)(?<![a-z])(?:(?:run)?tests?|checks?|lint|verify|ci)(?![a-z])")
"""Marks the path of a script that runs tests. Any other program that a step starts may be under test."""
_PLAIN_MAKE = re.compile(r"(?m)\bg?make(?: +-j? ?\d*)* *(?:$|[;&|)])")
_STEP_FILES = ("package.json", "Makefile")
_MODULE = re.compile(r" -m +([\w.]+)")
_CONFIGURATION = re.compile(
    r"(?:\s(?:--(?:config(?:-file)?|rulesdir|rcfile|ignore-path|exclude-from|suppressions-list)[ =]+|@)"
    r"|\$\(cat +|\bgo run +|\bgrep(?: -\w+)* -f +"
    r"|\s(?:-[cp]|--project)[ =]+(?=\S+\.(?:toml|ini|cfg|json|ya?ml|[cm]?[jt]s)\b))" + _WORD
)
_ENTERED_FOLDER = re.compile(rf"\b(?:cd|pushd) +{_WORD}")
_MANIFESTS = gather(lambda ecosystem: (*ecosystem.manifests, *ecosystem.further_manifests))
_BEFORE_STATEMENT = re.compile(r"(?<!\\)\n(?!\t| *(?:ifn?(?:eq|def)|else|endif)\b)")
"""Splits a Makefile. A rule keeps its recipe, which conditions may interrupt."""
_PLAIN_RULE = re.compile(r"(\w[\w-]*) *:(?:[\w ./-]|\$\(\w+\))*(?:[#;].*)?(?:\n\t.*)*")
_PHONY = re.compile(r"(?m)\n?^\.PHONY *:((?:[\w \t./-]|\\\n)*)$(?!\n\t|\n *if)")


def changed_check(
    check: ProjectCheck, directory: str, files: Sequence[EditedFile], read: Read, paths: Collection[str] = ()
) -> list[CheckFinding]:
    """Return a finding for each edited file that defines the check, such as its script or a tool's settings.

    `read` and `paths` give the files from before the edits.
    """
    command = "\n".join(check_commands(check).values())
    purposes = {Purpose.TESTS, Purpose.TASKS} if _is_indirect(command) else {Purpose.TESTS}
    rows = [row for row in _named_by(command) if row.purpose is not Purpose.SEARCH]
    rows += [row for row in _SETTINGS_FILES if check and row.purpose in purposes]
    files = _join_moves(command, directory, files, read, paths)
    changed = _changed_files(command, directory, files, [_OWN_SETTINGS, *rows], read)
    return [CheckFinding(kind=FindingKind.CHECK, name=path) for path in changed]


def changed_finder(finder: str, directory: str, files: Sequence[EditedFile], read: Read) -> list[str]:
    """Return the edited files that define a campaign's finder, such as its script or its linter's settings.

    If the finder's command names no known tool, the settings of every tool count.
    """
    rows = _SETTINGS_FILES if _may_run_any_tool(finder) else _named_by(finder)
    return _changed_files(finder, directory, files, rows, read)


def may_run(command: str, tools: str) -> bool:
    """Return whether a command may start a tool whose name matches a regular expression."""
    return _names(command, tools) or _may_run_any_tool(command)


def _may_run_any_tool(command: str) -> bool:
    return _is_indirect(command) or not _named_by(command)


def _names(command: str, tools: str) -> bool:
    return re.search(rf"(?<![\w.])(?:{tools})(?![\w./])", command) is not None


def _named_by(command: str) -> list[SettingsFile]:
    return [row for row in _SETTINGS_FILES if _names(command, row.tools)]


def _is_indirect(command: str) -> bool:
    """Return whether a command starts a task runner or a script, and so tools that it does not name."""
    scripts = (path for path in _SCRIPT.findall(command) if not re.search(r"\.?bin/[\w.-]+$", path))
    return any(scripts) or any(row.purpose is Purpose.TASKS for row in _named_by(command))


def _join_moves(
    command: str, directory: str, files: Sequence[EditedFile], read: Read, paths: Collection[str]
) -> list[EditedFile]:
    """Treat a package's files as edited at their new place, if all have moved and it is still listed."""
    edits = {file.path: file for file in files}
    top = [posixpath.join(directory, name) for name in _MANIFESTS]
    deleted = {file.path for file in files if file.after is None}
    manifests = [path for path in edits if basename(path) in _MANIFESTS and path not in top]
    arrived = [dirname(path) for path in manifests if edits[path].before is None]
    for old in sorted(set(map(dirname, deleted.intersection(manifests)))):
        new = max(arrived, key=lambda folder: basename(folder) == basename(old), default="")
        moves = {path: new + path.removeprefix(old) for path in paths if path.startswith(f"{old}/")}
        is_whole = moves.keys() <= deleted and edits.keys() >= {*moves, *moves.values()}
        was_listed = _is_listed(old, directory, command, map(read, top))
        edited_top = (edits[path].after if path in edits else read(path) for path in top)
        if is_whole and (not was_listed or _is_listed(new, directory, command, edited_top)):
            edits |= {to: edits[to]._replace(before=edits.pop(path).before) for path, to in moves.items()}
    return list(edits.values())


def _is_listed(folder: str, directory: str, command: str, manifests: Iterable[bytes | None]) -> bool:
    """Return whether a word such as `packages/*` names a folder, or one above it."""
    text = b" ".join(filter(None, manifests)).decode(errors="replace")
    words = re.findall(r"\w[\w.*-]*(?:/[\w.*-]+)*", f"{command} {text}")
    return any(fnmatchcase(f"{folder}/", posixpath.join(directory, word, "*")) for word in words)


def _only_adds_targets(command: str, path: str, before: bytes | None, after: bytes | None) -> bool:
    """Return whether a Makefile has only got rules that nothing asks for. An included file might."""
    old, new = (b"\n".join(_without_comments(text) or ()).decode("latin-1") for text in (before, after))
    if re.search(r"(?m)^ *[-s]?include (?!\.env$)|RECIPEPREFIX", old):
        return False
    without_recipes = re.sub(r"(?<!\\)\n\t(?:\\\n|.)*", "", old)
    used = re.findall(r"[\w*.-]+", f"{command} {path} {without_recipes}".replace("%", "*"))
    earlier, later = (_BEFORE_STATEMENT.split(_PHONY.sub("", text).strip()) for text in (old, new))
    rules = [rule for rule in map(_PLAIN_RULE.fullmatch, later) if rule]
    added = [rule[0] for rule in rules if not any(fnmatchcase(rule[1], word) for word in used)]
    if not added or added[0] == rules[0][0]:  # the first rule is the default target
        return False
    old_phony, new_phony = (set(" ".join(_PHONY.findall(text)).split()) for text in (old, new))
    return old_phony <= new_phony and earlier == [statement for statement in later if statement not in added]


def _follow_steps(command: str, directory: str, read: Read) -> tuple[str, set[str]]:
    """Return a command with all steps that it may start, and the paths of the test scripts among them.

    For `npm test`, these are the scripts `pretest` and `test`. If one has the word `unit`, that script is a
    step too. If one starts `./ci/test.sh`, so is the content of that file.
    """
    steps = dict[tuple[str, str], str]()
    runners = set[str]()
    while True:
        text = "\n".join((command, *steps.values()))
        words = find_words(text)
        found = dict[tuple[str, str], str]()
        for folder in _resolve(["."], text, directory):
            manifest, makefile = (posixpath.normpath(f"{folder}/{name}") for name in _STEP_FILES)
            rules = read_rules(read(makefile)) if _names(text, "g?make") else {}
            if _PLAIN_MAKE.search(text):
                words.update(list(rules)[:1])
            scripts = read_scripts(read(manifest)) if _names(text, "p?npm|yarn|bun") else {}
            found |= {(makefile, name): recipe for name, recipe in rules.items() if name in words}
            found |= {(manifest, name): line for name, line in scripts.items() if is_called(name, words)}
        runners |= _resolve(list(filter(_RUNNER_NAME.search, _SCRIPT.findall(text))), text, directory)
        found |= {(path, ""): as_commands(read(path)) for path in runners if path.endswith(".sh")}
        if found.keys() <= steps.keys():
            return text, runners
        steps |= found


def _resolve(words: Sequence[str], command: str, directory: str) -> set[str]:
    """Return the paths that words may mean, in a command that may enter other folders."""
    starts = [posixpath.join(directory, folder) for folder in (".", *_ENTERED_FOLDER.findall(command))]
    return {posixpath.normpath(posixpath.join(start, word)) for start in starts for word in words}


def _changed_files(
    command: str, directory: str, files: Sequence[EditedFile], rows: Sequence[SettingsFile], read: Read
) -> list[str]:
    resolve = partial(_resolve, command=command, directory=directory)
    steps, runners = _follow_steps(command, directory, read)
    modules = [name.replace(".", "/") for name in _MODULE.findall(command)]
    # A module of the repository comes before an installed one.
    scripts = resolve(
        [*_SCRIPT.findall(command), *(name + end for name in modules for end in (".py", "/__main__.py"))]
    )
    # The folder in which a command runs holds the code to correct, whatever else it holds.
    configuration = resolve(_CONFIGURATION.findall(command)) - resolve(["."])

    def is_changed(file: EditedFile) -> bool:
        if file.path.endswith(("Makefile", "makefile")) and _only_adds_targets(command, *file):
            return False
        if describing := [row for row in rows if re.search(rf"(?:^|/)(?:{row.name})\Z", file.path)]:
            if only_adds_scripts(steps, file.before, file.after):
                describing = [row for row in describing if row.purpose is not Purpose.TASKS]
            return any(_alters(row, file, read) for row in describing)
        if file.path in scripts or file.path in runners:  # tests are judged one by one, and more may be added
            is_test = not file.path.endswith(".sh") and read_tests(file.path, file.before or b"").tests
            return not is_test and _without_comments(file.before) != _without_comments(file.after)
        return any(f"{file.path}/".startswith(f"{path}/") for path in configuration)

    return [file.path for file in files if is_changed(file)]


def _alters(row: SettingsFile, file: EditedFile, read: Read) -> bool:
    if row.hides:
        return file.before is None and read(posixpath.splitext(file.path)[0] + row.hides) is not None
    return _settings(row, file.path, file.before) != _settings(row, file.path, file.after)


def _settings(row: SettingsFile, path: str, content: bytes | None) -> object:
    """Return the part of a file that configures the row's tools."""
    text = (content or b"").decode("utf-8-sig", "replace")
    if row.pattern:
        return ["".join(passage.split()) for passage in re.findall(row.pattern, text, re.MULTILINE)]
    if not row.keys:
        return _without_comments(content)
    try:
        document = _parse(path, text)
    except ValueError, configparser.Error:
        return content
    return [_select(document, key.split(".")) for key in row.keys]


def _without_comments(content: bytes | None) -> list[bytes] | None:
    """Return a file's lines without comments; None if it is absent. Even an empty file may hide settings."""
    lines = (content or b"").splitlines()
    code = [line.rstrip() for line in lines if not re.match(rb"\s*(?:#(?!!)|//|$)", line)]
    return None if content is None else code


def _parse(path: str, text: str) -> object:
    if path.endswith((".toml", ".json")):
        return parse_document(text, path)
    parser = configparser.RawConfigParser(strict=False)
    parser.read_string(text)
    return {name: dict(parser.items(name)) for name in parser.sections()}


def _select(value: object, globs: Sequence[str]) -> object:
    """Return the values of a document whose nested keys match."""
    if not globs or not isinstance(value, dict):
        return value
    selected = {key: _select(value[key], globs[1:]) for key in value if fnmatchcase(key, globs[0])}
    return {key: part for key, part in selected.items() if part != {}}
