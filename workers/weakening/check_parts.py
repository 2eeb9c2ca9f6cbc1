"""Follows a check's command to the scripts, Make targets and package scripts that it runs.

This reads shell text without running it, so it misses a script whose name is computed.
"""

import json
import posixpath
import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import dropwhile, pairwise

from codeconvoy.workers.weakening.source_tests import read_tests

Read = Callable[[str], bytes | None]
"""Returns the content of a file by its path from the top of the repository; None if there is none."""

MAX_DEPTH = 20
_INTERPRETER = re.compile(r"(?:ba|da|z)?sh|source|\.|python[\d.]*|node|tsx|ts-node|ruby|perl|php")
_WRAPPER = re.compile(
    r"\w+=.*|-.*|\d+\w?|[!{]|if|then|else|elif|do|while|env|exec|time|timeout|nice|command|xvfb-run|cross-env"
    r"|uv|uvx|poetry|pdm|pipenv|bundle|run|npx|coverage"
)
"""Words that may come before the name of a program."""
_OPTION_WITH_VALUE = re.compile(
    r"-[eux]*o|-[WX]|--(?:with|extra|group|python|package|env-file|import|require)"
)
"""Options of shells, interpreters and wrappers whose value is not the program."""
_CONFIGURED = ("pytest", "jest", "vitest", "mocha", "playwright")
"""Test runners to which `--config` or `-c` gives a file."""
_PACKAGE_MANAGERS = ("npm", "pnpm", "yarn", "bun", "npm-run-all", "run-s", "run-p", "turbo", "lerna")
_TASK_FILES = {
    "just": ("justfile", "Justfile", ".justfile"),
    "task": ("Taskfile.yml", "Taskfile.yaml"),
    "tox": ("tox.ini", "tox.toml"),
    "nox": ("noxfile.py",),
    "rake": ("Rakefile",),
}
_MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
_MAKE_SETTINGS = ("SHELL", ".SHELLFLAGS", "MAKEFLAGS", ".IGNORE", ".ONESHELL", ".DEFAULT_GOAL")
_MAKE_VARIABLE = re.compile(r"(?:(?:export|override)\s+)*([\w.]+)\s*[:?+!]*=\s*(.*)")
_MAKE_EXPORT = re.compile(r"export\s+(PYTEST_\w+|GOFLAGS|NODE_OPTIONS)\b")
"""Variables that test runners read from their environment."""
_MAKE_RULE = re.compile(r"([^\s:=#][^:=#]*?)\s*::?(.*)")
_MAKE_REFERENCE = re.compile(r"\$[({](?:call )?([\w.]+)(?:,[^$()]*)?[)}]")


@dataclass(slots=True)
class CheckParts:
    """The parts of a check in one version of a repository."""

    read: Read
    texts: dict[str, str] = field(default_factory=dict)
    """The text of each part, by the name under which users know it."""
    scripts: set[str] = field(default_factory=set)
    """The names of the package scripts, which the packages of a monorepo may have too."""

    def follow(self, text: str, folder: str, depth: int = 0) -> None:
        """Add the parts that some shell text runs, if it starts in `folder`."""
        outer = list[str]()
        for words in _commands(text) if depth < MAX_DEPTH else ():
            program, *arguments = [*dropwhile(_WRAPPER.fullmatch, _without_values(words))] or [""]
            if program in ("(", "pushd"):
                outer.append(folder)
            if program in (")", "popd"):
                folder = outer.pop() if outer else folder
            elif program in ("cd", "pushd") and arguments and "$" not in arguments[0]:
                folder = _join(folder, arguments[0])
            else:
                self._program(program, arguments, folder, depth + 1)

    def _program(self, program: str, arguments: Sequence[str], folder: str, depth: int) -> None:
        name = posixpath.basename(program)
        if name in _CONFIGURED or (name in _PACKAGE_MANAGERS and set(arguments) & set(_CONFIGURED)):
            self._configuration(_join(folder, _option(arguments, "--config", "-c")))
        if name in ("make", "gmake"):
            self._make(arguments, folder, depth)
        elif name == "concurrently":
            commands = (re.sub(r"^(npm|pnpm|yarn):", r"\1 run ", command) for command in arguments)
            self.follow("\n".join(commands), folder, depth)
        elif name in _PACKAGE_MANAGERS:
            inner = _option(arguments, "--prefix", "-C", "--cwd", "--dir")
            for script in arguments:
                self.package_script("test" if script == "t" else script, _join(folder, inner), depth)
        elif name in _TASK_FILES:
            for file in _TASK_FILES[name]:
                self._file(_join(folder, file), folder, MAX_DEPTH)
        elif _INTERPRETER.fullmatch(name):
            self._interpreted(name, arguments, folder, depth)
        elif "/" in program:
            self._file(_join(folder, program), folder, depth)

    def package_script(self, script: str, folder: str, depth: int = 0) -> None:
        """Add a script of a package.json, with those that run before and after it."""
        path = _join(folder, "package.json")
        self.scripts.add(script)
        try:
            scripts = dict(json.loads(self.read(path) or b"{}").get("scripts", {}))
        except (ValueError, TypeError, AttributeError, RecursionError):  # then no script runs
            return
        matching = [name for name in scripts if fnmatchcase(name, script)] if ":*" in script else [script]
        for name in (f"{when}{one}" for one in matching for when in ("pre", "", "post")):
            if name in scripts and self._add(f"{path} (script {name})", str(scripts[name])):
                self.follow(str(scripts[name]), folder, depth)

    def _configuration(self, path: str) -> None:
        # Only a part of these files is about tests, and that is compared in any case.
        is_shared = posixpath.basename(path) in ("pyproject.toml", "setup.cfg", "tox.ini", "package.json")
        if not (is_shared or posixpath.basename(path).startswith("vite.")) and (text := self._text(path)):
            self._add(path, text)

    def _add(self, name: str, text: str) -> bool:
        is_new = name not in self.texts
        self.texts[name] = text
        return is_new

    def _text(self, path: str) -> str | None:
        content = self.read(path)
        return None if content is None else content.decode("utf-8", "replace")

    def _interpreted(self, program: str, arguments: Sequence[str], folder: str, depth: int) -> None:
        first = next((one for one in arguments if not one.startswith("-")), "")
        options = arguments[: arguments.index(first)] if first else ()
        if program.endswith("sh") and any(re.fullmatch(r"-\w*c", one) for one in options):
            self.follow(first, folder, depth)
        elif "-m" in options:  # a module of the repository comes before an installed one
            for ending in (".py", "/__main__.py"):
                self._file(_join(folder, first.replace(".", "/") + ending), folder, depth)
            self.follow(shlex.join(arguments[len(options) :]), folder, depth)
        elif first:
            self._file(_join(folder, first), folder, depth)

    def _file(self, path: str, folder: str, depth: int) -> None:
        if (text := self._text(path)) is None:
            return
        if depth < MAX_DEPTH and re.fullmatch(r"[\w./-]+", text):  # the content of a symbolic link
            self._file(_join(posixpath.dirname(path), text), folder, depth + 1)
        is_shell = path.endswith((".sh", ".bash")) or bool(re.match(r"#!.*sh\b", text))
        if not is_shell and read_tests(path, text.encode()).tests:
            return  # it is judged as a test file, to which tests may be added
        lines = (line.rstrip() for line in text.splitlines() if not re.match(r"\s*(?:#(?!!)|$)", line))
        if self._add(path, "\n".join(lines)) and is_shell:
            own_folder = posixpath.relpath(f"/{posixpath.dirname(path)}", f"/{folder}")
            self.follow(
                re.sub(r'\$\(dirname "?\$\{?(?:0|BASH_SOURCE)[^)]*\)', own_folder, text), folder, depth
            )

    def _make(self, arguments: Sequence[str], folder: str, depth: int) -> None:
        inner, file = _option(arguments, "-C", "--directory"), _option(arguments, "-f", "--file")
        folder = _join(folder, inner)
        paths = (_join(folder, name) for name in ((file,) if file else _MAKEFILES))
        if (path := next((one for one in paths if self.read(one) is not None), None)) is None:
            return
        lines = list(self._make_lines(path, folder, set()))
        definitions, recipes = _read_makefile(lines)
        goals = [one for one in arguments if one in recipes and one not in (inner, file)]
        default = [target for target in recipes if not target.startswith(".")][:1]
        exported = (found[1] for found in map(_MAKE_EXPORT.match, lines) if found)
        pending = [*(goals or default), *_MAKE_SETTINGS, *exported]

        def expand(text: str) -> str:
            for _ in range(3):
                text = _MAKE_REFERENCE.sub(
                    lambda found: definitions.get(found[1], "")[:1_000], text[:100_000]
                )
            return text

        while pending:
            name = pending.pop()
            text = "\n".join((definitions.get(name, ""), *recipes.get(name, ())))
            if (name in definitions or name in recipes) and self._add(f"{path} ({name})", text):
                # Rules for files build the project, and change with it.
                needs = (one for one in definitions.get(name, "").split() if not re.search(r"[./]", one))
                pending += (*needs, *_MAKE_REFERENCE.findall(text))
                for line in recipes.get(name, ()):
                    self.follow(expand(line.replace("$(MAKE)", "make")).lstrip("@-+"), folder, depth)

    def _make_lines(self, path: str, folder: str, seen: set[str]) -> Iterator[str]:
        seen.add(path)
        for line in (self._text(path) or "").replace("\\\n", " ").splitlines():
            included = line.split()[1:] if re.match(r"[-s]?include\s", line) else ()
            for other in (_join(folder, name) for name in included):
                if other not in seen and len(seen) < MAX_DEPTH:
                    yield from self._make_lines(other, folder, seen)
            yield line


def _read_makefile(lines: Sequence[str]) -> tuple[dict[str, str], dict[str, list[str]]]:
    """Return the value of each variable or the prerequisites of each target, and each target's recipe."""
    definitions, recipes, targets = dict[str, str](), dict[str, list[str]](), list[str]()
    defined = ""
    for line in lines:
        if defined and line.strip() != "endef":
            definitions[defined] = f"{definitions.get(defined, '')}\n{line.strip()}".strip()
        elif found := re.match(r"define\s+([\w.]+)|\s*endef\b", line):
            defined = found[1] or ""
        elif line.startswith("\t"):
            for target in targets if line.strip()[:1] not in ("", "#") else ():
                recipes[target].append(line.strip())
        elif found := _MAKE_VARIABLE.match(line := line.partition("#")[0].rstrip()):
            definitions[found[1]] = f"{definitions.get(found[1], '')} {found[2]}".strip()
        elif found := _MAKE_RULE.match(line):
            needs, _, recipe = found[2].partition(";")
            for target in (targets := found[1].split()):
                definitions[target] = f"{definitions.get(target, '')} {needs}".strip()
                recipes.setdefault(target, []).extend(filter(None, [recipe.strip()]))
    return definitions, recipes


def _commands(text: str) -> Iterator[list[str]]:
    """Yield the words of each simple command. A parenthesis counts as a command."""
    for line in text.replace("\\\n", " ").splitlines():
        lexer = shlex.shlex(line, posix=True, punctuation_chars="();|&")
        lexer.whitespace_split = True
        try:
            tokens = list(lexer)
        except ValueError:  # a quotation goes on in the next line
            tokens = line.split()
        words: list[str] = []
        for token in (*tokens, ";"):
            if token.strip("();|&"):
                words.append(token)
                continue
            if words:
                yield words
            yield from ([sign] for sign in token if sign in "()")
            words = []


def _without_values(words: Sequence[str]) -> Iterator[str]:
    return (word for before, word in pairwise(("", *words)) if not _OPTION_WITH_VALUE.fullmatch(before))


def _option(arguments: Sequence[str], *names: str) -> str:
    words = [word for argument in arguments for word in argument.split("=", 1)]
    return next((value for name, value in pairwise(words) if name in names), "")


def _join(folder: str, path: str) -> str:
    joined = posixpath.normpath(posixpath.join(folder, path))
    return "" if joined == "." else joined
