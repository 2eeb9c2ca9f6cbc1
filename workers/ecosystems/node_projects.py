"""Detects how a Node package or workspace is installed and tested."""

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.ecosystems.node_watching import certain_steps, option_to_run_once
from codeconvoy.workers.ecosystems.project import (
    REPORT_FILE,
    SHARD,
    SHARDS,
    ProjectFiles,
    ProjectKind,
    Rank,
    Reporting,
)

_PACKAGE = "package.json"
_PNPM_WORKSPACE = "pnpm-workspace.yaml"
_MARKERS = {
    "pnpm": ("pnpm-lock.yaml", _PNPM_WORKSPACE),
    "npm": ("package-lock.json", "npm-shrinkwrap.json"),
    "yarn": ("yarn.lock", ".yarnrc.yml"),
    "bun": ("bun.lock", "bun.lockb"),
}
_IN_EACH_MEMBER = {
    "npm": "npm run {} --workspaces --if-present",
    "pnpm": "pnpm --recursive --if-present run {}",
    "bun": "bun run --filter '*' {}",
    "yarn": "yarn workspaces foreach --all --topological-dev run {}",
}
_WATCHES = re.compile(r"\bvitest\b(?![^;&|]*\brun\b)|\b(?:react-scripts|react-app-rewired|craco|tsdx) test\b")
"""Matches test runners that wait for edits for ever unless `CI` is set, also without a terminal."""
_COMPILES = re.compile(r"(?<![\w-])(?:build|compile|tsc|tsup|tshy|babel|rollup|cmake-js|napi)(?![\w-])")
_NODE_GYP = "npm exec -c 'node-gyp rebuild'"
_RECURSION = re.compile(r" (?:-r|-F|--recursive|--filter|--?ws|(?:--)?workspaces)\b|\b(?:turbo|lerna|nx) ")
_FLAGS = r"(?: (?!--(?:filter|scope|include|exclude|ignore|since|from|workspace=|projects)|-F)--?\w\S*)*"
"""Matches options that select no members."""
_TESTS_ALL_MEMBERS = re.compile(
    rf"(?:p?npm|yarn workspaces(?: foreach)?|turbo|lerna){_FLAGS}(?: run)?{_FLAGS} test{_FLAGS}"
)
_RUNS_SCRIPT = re.compile(r"(npm|pnpm|yarn|bun(?= run)) (?:run )?(\w[\w:.-]*)( .*)?")
_MAX_NESTED_SCRIPTS = 3
_KEEP_GOING = {
    r"npm (?!.* -- )(?:[^;|]* )?test(?: -\S+)*": "--",
    r"turbo (?:run )?test(?: --filter\S+)*": "--continue --env-mode=loose --",
    r"lerna run test(?: --\w\S+)*": "--no-bail --",
}
"""The options with which a command continues after a failure, and passes arguments on."""


class _Reporter(NamedTuple):
    """The environment variables and options that make one of Node's test runners write a test report."""

    variables: str
    options: str
    recheck: str | None
    """The text before the arguments of a recheck; None if the report does not name them."""
    shard_options: str = ""

    def for_shard(self, command: str) -> str:
        """Return `command` with the options that run one shard of its tests; empty if the runner has none.

        `command` must end in this reporter's `options`.
        """
        return self.shard_options and f"{command} {self.shard_options}"


_SHARD = f"--shard={SHARD}/{SHARDS}"
_SHARD_OF_FILES = f"--passWithNoTests {_SHARD}"
"""Jest and Vitest split by files, and there may be fewer files than shards."""
_VITEST = _Reporter(
    "", f"--reporter=default --reporter=junit --outputFile.junit={REPORT_FILE}", "", _SHARD_OF_FILES
)
# The report is JSON. It keeps the usual name, since one glob must match the reports of all projects.
_JEST = _Reporter("", f"--json --outputFile={REPORT_FILE}", " --runTestsByPath", _SHARD_OF_FILES)
_PLAYWRIGHT = _Reporter(
    # Otherwise a test has the same name in each browser.
    f"PLAYWRIGHT_JUNIT_OUTPUT_FILE={REPORT_FILE} PLAYWRIGHT_JUNIT_INCLUDE_PROJECT_IN_TEST_NAME=1",
    "--reporter=list,junit",
    None,
    _SHARD,
)
_NODE_TEST = _Reporter(
    # Node ignores options after the name of a file.
    "NODE_OPTIONS='--test-reporter=spec --test-reporter-destination=stdout "
    f"--test-reporter=junit --test-reporter-destination={REPORT_FILE}'",
    "",
    None,
)


def choose_manager(files: ProjectFiles) -> str:
    declared = str(files.table(_PACKAGE).get("packageManager", "")).partition("@")[0]
    marked = (manager for manager, names in _MARKERS.items() if files.has(*names))
    return declared if declared in _MARKERS else next(marked, "npm")


def detect_node(files: ProjectFiles) -> ProjectKind | None:
    if not files.has(_PACKAGE, _PNPM_WORKSPACE):
        return None
    manager = choose_manager(files)
    prepare = f"{manager} install"
    if manager == "npm":
        prepare = "npm ci" if files.has(*_MARKERS["npm"]) else "npm install --no-package-lock"
    members = _members(files)
    name = f"Node workspace with {manager}" if members else f"Node with {manager}"
    prefix = "CI=true " if _has_watching_tests(files, members) else ""
    check = _run(files, manager, members, "test", prefix)
    script = _script(files, _PACKAGE, "test")
    if (steps := certain_steps(script)) and (once := option_to_run_once(steps[-1])):
        check += f" -- {once}" if manager == "npm" else f" {once}"
    build = _run(files, manager, members, "build")
    kind = ProjectKind(
        name,
        prepare,
        check,
        _report_node(check, manager, _reporter(files, _PACKAGE)),
        Rank.TOOLING,
        language="Node",
        covered=[*map(posixpath.dirname, members)],
        build=build,
        script=script,
    )
    if members and (not script or _RECURSION.search(script)):
        kind = _with_member_reports(kind, files, manager, prefix)
    selects_members = script and not _TESTS_ALL_MEMBERS.search(script)
    if selects_members and any(_script(files, path, "test") for path in members):
        kind = replace(kind, caveat=f"the check tests only the members that `{script}` reaches")
    builds = [_rebuild(files, manager, path) for path in (*_dependencies_first(members), _PACKAGE)]
    if _needs_build(files, members):
        builds = [step for step in builds if _NODE_GYP in step]
        # Yarn 2 and later run no `pretest`.
        pretest = _script(files, _PACKAGE, "pretest") if script and manager != "yarn" else ""
        if (pretest or script).partition(" && ")[0] not in (build, build.replace(" run ", " ")):
            builds.append(build)
    return kind.after(" && ".join(filter(None, builds)))


def _rebuild(files: ProjectFiles, manager: str, manifest: str) -> str:
    """Return the command that repeats what a package compiles when it is installed; empty if nothing."""
    folder = posixpath.dirname(manifest)
    before_tests = " ".join(_script(files, manifest, name) for name in ("pretest", "test"))
    steps = []
    if files.has(posixpath.join(folder, "binding.gyp")) and "node-gyp" not in before_tests:
        steps.append(_NODE_GYP)
    for name in ("install", "postinstall", "prepare"):
        if (compiler := _COMPILES.search(_script(files, manifest, name))) and not re.search(
            rf"\b{compiler[0]}\b(?! --noEmit)", before_tests
        ):
            steps.append(f"{manager} run {name}")
    command = " && ".join(steps)
    if folder and command:
        return f"(cd {shlex.quote(f'./{folder}')} && {command})"
    return command


def _with_member_reports(kind: ProjectKind, files: ProjectFiles, manager: str, prefix: str) -> ProjectKind:
    """Return commands that test every member although one fails, and collect their reports."""
    reporters = {path: _reporter(files, path) for path in _members(files) if _script(files, path, "test")}
    steps = [step.strip() for step in kind.script.split("&&") if step.strip()]
    common = next(iter(reporters.values())) if len({*reporters.values()}) == 1 else None
    # The project's own command is preferred, since it also finds the members that are added later.
    if common and (commands := _keep_going(files, manager, kind.check.removeprefix(prefix), steps)):
        tests = prefix + f"{common.variables} {commands[-1]} {common.options}".strip()
        check = " && ".join((*commands[:-1], tests))
        return replace(kind, reporting=Reporting(check, f"**/{REPORT_FILE}", "", common.for_shard(check)))
    others = [step for step in steps if not _TESTS_ALL_MEMBERS.fullmatch(step)]
    others += (f"{manager} run {name}" for name in ("pretest", "posttest") if _script(files, _PACKAGE, name))
    if not all(re.fullmatch(rf"{manager} (?!.*\btest\b)[\w :-]+", step) for step in others):
        return kind
    builds = [step for step in others if _COMPILES.search(step) or step.endswith("pretest")]
    parts = [ProjectKind(kind.name, "", step) for step in others if step not in builds]
    run = f"{prefix}{manager} run test"
    for path, reporter in reporters.items():
        folder = posixpath.dirname(path)
        reporting = _report_node(run, manager, reporter)
        if reporting is not None:
            reporting = replace(reporting, check_report=f"**/{REPORT_FILE}")
        part = ProjectKind(kind.name, "", run, reporting, member=folder)
        parts.append(part.after(" && ".join((*builds, f"cd {shlex.quote(f'./{folder}')}"))))
    caveat = "the check may list the members. After adding one, run `convoy init --force`"
    if reporters:
        return replace(kind, parts=tuple(parts), caveat=caveat)
    return kind


def _keep_going(files: ProjectFiles, manager: str, check: str, steps: list[str]) -> list[str]:
    """Return commands whose last one tests all members, and passes arguments on; none if that is unknown.

    `steps` are those of the top's test script, if `check` runs one.
    """
    *earlier, last = steps or [check]
    last = re.sub(r"^(?:npx|pnpm|yarn)(?: exec)? (?=(?:turbo|lerna|nx) )", "", last)
    if not _RECURSION.search(last):
        return []
    pnpm = re.fullmatch(r"pnpm ([^;|]*) test((?: -[^;| ]+)*)", last)
    if pnpm and not _script(files, _PACKAGE, "posttest"):
        # The option can't be passed through the script. Given to the outer pnpm, it hides the exit status.
        options = re.sub(r"(?<!\S)run(?!\S)", "", pnpm[1]).strip()
        before = filter(None, (_script(files, _PACKAGE, "pretest"), *earlier))
        wrapped = (f"pnpm exec sh -c {shlex.quote(step)}" for step in before)
        return [*wrapped, f"pnpm --no-bail {options} run test{pnpm[2]}"]
    separator = " --" if steps and manager == "npm" else ""
    known = (options for pattern, options in _KEEP_GOING.items() if re.fullmatch(pattern, last))
    return [f"{check}{separator} {options}".strip() for options in known]


def _has_watching_tests(files: ProjectFiles, members: Mapping[str, Mapping[str, Any]]) -> bool:
    """Return whether a script `test`, or one that it names, starts a test runner in watch mode."""
    manifests = (_PACKAGE, *members)
    words = {"test", *(word for path in manifests for word in _script(files, path, "test").split())}
    return any(_WATCHES.search(_script(files, path, name)) for path in manifests for name in words)


def find_watchers(command: str, files: ProjectFiles, depth: int = 0) -> Iterator[tuple[str, str]]:
    """Yield the runners that a command or its scripts start in watch mode, and their options to run once."""
    if depth > _MAX_NESTED_SCRIPTS:
        return
    here = files
    for written in certain_steps(command):
        step = written.strip("() ")
        if step.startswith("cd "):
            here = here.inside(posixpath.normpath(step.removeprefix("cd ")))
        elif (option := option_to_run_once(step)) is not None:
            yield step, option
        else:
            for script, package in _scripts_run_by(step, here):
                yield from find_watchers(script, package, depth + 1)
        if written.endswith(")"):
            here = files


def _scripts_run_by(step: str, files: ProjectFiles) -> Iterator[tuple[str, ProjectFiles]]:
    """Yield the scripts that a command certainly runs, with their arguments, and their packages' files."""
    own, _, passed = re.sub(r"^(?:\w+=\S* )*", "", step).partition(" -- ")
    if own in (command.format("test") for command in _IN_EACH_MEMBER.values()):
        for path in _members(files):
            yield f"{_script(files, path, 'test')} {passed}", files.inside(posixpath.dirname(path))
    elif match := _RUNS_SCRIPT.fullmatch(own):
        manager, name, options = match.groups("")
        if not (manager == "npm" and options):  # npm's own options may select another package
            yield f"{_script(files, _PACKAGE, name)}{options} {passed}", files


def _script(files: ProjectFiles, manifest: str, name: str) -> str:
    script = str(files.table(manifest, "scripts").get(name, ""))
    return "" if "no test specified" in script else script  # the placeholder of `npm init`


def script_of(command: str, files: ProjectFiles) -> tuple[str, str] | None:
    match = re.fullmatch(r"(npm|pnpm|yarn) (?:run )?test( -- .*)?", command)
    if match is None or (match[2] and match[1] != "npm"):
        return None
    script = _script(files, _PACKAGE, "test") + (match[2] or "").removeprefix(" --")
    return script, " --" if match[1] == "npm" and not match[2] else ""


def _members(files: ProjectFiles) -> dict[str, Mapping[str, Any]]:
    declared = files.table(_PNPM_WORKSPACE).get("packages") or files.table(_PACKAGE).get("workspaces")
    if isinstance(declared, dict):
        declared = declared.get("packages")
    wanted: list[str] = []
    unwanted = ["**/node_modules/**"]
    for glob in map(str, declared if isinstance(declared, list) else ()):
        path = "/" + posixpath.normpath(f"{glob.removeprefix('!')}/{_PACKAGE}")
        (unwanted if glob.startswith("!") else wanted).append(path)
    return {
        path: files.table(path)
        for path in sorted(files.paths)
        if path.endswith(f"/{_PACKAGE}") and matches(wanted, path) and not matches(unwanted, path)
    }


def _run(
    files: ProjectFiles, manager: str, members: Mapping[str, Mapping[str, Any]], script: str, prefix: str = ""
) -> str:
    """Return the command for a script of the project, or else of its members; empty if none has it."""
    if _script(files, _PACKAGE, script):
        return f"{prefix}{manager} run {script}"
    having = [path for path in members if _script(files, path, script)]
    has_placeholder = any(script in files.table(path, "scripts") for path in members.keys() - having)
    is_old_yarn = manager == "yarn" and not _is_yarn_4(files)
    if having and not has_placeholder and not is_old_yarn:
        return prefix + _IN_EACH_MEMBER[manager].format(script)
    # Yarn 1 fails for a member without the script, and Yarn 2 and 3 need a plugin.
    folders = (
        shlex.quote(f"./{posixpath.dirname(path)}") for path in _dependencies_first(members) if path in having
    )
    return " && ".join(f"(cd {folder} && {prefix}{manager} run {script})" for folder in folders)


def _is_yarn_4(files: ProjectFiles) -> bool:
    major = str(files.table(_PACKAGE).get("packageManager", "")).partition("@")[2].partition(".")[0]
    return major.isdecimal() and major not in ("0", "1", "2", "3")


def _used_by(members: Mapping[str, Mapping[str, Any]], path: str) -> list[str]:
    tables = (members[path].get(key) for key in ("dependencies", "devDependencies"))
    names = {name for table in tables if isinstance(table, dict) for name in table}
    return [other for other, manifest in members.items() if str(manifest.get("name")) in names]


def _dependencies_first(members: Mapping[str, Mapping[str, Any]]) -> list[str]:
    waiting = {path: set(_used_by(members, path)) for path in members}
    ordered: list[str] = []
    while waiting:
        # In a cycle, any member is as good as another.
        path = next(
            (member for member, used in waiting.items() if not used & waiting.keys()), next(iter(waiting))
        )
        ordered.append(path)
        del waiting[path]
    return ordered


def _needs_build(files: ProjectFiles, members: Mapping[str, Mapping[str, Any]]) -> bool:
    """Return whether a member imports another one whose entry point is not committed."""
    for path in {used for member in members for used in _used_by(members, member)}:
        entry = members[path].get("exports") or members[path].get("main")
        while isinstance(entry, dict):
            entry = entry.get(".") or next(iter(entry.values()), None)
        if isinstance(entry, str) and _script(files, path, "build"):
            target = posixpath.normpath(posixpath.join(posixpath.dirname(path), entry))
            if not files.has(target, f"{target}.js", f"{target}/index.js"):
                return True
    return False


def _reporter(files: ProjectFiles, manifest: str) -> _Reporter | None:
    """Return the reporter for the runner that a package's test script ends in."""
    last = re.split(r"[;&|]", _script(files, manifest, "test"))[-1].split()
    if "vitest" in last:
        return _VITEST
    if "jest" in last:
        return _JEST
    if "playwright" in last and "test" in last:
        return _PLAYWRIGHT
    # The names in Node's report lack their files, so tests of one name count as one, and none is run alone.
    is_node = "--test" in last and not any(word.startswith("--test-reporter") for word in last)
    if is_node:
        return _NODE_TEST
    return None


def _report_node(check: str, manager: str, reporter: _Reporter | None) -> Reporting | None:
    if reporter is None:
        return None
    separator = "--" if manager == "npm" and reporter.options and " -- " not in check else ""
    command = " ".join(filter(None, (reporter.variables, check, separator, reporter.options)))
    recheck = "" if reporter.recheck is None else command + reporter.recheck
    return Reporting(command, REPORT_FILE, recheck, reporter.for_shard(command))
