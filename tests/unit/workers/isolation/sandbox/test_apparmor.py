"""The remedy for a sandbox that can't be made depends on Ubuntu's restriction of user namespaces."""

from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.isolation.sandbox import sandbox


@pytest.mark.sandbox
@pytest.mark.parametrize(("value", "remedy"), [("1\n", "sudo sysctl"), ("0\n", "docs/design/security.md")])
def test_the_sysctl_is_named_if_it_is_set(tmp_path, monkeypatch, value, remedy):
    monkeypatch.setattr(sandbox, "APPARMOR_RESTRICTION", tmp_path / "restriction")
    sandbox.APPARMOR_RESTRICTION.write_text(value)
    monkeypatch.setattr(sandbox, "_probe", AsyncMock(return_value="Operation not permitted"))
    with pytest.raises(Unavailable, match=remedy):
        sandbox.bubblewrap.__wrapped__()
