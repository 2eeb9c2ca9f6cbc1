"""The install of an agent's edit gets no more of the network than the agent has."""

import asyncio
import shlex
import sys
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.orchestrator.actions.project.commit_check import check_commit
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.gate_records import GateSettings, HeadChecked
from codeconvoy.schemas.proposals import Edit, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.preflight.preflight import run_preflight
from codeconvoy.workers.checks.runs.preparation import Preparations, PrepareFailed
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.consumers.gate.checker import SandboxChecker
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.sandbox import web_proxy
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import Snapshots, read_commit
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.registry import serve_registry
from tests.support.worlds.git_world import GitWorld
from tests.support.worlds.preparing import Project

_REQUEST = """
import sys, urllib.request
method, url = sys.argv[1:]
urllib.request.urlopen(urllib.request.Request(url, None if method == "GET" else b"prices", method=method))
"""
INSTALL = "sh install.sh"
INTERNET = Trust(has_internet=True)


def request(server, method="GET"):
    return shlex.join((sys.executable, "-c", _REQUEST, method, f"{server.url}/repo/dep"))


def methods(server):
    return [method for method, path, _ in server.requests if path == "/repo/dep"]


@pytest.fixture
def web(monkeypatch):
    """A server that counts as public."""
    monkeypatch.setattr(web_proxy, "permitted_address", lambda host, *_, **__: asyncio.sleep(0, host))
    with serve_registry() as server:
        yield server


class Installs:
    """A project whose install runs a script."""

    def __init__(self, root, script="true"):
        self.project = Project(root, {"install.sh": script.encode()})
        self.project.use()
        self.warnings = []

    def run(self, edited=None, **fields):
        tree = self.project.tree()
        if edited is not None:
            tree = tree.with_file("install.sh", edited.encode())
        setup = CheckSetup(prepare=INSTALL)
        commands = SnapshotCommands(self.project.preparations, setup, warn=self.warnings.append, **fields)
        return asyncio.run(commands.prepare(tree))


@pytest.mark.smoke
def test_an_edit_reaches_no_new_host_and_the_refusal_is_named(tmp_path, web):
    installs = Installs(tmp_path)
    installs.run(f"{request(web, 'POST')} || true")
    [warning] = installs.warnings
    assert web.requests == []
    assert web.url in warning
    assert "add it to CONVOY_SANDBOX_MIRRORS" in warning


def test_a_failed_install_names_the_host_and_the_setting_allows_it(tmp_path, web):
    installs = Installs(tmp_path)
    with pytest.raises(PrepareFailed, match=f"'{web.url}' was refused.*CONVOY_SANDBOX_MIRRORS"):
        installs.run(request(web))
    assert len(installs.warnings) == 1
    installs.project.use(settings={"mirrors": [web.url]})
    installs.run(request(web))
    assert methods(web) == ["GET"]


@pytest.mark.parametrize("allows_by_setting", [False, True])
def test_a_result_without_an_optional_download_is_made_again_once_that_is_allowed(
    tmp_path, web, allows_by_setting
):
    installs = Installs(tmp_path)
    script = f"{request(web)} || true"
    installs.run(script)
    assert installs.run(script).is_reused
    if allows_by_setting:
        installs.project.use(settings={"mirrors": [web.url]})
    installs.run(script, trust=Trust(has_internet=not allows_by_setting))
    assert methods(web) == ["GET"]


@pytest.mark.parametrize("has_installed_base", [False, True])
def test_an_edit_may_download_from_the_hosts_of_the_base_but_not_upload(tmp_path, web, has_installed_base):
    installs = Installs(tmp_path, request(web))
    if has_installed_base:
        installs.run()
    installs.run(f"{request(web)} && ! {request(web, 'PUT')}")
    assert methods(web) == ["GET", "GET"]


def test_an_edit_that_repairs_the_install_gets_the_hosts_of_the_base(tmp_path, web):
    Installs(tmp_path, f"{request(web)}; false").run(request(web))
    assert methods(web) == ["GET", "GET"]


def test_a_host_stays_known_although_earlier_downloads_replace_it(tmp_path, web):
    script = f"test -d ~/go/pkg/mod || {{ {request(web)} && mkdir -p ~/go/pkg/mod/dep; }}"
    installs = Installs(tmp_path, script)
    installs.run()
    assert installs.run(is_fresh=True).manifest.servers == (web.url.removeprefix("http://"),)
    assert methods(web) == ["GET"]


def test_without_downloads_an_edit_has_only_the_hosts_of_the_base(tmp_path, web):
    with serve_registry() as mirror:
        installs = Installs(tmp_path, request(web))
        installs.project.use(settings={"mirrors": [mirror.url]})
        preparations = installs.project.preparations
        preparations.policy = replace(preparations.policy, agent_downloads=False)
        installs.run(f"{request(web)} && ! {request(mirror)}")
    assert mirror.requests == []


def test_a_job_with_the_web_installs_from_any_host_and_later_runs_on_its_edits_may_download(tmp_path, web):
    installs = Installs(tmp_path)
    installs.run(request(web), trust=INTERNET)
    installs.run(request(web), is_fresh=True)
    with pytest.raises(PrepareFailed):
        installs.run(f"{request(web)} # another edit")
    assert methods(web) == ["GET", "GET"]


def test_a_command_that_an_agent_has_written_never_gets_the_web(tmp_path, web):
    with pytest.raises(PrepareFailed, match="was refused"):
        Installs(tmp_path, request(web)).run(trust=Trust(is_command_new=True))
    assert web.requests == []


def test_the_check_of_a_merge_downloads_only_where_the_users_commit_does(tmp_path, web):
    repo = repository(tmp_path / "repo", {"install.sh": b"true"})
    own = commit(repo, {"install.sh": request(web).encode()})
    merged = commit(repo, {"install.sh": f"{request(web)} && ! {request(web, 'PUT')}".encode()})
    spec = JobSpec(repository=str(repo), prepare=INSTALL, check="true")
    settings = Settings(cache=tmp_path / "cache")
    outcome = check_commit(settings, CommandLog(), spec, repo, merged, Trust(users_commit=own))
    assert outcome.has_passed, outcome.output
    assert methods(web) == ["GET", "GET"]


@pytest.mark.parametrize("branch", ["main", "convoy/result"])
def test_a_later_commit_counts_as_the_users_only_on_their_own_branch(tmp_path, branch):
    repo = repository(tmp_path / "repo", {"a": b""})
    base = git(repo, "rev-parse", "HEAD")
    tree = read_commit(str(repo), "main", tmp_path / "cache")
    git(repo, "checkout", "-qB", branch)
    later = commit(repo, {"b": b""})
    heads, _ = tree.repositories.take_in((base,), [later])
    followed = replace(tree, history=tree.repositories.history(heads))
    assert Trust().find_users_commit(followed) == (later if branch == "main" else base)


@pytest.mark.parametrize("internet", [False, True])
def test_the_gate_installs_with_the_web_only_for_a_job_that_has_it(tmp_path, web, internet):
    world = GitWorld(repository(tmp_path / "repo", {"install.sh": b"true"}))
    world.imported(check="true", gate=GateSettings(seconds=120, prepare=INSTALL))
    world.log.add(world.record(HeadChecked(head=0, passed=True), ""))
    script = f"{request(web, 'PUT')} || true".encode()
    before, after = (Entry(blob=blob_id(content)) for content in (b"true", script))
    edit = Edit(path="install.sh", base=before, result=after, content=script)
    proposed = Proposed(snapshot=0, edits=(edit,), terms=Terms(is_gated=True), result=Worked())
    world.log.add(world.record(proposed, "task"))
    files = FileReader(world.log, world.cache)
    jobs = Mock(job=AsyncMock(return_value=SimpleNamespace(spec=JobSpec(repository="", internet=internet))))
    checker = SandboxChecker(Snapshots(files), Preparations(world.cache), jobs=jobs)
    gate = Gate(files, world.log, RecordedChecks(checker, world.access.writer))
    asyncio.run(gate.serve("w", world.log.workspace.gate.queue[-1].proposal))
    assert world.log.workspace.changes == 1
    assert bool(methods(web)) is internet


@pytest.mark.parametrize(("committed", "is_open"), [("go.mod", True), ("node_modules/flatted.go", False)])
def test_only_the_users_commit_opens_gos_proxy(tmp_path, committed, is_open):
    with serve_registry() as proxy:
        project = Project(tmp_path, {committed: b""})
        project.use(GOPROXY=proxy.url)
        run = project.as_agent(f"touch new.go; {request(proxy)} || true")
        edited = project.tree().with_file("new.go", b"")
        asyncio.run(project.preparations.get(f"test ! -e new.go || {request(proxy)} || true", edited))
    assert ("the user's commit has no file in its language" in str(run.failures)) is not is_open
    assert len(methods(proxy)) == (2 if is_open else 0)


def preflight(installs, **fields):
    setup = CheckSetup(prepare=INSTALL, check="true")
    commands = SnapshotCommands(installs.project.preparations, setup, job_id="job", **fields)
    return asyncio.run(run_preflight(commands, installs.project.tree()))


def test_a_job_stops_at_once_if_its_install_needs_a_post(tmp_path, web):
    installs = Installs(tmp_path, request(web, "POST"))
    checked = preflight(installs)
    assert not checked.executed
    assert f"prepare would fail with any edit: POST to '{web.url}'" in checked.reason
    assert "--internet" in checked.remedy
    assert preflight(installs, trust=INTERNET).passed
    assert methods(web) == ["POST"]


def test_an_install_that_can_do_without_its_post_is_tried_only_once(tmp_path, web):
    installs = Installs(tmp_path, f"{request(web)}; {request(web, 'POST')} || true")
    assert preflight(installs).passed
    assert preflight(installs).passed
    assert methods(web) == ["GET", "POST", "GET"]


def test_an_install_from_mirrors_is_not_tried_again(tmp_path, web):
    installs = Installs(tmp_path, request(web))
    installs.project.use(settings={"mirrors": [web.url]})
    assert preflight(installs).passed
    assert methods(web) == ["GET"]
