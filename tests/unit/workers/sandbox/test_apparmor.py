"""The remedy for a sandbox that can't be made depends on Ubuntu's restriction of user namespaces."""

import shlex
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.sandbox import sandbox


@pytest.mark.sandbox
@pytest.mark.parametrize(("value", "remedy"), [("1\n", "sudo sysctl"), ("0\n", "docs/design/security.md")])
def test_the_sysctl_is_named_if_it_is_set(tmp_path, monkeypatch, value, remedy):
    monkeypatch.setattr(sandbox, "APPARMOR_RESTRICTION", tmp_path / "restriction")
    sandbox.APPARMOR_RESTRICTION.write_text(value)
    monkeypatch.setattr(sandbox, "_probe", AsyncMock(return_value="Operation not permitted"))
    with pytest.raises(Unavailable, match=remedy):
        sandbox.bubblewrap.__wrapped__()


def test_in_the_container_the_remedy_reaches_the_vm_of_colima(tmp_path, monkeypatch):
    monkeypatch.setattr(sandbox, "APPARMOR_RESTRICTION", tmp_path / "restriction")
    sandbox.APPARMOR_RESTRICTION.write_text("1\n")
    outside = sandbox._apparmor_remedy().split("`")[1]
    monkeypatch.setenv("IN_CONVOY_CONTAINER", "1")
    colima, linux = sandbox._apparmor_remedy().split("`")[1::2]
    assert (shlex.split(colima), linux) == (["colima", "ssh", "--", "sh", "-c", outside], outside)


def test_both_remedies_outlast_a_boot_and_the_profile_names_the_real_interpreter(tmp_path, monkeypatch):
    monkeypatch.setattr(sandbox, "APPARMOR_RESTRICTION", tmp_path / "restriction")
    sandbox.APPARMOR_RESTRICTION.write_text("1\n")
    (tmp_path / "python").symlink_to(real := tmp_path / "ann's python3.12")
    monkeypatch.setattr("sys.executable", str(tmp_path / "python"))
    machine, interpreter = map(shlex.split, sandbox._apparmor_remedy().split("`")[1::2])
    assert machine[1] == "kernel.restriction=0"
    assert "/etc/sysctl.d/60-codeconvoy.conf" in machine
    assert f'"{real}" flags=(unconfined) {{ userns, }}' in interpreter[1]
    assert "/etc/apparmor.d/codeconvoy" in interpreter
