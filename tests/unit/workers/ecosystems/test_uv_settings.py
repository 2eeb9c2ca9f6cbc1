"""uv installs in place of pip, so it gets the settings without which that would fail."""

import tomllib

import pytest

from codeconvoy.workers.ecosystems import python
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings


@pytest.mark.parametrize(
    ("pre", "own", "hosts", "prerelease"),
    [
        ("true", "", ["a.test", "b.test:8443"], "allow"),
        ("false", "", ["a.test", "b.test:8443"], None),
        ("true", 'prerelease = "disallow"\nallow-insecure-host = []', [], None),
        ("true", 'index-url = "https://own.test/simple"', None, None),
    ],
)
def test_uv_gets_the_options_of_pip_unless_it_has_its_own(tmp_path, monkeypatch, pre, own, hosts, prerelease):
    # The files in this machine's /etc must not count.
    monkeypatch.setattr(python, "read_existing", lambda *paths: [own] if "/etc/uv/uv.toml" in paths else [])
    trusted = "a.test b.test:8443 [::1]:80"
    settings = ToolSettings({"HOME": str(tmp_path), "PIP_PRE": pre, "PIP_TRUSTED_HOST": trusted})
    for read in python.PYTHON.settings_readers.values():
        read(settings)
    written = tomllib.loads(settings.files[".config/uv/uv.toml"])
    assert written.get("allow-insecure-host") == hosts
    assert written.get("pip", {}).get("prerelease") == prerelease
