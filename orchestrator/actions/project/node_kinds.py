"""Detects how a Node project or workspace is installed (npm, pnpm, Yarn or Bun) and tested."""

import posixpath
import re
import shlex
from collections.abc import Mapping
from typing import Any

from codeconvoy.orchestrator.actions.project.manifests import ProjectFiles, ProjectKind
from codeconvoy.orchestrator.actions.project.reporting import report_node
from codeconvoy.schemas.globs import matches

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


def detect_node(files: ProjectFiles) -> ProjectKind | None:
    """Return the kind of a Node project; None for other projects."""
    if not files.has(_PACKAGE, _PNPM_WORKSPACE):
        return None
    declared = str(files.table(_PACKAGE).get("packageManager", "")).partition("@")[0]
    marked = [manager for manager, names in _MARKERS.items() if files.has(*names)]
    manager = declared if declared in _MARKERS else next(iter(marked), "npm")
    prepare = f"{manager} install"
    if manager == "npm":
        prepare = "npm ci" if "npm" in marked else "npm install --no-package-lock"
    members = _members(files)
    name = f"Node {'workspace ' * bool(members)}with {manager}"
    prefix = "CI=true " if _has_watching_tests(files, members) else ""
    check = _run(files, manager, members, "test", prefix)
    if check and _needs_build(files, members) and (build := _run(files, manager, members, "build")):
        return ProjectKind(name, prepare, f"{build} && {check}")
    run = f"{check} --" if manager == "npm" else check
    return ProjectKind(name, prepare, check, report_node(files, run, _script(files, _PACKAGE, "test")))


def _has_watching_tests(files: ProjectFiles, members: Mapping[str, Mapping[str, Any]]) -> bool:
    """Return whether a script `test`, or one that it names, starts a test runner in watch mode."""
    manifests = (_PACKAGE, *members)
    words = {"test", *(word for path in manifests for word in _script(files, path, "test").split())}
    return any(_WATCHES.search(_script(files, path, name)) for path in manifests for name in words)


def _script(files: ProjectFiles, manifest: str, name: str) -> str:
    script = str(files.table(manifest, "scripts").get(name, ""))
    return "" if "no test specified" in script else script  # the placeholder of `npm init`


def _members(files: ProjectFiles) -> dict[str, Mapping[str, Any]]:
    """Return the manifests of a workspace's packages, by their paths."""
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
    """Return the paths of the members that one member depends on."""
    tables = (members[path].get(key) for key in ("dependencies", "devDependencies"))
    names = {name for table in tables if isinstance(table, dict) for name in table}
    return [other for other, manifest in members.items() if str(manifest.get("name")) in names]


def _dependencies_first(members: Mapping[str, Mapping[str, Any]]) -> list[str]:
    waiting = {path: set(_used_by(members, path)) for path in members}
    ordered: list[str] = []
    while waiting:
        # In a cycle, any member is as good as another.
        path = next((one for one, used in waiting.items() if not used & waiting.keys()), next(iter(waiting)))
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
