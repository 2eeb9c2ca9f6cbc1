"""JavaScript and TypeScript: npm, pnpm, Yarn, Bun, their test runners and linters."""

import posixpath
import re
import shlex
import shutil
from base64 import b64decode
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from codeconvoy.schemas.globs import matches
from codeconvoy.workers.ecosystems.ecosystem import OPTIONS, RULES, Ecosystem, Purpose, SettingsFile
from codeconvoy.workers.ecosystems.mirrors import basic_login
from codeconvoy.workers.ecosystems.project import REPORT_FILE, ProjectFiles, ProjectKind, Rank, Reporting
from codeconvoy.workers.ecosystems.tool_settings import ASSIGNMENT, ToolSettings, assignments, read_existing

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
_NODE = ("package.json", ".npmrc", "patches/")
_NPM_OPTIONS = (
    *("strict-ssl", "legacy-peer-deps", "ignore-scripts", "engine-strict", "save-exact", "audit", "fund"),
    *("update-notifier", "omit-lockfile-registry-resolved", "replace-registry-host", "nodedir", "yes"),
)
_PNPM_STORE = "~/.local/share/pnpm/store"
_RUNNERS = "jest|vitest|mocha|ava|karma|playwright"
_LINTERS = "biome|oxlint|prettier|stylelint"


def _detect(files: ProjectFiles) -> ProjectKind | None:
    if not files.has(_PACKAGE, _PNPM_WORKSPACE):
        return None
    declared = str(files.table(_PACKAGE).get("packageManager", "")).partition("@")[0]
    marked = [manager for manager, names in _MARKERS.items() if files.has(*names)]
    manager = declared if declared in _MARKERS else next(iter(marked), "npm")
    prepare = f"{manager} install"
    if manager == "npm":
        prepare = "npm ci" if "npm" in marked else "npm install --no-package-lock"
    members = _members(files)
    name = f"Node workspace with {manager}" if members else f"Node with {manager}"
    prefix = "CI=true " if _has_watching_tests(files, members) else ""
    check = _run(files, manager, members, "test", prefix)
    if check and _needs_build(files, members) and (build := _run(files, manager, members, "build")):
        return ProjectKind(name, prepare, f"{build} && {check}", rank=Rank.TOOLING)
    run = f"{check} --" if manager == "npm" else check
    reporting = _report_node(files, run, _script(files, _PACKAGE, "test"))
    return ProjectKind(name, prepare, check, reporting, Rank.TOOLING)


def _has_watching_tests(files: ProjectFiles, members: Mapping[str, Mapping[str, Any]]) -> bool:
    """Return whether a script `test`, or one that it names, starts a test runner in watch mode."""
    manifests = (_PACKAGE, *members)
    words = {"test", *(word for path in manifests for word in _script(files, path, "test").split())}
    return any(_WATCHES.search(_script(files, path, name)) for path in manifests for name in words)


def _script(files: ProjectFiles, manifest: str, name: str) -> str:
    script = str(files.table(manifest, "scripts").get(name, ""))
    return "" if "no test specified" in script else script  # the placeholder of `npm init`


def _test_script(command: str, files: ProjectFiles) -> tuple[str, str] | None:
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


def _report_node(files: ProjectFiles, run: str, script: str) -> Reporting | None:
    """Return the commands for a test script that ends in Vitest, or in Jest with jest-junit installed.

    `run` is the command that passes its further arguments to the script.
    """
    last = re.split(r"[;&|]", script)[-1].split()
    packages = {*files.table("package.json", "devDependencies"), *files.table("package.json", "dependencies")}
    if "vitest" in last:
        command = f"{run} --reporter=default --reporter=junit --outputFile.junit={REPORT_FILE}"
        return Reporting(command, REPORT_FILE, command)
    if "jest" in last and "jest-junit" in packages:
        # By default, jest-junit names no files, and leaves out those that can't be loaded.
        settings = (f"OUTPUT_FILE={REPORT_FILE}", "ADD_FILE_ATTRIBUTE=true", "REPORT_TEST_SUITE_ERRORS=true")
        variables = " ".join(f"JEST_JUNIT_{setting}" for setting in settings)
        command = f"{variables} {run} --reporters=default --reporters=jest-junit"
        return Reporting(command, REPORT_FILE, f"{command} --runTestsByPath")
    return None


def _read_npm(settings: ToolSettings) -> None:
    variables = settings.variables_with("NPM_CONFIG_")
    own = settings.home / variables.get("userconfig", ".npmrc")
    node = shutil.which("node", path=settings.environment.get("PATH", ""))
    installed = variables.get("globalconfig") or (
        Path(node).resolve().parent.parent / "etc/npmrc" if node else ""
    )
    text = "\n".join(read_existing("/etc/npmrc", "/usr/etc/npmrc", "/usr/local/etc/npmrc", installed, own))
    text = re.sub(r"\$\{(\w+)\??\}", lambda name: settings.environment.get(name[1], ""), text)
    values = {key: value.strip("\"'") for key, value in ASSIGNMENT.findall(text)} | variables
    settings.add_certificates(values.get("cafile", ""))
    if not settings.proxy and "://" in (proxy := values.get("https-proxy") or values.get("proxy", "")):
        settings.proxy, settings.no_proxy = proxy, values.get("noproxy", "")
    kept = settings.select(values, (), _NPM_OPTIONS)
    for key, url in values.items():
        if key.rpartition(":")[2] == "registry":
            kept[key] = settings.add_sources(url, _npm_login(values, url))
    if kept:
        settings.files[".npmrc"] = assignments(kept)
    # pnpm would move its store into the checkout, because that is another mount than the home.
    settings.files[".config/pnpm/rc"] = f"store-dir={_PNPM_STORE}\n"
    settings.variables["pnpm_config_store_dir"] = _PNPM_STORE
    others = ("COREPACK_NPM_REGISTRY", "YARN_NPM_REGISTRY_SERVER")
    settings.variables |= settings.select(settings.environment, others, ["COREPACK_INTEGRITY_KEYS"])


def _npm_login(values: Mapping[str, str], registry: str) -> str:
    """Return the login whose key, such as `//host/path/:_authToken`, matches most of a registry's URL."""
    place = registry.partition("://")[2].rstrip("/")
    while place:
        for prefix in (f"//{place}/:", f"//{place}:"):
            if token := values.get(f"{prefix}_authToken"):
                return f"Bearer {token}"
            if encoded := values.get(f"{prefix}_auth"):
                return f"Basic {encoded}"
            if password := values.get(f"{prefix}_password"):
                return basic_login(values.get(f"{prefix}username", ""), b64decode(password).decode())
        place = place.rpartition("/")[0]
    return ""


NODE = Ecosystem(
    detectors=(_detect,),
    manifests=(_PACKAGE,),
    import_lists=(_PACKAGE,),
    prepare_steps={
        r"npm (?:ci|install)(?: -s| --no-[\w-]+)*": (*_NODE, "package-lock.json", "npm-shrinkwrap.json"),
        r"pnpm install(?: --frozen-lockfile)?": (*_NODE, "pnpm-*.yaml", ".pnpmfile.cjs"),
        r"yarn install(?: --frozen-lockfile| --immutable)?": (*_NODE, "yarn.lock", ".yarnrc*", ".yarn/"),
        r"bun install(?: --frozen-lockfile)?": (*_NODE, "bun.lock*", "bunfig.toml"),
    },
    generated=("node_modules/", ".pnpm-store/"),
    downloads=(
        *(".npm/_cacache", ".local/share/pnpm/store", ".cache/pnpm", ".cache/yarn", ".yarn/berry"),
        *(".bun/install/cache", ".cache/node/corepack", ".cache/node-gyp"),
        *(".cache/ms-playwright", ".cache/puppeteer", ".cache/Cypress"),
    ),
    registries=("registry.npmjs.org", "registry.yarnpkg.com", "repo.yarnpkg.com"),
    queries=("/-/npm/v1/security/advisories/bulk", "/-/npm/v1/security/audits/quick"),
    settings_readers={".npmrc": _read_npm},
    user_settings=(".npmrc", "/etc/npmrc"),
    settings_variables=("NPM_CONFIG_USERCONFIG", "npm_config_userconfig"),
    certificate_variables=("NODE_EXTRA_CA_CERTS",),
    offline_variables={"npm_config_offline": "true"},
    variables=("NODE_ENV",),
    home_variables={"npm_config_prefix": ".local"},
    secrets=(".npmrc", "etc/npmrc", "versions/*/etc/npmrc"),
    test_selections={
        rf"(?:npx |\S*/)?(?:jest|vitest(?: run)?|node --test){OPTIONS}": "FILE",
        r"(?:npx |\S*/)?(?:jest|vitest)(?: .*)?": "-t TEST_NAME",
        r"(?:npx |\S*/)?mocha(?: .*)?": "--grep TEST_NAME",
    },
    script_of=_test_script,
    failed_tests=(
        r"not ok \d+ (?:- )?(?!.*# (?i:todo|skip))(.+)",  # TAP
        r"✖ (.+) \([\d.]+ms\)$",  # Node
        r"● (?!Console$|Test suite failed|.*(?:Warning|Error):?$)(.+)",  # Jest
        r"FAIL +(\S+ > .+)",  # Vitest
    ),
    last_lines=(
        r"# (?:duration_ms|tests|suites|pass|fail|cancelled|skipped|todo) |ℹ |(?:Time|Duration|Start at)\b",
        r"npm (?:error|ERR!|notice)|info Visit |\W*ELIFECYCLE|error Command failed|Node\.js v\d",
    ),
    settings_files=(
        SettingsFile(Purpose.TASKS, "p?npm|yarn|bun|run-[sp]|turbo|lerna", r"package\.json", ("scripts",)),
        SettingsFile(
            Purpose.TASKS, "p?npm", r"\.npmrc", pattern=r"\b(?:script-shell|ignore-scripts|node-options)\b.*"
        ),
        SettingsFile(Purpose.TESTS, _RUNNERS, r"package\.json", ("jest", "mocha", "ava")),
        SettingsFile(
            Purpose.TESTS,
            _RUNNERS,
            rf"\.mocharc\.\w+|(?:{_RUNNERS})\.(?:[\w-]+\.)*(?:config|conf|workspace|setup)\.[\w.-]+",
        ),
        SettingsFile(Purpose.TESTS, "vitest", r"vite\.config\.\w+", pattern=r"(?s)\btest\W?\s*:.*"),
        SettingsFile(Purpose.LINT, "tsc|tsgo", r"[tj]sconfig[\w.-]*\.json"),
        SettingsFile(Purpose.LINT, "eslint", r"eslint(?:\.config\.\w+|-suppressions\.json)|\.eslint[\w.]+"),
        SettingsFile(Purpose.LINT, "eslint", r"package\.json", ("eslintConfig", "eslintIgnore")),
        SettingsFile(
            Purpose.LINT, _LINTERS, rf"biome\.jsonc?|\.?(?:{_LINTERS})(?:rc[\w.]*|ignore|\.config\.\w+)"
        ),
    ),
    suppressions=(
        r"(@ts-(?:ignore|expect-error|nocheck))\b()",
        rf"(?://|/\*|<!--)\s*((?:es|style|ox|markdown)lint-disable[\w-]*)(?:[ \t]+(?![-*])({RULES}))?",
        r"/\*\s*(eslint|globals?)\s+(\S.*?)\*/",
        r"(?://|/\*|#)\s*(biome-ignore|prettier-ignore)()",
    ),
)
