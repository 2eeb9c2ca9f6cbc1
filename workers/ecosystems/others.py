"""Further tools for which `convoy init` detects no commands, such as those of .NET, and general ones."""

from codeconvoy.workers.ecosystems.ecosystem import RULES, Ecosystem, PackageRegistry, Purpose, SettingsFile

OTHERS = Ecosystem(
    programs=("dotnet",),
    shared_locks={
        "mix.exs": ("mix.lock",),
        "pubspec.yaml": ("pubspec.lock",),
        "deno.json": ("deno.lock",),
    },
    manifests=("mix.exs",),
    unsupported_manifests=(
        r"mix\.exs|.*\.(?:[cf]sproj|cabal)|Package\.swift|pubspec\.yaml|deno\.jsonc?",
        r"build\.(?:sbt|zig)|project\.clj|deps\.edn|dune-project|MODULE\.bazel|meson\.build|configure\.ac",
    ),
    downloads=(".nuget/packages",),
    registries=(
        PackageRegistry(r".*\.(?:[cf]s|(?:[cf]s|vb)proj)", ("api.nuget.org",)),
        PackageRegistry(r"mix\.exs|rebar\.config", ("repo.hex.pm", "builds.hex.pm")),
        PackageRegistry(r"pubspec\.yaml", ("pub.dev",)),
        PackageRegistry(r"deno\.jsonc?", ("jsr.io",)),
        PackageRegistry(r"deps\.edn|.*\.clj", ("repo.clojars.org",)),
    ),
    queries=("/git-upload-pack",),  # the fetch of an index that is in git
    certificate_variables=(
        "SSL_CERT_FILE",
        "CURL_CA_BUNDLE",
        "GIT_SSL_CAINFO",
        "HEX_CACERTS_PATH",
        "DENO_CERT",
    ),
    installations={
        "Cellar": ("Cellar", "opt", "share"),  # Homebrew
        "shims": ("shims", "version", "versions", "plugins", "*env.d"),  # pyenv, rbenv, phpenv, nodenv
    },
    secrets=("plugins/*/.git/config",),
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
