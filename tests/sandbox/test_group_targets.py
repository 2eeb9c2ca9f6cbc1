"""Migrations of a monorepo's folders and of workflow files. The server's commits judge them."""

import json

import pytest

from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import git, repository
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = [pytest.mark.node, pytest.mark.journey]

LOCK = "cat ../*/package.json"
"""Prints the lock file. Its lines are adjacent, so the changes of two folders conflict."""
EDIT = f"""git ls-files | xargs sed -i s/legacy/modern/
if [ -e package.json ]; then {LOCK} > ../package-lock.json; fi"""
ROLES = f'[roles.mover]\nkind = "edit"\nprovider = "agent"\noptions.argv = {json.dumps(["sh", "-c", EDIT])}\n'
RUN = ("run", "--name", "modern", "--agent", "mover", "--pr", "--until", "git grep -n legacy", "--each")


@pytest.fixture
def stub(tmp_path):
    with github_stub(tmp_path) as server:
        yield server


@pytest.fixture
def fleet(stub, redis_server, tmp_path):
    environment = {**stub.environment, "no_proxy": "127.0.0.1"}
    with HostedFleet(redis_server, tmp_path, roles=ROLES, environment=environment) as hosted:
        hosted.share(*CORE, "mover")
        yield hosted


def clone(stub, server, folder):
    git(folder.parent, "clone", "--quiet", str(server), folder.name)
    git(folder, "remote", "set-url", "origin", f"{stub.url}/acme/{server.name}")


def test_two_folders_that_share_a_lock_file_are_merged_one_after_the_other(stub, fleet, tmp_path):
    manifests = {f"{name}/package.json": f'{{"name": "legacy-{name}"}}\n'.encode() for name in "ab"}
    lock = b"".join(manifests.values())
    server = repository(stub.root / "acme/mono", {**manifests, "package-lock.json": lock}, bare=True)
    for name in ("mono", "other"):
        clone(stub, server, tmp_path / name)
    goal = ("--check", f"{LOCK} | cmp - ../package-lock.json", "-o", "json", "Use the modern name")
    fleet.convoy(*RUN, "mono/a", "mono/b", *goal).good()
    first, second = (row["branch"] for row in fleet.convoy(*RUN, "other/a", *goal).good().json()["targets"])
    assert len(stub.pulls) == 2
    diffs = fleet.convoy("diff", "modern", "-o", "json").good().json()["targets"]
    assert [diff["changes"]["files"] for diff in diffs] == [[path, "package-lock.json"] for path in manifests]

    git(server, "fetch", ".", f"{first}:main")
    fleet.convoy("update", "modern:mono/b").good()
    git(server, "fetch", ".", f"{second}:main")  # only a fast-forward succeeds
    assert git(server, "show", "main:package-lock.json") == lock.decode().replace("legacy", "modern").strip()


def test_one_command_publishes_the_workflow_files_of_all_targets(stub, fleet, tmp_path):
    workflow = ".github/workflows/ci.yml"
    for name in "ab":
        server = repository(stub.root / "acme" / name, {workflow: b"runs-on: legacy\n"}, bare=True)
        clone(stub, server, tmp_path / name)
    fleet.convoy(*RUN, "a", "b", "--check", "true", "Use the modern runner")
    assert (fleet.convoy("publish", "modern").status, stub.pulls) == (1, [])
    fleet.convoy("publish", "modern", "--allow-ci-changes").good()
    assert [pull["draft"] for pull in stub.pulls] == [False, False]
    rows = fleet.convoy("status", "modern", "-o", "json").json()["targets"]
    assert git(server, "show", f"{stub.pulls[1]['head']['ref']}:{workflow}") == "runs-on: modern"
    assert {row["state"] for row in rows} == {"open"}
