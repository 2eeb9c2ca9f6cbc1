"""A job's `script` reaches the user's package registry."""

import pytest

from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import repository
from tests.support.servers.registry import serve_registry
from tests.support.worlds.hosted_fleet import HostedFleet


@pytest.mark.node
def test_a_script_adds_a_dependency(redis_server, tmp_path):
    repository(tmp_path / "repo", {"package.json": b'{"name": "shop"}', ".gitignore": b"node_modules\n"})
    with serve_registry(host="127.0.0.2") as registry:  # only the proxy leads to this address
        (tmp_path / "home").mkdir()
        (tmp_path / "home/.npmrc").write_text(f"registry={registry.url}/repo/\nupdate-notifier=false")
        variables = {"HOME": str(tmp_path / "home")}
        with HostedFleet(redis_server, tmp_path, roles=SED_ROLE, environment=variables) as fleet:
            fleet.share(*CORE, "sed")
            script = f"npm install dep --registry {registry.url}/repo/"
            files = Place(fleet, None, tmp_path).run(sed("touch paid"), script=script)
    assert sorted(files) == [".gitignore", "package-lock.json", "package.json"]
    assert b'"dep"' in files["package.json"]
