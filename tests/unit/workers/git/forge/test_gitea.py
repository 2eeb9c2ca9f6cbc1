"""What a real Gitea shows only by chance. tests/integration/test_pull_requests.py has the rest."""

import asyncio

import httpx2
import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.git.forge.api import ForgeApi
from codeconvoy.workers.git.forge.connect import require_host
from codeconvoy.workers.git.forge.gitea import GiteaForge
from codeconvoy.workers.git.forge.protocol import RepositoryName
from tests.support.servers.ports import CLOSED

URL = f"http://{CLOSED}"


class BusyGitea:
    """Has got the first push of a repository, and takes some seconds to process it."""

    def __init__(self, seconds):
        self.seconds_left = seconds
        self.has_checked_rights = False

    def answer(self, request):
        is_empty = self.seconds_left > 0
        if request.method == "GET":
            return httpx2.Response(200, json={"full_name": "ann/shop", "empty": is_empty})
        if is_empty:
            return httpx2.Response(404, json={"message": "not found"})
        self.has_checked_rights = True
        return httpx2.Response(422, json={"message": "There are no changes between the head and the base"})

    async def pass_time(self, seconds):
        self.seconds_left -= seconds

    async def check_access(self):
        host = require_host(f"{URL}/ann/shop.git", {"GITEA_INSTANCE_URL": URL, "GITEA_TOKEN": "made-up"})
        async with httpx2.AsyncClient(transport=httpx2.MockTransport(self.answer), trust_env=False) as client:
            api = ForgeApi(client, host)
            api.sleep = self.pass_time
            await GiteaForge(api, RepositoryName("ann", "shop")).check_access("main")


def test_rights_are_checked_once_the_first_push_is_processed():
    gitea = BusyGitea(seconds=3)
    asyncio.run(gitea.check_access())
    assert gitea.has_checked_rights


def test_a_repository_that_stays_empty_is_named():
    with pytest.raises(Unavailable, match="ann/shop is empty"):
        asyncio.run(BusyGitea(seconds=3_600).check_access())
