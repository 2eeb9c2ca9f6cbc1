"""Go: modules, `go test`, gotestsum and the linters."""

from codeconvoy.workers.ecosystems.ecosystem import RULES, Ecosystem, Purpose, SettingsFile

GO = Ecosystem(
    settings_files=(
        SettingsFile(
            Purpose.TESTS, "go test|gotestsum", r"[^/]*_test\.go", pattern=r"^func TestMain\(.*(?:\n+\t.*)*"
        ),
        SettingsFile(
            Purpose.LINT, "go(?! test)|golangci-lint|staticcheck", r"\.golangci\.\w+|staticcheck\.conf"
        ),
    ),
    suppressions=(
        rf"(?://|/\*)\s*(nolint\w*)\b(?:[:(]({RULES}))?",
        r"//\s*(lint:(?:file-)?ignore|go:build ignore)()",
    ),
)
