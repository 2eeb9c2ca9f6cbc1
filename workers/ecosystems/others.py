"""The tools for which `convoy init` detects no commands: those of Ruby, PHP and .NET, and general ones."""

from codeconvoy.workers.ecosystems.ecosystem import RULES, Ecosystem, Purpose, SettingsFile

OTHERS = Ecosystem(
    settings_files=(
        SettingsFile(Purpose.TASKS, "just|task|rake", r"\.?[Jj]ustfile|Taskfile\.ya?ml|Rakefile"),
        SettingsFile(Purpose.TESTS, "rspec|phpunit", r"\.rspec|phpunit\.xml(?:\.dist)?"),
        SettingsFile(
            Purpose.LINT,
            "rubocop|shellcheck|semgrep",
            r"\.rubocop\w*\.yml|\.shellcheckrc|\.semgrep\w*(?:\.ya?ml)?",
        ),
        SettingsFile(Purpose.SEARCH, "rg|ag|fd|ast-grep", r"\.(?:git|rg|fd)?ignore"),
        SettingsFile(Purpose.SEARCH, "grep", r"\.gitattributes", pattern=r"^.*(?:\bbinary|-diff)\b"),
    ),
    suppressions=(
        rf"#\s*((?:shellcheck|rubocop:|yamllint)\s*disable[\w-]*)(?:[= ]\s*({RULES}))?",
        r"(?://|/\*|#)\s*(nosonar|nosemgrep)()",
    ),
)
