"""Describes the tools of Rust projects: their commands, files, caches and output.

The tools are Cargo, rustup, nextest and Clippy.
"""

import posixpath
from collections.abc import Collection, Iterable

import tomli_w

from codeconvoy.schemas.text.file_limits import parse_document
from codeconvoy.workers.ecosystems.ecosystem import (
    OPTIONS,
    BuildTool,
    Ecosystem,
    Evasions,
    PackageRegistry,
    Purpose,
    SettingsFile,
    SourceChanges,
    VersionManager,
)
from codeconvoy.workers.ecosystems.project import (
    PRINTED_REPORT,
    SHARD,
    SHARDS,
    ProjectFiles,
    ProjectKind,
    Reporting,
    is_below,
    is_listed,
    strings,
)
from codeconvoy.workers.ecosystems.setting_rules import SettingRules
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings, read_existing, variable_name

_RULES = SettingRules(
    prefix="CARGO_",
    sources=r"registries-.*-index|source-.*-(?:registry|directory|git)",
    texts=r"(?:alias|net|profile|target)(?:-.*)?|build-(?:rust(?:doc)?flags|target)|registry-default"
    r"|source-.*-(?:replace-with|branch|tag|rev)",
    left_out=r"(?:env|http|term|doc|install|cargo-new|pkg|log)(?:-.*)?|.*credential-(?:providers?|alias)"
    r"|build-rust(?:c|doc)(?:-.*)?|manifest-path|makeflags",
)
_TESTS = "cargo (?:test|nextest)"
_LINTS = "cargo(?! test| nextest)"


def _detect(files: ProjectFiles) -> ProjectKind | None:
    if not files.has("Cargo.toml"):
        return None
    workspace = files.table("Cargo.toml", "workspace")
    options = "--offline --workspace" if workspace and "default-members" not in workspace else "--offline"
    crates = [folder for folder in files.folders_with("Cargo.toml") if _is_tested(files, folder)]
    reporting = _report_rust(files, options)
    return ProjectKind(
        "Rust", "cargo fetch", f"cargo test {options}", reporting, language="Rust", covered=crates
    )


def _is_tested(files: ProjectFiles, crate: str) -> bool:
    """Return whether the check tests a crate below. Cargo refuses one that is neither member nor excluded."""
    workspace = files.table("Cargo.toml", "workspace")
    if "default-members" in workspace:
        return is_listed(crate, workspace["default-members"])
    excluded = map(posixpath.normpath, strings(workspace.get("exclude")))
    is_apart = is_below(f"{crate}/", excluded) or "[workspace]" in files.text(f"{crate}/Cargo.toml")
    return bool(workspace) and not is_apart


def _report_rust(files: ProjectFiles, options: str) -> Reporting:
    """Return the commands for nextest, if the project has a profile that writes a report, or else Cargo's."""
    for profile in ("default", "ci"):
        path = files.table(".config/nextest.toml", "profile", profile, "junit").get("path")
        if path and files.is_installed("cargo-nextest"):
            command = f"cargo nextest run {options} --no-fail-fast --profile {profile}"
            check = command
            split = f"{command} --no-tests=pass --partition=hash:{SHARD}/{SHARDS}"
            if any(file.endswith("src/lib.rs") for file in files.paths):
                doctests = f"cargo test {options} --doc"  # nextest runs none
                check += f" && {doctests}"
                split += f" && if [ {SHARD} = 1 ]; then {doctests}; fi"
            return Reporting(check, f"target/nextest/{profile}/{path}", command, split)
    # Otherwise the first target that fails hides the tests of all later ones.
    return Reporting(f"cargo test {options} --no-fail-fast", PRINTED_REPORT, "")


def _read_cargo(settings: ToolSettings) -> None:
    home = settings.locate("CARGO_HOME", ".cargo")
    values, logins = (
        parse_document(next(read_existing(home / name, home / f"{name}.toml"), ""), "toml")
        for name in ("config", "credentials")
    )
    settings.add_certificates(values.get("http", {}).get("cainfo", ""))
    settings.proxy = settings.proxy or values.get("http", {}).get("proxy", "")
    registries = values.setdefault("registries", {})
    for key, url in settings.variables_with("CARGO_REGISTRIES_").items():
        if key.endswith("-index"):
            registries.setdefault(key.removesuffix("-index"), {})["index"] = url
    tokens = {}
    for name, registry in registries.items():
        stored = (registry | logins.get("registries", {}).get(name, {})).get("token", "")
        if token := settings.environment.get(f"CARGO_REGISTRIES_{variable_name(name)}_TOKEN", stored):
            tokens[name] = token
    by_index = {registries[name].get("index"): token for name, token in tokens.items()}
    kept = settings.carry(values, _RULES, lambda url: by_index.get(url, ""))
    settings.carry_variables(_RULES, lambda url: by_index.get(url, ""))
    for name in tokens:  # without any token, Cargo sends no request to a registry that requires one
        kept["registries"][name] |= {"token": "added-by-the-worker", "credential-provider": "cargo:token"}
    if any(kept.values()):
        settings.files[".cargo/config.toml"] = tomli_w.dumps(kept)


def _cache(untracked: Collection[str]) -> Iterable[str]:
    profiles = [path.removesuffix(".cargo-lock") for path in untracked if f"/{path}".endswith("/.cargo-lock")]
    names = (".fingerprint", "deps", "build", "incremental")
    folders = tuple(f"{profile}{name}/" for profile in profiles for name in names)
    return (path for path in untracked if path.startswith(folders))


def _is_usable(changes: SourceChanges) -> bool:
    return not changes.has_symlink and (changes.is_prepared_alike or not changes.has_generated_files)


def _outdated(changes: SourceChanges, files: Iterable[str]) -> Iterable[str]:
    """Return all Rust files if another kind of input has changed.

    Macros and build scripts read files that Cargo does not know of, such as a folder of migrations.
    """
    if all(path.endswith(".rs") for path in changes.code):
        return ()
    return (path for path in files if path.endswith(".rs"))


RUST = Ecosystem(
    programs=("cargo", "rustup"),
    missing_tools=(
        ("Rust", r"rustc (?P<found>\S+) is not supported by .*\s+\S+ requires rustc (?P<needed>\S+)"),
        ("Rust", r"requires rustc (?P<needed>\S+ or newer), while .* version is (?P<found>\S+)"),
        ("Rust", r"error: (?:override )?toolchain '(?P<needed>\S+)' is not installed"),
        ("", r"error: linker `(?P<tool>\S+)` not found"),
    ),
    detectors=(_detect,),
    shared_locks={"Cargo.toml": ("Cargo.lock",)},
    manifests=("Cargo.toml",),
    prepare_steps={
        r"cargo fetch(?: -q| --locked)*": ("Cargo.toml", "Cargo.lock", ".cargo/", "rust-toolchain*"),
    },
    build_output={"Cargo.toml": ("target/",)},
    downloads=(".cargo/registry", ".cargo/git"),
    build_tools=(BuildTool("Cargo", _cache, _is_usable, _outdated, survives_kill=True),),
    registries=(
        PackageRegistry(r"Cargo\.toml|.*\.rs", ("crates.io", "index.crates.io", "static.crates.io")),
    ),
    settings_readers={".cargo/config.toml": _read_cargo},
    user_settings=(".cargo/config.toml", ".cargo/credentials.toml"),
    certificate_variables=("CARGO_HTTP_CAINFO",),
    offline_variables={"CARGO_NET_OFFLINE": "true"},
    container_variables=(r"CARGO_(?:REGISTRY|REGISTRIES|RESOLVER|NET)_\w+",),
    variables=("RUSTFLAGS", "RUSTUP_TOOLCHAIN"),
    home_programs=(".cargo/bin",),
    version_managers=(
        VersionManager("rustup", "RUSTUP_HOME", ("HOME", ""), ".rustup", ("toolchains", "settings.toml")),
    ),
    secrets=("config.toml",),
    test_selections={rf"cargo (?:test|nextest run){OPTIONS}": "TEST_NAME"},
    failure_headings=(r"---- (.+) stdout ----$",),
    failure_ends=(r"failures:$",),
    library_frames=(r"\s+at /rustc/|\s+\d+: (?:__rustc|core|std|<.* as core)::|note: .*`RUST_BACKTRACE=",),
    failed_tests=(
        r"test (.+) \.\.\. FAILED$",  # Cargo
        r"FAIL \[ *[\d.]+s\] (.+)",  # nextest
    ),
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
    evasions=(Evasions(_LINTS, (".rs",), {"let _ =": r"^(?:let )?_ = "}),),
)
