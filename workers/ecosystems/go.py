"""Describes the tools of Go projects: their commands, files, caches and output.

The tools are modules, `go test`, gotestsum and the linters.
"""

import posixpath
import re
from dataclasses import replace

from codeconvoy.workers.ecosystems.ecosystem import (
    RULES,
    BuildTool,
    Ecosystem,
    Evasions,
    PackageRegistry,
    Purpose,
    SettingsFile,
    ToolchainBuild,
)
from codeconvoy.workers.ecosystems.project import (
    PRINTED_REPORT,
    SHARD,
    SHARDS,
    ProjectFiles,
    ProjectKind,
    Reporting,
    joined_arguments,
)
from codeconvoy.workers.ecosystems.setting_rules import SettingRules, plain_name
from codeconvoy.workers.ecosystems.tool_settings import ASSIGNMENT, ToolSettings, read_existing

_FILES = r"go\.(?:mod|work)|.*\.go"
_RULES = SettingRules(
    prefix="",
    sources="goproxy|gosumdb",
    texts=r"go(?:flags|toolchain|experiment|private|noproxy|nosumdb|insecure|vcs|111module|fips140|debug)"
    r"|cgo-(?:enabled|\w+flags(?:-(?:dis)?allow)?)",
    left_out=r"go(?:auth|bin|cache|cacheprog|modcache|path|root|tmpdir|os|arch|amd64|arm64)|cc|cxx|ar|pkg-config",
)
_CACHE = ".cache/go-build"
_NEVER_BUILT = re.compile(r"(?m)^//(?:go:| \+)build (?:tools?|ignore|mage)\b")
_BUILD_STANDARD_LIBRARY = r"""
options=$1; shift
go list std | grep -Ev '(^|/)(internal|vendor)(/|$)' >public
echo 'module empty.invalid/m' >go.mod
{
  echo 'package m'
  printf '%s\n' "$@" | grep -Fxf public | sed 's/.*/import _ "&"/'
} >m_test.go
go test $options .
"""
"""Tests an empty package that imports the parts. That also keeps what `go vet` finds out about them."""
_STANDARD_LIBRARY = ToolchainBuild(
    title="Go's standard library",
    tool="Go",
    manifest="go.mod",
    commands=r"\b(?:go +(?:build|test|vet|run|install)|gotestsum|golangci-lint|staticcheck)(?![\w.-])",
    list_parts="go list -e -deps -test -f '{{if .Standard}}{{.ImportPath}}{{end}}' ./...",
    options=("-race", "-trimpath"),
    script=_BUILD_STANDARD_LIBRARY,
    home_folder=".cache",
    build_folder=_CACHE,
)


def _detect(files: ProjectFiles) -> ProjectKind | None:
    if files.has("go.work"):  # ./... stops at the border of a module
        packages = "$(go list -m -f '{{.Path}}/...')"
        used = re.findall(
            r'(?m)^\s*(?:use[ \t(]+)?"?([^\s"()]+)"?[ \t)]*(?://.*)?\r?$', files.text("go.work")
        )
        modules = {*map(posixpath.normpath, used)}
        check = f"go test {packages}"
        return ProjectKind(
            "Go", "go mod download", check, _report_go(packages), language="Go", covered=modules
        )
    if not files.has("go.mod"):
        return None
    prepare = "" if files.has("vendor/modules.txt") else "go mod download"
    has_sources = any(
        path.endswith(".go") and not _NEVER_BUILT.search(files.text(path)) for path in files.paths
    )
    return ProjectKind(
        "Go", prepare, "go test ./...", _report_go("./..."), language="Go", has_sources=has_sources
    )


def _report_go(packages: str) -> Reporting:
    command = f"go test -v {packages}"
    recheck = f'{command} -run "^({joined_arguments("|")})$"'
    # With -e, a broken package is listed too, and fails in its shard.
    own_packages = f'$(go list -e {packages} | awk "NR % {SHARDS} == {SHARD} - 1")'
    # Without any package, Go would test the current one. Its own package `unsafe` has no tests.
    return Reporting(command, PRINTED_REPORT, recheck, f"go test -v unsafe {own_packages}")


def _read_go(settings: ToolSettings) -> None:
    path = settings.locate("GOENV", settings.locate("XDG_CONFIG_HOME", ".config") / "go/env")
    values = dict(ASSIGNMENT.findall("".join(read_existing(path))))
    # No prefix marks Go's variables: GOAL is none of them.
    known = re.compile(f"{_RULES.sources}|{_RULES.texts}")
    values |= {
        name: value
        for name, value in settings.environment.items()
        if value and known.fullmatch(plain_name(name))
    }
    first = len(settings.mirrors)
    settings.variables |= settings.carry(values, _RULES)
    # A proxy of Go passes a module's name on to whichever host that name begins with.
    settings.mirrors[first:] = [replace(mirror, files=_FILES) for mirror in settings.mirrors[first:]]


GO = Ecosystem(
    programs=("go", "gotestsum", "golangci-lint"),
    missing_tools=(
        ("Go", r"requires go (?P<needed>>= \S+) \(running go (?P<found>[\w.]+)"),
        ("Go", r"go: download go(?P<needed>[\w.]+) for \S+ toolchain not available"),
    ),
    detectors=(_detect,),
    shared_locks={"go.mod": ("go.work.sum",)},
    manifests=("go.mod",),
    further_manifests=("go.work",),
    prepare_steps={
        r"go mod download": ("go.mod", "go.sum", "go.work", "go.work.sum"),
    },
    downloads=("go/pkg/mod", "go/pkg/sumdb"),
    build_tools=(
        # Go does not know which files and services a test's subprocesses use, so its test results expire.
        BuildTool("Go", iter, survives_kill=True, home_folder=_CACHE, expiry_file=f"{_CACHE}/testexpire.txt"),
    ),
    toolchain_builds=(_STANDARD_LIBRARY,),
    registries=(PackageRegistry(_FILES, ("proxy.golang.org", "sum.golang.org"), is_relay=True),),
    container_variables=("GO(?:(?:NO)?(?:PROXY|SUMDB)|PRIVATE|INSECURE|FLAGS|VCS)",),
    settings_readers={"go/env": _read_go},
    user_settings=(".config/go/env",),
    settings_variables=("GOENV",),
    prefix_variables=("GOROOT",),
    home_programs=("go/bin",),
    installations={"pkg/tool": ("VERSION", "go.env", "api", "misc", "pkg", "src")},
    test_selections={r"(?:go test|gotestsum .*--)(?!.* -args)(?: .*)?": "-run TEST_NAME"},
    failure_headings=(r" *--- FAIL: (\S+) \(",),
    failure_ends=(r"FAIL(?:\t|$)| *--- (?:PASS|SKIP): |=== (?:RUN|CONT|NAME) ",),
    failed_tests=(
        r"(?:--- FAIL: |=== FAIL: \S+ )(\S+) \(",  # Go, gotestsum
    ),
    last_lines=(r"exit status \d+$|FAIL$",),
    settings_files=(
        SettingsFile(
            Purpose.TESTS, "go test|gotestsum", r"[^/]*_test\.go", pattern=r"^func TestMain\(.*(?:\n+\t.*)*"
        ),
        SettingsFile(
            Purpose.LINT, "go(?! test)|golangci-lint|staticcheck", r"\.golangci\.\w+|staticcheck\.conf"
        ),
    ),
    suppressions=(
        rf"(?://|/\*)\s*(?-i:(nolint))\b(?::({RULES}))?",
        r"//\s*(lint:(?:file-)?ignore|(?:go:|\+)build ignore|#nosec)()",
    ),
    evasions=(Evasions("go(?! test)|golangci-lint|staticcheck", (".go",), {"_ =": r"^_(?:, _)* = "}),),
)
