"""A failed install is waited for if the base commit or a connection fails, and long if that has worked."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from codeconvoy.workers.checks.runs import install_outages
from codeconvoy.workers.failure_owner import FailureVerdict, judge_download
from codeconvoy.workers.sandbox.web_contacts import WebContacts
from tests.support.models.scripted_provider import virtually

DOWN = WebContacts(unreached={"index:443"})
UP = WebContacts(reached={"index:443"})
MIRROR_DOWN = WebContacts(unreached={"index:443"}, mirrors={"index:443"})


def root(status, **fields):
    """Return the contacts with a server whose root has this status."""
    return WebContacts(reached={"index:443"}, probes={"index:443": AsyncMock(return_value=status)}, **fields)


def a_tree(changes=(), edited=(), workspace="w"):
    return SimpleNamespace(
        edited=edited,
        commit=lambda: "commit",
        committed=SimpleNamespace(changes=changes),
        repositories=SimpleNamespace(workspace=workspace),
    )


async def waits(
    tree, *, base_fails=True, has_installed=False, preflight="", hooks_install="", contacts=None, earlier=None
):
    """Return for how many seconds a task waits, in each of two lasting failures an hour apart."""
    job = SimpleNamespace(spec=SimpleNamespace(workspace="w", prepare=preflight))
    job.checked = SimpleNamespace(executed=True, hooks_install=hooks_install)
    outages = install_outages.InstallOutages(
        SimpleNamespace(read=AsyncMock(return_value=a_tree())),
        SimpleNamespace(recent=AsyncMock(return_value=[job])),
    )
    installer = SimpleNamespace(
        fails_online=AsyncMock(return_value=base_fails), has_installed=AsyncMock(return_value=has_installed)
    )
    clock = asyncio.get_running_loop().time
    seconds = []

    async def judge():
        await outages.note_contacts("install", contacts or WebContacts(), has_passed=False)
        sign, may_repeat = await outages.examine_install(
            installer, "install", tree, contacts or WebContacts(), clock()
        )
        return judge_download(sign, may_repeat=may_repeat)

    for _ in range(2):
        waited = 0
        await outages.note_contacts("install", earlier or WebContacts(), has_passed=True)
        while await judge() is FailureVerdict.WAIT:
            await asyncio.sleep(70)
            waited += 70
        seconds.append(waited)
        await asyncio.sleep(3600)
    return seconds


@pytest.mark.parametrize(
    ("tree", "facts", "seconds"),
    [
        (a_tree(), {}, 70),
        (a_tree(), {"preflight": "another command"}, 70),
        (a_tree(), {"preflight": "install"}, 1820),
        (a_tree(["a"]), {"has_installed": True}, 1820),
        (a_tree(["a"]), {"has_installed": True, "base_fails": False}, 0),
        (a_tree(["a"], edited=["a"]), {"has_installed": True}, 1820),
        (a_tree(), {"hooks_install": "install"}, 1820),
        (a_tree(["a"]), {"base_fails": False, "contacts": DOWN}, 70),  # it may be misspelt
        (a_tree(["a"]), {"base_fails": False, "contacts": DOWN, "earlier": UP}, 1820),
        (a_tree(["a"]), {"base_fails": False, "contacts": MIRROR_DOWN}, 1820),
        (a_tree(["a"]), {"base_fails": False, "contacts": MIRROR_DOWN, "earlier": MIRROR_DOWN}, 0),
        (a_tree(), {"contacts": DOWN, "earlier": UP}, 1820),
        (a_tree(), {"contacts": MIRROR_DOWN}, 70),
        (a_tree(["a"]), {"base_fails": False, "contacts": root(503), "earlier": root(404)}, 1820),
        (a_tree(["a"]), {"base_fails": False, "contacts": root(429)}, 70),  # it may always answer so
        (a_tree(["a"]), {"base_fails": False, "contacts": root(503), "earlier": root(0)}, 70),
        (a_tree(["a"]), {"base_fails": False, "contacts": root(503), "earlier": root(503)}, 0),
        (a_tree(["a"]), {"base_fails": False, "contacts": DOWN, "earlier": root(503)}, 1820),
        (a_tree(["a"]), {"base_fails": False, "contacts": root(0), "earlier": root(200)}, 0),
        (a_tree(["a"]), {"base_fails": False, "contacts": root(200, failed_requests={"index:443"})}, 70),
        (a_tree(), {"contacts": root(503), "earlier": root(200)}, 1820),
        (a_tree(workspace=""), {"has_installed": True}, 0),
    ],
)
def test_how_long_a_failed_install_is_waited_for(monkeypatch, tree, facts, seconds):
    monkeypatch.setattr(install_outages, "preflight_of", lambda job: job.checked)
    assert virtually(lambda: waits(tree, **facts)) == [seconds, seconds]
