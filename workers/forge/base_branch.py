"""Fetches the branch into which a group's pull request will be merged, as the server has it now.

A local clone only supplies the server's URL. The clone's own branches may be stale, and so may its
`origin/HEAD`, which git sets once and never updates.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.forge.hosts import find_host
from codeconvoy.workers.git.remote.access import read_transport
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.git.remote.remotes import default_remote, find_remotes, find_target, without_login
from codeconvoy.workers.git.remote.transfer import GitServer
from codeconvoy.workers.git.source import Local, Source, ref_tip


@dataclass(frozen=True, slots=True)
class FetchedBase:
    """A base branch as its server has it now."""

    source: Source
    """The repository at the branch's tip."""
    wanted: PullRequestSpec
    """The pull request's settings, with the base branch and a clone's remotes filled in."""
    url: str

    @property
    def ref(self) -> str:
        """The branch's name in the job's repository, such as `origin/main`; else the fetched commit's id.

        In a clone, that ref may be behind the fetched commit.
        """
        base = self.wanted.base
        remote = self.wanted.remote
        if isinstance(self.source.location, Local):
            if ref_tip(self.source, f"refs/remotes/{remote}/{base}"):
                return f"{remote}/{base}"
        elif not remote:
            return base
        return self.source.commit


def fetch_base(
    source: Source,
    wanted: PullRequestSpec,
    environment: Mapping[str, str],
    *,
    follows_user: bool,
    allowed: AllowedPlaces | None = None,
) -> FetchedBase:
    """Fetch the branch that `wanted` names, or else the server's default branch. No ref is written.

    Raises:
        BadInput: the remote or the branch does not exist, or there is no access to it.
        Unavailable: the server can't be reached.
    """
    transport = read_transport(source, follows_user=follows_user)
    host_name = transport.host_name if isinstance(source.location, Local) else None

    def server_of(named: PullRequestSpec) -> GitServer:
        url = find_target(source, "HEAD", named).base_url
        if allowed is not None:
            allowed.check_repository(url, "pull_request.remote")
        try:
            host = find_host(url, environment, host_name)
        except BadInput:  # on a standing fleet, only the git worker may have the token
            host = None
        return host.git_server(url, transport) if host else GitServer(url, transport)

    wanted = _filled_in(source, wanted, server_of)
    server = server_of(wanted)
    tip = server.fetch_base(source, wanted.base, server.branches(source))
    return FetchedBase(replace(source, commit=tip), wanted, without_login(server.url))


def _filled_in(
    source: Source, wanted: PullRequestSpec, server_of: Callable[[PullRequestSpec], GitServer]
) -> PullRequestSpec:
    def base_on(remote: str) -> str:
        named = msgspec.structs.replace(wanted, remote=remote, fork=remote)
        return wanted.base or server_of(named).default_branch(source)

    if not isinstance(source.location, Local):
        return msgspec.structs.replace(wanted, base=base_on(wanted.remote))
    first = wanted.remote or default_remote(source)
    base = base_on(first)
    # In the clone of a fork, the branch of that name tracks the original repository.
    # If the servers have renamed it, the clone may still have it under a usual name.
    names = (base,) if wanted.base else (base, "main", "master")
    branch = next((name for name in names if f"branch.{name}.remote" in source.repo.config), base)
    found = find_remotes(source.repo, branch, wanted, fallback=first)
    is_fork = found.remote == "upstream" or found.fork == first
    if branch != base and not is_fork:  # another branch may track any remote, such as one for deployments
        found = find_remotes(source.repo, base, wanted, fallback=first)
    if found.remote != first:
        base = base_on(found.remote)
    return msgspec.structs.replace(found, base=base)
