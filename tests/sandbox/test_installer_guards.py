"""A setting that stops an installer in the user's shell also stops it in a sandbox."""

import asyncio
import sys
from dataclasses import replace

import pytest

from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.preflight.preflight import run_preflight
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from tests.support.servers.registry import GO_MODULE, PASSWORD, serve_registry
from tests.support.worlds.installer_guards import Installer, compare
from tests.support.worlds.preparing import Project, plant

NPM = Installer(
    "npm install --no-audit dep",
    {"package.json": "{}"},
    {"npm_config_registry": "URL/", "npm_config_update_notifier": "false"},
)
NPM_URL = replace(NPM, command="npm install --no-audit $npm_config_registry'dep/-/dep.tgz'")
NPM_LAX = replace(NPM, files={"package.json": "{}", ".npmrc": "min-release-age=0"})
PIP = Installer(
    f"{sys.executable} -m pip install --target deps dep",
    {"shop.py": ""},
    {"PIP_INDEX_URL": "URL/simple", "PIP_DISABLE_PIP_VERSION_CHECK": "1"},
)
UV = Installer(
    f"uv pip install -p {sys.executable} --target deps dep", {"shop.py": ""}, {"UV_INDEX_URL": "URL/simple"}
)
GO = Installer(f"go get {GO_MODULE}", {"go.mod": "module shop\n"}, {"GOPROXY": "URL", "GOSUMDB": "off"})
GO_VCS = replace(GO, command="go env GOVCS | grep -v :off")
CARGO = Installer(
    "cargo generate-lockfile",
    {
        "Cargo.toml": '[package]\nname = "shop"\n[dependencies]\ndep = { version = "1", registry = "ours" }',
        "src/lib.rs": "",
    },
    {"CARGO_REGISTRIES_OURS_INDEX": "sparse+URL/index/"},
)
PIP_FILE = ".config/pip/pip.conf"
UV_FILE = ".config/uv/uv.toml"


@pytest.mark.parametrize(
    ("installer", "home", "variables"),
    [
        pytest.param(NPM, {".npmrc": "min-release-age=7"}, {}, marks=pytest.mark.node),
        pytest.param(NPM_URL, {".npmrc": "allow-remote=none"}, {}, marks=pytest.mark.node),
        pytest.param(NPM_LAX, {}, {"npm_config_min_release_age": "7"}, marks=pytest.mark.node),
        (PIP, {PIP_FILE: "[install]\nuploaded-prior-to = P7D"}, {}),
        (PIP, {"pins.txt": "dep>1"}, {"PIP_CONSTRAINT": "HOME/pins.txt"}),
        pytest.param(UV, {UV_FILE: 'exclude-newer-package = {dep = "7 days"}'}, {}, marks=pytest.mark.uv),
        pytest.param(UV, {}, {"UV_REQUIRE_HASHES": "1"}, marks=pytest.mark.uv),
        pytest.param(GO_VCS, {".config/go/env": "GOVCS=*:off"}, {}, marks=pytest.mark.go),
        pytest.param(
            CARGO,
            {".cargo/config.toml": '[registry]\nglobal-min-publish-age = "7 days"'},
            {},
            marks=pytest.mark.cargo,
        ),
    ],
)
def test_a_guard_means_the_same_in_a_sandbox(tmp_path, installer, home, variables):
    outputs = compare(tmp_path, installer, home, variables)
    assert [output.split()[-1] for output in outputs] == ["installed", "refused", "refused"], outputs


@pytest.mark.parametrize(("file", "starts"), [("package.json", False), ("shop.py", True)])
def test_an_unknown_text_stops_the_jobs_in_its_language(tmp_path, file, starts):
    project = Project(tmp_path, {file: b"{}"})
    plant(project.home, {".npmrc": f"policy={PASSWORD}"})
    project.use()
    commands = SnapshotCommands(project.preparations, CheckSetup(check="true"))
    checked = asyncio.run(run_preflight(commands, project.tree()))
    assert checked.executed is starts
    assert "NPM_CONFIG_POLICY" in checked.reason
    assert PASSWORD not in checked.reason


@pytest.mark.node
def test_nodes_own_fetch_reaches_a_mirror_and_the_sandboxs_own_servers(tmp_path):
    own = """
    const server = require("http").createServer((_, reply) => reply.end("own")).listen(0, async () => {
        for (const host of ["localhost", "127.0.0.1", "[::1]"])
            console.log(await (await fetch(`http://${host}:${server.address().port}`)).text());
        process.exit();
    })"""
    with serve_registry() as mirror:
        project = Project(tmp_path, {"own.js": own.encode()})
        project.use(settings={"mirrors": [mirror.url]})
        fetch = f"fetch('{mirror.url}/repo/dep').then(reply => console.log(reply.status))"
        assert project.as_agent(f'node -e "{fetch}" && node own.js').output.split() == ["200", *["own"] * 3]
