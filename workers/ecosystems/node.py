"""Describes the tools of JavaScript and TypeScript projects: their commands, files, caches and output.

The tools are npm, pnpm, Yarn, Bun, their test runners and linters.
"""

from codeconvoy.workers.ecosystems.ecosystem import (
    C_LITERALS,
    OPTIONS,
    RULES,
    Ecosystem,
    Evasions,
    PackageRegistry,
    Purpose,
    SettingsFile,
)
from codeconvoy.workers.ecosystems.node_projects import detect_node, find_watchers, script_of
from codeconvoy.workers.ecosystems.node_settings import USER_SETTINGS, read_npm, read_pnpm, read_yarn

_PACKAGE = "package.json"
_NODE = ("package.json", ".npmrc", "patches/")
_RUNNERS = "jest|vitest|mocha|ava|karma|playwright"
_LINTERS = "biome|oxlint|prettier|stylelint"


NODE = Ecosystem(
    programs=("node", "npm", "pnpm", "yarn", "bun"),
    missing_tools=(
        (
            "",
            r'error .*The engine "(?P<tool>\w+)" is incompatible with this module\. '
            r'Expected version "(?P<needed>.+?)"\. Got "(?P<found>.+?)"',
        ),
        (
            "",
            r"Your (?P<tool>\w+) version is incompatible with .*\s+"
            r"Expected version: (?P<needed>.+)\s+Got: (?P<found>\S+)",
        ),
        ("", r'notsup Required: \{"(?P<tool>\w+)":"(?P<needed>[^"]+)"\}\n.*"(?P=tool)":"(?P<found>[^"]+)"'),
        ("Node and npm", r"notsup Required: (?P<needed>\{.+)\n.*Actual: +(?P<found>.+)"),
        ("Yarn", r'defines "packageManager": "yarn@(?P<needed>[\d.]+).* of Yarn is (?P<found>[\d.]+\d)'),
    ),
    detectors=(detect_node,),
    shared_locks={
        _PACKAGE: (
            "package-lock.json",
            "npm-shrinkwrap.json",
            "pnpm-lock.yaml",
            "yarn.lock",
            "bun.lock",
            "bun.lockb",
        )
    },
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
    registries=(
        PackageRegistry(
            r"package\.json|deno\.jsonc?|.*\.[cm]?[jt]sx?",
            ("registry.npmjs.org", "registry.yarnpkg.com", "repo.yarnpkg.com"),
        ),
    ),
    queries=("/-/npm/v1/security/advisories/bulk", "/-/npm/v1/security/audits/quick"),
    settings_readers={".npmrc": read_npm, "pnpm/config.yaml": read_pnpm, ".yarnrc": read_yarn},
    user_settings=USER_SETTINGS,
    settings_variables=("NPM_CONFIG_USERCONFIG", "npm_config_userconfig"),
    certificate_variables=("NODE_EXTRA_CA_CERTS",),
    offline_variables={"npm_config_offline": "true"},
    cache_variables={"npm_config_prefer_offline": "true"},
    quiet_variables={"npm_config_update_notifier": "false"},
    proxy_variables=("YARN_HTTPS_PROXY", "YARN_HTTP_PROXY"),  # Yarn 2 and later
    proxy_switches=("NODE_USE_ENV_PROXY",),  # Node's own `fetch`, with which Corepack downloads
    json_error_headers=(b"npm-command",),
    container_variables=(r"(?:COREPACK|YARN)_\w+", "(?i:p?npm_config_.+)"),
    host_variables=(
        r"(?i:npm_config_(?:prefix|cache)|(?:pnpm_config|yarn|corepack)\w*_(?:dir|folder|home))",
    ),
    variables=("NODE_ENV",),
    home_variables={"npm_config_prefix": ".local"},
    # The scripts in pnpm's home lead to its global packages, pnpm among them, and those into its store.
    installations={
        "global": ("global/v[0-9]*", "global/[0-9]*", "store/v*/links"),
        ".tools": (".tools/*pnpm*",),
    },
    secrets=(".npmrc", "etc/npmrc", "versions/*/etc/npmrc"),
    test_selections={
        rf"(?:npx |\S*/)?(?:jest|vitest(?: run)?|node --test){OPTIONS}": "FILE",
        r"(?:npx |\S*/)?(?:jest|vitest)(?: .*)?": "-t TEST_NAME",
        r"(?:npx |\S*/)?mocha(?: .*)?": "--grep TEST_NAME",
    },
    script_of=script_of,
    find_watchers=find_watchers,
    failure_headings=(r"  ● (?!Console$|.*(?:Warning|Error):?$)(.+?)(?: failed to run)?$",),  # Jest
    failure_ends=(r" ?(?:PASS|FAIL) |Test Suites: |Summary of all failing tests|  ● Console$",),
    library_frames=(r"\s+at .*(?:node_modules/|node:internal/|\(<anonymous>\))",),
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
