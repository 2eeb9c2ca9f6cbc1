"""Finds the git remotes and the forge that a job's pull request needs, and checks the rights on them.

A dry run uses the same code as a job.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from codeconvoy.schemas.errors import BadInput, NoAccess
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.forge.connect import open_forge
from codeconvoy.workers.forge.hosts import find_host
from codeconvoy.workers.forge.protocol import Forge, RepositoryName
from codeconvoy.workers.git.remote.access import read_transport
from codeconvoy.workers.git.remote.remotes import PullRequestTarget, find_target, without_login
from codeconvoy.workers.git.remote.transfer import GitServer
from codeconvoy.workers.git.source import Local, Source
from codeconvoy.workers.git.writing.identity import read_identity
from codeconvoy.workers.git.writing.identity_settings import IdentitySettings


@dataclass(frozen=True)
class PullRequestServers:
    """The remotes and the forge of a pull request."""

    source: Source
    wanted: PullRequestSpec
    target: PullRequestTarget
    upstream: GitServer
    """The repository that has the base branch."""
    server: GitServer
    """The repository that gets the branch."""
    forge: Forge | None
    """None if the host is not a known forge. The branch is then only pushed."""
    head: RepositoryName | None

    @property
    def is_local(self) -> bool:
        """Whether the job's repository is a clone. Otherwise publishing pushes the branch itself."""
        return isinstance(self.source.location, Local)

    @property
    def repository(self) -> str:
        """The URL of the repository that gets the pull request, as the log may hold it."""
        if self.forge:
            return self.forge.url
        return without_login(self.target.base_url)

    async def check_rights(self, branch: str) -> None:
        """Check that the job could push a branch, and open a pull request for it.

        Raises:
            BadInput: it could not.
            Unavailable: a server can't be reached.
        """
        if branch == self.target.base:
            raise BadInput("branch", f"{branch!a} is the base of the pull request", "Choose another branch")
        if self.wanted.ci is not None and self.forge is None:
            reason = f"{self.repository} is not on a forge with a token, so its CI can't be read"
            remedy = "Give the git worker the forge's token (docs/guides/pull-requests.md), or leave out --ci"
            raise NoAccess("pull_request.ci", reason, remedy)
        if self.is_local:
            await asyncio.to_thread(self.server.check_push, self.source, branch)
        if self.forge is not None and self.head is not None:
            await self.forge.check_head(self.head)
            await self.forge.check_access(self.target.base)

    async def check_merging(self, identity: IdentitySettings) -> None:
        """Raise `BadInput` if the job has `--merge`, and the base branch's rules rule out any such merge.

        For example, the branch may require signed commits although the git worker has no signing key.
        """
        ci = self.wanted.ci
        if ci and ci.merge and self.forge:
            rules = await self.forge.merge_rules(self.target.base)
            committer = await asyncio.to_thread(read_identity, identity, self.source)
            rules.check_start(ci.merge_method, signs=bool(committer.signing))


@asynccontextmanager
async def open_servers(
    source: Source, ref: str, wanted: PullRequestSpec, environment: Mapping[str, str], *, follows_user: bool
) -> AsyncIterator[PullRequestServers]:
    """Find the servers of a pull request, without asking them anything.

    Raises:
        BadInput: a remote does not exist, or its forge has no token.
    """
    target = find_target(source, ref, wanted)
    transport = await asyncio.to_thread(read_transport, source, follows_user=follows_user)
    host_name = transport.host_name if isinstance(source.location, Local) else None
    if host := await asyncio.to_thread(find_host, target.base_url, environment, host_name):
        host = await asyncio.to_thread(host.with_alias, target.head_url, host_name)
    head = host.name_of(target.head_url) if host else None
    if host is not None and head is None:
        raise BadInput(
            "pull_request.fork", f"it is not a repository on {host.url}", "Name a fork on that forge"
        )
    upstream, server = (
        host.git_server(url, transport) if host else GitServer(url, transport)
        for url in (target.base_url, target.head_url)
    )
    async with AsyncExitStack() as stack:
        forge = await stack.enter_async_context(open_forge(host, target.base_url)) if host else None
        yield PullRequestServers(source, wanted, target, upstream, server, forge, head)
