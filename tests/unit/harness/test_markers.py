"""A test finds the programs that its markers declare, and no others."""

import asyncio
import os
import shutil

import pytest

from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from tests.support.runner.markers import needs_of
from tests.support.worlds.sandboxed import run_sandboxed

policies = pytest.mark.parametrize(
    "policy", [SandboxPolicy, lambda: SandboxPolicy(find_toolchains(os.environ))], ids=["system", "user"]
)


def node_in_sandbox(policy):
    return asyncio.run(run_sandboxed("node -p 6*7", str, Limits(), policy=policy())).output


@pytest.mark.parametrize("program", ["bwrap", "node", "java", "redis-server", "perl"])
def test_an_undeclared_program_is_not_on_the_path(program):
    assert shutil.which("git")
    assert not shutil.which(program)


@pytest.mark.sandbox
@policies
def test_a_sandbox_does_not_run_an_undeclared_program(policy):
    assert "no marker" in node_in_sandbox(policy)


@pytest.mark.node
@pytest.mark.sandbox
@policies
def test_a_sandbox_runs_a_declared_program(policy):
    assert shutil.which("node")
    assert node_in_sandbox(policy) == "42"


def test_a_fixture_brings_its_marker(request, redis_url):
    assert needs_of(request.node) == {"redis"}
