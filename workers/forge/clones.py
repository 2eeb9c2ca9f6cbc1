"""Relates the user's clone to a repository that jobs name by its URL. No server is asked.

The user and the fleet may reach one repository in different ways, such as ssh and https. The log has only the
fleet's URL, and commands in the clone read that repository through the clone's own remote.
"""

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.forge.hosts import Address, canonical_name, ssh_destination
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.merged import conflicts_of
from codeconvoy.workers.git.remote.access import transport_of
from codeconvoy.workers.git.remote.divergence import Divergence, workspaces_of
from codeconvoy.workers.git.remote.remotes import git_setting, without_login
from codeconvoy.workers.git.source import Remote, locate
from codeconvoy.workers.git.transport.command import git
from codeconvoy.workers.git.transport.routes import Route
from codeconvoy.workers.git.transport.user_context import USER_DIRECTORY
from codeconvoy.workers.git.trial_merges import merge_commits


@dataclass(frozen=True, slots=True)
class Clone:
    """A working tree, and the name of one of its remotes."""

    repo: pygit2.Repository
    remote: str

    @property
    def root(self) -> Path:
        return Path(self.repo.workdir or self.repo.path)

    @property
    def urls(self) -> list[str]:
        """The remote's URL without credentials, before and after `insteadOf`. A folder has none."""
        spellings = (self._configured_url, self.repo.remotes[self.remote].url or "")
        return [url for url in dict.fromkeys(map(without_login, spellings)) if is_url(url)]

    @property
    def route(self) -> Route:
        url = git(Path(self.repo.path), ["remote", "get-url", "--", self.remote]).rstrip("\n")
        settings = transport_of(self.repo, follows_user=True).settings
        # git reads the user's own files again, and would send their headers twice.
        added = (entry for entry in settings if not (entry.is_users and entry.key.endswith(".extraheader")))
        return Route(url, {entry.key: entry.value for entry in added})

    def is_of(self, url: str) -> bool:
        """Return whether a URL names the remote's repository, by any protocol."""
        name = canonical_name(url, os.environ)
        similar = [own for own in self.urls if _may_be_equal(Address.of(own), Address.of(url))]
        if any(canonical_name(own, os.environ) == name for own in similar):
            return True
        # Only now is ssh asked for its aliases, which starts a process.
        return any(canonical_name(own, os.environ, self._host_name) == name for own in similar)

    def spellings(self, servers: Sequence[str]) -> list[str]:
        """Return the URLs by which another machine may reach the remote, the clone's own first.

        `servers` are the beginnings of URLs that this machine is known to use, such as `https://HOST/`.
        """
        spellings = self.urls
        for url in self.urls:
            address = Address.of(url)
            spellings += (server + address.path for server in servers)
            if destination := ssh_destination(url):
                host = self._host_name(destination) or address.host
                spellings += (f"https://{host}/{address.path}", f"git@{host}:{address.path}")
            elif address.scheme == "https":
                spellings.append(f"git@{address.host}:{address.path}")
        return [url for url in dict.fromkeys(spellings) if is_url(url) and self.is_of(url)]

    def remote_branch(self, branch: str) -> str:
        """Return the name that a local branch has on the remote, or would get there.

        `git switch -c fix origin/main` tracks `main`, too. It must not share the result of the local `main`.
        """
        if git_setting(self.repo, f"branch.{branch}.remote") != self.remote or self.fetched_tip(branch):
            return branch
        tracked = git_setting(self.repo, f"branch.{branch}.merge").removeprefix("refs/heads/")
        if not tracked or f"refs/heads/{tracked}" in self.repo.references:
            return branch
        return tracked

    def branch_for(self, ref: str) -> str | None:
        """Return the local branch with the name of the remote's branch `ref`, or else one that tracks it."""
        name = ref.removeprefix("refs/heads/")
        if not pygit2.reference_is_valid_name(f"refs/heads/{name}"):
            return None
        if f"refs/heads/{name}" in self.repo.references:
            return name
        tracking = [branch for branch in self.repo.branches.local if self.remote_branch(branch) == name]
        return max(tracking, key=lambda branch: self.repo.branches.local[branch].is_head(), default=None)

    def fetched_tip(self, name: str) -> str | None:
        """Return the commit that a branch of the remote had at the user's last fetch or push."""
        reference = self.repo.references.get(f"refs/remotes/{self.remote}/{name}")
        if reference is None:
            return None
        return str(reference.resolve().target)

    def has_moved_from(self, name: str, commit: str) -> bool:
        """Return whether the reflog of `REMOTE/name` shows a move away from `commit`, as by a forced push."""
        reference = self.repo.references.get(f"refs/remotes/{self.remote}/{name}")
        return reference is not None and any(str(entry.oid_old) == commit for entry in reference.log())

    def compare(self, branch: str, tip: str) -> Divergence:
        """Compare a local branch with `tip`, its commit on the remote. `repo` must be able to read that."""
        head = str(self.repo.branches.local[branch].resolve().target)
        name = self.remote_branch(branch)
        ahead = list(walk(self.repo, head, [tip]))
        behind = list(walk(self.repo, tip, [head]))
        fork = self.repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=tip))
        conflicts: Sequence[str] = ()
        if ahead and behind:
            with suppress(pygit2.GitError, KeyError):  # a partial clone may lack the files
                conflicts = conflicts_of(merge_commits(self.repo, head, tip))
        pull = ("git", "pull", *self._pull_options(branch, head, tip), self.remote, name)
        push = ("git", "push", self.remote, branch if name == branch else f"{branch}:{name}")
        reset = (("git", "fetch", self.remote), ("git", "reset", "--keep", f"{self.remote}/{name}"))
        return Divergence(
            ahead=ahead,
            behind=behind,
            fork=str(fork or ""),
            pull=shlex.join(pull) if behind else "",
            push=shlex.join(push) if ahead else "",
            conflicts=conflicts,
            reset=" && ".join(map(shlex.join, reset)),
            workspaces=workspaces_of(self.repo, ahead) if conflicts else frozenset(),
        )

    def _pull_options(self, branch: str, head: str, tip: str) -> tuple[str, ...]:
        """git refuses to pull into a diverged branch unless the user has chosen to merge or to rebase."""
        has_chosen = any(git_setting(self.repo, key) for key in ("pull.rebase", f"branch.{branch}.rebase"))
        if has_chosen or contains(self.repo, tip, head):
            return ()
        return ("--no-rebase",)

    @property
    def _configured_url(self) -> str:
        # With several URLs, git fetches from the first.
        return next(iter(self.repo.config.get_multivar(f"remote.{self.remote}.url")), None) or ""

    def _host_name(self, destination: str) -> str:
        return _ssh_host(self.repo.path, destination)


def remotes_of(repo: pygit2.Repository) -> Iterator[Clone]:
    """Yield a working tree with each of its remotes that is on a server, `origin` first."""
    names = () if repo.is_bare else filter(None, repo.remotes.names())
    for name in sorted(names, key=lambda name: name != "origin"):
        if (clone := Clone(repo, name)).urls:
            yield clone


def find_clone(repository: str) -> Clone | None:
    """Return the clone in which the user works, if `repository` is the URL of one of its remotes."""
    directory = USER_DIRECTORY.get()
    if directory is None or not is_url(repository):
        return None
    with suppress(BadInput, pygit2.GitError, KeyError, ValueError, OSError):  # such as outside any repository
        clones = remotes_of(pygit2.Repository(str(directory)))
        return next((clone for clone in clones if clone.is_of(repository)), None)
    return None


@lru_cache(64)
def _ssh_host(git_directory: str, destination: str) -> str:
    return transport_of(pygit2.Repository(git_directory), follows_user=True).host_name(destination)


def _may_be_equal(first: Address, second: Address) -> bool:
    if first.scheme == second.scheme != "ssh" and first.port != second.port:
        return False  # two servers on one host
    names = {address.path.lower().removesuffix(".git").rpartition("/")[2] for address in (first, second)}
    return len(names) == 1


def is_url(repository: str) -> bool:
    try:
        return isinstance(locate(repository), Remote) and bool(Address.of(repository).host)
    except BadInput, ValueError:
        return False
