"""Extends a detected check so that it writes a JUnit report, and derives the command for single tests."""

import re

from codeconvoy.orchestrator.actions.project.manifests import ProjectFiles, Reporting
from codeconvoy.workers.isolation.checkouts.ignored import REPORT_FILE


def report_pytest(check: str) -> Reporting:
    """Return the commands for pytest."""
    # Otherwise one module that can't be imported hides the failures of all others.
    command = f"{check} --continue-on-collection-errors --junitxml={REPORT_FILE}"
    return Reporting(command, REPORT_FILE, command)


def report_go(packages: str) -> Reporting:
    """Return the commands for gotestsum: `go test` itself writes no JUnit XML."""
    command = f"gotestsum --junitfile {REPORT_FILE} -- {packages}"
    return Reporting(command, REPORT_FILE, f'{command} -run "^({_joined("|")})$"', program="gotestsum")


def report_rust(files: ProjectFiles, options: str) -> Reporting | None:
    """Return the commands for nextest, if the project has a profile that writes a report."""
    for profile in ("default", "ci"):
        if path := files.table(".config/nextest.toml", "profile", profile, "junit").get("path"):
            command = f"cargo nextest run {options} --no-fail-fast --profile {profile}"
            has_library = any(file.endswith("src/lib.rs") for file in files.paths)
            doctests = f" && cargo test {options} --doc" if has_library else ""  # nextest runs none
            return Reporting(command + doctests, f"target/nextest/{profile}/{path}", command, "cargo-nextest")
    return None


def report_maven(check: str) -> Reporting:
    """Return the commands for Surefire."""
    command = f"{check} --fail-at-end"
    recheck = f'{command} -Dsurefire.failIfNoSpecifiedTests=false -Dtest="{_joined(",")}"'
    return Reporting(command, "**/target/surefire-reports/TEST-*.xml", recheck)


def report_gradle(check: str) -> Reporting:
    """Return the commands for Gradle. There is no recheck: its filter fails in a module without a match."""
    return Reporting(f"{check} --continue", "**/build/test-results/*/TEST-*.xml", "")


def report_node(files: ProjectFiles, run: str, script: str) -> Reporting | None:
    """Return the commands for a test script that ends in Vitest, or in Jest with jest-junit installed.

    `run` is the command that passes its further arguments to the script.
    """
    last = re.split(r"[;&|]", script)[-1].split()
    packages = {*files.table("package.json", "devDependencies"), *files.table("package.json", "dependencies")}
    if "vitest" in last:
        command = f"{run} --reporter=default --reporter=junit --outputFile.junit={REPORT_FILE}"
        return Reporting(command, REPORT_FILE, command)
    if "jest" in last and "jest-junit" in packages:
        # By default, jest-junit names no files, and leaves out those that can't be loaded.
        settings = (f"OUTPUT_FILE={REPORT_FILE}", "ADD_FILE_ATTRIBUTE=true", "REPORT_TEST_SUITE_ERRORS=true")
        variables = " ".join(f"JEST_JUNIT_{setting}" for setting in settings)
        command = f"{variables} {run} --reporters=default --reporters=jest-junit"
        return Reporting(command, REPORT_FILE, f"{command} --runTestsByPath")
    return None


def _joined(separator: str) -> str:
    """Return the shell expression for all arguments in one word."""
    return f"""$(IFS='{separator}'; printf %s "$*")"""
