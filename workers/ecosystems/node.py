"""JavaScript and TypeScript: npm, pnpm, Yarn, Bun, their test runners and linters."""

import re
import shutil
from base64 import b64decode
from collections.abc import Mapping
from pathlib import Path

from codeconvoy.workers.ecosystems.ecosystem import (
    C_LITERALS,
    OPTIONS,
    RULES,
    Ecosystem,
    Evasions,
    Purpose,
    SettingsFile,
)
from codeconvoy.workers.ecosystems.mirrors import basic_login
from codeconvoy.workers.ecosystems.node_projects import detect_node, script_of
from codeconvoy.workers.ecosystems.tool_settings import ASSIGNMENT, ToolSettings, assignments, read_existing

_PACKAGE = "package.json"
_NODE = ("package.json", ".npmrc", "patches/")
_NPM_OPTIONS = (
    *("strict-ssl", "legacy-peer-deps", "ignore-scripts", "engine-strict", "save-exact", "audit", "fund"),
    *("update-notifier", "omit-lockfile-registry-resolved", "replace-registry-host", "nodedir", "yes"),
)
_PNPM_STORE = "~/.local/share/pnpm/store"
_RUNNERS = "jest|vitest|mocha|ava|karma|playwright"
_LINTERS = "biome|oxlint|prettier|stylelint"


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
        settings.proxy = proxy
        settings.no_proxy = values.get("noproxy", "")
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
    detectors=(detect_node,),
    manifests=(_PACKAGE,),
    further_manifests=("pnpm-workspace.yaml",),
    import_lists=(_PACKAGE,),
    prepare_steps={
        r"npm (?:ci|install)(?: -s| --no-[\w-]+)*": (*_NODE, "package-lock.json", "npm-shrinkwrap.json"),
        r"pnpm install(?: --frozen-lockfile)?": (*_NODE, "pnpm-*.yaml", ".pnpmfile.cjs"),
        r"yarn install(?: --frozen-lockfile| --immutable)?": (*_NODE, "yarn.lock", ".yarnrc*", ".yarn/"),
        r"bun install(?: --frozen-lockfile)?": (*_NODE, "bun.lock*", "bunfig.toml"),
    },
    generated=("node_modules/", ".pnpm-store/"),
    build_output={"binding.gyp": ("build/",)},  # each install deletes that folder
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
    cache_variables={"npm_config_prefer_offline": "true"},
    quiet_variables={"npm_config_update_notifier": "false"},
    proxy_variables=("YARN_HTTPS_PROXY", "YARN_HTTP_PROXY"),  # Yarn 2 and later
    json_error_headers=(b"npm-command",),
    container_variables=(r"(?:COREPACK|YARN_NPM)_\w+", "(?i:npm_config_.+)"),
    host_variables=("(?i:npm_config_(?:prefix|cache))",),
    variables=("NODE_ENV",),
    home_variables={"npm_config_prefix": ".local"},
    secrets=(".npmrc", "etc/npmrc", "versions/*/etc/npmrc"),
    test_selections={
        rf"(?:npx |\S*/)?(?:jest|vitest(?: run)?|node --test){OPTIONS}": "FILE",
        r"(?:npx |\S*/)?(?:jest|vitest)(?: .*)?": "-t TEST_NAME",
        r"(?:npx |\S*/)?mocha(?: .*)?": "--grep TEST_NAME",
    },
    script_of=script_of,
    failed_tests=(
        r"not ok \d+ (?:- )?(?!.*# (?i:todo|skip))(.+)",  # TAP
        r"✖ (.+) \([\d.]+ms\)$",  # Node
        r"● (?!Console$|Test suite failed|.*(?:Warning|Error):?$)(.+)",  # Jest
        r"FAIL +((?:\S+ +)?\S+ > .+)",  # Vitest
    ),
    line_prefixes=(
        r"\S+ test(?::\S+)?: ",  # pnpm
        r"\S+:test: ",  # Turborepo
        r"(?:➤ YN0000: )?\[[@a-z\d_./-]+\]: ",  # Yarn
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
        r"/\*\s*(?-i:(eslint|globals?))\s+(\S.*?)\*/",
        r"(?://|/\*|#)\s*(biome-ignore|prettier-ignore)()",
    ),
    evasions=(
        Evasions(
            "tsc|tsgo|eslint|biome|oxlint",
            (".ts", ".tsx", ".mts", ".cts", ".vue", ".svelte"),
            {
                "any": r"(?:(?:(?<![.\w])\w+\??|[)}\]]) *:|\||=>|\bas|^(?:export )?type \w+ =) *any\b(?![.(])"
                r"|(?<![\w.])<any>",
                "cast": r"^(?!.*\[\w+ in ).*\bas (?:[A-Z][\w.]*|string|number|boolean|never|unknown|[{(\[].*)"
                r"(?: *[;,)\]}<\[|&]| as |$)",
                "non-null assertion": r"[\w)\]]!(?:[.\[(),;:]| [-+*/<>?&|] )|(?:=|^return) .*[\w)\]]!$",
                "untyped module": r"^declare module [^{]*$",
            },
            rf"{C_LITERALS}|\b(?:import|export) (?:type )?(?:\w+, *)?(?:\{{[^}}]*\}}|\* as)",
        ),
    ),
)
