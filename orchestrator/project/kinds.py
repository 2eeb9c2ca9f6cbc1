"""Detects the kind of a project from its manifests and lock files."""

from codeconvoy.orchestrator.project.manifests import ProjectFiles, ProjectKind
from codeconvoy.orchestrator.project.python_kinds import detect_python
from codeconvoy.orchestrator.project.reporting import report_go, report_maven, report_node, report_rust


def detect_kinds(files: ProjectFiles) -> list[ProjectKind]:
    """Return the kinds that fit a project, the most likely one first.

    Projects in any language keep Python or Node manifests for their tools, so these two come last, and a
    kind without tests comes after all others.

    Raises:
        BadInput: a manifest does not parse.
    """
    found = (detect(files) for detect in (_go, _rust, _maven, detect_python, _node))
    return sorted((kind for kind in found if kind is not None), key=lambda kind: not kind.check)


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
    return ProjectKind("Maven", f"{maven} -B test -Dmaven.test.failure.ignore", check, report_maven(check))


def _node(files: ProjectFiles) -> ProjectKind | None:
    if not files.has("package.json"):
        return None
    declared = str(files.table("package.json").get("packageManager", "")).partition("@")[0]
    locks = {
        "npm": ("package-lock.json", "npm-shrinkwrap.json"),
        "pnpm": ("pnpm-lock.yaml",),
        "yarn": ("yarn.lock",),
        "bun": ("bun.lock", "bun.lockb"),
    }
    locked = [manager for manager, names in locks.items() if files.has(*names)]
    manager = declared if declared in locks else next(iter(locked), "npm")
    prepare = f"{manager} install"
    if manager == "npm":
        prepare = "npm ci" if "npm" in locked else "npm install --no-package-lock"
    test = str(files.table("package.json", "scripts").get("test", ""))
    has_tests = test and "no test specified" not in test  # the placeholder of `npm init`
    check = f"{manager} run test" if has_tests else ""
    return ProjectKind(f"Node with {manager}", prepare, check, report_node(files, manager, test))
