"""Finds the remotes and the base branch of a pull request, by the rules of `git pull` and `git push`."""

import re
from dataclasses import dataclass

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.git.source import Remote, Source, locate, ref_name

_LOGIN = re.compile(r"\A(https?://)[^/]*@", re.IGNORECASE)


@dataclass(frozen=True, slots=True, repr=False)
class PullRequestTarget:
    """The destination of a pull request. The URLs of a local repository's remotes may hold a password."""

    base_url: str
    """The repository that gets the pull request."""
    head_url: str
    """The repository that gets the branch."""
    base: str
    """The branch to merge into."""


def find_target(source: Source, ref: str, wanted: PullRequestSpec) -> PullRequestTarget:
    """Return the URLs of the repositories that get a job's pull request and its branch, and the base.

    Values that `wanted` leaves out follow from git's settings for `ref`, the job's ref with `HEAD` resolved.

    A local repository is only pushed to its own remotes, so that a job can't send it anywhere else.

    Raises:
        BadInput: a remote does not exist, or is not on a server.
    """
    if isinstance(source.location, Remote):
        url = source.location.url
        return PullRequestTarget(wanted.remote or url, url, wanted.base or ref)
    named = find_remotes(source.repo, ref, wanted)
    return PullRequestTarget(
        _url_of(source.repo, named.remote, "pull_request.remote"),
        _url_of(source.repo, named.fork, "pull_request.fork", to_push=True),
        named.base,
    )


def find_remotes(
    repo: pygit2.Repository, ref: str, wanted: PullRequestSpec, *, fallback: str = "origin"
) -> PullRequestSpec:
    """Return `wanted` with its remote, fork and base branch filled in from git's settings for `ref`.

    `fallback` is the remote of a ref that tracks none.
    """
    remote, base = _upstream_of(repo, ref, fallback)
    pushed_to = git_setting(repo, f"branch.{ref}.pushRemote") or git_setting(repo, "remote.pushDefault")
    remote = wanted.remote or remote
    return replace(wanted, remote=remote, fork=wanted.fork or pushed_to or remote, base=wanted.base or base)


def default_remote(source: Source) -> str:
    """Return `origin` if a clone has it, or else the remote that its current branch tracks."""
    if "origin" in source.repo.remotes.names():
        return "origin"
    return find_remotes(source.repo, ref_name(source, "HEAD"), PullRequestSpec()).remote


def branch_on_server(repo: pygit2.Repository, ref: str) -> str:
    """Return the name that a server would have for a ref: `main` for both `main` and `origin/main`."""
    remote, _, branch = ref.partition("/")
    if remote in repo.remotes.names():
        return branch
    return ref


def without_login(url: str) -> str:
    return _LOGIN.sub(r"\1", url)


def _upstream_of(repo: pygit2.Repository, ref: str, fallback: str) -> tuple[str, str]:
    """Return the remote and its branch that a ref tracks, or else the default remote and the ref."""
    names = [name for name in repo.remotes.names() if name]
    remote, _, branch = ref.partition("/")
    if remote in names and f"refs/remotes/{ref}" in repo.references:
        return remote, branch
    if (tracked := git_setting(repo, f"branch.{ref}.remote")) in names:
        return tracked, git_setting(repo, f"branch.{ref}.merge").removeprefix("refs/heads/") or ref
    return names[0] if len(names) == 1 else fallback, ref


def git_setting(repo: pygit2.Repository, key: str) -> str:
    try:
        return repo.config[key] or ""
    except KeyError, ValueError:  # a ref such as HEAD~2 gives no valid key
        return ""


def _url_of(repo: pygit2.Repository, name: str, field: str, *, to_push: bool = False) -> str:
    names = [name for name in repo.remotes.names() if name]
    if name not in names:
        remedy = f"Name one of: {', '.join(names)}" if names else "Add one: git remote add origin URL"
        raise BadInput(field, f"the repository has no remote {without_login(name)!r}", remedy)
    remote = repo.remotes[name]
    url = (remote.push_url if to_push else None) or remote.url or ""
    if not isinstance(locate(without_login(url)), Remote):
        raise BadInput(field, f"remote {name!r} is a folder, not a server", "Name a remote on a server")
    return url
