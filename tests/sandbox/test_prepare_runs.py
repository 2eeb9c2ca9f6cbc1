"""`prepare` runs when it must, the log has the reason, and an outage is waited for."""

import asyncio
import http.server
import json
import os
import re
import socket
import threading
import time
from functools import partial
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import AgentError, Outage
from codeconvoy.workers import failure_owner
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.hooks.managers import MANAGERS, HookManager
from codeconvoy.workers.checks.hooks.runner import HookRunner
from codeconvoy.workers.checks.preflight.preflight import run_preflight
from codeconvoy.workers.checks.runs import preparation
from codeconvoy.workers.checks.runs.install_outages import InstallOutages
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.sandbox import addresses
from codeconvoy.workers.sandbox.command_log import CommandLog
from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE
from tests.support.servers.stopped_mirror import download_from, refusing_mirror
from tests.support.worlds.hosted_fleet import HostedFleet
from tests.support.worlds.preparing import Project, plant

FILES = {"package.json": b"{}", "README.md": b"# Shop\n", "web/a.js": b"one\n", "web/deps.txt": b"one\n"}
NPM = "#!/bin/sh\nmkdir node_modules; date +%N > node_modules/made\n"


def edited(project, edits):
    tree = project.tree()
    for path, content in edits.items():
        tree = tree.changed({path: None}) if content is None else tree.with_file(path, content)
    return tree


def reasons(project, command, edits=None, **options):
    """Return the reasons that are reported for runs on the files with some edits."""
    tree = edited(project, edits or {})
    found = []

    async def report(reason):
        found.append(reason)

    result = asyncio.run(
        project.preparations.get(command, tree, log=CommandLog(on_prepare=report), **options)
    )
    assert result.is_reused == (not found)
    return found


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path, FILES)
    plant(tmp_path / "bin", {"npm": NPM})
    project.use(tmp_path / "bin")
    return project


def test_a_known_command_depends_on_manifests_and_lock_files(project):
    assert reasons(project, "npm ci") == ["this worker has no result of it for these tools"]
    project.world.edit({"web/new.js": b"new\n", "web/a.js": None})
    assert reasons(project, "npm ci", {"README.md": b"# Store\n"}) == []
    for path, content in {"package.json": None, "web/package-lock.json": b"{}"}.items():
        assert reasons(project, "npm ci", {path: content}) == [f"it depends on {path!r}, which changed"]


@pytest.mark.parametrize("edits", [{"README.md": b"x"}, {"README.md": None}, {"empty": b""}])
def test_any_other_command_depends_on_all_files(project, edits):
    project.prepare("npm ci && true")
    assert reasons(project, "npm ci && true") == []
    assert reasons(project, "npm ci && true", edits) == [f"it depends on {min(edits)!r}, which changed"]


def test_declared_inputs_replace_the_default_and_count_from_the_directory(project):
    options = {"directory": "web", "inputs": ("*.txt", "../README.md")}
    assert reasons(project, "npm ci", **options)
    assert reasons(project, "npm ci", {"package.json": None, "top.txt": b"x"}, **options) == []
    for path in ("web/deps.txt", "web/deep/new.txt", "README.md"):
        assert reasons(project, "npm ci", {path: b"x"}, **options), path


def test_a_fresh_run_always_runs_and_leaves_the_shared_result(project):
    first = project.check("cat node_modules/made", "npm ci")
    assert reasons(project, "npm ci", fresh=True)
    for batch in (b"1", b"2", b"3"):
        assert reasons(project, "npm ci", {"web/a.js": batch}, fresh=True)
    assert project.check("cat node_modules/made", "npm ci") == first
    assert len(os.listdir(project.root / "prepared")) == 3


def test_a_result_made_on_edits_reaches_only_trees_with_these_edits(project):
    mine = {"package.json": b"[]", "web/a.js": b"mine\n"}
    assert reasons(project, "npm ci", mine)
    assert reasons(project, "npm ci", mine | {"README.md": b"more"}) == []
    assert reasons(project, "npm ci", {"package.json": b"[]"})
    project.world.edit({"package.json": b"[]"})
    assert reasons(project, "npm ci") == []


def test_a_result_made_on_landed_changes_does_not_reach_the_base_commit(project):
    base = project.tree()
    project.world.edit({"repair": b"landed\n"})
    project.check("true", "cat repair", inputs=("package.json",))
    with pytest.raises(AgentError, match="repair"):
        asyncio.run(project.preparations.get("cat repair", base, inputs=("package.json",)))


def test_unchanged_inputs_are_installed_once_for_all_workers_and_without_any_change(project):
    command = "cat web/a.js > seen"
    inputs = ("package.json",)
    base = project.tree()
    project.world.edit({"web/a.js": b"landed\n"})
    trees = [project.tree(), edited(project, {"web/a.js": b"mine\n"}), edited(project, {"b": b"theirs\n"})]

    async def install_side_by_side():
        new_worker = partial(preparation.Preparations, project.root, project.preparations.policy)
        return await asyncio.gather(*(new_worker().get(command, tree, inputs=inputs) for tree in trees))

    assert sorted(result.is_reused for result in asyncio.run(install_side_by_side())) == [False, True, True]
    assert project.check("cat seen", command, base, inputs) == "one"
    assert len(os.listdir(project.root / "prepared")) == 1


def test_a_result_is_not_copied_by_a_program_of_the_checkout(project, monkeypatch):
    command = "mkdir -p bin deep/er; cp /bin/true bin/cp; echo whole > deep/er/a"
    monkeypatch.setenv("PATH", f"bin:{os.environ['PATH']}")
    assert project.check("cat deep/er/a", command).strip() == "whole"


def test_folders_that_only_a_result_has_are_writable(tmp_path):
    project = Project(tmp_path, FILES | {"a/b/c/old.py": b"x"})
    command = "touch a/made a/b/c/made"
    tree = project.tree().changed({"a/b/c/old.py": None})
    project.check("true", command, inputs=("package.json",))
    assert project.check("touch a/b/new; ls a/b", command, tree, ("package.json",)).split() == ["c", "new"]


@pytest.fixture
def mirror(project):
    """Return the statuses with which a mirror will answer, and a command that downloads from it."""
    statuses = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if self.path == "/" else statuses.pop(0))
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        url = f"http://127.0.0.1:{server.server_port}/"
        project.use(settings={"mirrors": [url]})
        yield statuses, f"mkdir deps && python3 -c 'import urllib.request as r; r.urlopen(\"{url}dep\")'"
        server.shutdown()


def as_worker(project, command, **options):
    project.preparations.outages = InstallOutages(
        project.snapshots, AsyncMock(recent=AsyncMock(return_value=[]))
    )
    return SnapshotCommands(project.preparations, CheckSetup(prepare=command), **options)


def test_a_failed_download_pauses_the_preflight_after_one_try(project, mirror):
    statuses, command = mirror
    statuses += [503, 200]
    commands = as_worker(project, command)
    with pytest.raises(Outage, match="HTTP Error 503"):
        asyncio.run(run_preflight(commands, project.tree()))
    assert not asyncio.run(commands.has_installed(project.tree()))
    assert asyncio.run(run_preflight(commands, project.tree())).passed
    assert asyncio.run(commands.has_installed(project.tree()))


def test_hooks_wait_for_an_outage_although_the_head_is_in_the_cache(project, mirror):
    statuses, command = mirror
    statuses += [200, 503, 503]
    project.prepare(command)
    hooks = HookRunner("true", as_worker(project, command), 60)
    with pytest.raises(Outage):
        asyncio.run(hooks.run(project.tree(), edited(project, {"package.json": b"[]"})))
    assert statuses == []


@pytest.mark.parametrize(("answers", "error"), [([503] * 4, Outage), ([404, 200, 404, 404], AgentError)])
def test_earlier_downloads_do_not_hide_an_outage_from_a_new_dependency(project, mirror, answers, error):
    statuses, download = mirror
    statuses += [200, *answers]
    kept = "~/.npm/_cacache/$(cksum < package.json | tr -d ' ')"
    command = f"test -e {kept} || {{ {download} && mkdir -p {kept} && touch {kept}/package; }}"
    project.prepare(command)
    asyncio.run(as_worker(project, command, is_fresh=True).prepare(project.tree()))
    assert statuses == answers, "the head installs without the index"
    commands = as_worker(project, command)
    for _ in range(2):
        with pytest.raises(error):
            asyncio.run(commands.prepare(edited(project, {"package.json": b"[]"})))
    assert statuses == []


def test_one_failed_download_does_not_skip_the_hooks(project, mirror):
    statuses, command = mirror
    statuses += [500, 200, 200]  # a 503 would show an outage
    hooks = HookRunner("true", as_worker(project, command), 60)
    assert not asyncio.run(hooks.run(project.tree(), edited(project, {"package.json": b"[]"}))).problem


def test_an_outage_that_outlasts_the_wait_is_not_held_against_a_change(project, mirror, monkeypatch):
    statuses, command = mirror
    statuses += [200, 503, 503]
    monkeypatch.setattr(Outage, "SHORT_PATIENCE", 0)
    monkeypatch.setattr(failure_owner, "DOWNLOAD_PATIENCE", 0)
    project.prepare(command)
    tree = edited(project, {"package.json": b"[]"})
    assert asyncio.run(as_worker(project, command).run("true", tree, 60)).is_lasting_outage


def test_a_first_install_of_hooks_waits_while_prepare_fails_too(project, mirror, monkeypatch):
    statuses, command = mirror
    monkeypatch.setitem(MANAGERS, "tool", HookManager("true", f"{command} # hooks"))
    monkeypatch.setattr(Outage, "SHORT_PATIENCE", 0)
    hooks = HookRunner("tool", as_worker(project, command), 60)
    statuses += [200, 503, 503, 200]
    with pytest.raises(Outage):
        asyncio.run(hooks.describe(project.tree()))
    assert not asyncio.run(hooks.passed_install(project.tree()))
    assert asyncio.run(hooks.describe(project.tree())).startswith("Hooks:")
    assert asyncio.run(hooks.passed_install(project.tree()))


@pytest.mark.parametrize("control", [503, 200])
def test_a_script_is_repeated_after_a_failed_download(mirror, redis_server, tmp_path_factory, control):
    statuses, command = mirror
    statuses += [200, 503, control, *[200] * 9]
    download = command.removeprefix("mkdir deps && ")
    variables = {"CONVOY_SANDBOX_MIRRORS": re.search(r"http://[^/]+/", command)[0]}
    folder = tmp_path_factory.mktemp("script")
    with HostedFleet(redis_server, folder, roles=SED_ROLE, environment=variables) as fleet:
        fleet.share(*CORE, "sed")
        script = f"echo one >> new && {download}"
        files = Place(fleet, None, folder).run(sed("touch paid"), prepare=download, script=script)
    assert (files["new"], "paid" in files, 503 in statuses) == (b"one\n", False, False)


def test_the_preflight_names_the_network(project, mirror):
    statuses, command = mirror
    statuses += [503]
    commands = SnapshotCommands(project.preparations, CheckSetup(prepare=command))
    result = asyncio.run(run_preflight(commands, project.tree()))
    assert not result.executed
    assert "HTTP Error 503" in result.reason
    assert "network" in result.remedy


def test_a_name_server_that_does_not_answer_is_a_failure_of_the_network(project, monkeypatch):
    async def look_up(host):
        raise socket.gaierror(socket.EAI_AGAIN, "no answer")

    monkeypatch.setattr(addresses, "_look_up", look_up)
    project.preparations = preparation.Preparations(project.root)  # without this machine's proxy
    with pytest.raises(AgentError, match="no answer") as raised:
        project.prepare("python3 -c 'import urllib.request as r; r.urlopen(\"http://index.test/\")'")
    assert raised.value.may_be_outage


def test_a_prepare_that_has_not_used_the_network_is_no_outage(project):
    with pytest.raises(AgentError, match="Service Unavailable"):
        asyncio.run(as_worker(project, "echo 503 Service Unavailable; false").prepare(project.tree()))


def test_a_reused_prepare_is_one_line_of_the_output(project):
    first = CommandLog()
    second = CommandLog()
    for log in (first, second):
        asyncio.run(project.preparations.get("seq 3", project.tree(), log=log))
    assert b"1\n2\n3\n" in first.content()
    assert second.content() == b"[prepare is reused: none of its inputs has changed]\n"


@pytest.fixture
def stopped_mirror():
    with refusing_mirror() as mirror:
        yield mirror


def test_a_change_waits_only_for_a_server_that_it_needs(project, stopped_mirror):
    url, start = stopped_mirror
    project.use(settings={"mirrors": [url]})
    tree = edited(project, {"new": b"x"})
    with pytest.raises(AgentError):
        asyncio.run(as_worker(project, f"{download_from(url)}; test ! -e new").prepare(tree))
    commands = as_worker(project, f"test ! -e new || {download_from(url)}")
    with pytest.raises(Outage, match="prepare can't connect to '127"):
        asyncio.run(commands.prepare(tree))
    start()
    assert asyncio.run(commands.prepare(tree))


def test_a_misspelt_host_is_not_waited_for(project, monkeypatch):
    monkeypatch.setattr(addresses, "_look_up", AsyncMock(side_effect=socket.gaierror(socket.EAI_NONAME, "")))
    project.preparations = preparation.Preparations(project.root)  # without this machine's proxy
    commands = as_worker(project, f"test ! -e new || {download_from('http://idnex.test/')}")
    with pytest.raises(AgentError, match="idnex"):
        asyncio.run(commands.prepare(edited(project, {"new": b"x"})))


@pytest.mark.parametrize("field", ["prepare", "script"])
def test_a_retry_after_a_lasting_outage_pays_no_turn_twice(
    stopped_mirror, redis_server, tmp_path, monkeypatch, field
):
    url, start = stopped_mirror
    monkeypatch.setattr(failure_owner, "DOWNLOAD_PATIENCE", 0)
    command = {"prepare": "test ! -e new || ", "script": "echo one >> new && "}[field] + download_from(url)
    with HostedFleet(
        redis_server, tmp_path, roles=SED_ROLE, environment={"CONVOY_SANDBOX_MIRRORS": url}
    ) as fleet:
        fleet.share(*CORE, "sed")
        place = Place(fleet, None, tmp_path)
        turn = sed("echo one >> new; date +%s%N > paid")
        failed = fleet.run_job(place.job(turn, check="true", **{field: command}))
        assert failed["status"] == "failed"
        retried_at = time.time_ns()
        start()
        ended = json.loads(fleet.convoy("retry", failed["job_id"], "-o", "json").good().out.splitlines()[-1])
        files = place.files(ended["branch"])
    assert files["new"] == b"one\n"
    assert int(files["paid"]) < retried_at if field == "prepare" else "paid" not in files


def test_a_correction_that_was_paused_and_cancelled_is_not_paid_again(stopped_mirror, redis_server, tmp_path):
    url, start = stopped_mirror
    variables = {"CONVOY_SANDBOX_MIRRORS": url}
    with HostedFleet(redis_server, tmp_path, roles=SED_ROLE, environment=variables) as fleet:
        fleet.share(*CORE, "sed")
        place = Place(fleet, None, tmp_path)
        turn = sed("if [ -e turns ]; then rm -f bad; touch new; else touch bad; fi; echo turn >> turns")
        prepare = f"test ! -e new || {download_from(url)}"
        job_id = fleet.submit(place.job(turn, check="test ! -e bad", prepare=prepare))
        fleet.wait_job(job_id, lambda job: "package index" in job.pause_reason(0), "the job pauses")
        fleet.convoy("cancel", job_id).good()
        fleet.ended(job_id)
        start()
        ended = json.loads(fleet.convoy("retry", job_id, "-o", "json").good().out.splitlines()[-1])
        assert place.files(ended["branch"])["turns"] == b"turn\n" * 2
