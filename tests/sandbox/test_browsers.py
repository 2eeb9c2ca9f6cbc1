"""Browsers, and the ordinary files of a Linux machine, in the sandbox."""

import asyncio
import os

import pytest

from codeconvoy.workers.coding.rounds.report_pictures import read_shown_picture
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from codeconvoy.workers.sandbox.toolchains.browsers import find_chromium
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains


def run(script, home, picture=""):
    async def in_sandbox():
        policy = SandboxPolicy(find_toolchains({"PATH": os.environ["PATH"], "HOME": str(home)}))
        async with await open_sandbox(FOR_CHECKOUTS, policy) as sandbox:
            session = await sandbox.start(["sh", "-ec", script])
            output = b"".join([chunk async for chunk in session.chunks()])
            assert await session.wait() == 0, session.errors()
            return read_shown_picture(sandbox, picture, "") if picture else output.decode()

    return asyncio.run(in_sandbox())


def test_the_ordinary_files_exist_and_name_no_server_of_the_host(tmp_path):
    script = "cd /etc; cat hostname machine-id nsswitch.conf shells mtab > /var/tmp/a; grep ^name resolv.conf"
    assert run(script, tmp_path) == "nameserver 127.0.0.1\n"


def test_playwright_finds_its_browsers_but_no_profile_and_can_add_a_version(tmp_path):
    folder = tmp_path / ".cache/ms-playwright"
    for name in ("chromium-1/INSTALLATION_COMPLETE", "mcp-chrome/Cookies"):
        (folder / name).parent.mkdir(parents=True)
        (folder / name).touch()
    script = f"cd ~/.cache/ms-playwright; mkdir chromium-2; touch chromium-1/x || ls */*; ls {folder}"
    assert run(script, tmp_path).split() == ["chromium-1/INSTALLATION_COMPLETE", "chromium-1"]


@pytest.mark.parametrize(
    ("target", "found"), [("/snap/bin/chromium", ""), ("/usr/lib/c", "chromium-browser")]
)
def test_a_snap_is_not_offered(tmp_path, target, found):
    (launcher := tmp_path / "chromium-browser").write_text(f"#!/bin/sh\nexec {target}\n")
    launcher.chmod(0o755)
    assert find_chromium([str(tmp_path)]) == found


@pytest.mark.browser
def test_chromium_takes_a_screenshot(tmp_path):
    names = {"chromium", find_chromium(os.environ["PATH"].split(":"))}
    for name in names:
        script = f"{name} --headless --no-sandbox --screenshot=/tmp/page.png data:text/html,Hello"
        assert run(script, tmp_path, "/tmp/page.png").picture_format == "png"
