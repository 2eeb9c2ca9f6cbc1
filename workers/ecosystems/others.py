"""The tools for which `convoy init` detects no commands: those of Ruby, PHP and .NET, and general ones."""

from codeconvoy.workers.ecosystems.ecosystem import OPTIONS, RULES, Ecosystem, Purpose, SettingsFile

OTHERS = Ecosystem(
    programs=("ruby", "bundle", "dotnet"),
    shared_locks={
        "mix.exs": ("mix.lock",),
        "composer.json": ("composer.lock",),
        "pubspec.yaml": ("pubspec.lock",),
        "deno.json": ("deno.lock",),
    },
    manifests=("composer.json", "Gemfile", "mix.exs"),
    unsupported_manifests=(
        r"composer\.json|Gemfile|mix\.exs|.*\.(?:[cf]sproj|cabal)|Package\.swift|pubspec\.yaml|deno\.jsonc?",
        r"build\.(?:sbt|zig)|project\.clj|deps\.edn|dune-project|MODULE\.bazel|meson\.build|configure\.ac",
    ),
    downloads=(".cache/composer", ".nuget/packages"),
    registries=("rubygems.org", "index.rubygems.org", "api.nuget.org"),
    queries=("/git-upload-pack",),  # the fetch of an index that is in git
    certificate_variables=("SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO"),
    variables=("RBENV_VERSION",),
    installations={
        "Cellar": ("Cellar", "opt", "share"),  # Homebrew
        "shims": ("shims", "version", "versions", "plugins", "*env.d"),  # pyenv, rbenv, nodenv
    },
    secrets=("plugins/*/.git/config",),
    test_selections={rf"(?:bundle exec )?rspec{OPTIONS}": "FILE:LINE"},
    failed_tests=(r"rspec (\./\S+)",),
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
