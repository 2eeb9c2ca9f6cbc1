"""The settings that uv gets from pip."""

import tomllib

from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains


def test_uv_gets_the_hosts_and_the_kinds_of_releases_that_pip_accepts(tmp_path):
    pip = {"PIP_TRUSTED_HOST": "a.test b.test:8443", "PIP_PRE": "yes", "PIP_NO_BINARY": "lxml,numpy"}
    found = find_toolchains({"HOME": str(tmp_path), "PIP_CONFIG_FILE": "/dev/null", **pip})
    uv = tomllib.loads(found.settings_files[".config/uv/uv.toml"])
    assert uv["allow-insecure-host"] == ["a.test", "b.test:8443"]
    assert (uv["pip"]["prerelease"], uv["pip"]["no-binary"]) == ("allow", ["lxml", "numpy"])
