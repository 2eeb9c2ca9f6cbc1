"""JavaScript and TypeScript: npm, pnpm, Yarn, Bun, their test runners and linters."""

from codeconvoy.workers.ecosystems.ecosystem import RULES, Ecosystem, Purpose, SettingsFile

_RUNNERS = "jest|vitest|mocha|ava|karma|playwright"
_LINTERS = "biome|oxlint|prettier|stylelint"
NODE = Ecosystem(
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
