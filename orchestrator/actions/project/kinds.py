"""Detects the kind of a project from its manifests and lock files."""

from dataclasses import replace

from codeconvoy.orchestrator.actions.project.manifests import ProjectFiles, ProjectKind
from codeconvoy.orchestrator.actions.project.native_kinds import detect_cmake, detect_make
from codeconvoy.orchestrator.actions.project.node_kinds import detect_node
from codeconvoy.orchestrator.actions.project.python_kinds import (
    detect_python,
    detect_tox,
    is_package,
    prefers_tox,
)
from codeconvoy.orchestrator.actions.project.reporting import (
    report_go,
    report_gradle,
    report_maven,
    report_rust,
)


def detect_kinds(files: ProjectFiles) -> list[ProjectKind]:
    """Return the kinds that fit a project, the most likely one first.

    Projects in any language keep Python or Node manifests for their tools, so these come late. A Makefile
    often only wraps one of the others, and comes last. A kind without tests comes after all others.

    Raises:
        BadInput: a manifest does not parse.
    """
    python = (detect_tox, detect_python) if prefers_tox(files) else (detect_python, detect_tox)
    # A Python package may have CMake build its extension.
    mixed = (*python, detect_cmake) if is_package(files) else (detect_cmake, *python)
    found = [kind for detect in (_go, _rust, _maven, _gradle, *mixed, detect_node) if (kind := detect(files))]
    if make := detect_make(files):
        found.append(replace(make, prepare=make.prepare or next((kind.prepare for kind in found), "")))
    return sorted(found, key=lambda kind: not kind.check)


def _go(files: ProjectFiles) -> ProjectKind | None:
    if files.has("go.work"):  # ./... stops at the border of a module
        packages = "$(go list -m -f '{{.Path}}/...')"
        return ProjectKind("Go", "go mod download", f"go test {packages}", report_go(packages))
    if not files.has("go.mod"):
        return None
    prepare = "" if files.has("vendor/modules.txt") else "go mod download"
    return ProjectKind("Go", prepare, "go test ./...", report_go("./..."))


def _rust(files: ProjectFiles) -> ProjectKind | None:
    if not files.has("Cargo.toml"):
        return None
    workspace = files.table("Cargo.toml", "workspace")
    options = "--offline --workspace" if workspace and "default-members" not in workspace else "--offline"
    return ProjectKind("Rust", "cargo fetch", f"cargo test {options}", report_rust(files, options))


def _maven(files: ProjectFiles) -> ProjectKind | None:
    if not files.has("pom.xml"):
        return None
    maven = "./mvnw" if files.has("mvnw") else "mvn"
    check = f"{maven} -B --offline test"
    # dependency:go-offline misses the provider that Surefire downloads only when it runs tests.
    # Cleaning leaves only downloads, so that the result can be reused with other sources.
    prepare = f"{maven} -B test -Dmaven.test.failure.ignore && {maven} -B clean"
    return ProjectKind("Maven", prepare, check, report_maven(check))


def _gradle(files: ProjectFiles) -> ProjectKind | None:
    if not files.has(*(f"{name}.gradle{kind}" for name in ("build", "settings") for kind in ("", ".kts"))):
        return None
    gradle = f"{'./gradlew' if files.has('gradlew') else 'gradle'} --no-daemon"
    # The build cache holds the results of the tests that `prepare` has run, whatever other files they read.
    check = f"{gradle} --offline --no-build-cache test"
    # Gradle downloads the tests' runtime only when it runs them. The second command lets them fail.
    prepare = f"{gradle} test --continue || {gradle} testClasses && {gradle} clean && rm -rf .gradle"
    return ProjectKind("Gradle", prepare, check, report_gradle(check))
