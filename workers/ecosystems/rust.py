"""Rust: Cargo, rustup, nextest and Clippy."""

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem, Purpose, SettingsFile

_TESTS, _LINTS = "cargo (?:test|nextest)", "cargo(?! test| nextest)"
RUST = Ecosystem(
    settings_files=(
        SettingsFile(Purpose.TESTS, _TESTS, r"\.config/nextest\.toml"),
        SettingsFile(Purpose.TESTS, _TESTS, r"\.cargo/config(?:\.toml)?", pattern=r"\brunner\s*=.*"),
        SettingsFile(
            Purpose.TESTS, _TESTS, r"Cargo\.toml", pattern=r"\b(?:test|doctest|autotests|harness)\s*=\s*false"
        ),
        SettingsFile(Purpose.LINT, _LINTS, r"\.?clippy\.toml|(?:\.cargo/config|rust-toolchain)(?:\.toml)?"),
        SettingsFile(Purpose.LINT, _LINTS, r"Cargo\.toml", ("lints", "workspace.lints", "workspace.exclude")),
    ),
    suppressions=(
        r"(#!?\[\s*(?:cfg_attr\(.*?,\s*)?(?:allow|expect))\s*\(([^)]*)",
        r"(#!?\[cfg\((?:any\(\)|false)\))()",
    ),
)
