"""The errors with which tools report that another tool, or another version, is needed."""

import pytest

from codeconvoy.workers.ecosystems.missing_tools import MissingTool, find_missing_tool

IGNORED = (
    "ERROR: Ignored the following versions that require a different python version: "
    "6.0 Requires-Python >=3.12; 6.0.1 Requires-Python >=3.13\n"
    "ERROR: Could not find a version that satisfies the requirement {} (from versions: 5.2)"
)
ERRORS = {
    "Package 'a' requires a different Python: 3.11.2 not in '>=3.19'": ("Python", ">=3.19", "3.11.2"),
    IGNORED.format("Django>=6"): ("Python", ">=3.12"),
    IGNORED.format("Django==6.0.1"): ("Python", ">=3.13"),
    "the current Python version (3.11.2) does not satisfy Python>=3.19 and": ("Python", ">=3.19", "3.11.2"),
    "cause: Because django==5.1.15 requires Python >=3.10 and you require": ("Python", ">=3.10"),
    "error: No interpreter found for Python >=3.19 in managed installations": ("Python", ">=3.19"),
    "Python version (3.11.2) is not allowed by the project (>=3.19).": ("Python", ">=3.19", "3.11.2"),
    "Required uv version `>=9` does not match the running version `0.12.21`": ("uv", ">=9", "0.12.21"),
    "      Error: pg_config executable not found.": ("pg_config",),
    'npm error notsup Required: {"node":">=99"}\n'
    'npm error notsup Actual:   {"node":"v20.20.2","npm":"11.19.1"}': ("node", ">=99", "v20.20.2"),
    'error a@1: The engine "node" is incompatible with this module. Expected version ">=22". Got "20.1.0"': (
        "node",
        ">=22",
        "20.1.0",
    ),
    "go.mod requires go >= 1.99.0 (running go 1.26.8; GOTOOLCHAIN=local)": ("Go", ">= 1.99.0", "1.26.8"),
    "rustc 1.95.0 is not supported by the following packages:\n  a@0.1.0 requires rustc 1.199": (
        "Rust",
        "1.199",
        "1.95.0",
    ),
    "error: release version 99 not supported": ("Java", "99"),
    "CMake 9.1 or higher is required.  You are running version 3.25": ("CMake", "9.1 or higher", "3.25"),
    "Your Ruby version is 3.1.2, but your Gemfile specified 9.1.0": ("Ruby", "9.1.0", "3.1.2"),
    "Root composer.json requires php >=19 but your php version (8.2.1) does": ("PHP", ">=19", "8.2.1"),
}


@pytest.mark.parametrize(("output", "lacking"), ERRORS.items())
def test_the_tool_and_its_versions_are_named(output, lacking):
    assert find_missing_tool(f"Installing\n{output}\nFailed") == MissingTool(*lacking)


@pytest.mark.parametrize(
    "output",
    [
        IGNORED.format("Djnago==5.2"),
        "npm warn EBADENGINE   required: { node: '>=99' },",
        "/bin/sh: 1: lsb_release: not found\nerror: no such package",
    ],
)
def test_a_warning_is_not_taken_for_the_cause(output):
    assert find_missing_tool(output) is None
