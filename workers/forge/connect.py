"""Opens the client of a forge."""

import functools
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager

import httpx2
from gidgethub.abc import CACHE_TYPE

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.credentials.tls_context import client_context
from codeconvoy.workers.forge.api import ForgeApi
from codeconvoy.workers.forge.gitea import GiteaForge
from codeconvoy.workers.forge.github import GitHubForge
from codeconvoy.workers.forge.gitlab import GitLabForge
from codeconvoy.workers.forge.hosts import ForgeHost, ForgeKind, HostName, find_host
from codeconvoy.workers.forge.protocol import Forge, RepositoryName
from codeconvoy.workers.git.remote.remotes import without_login

_TIMEOUT = httpx2.Timeout(60.0, connect=10.0)
_FORGES: Mapping[ForgeKind, Callable[[ForgeApi, RepositoryName], Forge]] = {
    ForgeKind.GITHUB: GitHubForge,
    ForgeKind.GITEA: GiteaForge,
    ForgeKind.GITLAB: GitLabForge,
}
_ssl_context = functools.cache(client_context)
"""Loading the certificates blocks the event loop, and a group opens a client for each of its targets."""


@asynccontextmanager
async def open_forge(host: ForgeHost, url: str, cache: CACHE_TYPE | None = None) -> AsyncIterator[Forge]:
    """Yield a client of the forge's API for the repository at `url`.

    With a `cache`, requests are conditional, so unchanged replies don't count against the rate limit.
    """
    repository = host.name_of(url)
    assert repository is not None, "the host was found by this URL"
    async with httpx2.AsyncClient(timeout=_TIMEOUT, verify=_ssl_context()) as client:
        yield _FORGES[host.kind](ForgeApi(client, host, cache), repository)


def require_host(url: str, environment: Mapping[str, str], host_name: HostName | None = None) -> ForgeHost:
    """Return the forge that a remote is on.

    Raises:
        BadInput: it is on no known forge, or that has no token.
    """
    if (host := find_host(url, environment, host_name)) is None:
        remedy = (
            "For GitLab, set GITLAB_TOKEN, and GITLAB_HOST if it is self-managed; for Gitea, "
            "GITEA_INSTANCE_URL and GITEA_TOKEN; for GitHub Enterprise, run `gh auth login`"
        )
        raise BadInput("pull_request.remote", f"{without_login(url)} is not on a known forge", remedy)
    return host
