"""Opens a git repository at a ref, from a path or a URL. Repositories at URLs are mirrored in the cache.

A local repository is read where it is, through libgit2, which runs neither hooks nor filters; its
work tree, index and configuration are never touched. A URL is mirrored in the cache by the `git`
command.
"""

import contextlib
import os
import re
import shutil
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from urllib.parse import unquote, urlsplit
from weakref import WeakKeyDictionary

import pygit2
from pygit2.enums import ReferenceFilter, RepositoryOpenFlag
lazy import filelock

from codeconvoy.schemas.errors import (
    AccessDenied,
    BadInput,
    DoubtfulRefusal,
    GitUnavailable,
    Unavailable,
    Unreachable,
)
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.git.history_cache import is_partial
from codeconvoy.workers.git.linked_worktrees import common_directory, present_worktree
from codeconvoy.workers.git.transport.command import DEADLINE_SECONDS, GitFailed, RefListing, git, init_bare
from codeconvoy.workers.git.transport.host_reply import HostReply
from codeconvoy.workers.git.transport.listings import forget_listings, share_listing, shared_listing
from codeconvoy.workers.git.transport.remote_refs import MIRRORED, remote_refs
from codeconvoy.workers.git.transport.user_context import find_route

MAX_CHARS = 4_096
"""Limit on the length of a repository's path or URL."""
_SCHEMES = ("https", "http", "ssh", "git")
_HELPER = re.compile(r"[A-Za-z0-9+.-]*::")
_SCP_LIKE = re.compile(r"[^/:]+:.")
_WINDOWS = re.compile(r"[A-Za-z]:\\|[A-Z]:/")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_BAD_REF = re.compile(r"[\x00-\x20\x7f:*?\[\\]|^-")
_NO_REPOSITORY = re.compile(r"not found|does not exist|does not appear to be a git repo|not a git repo", re.I)
_OBJECT_FORMAT = re.compile(r"unknown object format|mismatched algorithms|server sha256", re.I)
_EXTENSION = re.compile(
    r"unsupported extension name extensions\.(\S+)|unknown repository extensions? found:\W*(\w+)"
)
_CLONE = "Clone it with `git clone --no-local`, and use that clone"
_FORMATS = {
    "refstorage": ("its refs are in the reftable format", "Run git refs migrate --ref-format=files in it"),
    "partialclone": ("it is a partial clone", "Give a full clone"),
}
_ASKED = "refs/convoy/asked"
"""The local ref for a fetched ref that no branch or tag leads to, such as a pull request's."""
_TAKEN = "refs/convoy/taken"
"""The local ref for fetched commits that a branch once held."""
_LEFT_SECONDS = 60.0
"""The age at which a lock file counts as left by a killed git. git holds its locks only briefly."""
_WHOLE = "objects/info/convoy-whole"
_BORROWED = WeakKeyDictionary[pygit2.Repository, set[Path]]()


@dataclass(frozen=True, slots=True)
class Local:
    """A repository on this machine."""

    path: Path


@dataclass(frozen=True, slots=True)
class Remote:
    """A repository that only the `git` command reaches."""

    url: str


@dataclass(frozen=True, slots=True)
class Source:
    """An open git repository, or the mirror of a URL, with the commit at which it was opened."""

    repo: pygit2.Repository
    """The local repository itself, or the mirror of a URL."""
    commit: str
    """Full hex id of the commit that the ref named when it was opened."""
    location: Local | Remote
    opened: pygit2.Repository
    """The repository whose `HEAD` and work tree count. It differs from `repo` only for a linked work tree of
    a shallow clone, in which libgit2 does not see where the history ends."""


def locate(repository: str) -> Local | Remote:
    """Return whether a repository is a local path or a URL, without opening it.

    If the project's folder was moved, a path is translated to the new folder: see `moved_project`.

    Raises:
        BadInput: it is neither, or not safe to hand to git.
    """
    if not repository.strip() or _CONTROL.search(repository):
        raise BadInput("repository", "it is empty or holds control characters", "Give a path or a URL")
    if len(repository) > MAX_CHARS:
        reason = f"it has {len(repository):,} characters, more than {MAX_CHARS:,}"
        raise BadInput("repository", reason, "Give a path or a URL")
    if repository.startswith("-"):
        raise BadInput("repository", f"{repository!r} looks like an option", "Put ./ before a path")
    if _HELPER.match(repository):
        raise BadInput(
            "repository", f"{repository!r} names a remote helper, which may run programs", _use_schemes()
        )
    scheme, separator, _ = repository.partition("://")
    if not separator:
        if _SCP_LIKE.match(repository) and not os.path.exists(repository):
            if _WINDOWS.match(repository):
                remedy = "Give its path on the machine of the git workers, such as /mnt/c/code"
                raise BadInput("repository", f"{repository!r} is a Windows path", remedy)
            return Remote(repository)
        return Local(Path(present_worktree(os.path.expanduser(repository))))
    parts = _split_url(repository)
    if scheme.lower() == "file":
        # Taken as a path: a fetch or push between local repositories would run the target's hooks.
        return Local(Path(present_worktree(unquote(parts.path))))
    if scheme.lower() not in _SCHEMES:
        raise BadInput("repository", f"{scheme}:// is not a supported scheme", _use_schemes())
    if not parts.hostname or parts.hostname.startswith("-"):
        raise BadInput("repository", "the URL names no host", _use_schemes())
    if parts.password is not None or PATTERN_REDACTOR(repository) != repository:
        raise BadInput(
            "repository",
            "the URL holds a password or a token, which the log would keep for ever",
            "Leave it out and use a git credential helper or ssh",
        )
    return Remote(repository)


def check_ref(ref: str) -> str:
    """Return the ref, if it is one that may be handed to git.

    Raises:
        BadInput: it is not.
    """
    if not ref or len(ref) > 1024 or _BAD_REF.search(ref):
        raise BadInput("ref", f"{ref[:200]!r} is not a ref", "Give a branch, a tag, a commit or HEAD~2")
    return ref


def open_source(repository: str, ref: str, cache: Path, *, spare: Path | None = None) -> Source:
    """Open a repository at a ref: branch, tag, commit id (also abbreviated), `HEAD~2`.

    Args:
        repository: a local path (of a work tree or bare) or a URL.
        ref: anything that git's revision syntax resolves to a commit.
        cache: the directory in which mirrors of URLs are kept.
        spare: a bare repository whose objects are borrowed if a local one lacks the commit.

    Raises:
        BadInput: there is no such repository or ref.
        Unavailable: the remote can't be reached, or git is missing.
    """
    check_ref(ref)
    location = locate(repository)
    if isinstance(location, Local):
        opened = _open_local(location.path)
        repo = opened
        common = common_directory(opened.path)
        if common != Path(opened.path) and (common / "shallow").exists():
            repo = _open_local(common)
        commit = _resolve(opened, ref)
        if commit is None and spare is not None:
            borrow_objects(repo, spare)
            commit = _resolve(repo, ref)
    else:
        repo, commit = _open_mirror(location.url, ref, cache)
        opened = repo
    if commit is None:
        raise BadInput("ref", f"{ref!r} is not a commit of this repository", _similar(repo, ref))
    return Source(repo, commit, location, opened)


def open_fetched(repository: str, commits: Sequence[str], cache: Path) -> Source | None:
    """Open a repository at the first of `commits` without asking a server; None if one may be missing.

    In a mirror, each commit must be the tip of a branch, since a fetch moves a branch only after all of its
    objects have arrived.

    Raises:
        BadInput: there is no such local repository.
    """
    location = locate(repository)
    if isinstance(location, Local):
        source = open_source(repository, "HEAD", cache)
        if is_partial(common_directory(source.repo.path)) or any(one not in source.repo for one in commits):
            return None
        return replace(source, commit=commits[0])
    mirror = mirror_of(location.url, cache)
    if not _is_whole(mirror):
        return None
    try:
        repo = pygit2.Repository(str(mirror), RepositoryOpenFlag.BARE)
        tips = {str(branch.target) for branch in repo.references.iterator(ReferenceFilter.BRANCHES)}
        os.utime(mirror)  # unused mirrors are removed
    except ValueError, OSError, pygit2.GitError:  # it was just removed, or a name is not UTF-8
        return None
    if all(commit in tips and commit in repo for commit in commits):
        return Source(repo, commits[0], location, repo)
    return None


def open_commits(repository: str, commits: Sequence[str], cache: Path) -> Source:
    """Open a repository at the first of `commits`, and ask its server only if one of them may be missing."""
    return open_fetched(repository, commits, cache) or open_source(repository, commits[0], cache)


def borrow_objects(repo: pygit2.Repository, lender: Path) -> None:
    """Let an open repository also read the objects of another git directory. Nothing is written."""
    repo.odb.add_disk_alternate(str(lender / "objects"))
    _BORROWED.setdefault(repo, set()).add(lender / "objects")


def borrowed_objects(repo: pygit2.Repository) -> Collection[Path]:
    """Return the directories that `borrow_objects` has added, which libgit2 can't list."""
    return tuple(_BORROWED.get(repo, ()))


def ref_name(source: Source, ref: str) -> str:
    """Return one name for all spellings of a ref. It stays valid when another branch is checked out.

    Raises:
        Unavailable: the remote can't be asked for its default branch.
    """
    if ref in ("HEAD", "@"):
        ref = _head_name(source)
    reference = _lookup(source.repo, ref)
    if reference is None:
        return ref
    short = _lookup(source.repo, reference.shorthand)  # a tag of the same name comes first
    if short is not None and short.name == reference.name:
        return reference.shorthand
    return reference.name


def _head_name(source: Source) -> str:
    if isinstance(source.location, Local):
        if source.opened.head_is_detached:
            return source.commit
        return source.opened.head.name
    url = source.location.url
    return (shared_listing(url) or _list(url)).head or "HEAD"


def _lookup(repo: pygit2.Repository, ref: str) -> pygit2.Reference | None:
    try:
        return repo.lookup_reference_dwim(ref)
    except KeyError, ValueError, pygit2.GitError:
        return None


def ref_tip(source: Source, ref: str) -> str | None:
    return _resolve(source.opened, ref)


def read_tip(location: Local | Remote, branch: str) -> str | None:
    """Return the commit of a branch without fetching it; None if there is no such branch.

    Raises:
        BadInput: there is no such repository.
        Unavailable: the remote can't be reached.
    """
    if isinstance(location, Local):
        return _resolve(_open_local(location.path), branch)
    return remote_refs_of(location.url).get(f"refs/heads/{branch.removeprefix('refs/heads/')}")


def refresh(source: Source) -> None:
    """Bring the mirror of a URL up to date; a local repository always is.

    Raises:
        BadInput: the remote is no longer a repository.
        Unavailable: the remote can't be reached.
    """
    if isinstance(source.location, Remote):
        mirror = Path(source.repo.path)
        with _locked(mirror.with_suffix(".lock")):
            _update(mirror, source.location.url, _list(source.location.url))


def record_push(source: Source, branch: str, tip: str) -> None:
    """Move a mirror's branch as a push has moved the remote's. If that fails, the next fetch does it."""
    lock = Path(source.repo.path).with_suffix(".lock")
    with contextlib.suppress(GitUnavailable, pygit2.GitError, ValueError, OSError), _locked(lock):
        source.repo.create_reference_direct(f"refs/heads/{branch}", pygit2.Oid(hex=tip), True)


def fetch_commits(source: Source, commits: Sequence[str]) -> None:
    """Fetch commits into a URL's mirror that no branch leads to any more, because they were amended.

    Those that the remote doesn't give are left out, and so are all that a local repository lacks.

    Args:
        source: the repository.
        commits: full ids, the oldest first.
    """
    if not isinstance(source.location, Remote):
        return
    mirror = Path(source.repo.path)
    for commit in reversed(commits):  # with each come its ancestors
        if commit not in source.repo:
            with _locked(mirror.with_suffix(".lock")):
                _fetch_if_given(mirror, source.location.url, f"+{commit}:{_TAKEN}/{commit}")


def _fetch_if_given(mirror: Path, url: str, refspec: str) -> bool:
    """Fetch a ref or a commit. Return False if the remote answers, but does not give it."""
    route = find_route(url)
    try:
        _write(mirror, "fetch", *FETCH, "--", route.url, refspec, run=route.run)
    except GitFailed as failed:
        if failed.reply is HostReply.DOWN:
            raise explained(failed) from failed
        return False
    return True


def remote_refs_of(url: str) -> dict[str, str]:
    """Return the branches and tags of a remote, and turn git's failures into errors for the user.

    Raises:
        BadInput: there is no repository at the URL.
        Unavailable: the remote can't be reached.
    """
    return _list(url).refs


def _list(url: str) -> RefListing:
    try:
        listing = remote_refs(find_route(url))
    except GitFailed as failed:
        raise explained(failed) from failed
    if shared_listing(url) not in (None, listing):
        forget_listings()
    return listing


def explained(failed: GitFailed) -> BadInput | Unavailable:
    """Turn a failed fetch or listing into an error for the user."""
    unread = unread_format(failed.reason)
    if unread is not None:
        return unread
    if failed.reply is not HostReply.REFUSED:
        return Unreachable("git remote", failed.reason, "Check the network, and git's credentials for it")
    # The words select only the remedy: neither of the other refusals is waited for.
    if failed.refusal is DoubtfulRefusal or _NO_REPOSITORY.search(failed.reason):
        return failed.refusal("repository", failed.reason, "Check the URL, and that git may read it")
    return AccessDenied(failed.output)


def _split_url(url: str) -> _Url:
    try:
        parts = urlsplit(url)
        return _Url(parts.path, parts.hostname, parts.password)
    except ValueError as error:
        raise BadInput("repository", f"it is not a URL: {error}", _use_schemes()) from error


@dataclass(frozen=True, slots=True)
class _Url:
    path: str
    hostname: str | None
    password: str | None


def _use_schemes() -> str:
    return f"Use a local path, user@host:path, or one of {', '.join(s + '://' for s in _SCHEMES)}"


def _open_local(path: Path) -> pygit2.Repository:
    try:
        return pygit2.Repository(str(path), RepositoryOpenFlag.NO_SEARCH)
    except (pygit2.GitError, KeyError, ValueError) as error:
        if not os.path.exists(path):
            raise BadInput("repository", f"{path} does not exist", "Check the path") from error
        if "not owned by" in str(error):
            raise BadInput(
                "repository",
                f"{path} belongs to another user",
                f"If you trust it: git config --global --add safe.directory {path.resolve()}",
            ) from error
        inside = _around(path, str(error))
        if inside is None and not _NO_REPOSITORY.search(str(error)):
            remedy = f"See whether git can read it: git -C {path} log"
            raise BadInput("repository", f"it can't be read: {error}", remedy) from error
        remedy = f"Name the root of the repository around it ({inside})" if inside else "Run git init in it"
        raise BadInput("repository", f"{path} is not a git repository", remedy) from error


def _around(path: Path, reason: str) -> Path | None:
    """Return the root of the repository that a directory is in; None: it is in none.

    Raises:
        BadInput: the repository is in a format that can't be read.
    """
    unread = unread_format(reason)
    if unread is not None:
        raise unread
    try:
        inside = pygit2.discover_repository(str(path))
        repo = pygit2.Repository(inside) if inside else None
    except (pygit2.GitError, KeyError, ValueError) as error:
        unread = unread_format(str(error))
        if unread is not None:
            raise unread from error
        return None
    if repo:
        return Path(repo.workdir or repo.path)
    return None


def unread_format(reason: str) -> BadInput | None:
    """Return the error for a repository in an unreadable format; None if `reason` is about something else."""
    if _OBJECT_FORMAT.search(reason):
        remedy = "Copy it into a SHA-1 one: git fast-export --all | git -C NEW fast-import"
        return BadInput("repository", "its object format is SHA-256, which can't be read", remedy)
    match = _EXTENSION.search(reason)
    if match is None:
        return None
    extension = (match[1] or match[2]).lower()
    what, remedy = _FORMATS.get(extension, (f"it uses git's extension {extension!a}", _CLONE))
    return BadInput("repository", f"{what}, which can't be read", remedy)


def mirror_of(url: str, cache: Path) -> Path:
    return cache / "git" / f"{sha256(url.encode()).hexdigest()[:24]}.git"


def remove_mirror(mirror: Path) -> None:
    """Remove a mirror, after any fetch into it has ended."""
    with _locked(mirror.with_suffix(".lock")), contextlib.suppress(FileNotFoundError):
        # Renamed first, so that a half-removed mirror is never taken for a whole one.
        shutil.rmtree(mirror.rename(mirror.with_name(f"removed-{time.time_ns()}.git")))


def _is_whole(mirror: Path) -> bool:
    return (mirror / _WHOLE).exists() and (mirror / "HEAD").exists()


def _make_whole(mirror: Path) -> None:
    """Create a mirror, or replace one that has lost files. A fetch would not bring those back."""
    if _is_whole(mirror):
        return
    if mirror.exists():
        try:
            git(mirror, ["rev-list", "--quiet", "--objects", "--all"])
        except GitFailed:
            shutil.rmtree(mirror)
    if not mirror.exists():
        init_bare(mirror)
    oldest = mirror / _WHOLE
    oldest.parent.mkdir(exist_ok=True)
    oldest.touch()
    os.utime(oldest, (0, 0))  # so a cleaner of old files takes this one whenever it takes any


def _open_mirror(url: str, ref: str, cache: Path) -> tuple[pygit2.Repository, str | None]:
    """Return the mirror of a URL, made or brought up to date, and what the ref names in it."""
    mirror = mirror_of(url, cache)
    mirror.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    listing = shared_listing(url) or _list(url)
    if not listing.refs:
        raise BadInput("repository", "it has no commits", "Push a first commit to it")
    with _locked(mirror.with_suffix(".lock")):
        _make_whole(mirror)
        os.utime(mirror)  # unused mirrors are removed
        _update(mirror, url, listing)
        repo = pygit2.Repository(str(mirror), RepositoryOpenFlag.BARE)
        commit = _resolve(repo, ref)
        if commit is None and re.fullmatch(r"refs/(?!heads/|tags/).+|[0-9a-f]{40}", ref):
            if not _fetch_if_given(mirror, url, f"+{ref}:{_ASKED}"):
                return repo, None
            commit = _resolve(repo, _ASKED)
    return repo, commit


FETCH = ("--quiet", "--no-tags", "--no-write-fetch-head", "--no-recurse-submodules", "--no-auto-gc")


def _update(mirror: Path, url: str, listing: RefListing) -> None:
    """Fetch if a mirror differs from a listing. The step shares only a listing that its mirror matches."""
    if not _matches(mirror, listing):
        if listing is shared_listing(url):  # another process has seen newer refs
            listing = _list(url)
        _fetch(mirror, url, listing)
        if not _matches(mirror, listing):
            forget_listings()
            return
    share_listing(url, listing)


def _matches(mirror: Path, listing: RefListing) -> bool:
    """Return whether a mirror has exactly the listed branches and tags, and the listed `HEAD`."""
    wanted = listing.refs
    try:
        repo = pygit2.Repository(str(mirror), RepositoryOpenFlag.BARE)
        names = {*wanted, *(name for name in repo.references if name.startswith(MIRRORED))}
        held = {name: str(repo.references[name].target) for name in names}
        return held == wanted and all(oid in repo for oid in held.values())
    except KeyError, ValueError, pygit2.GitError:  # a ref is missing, or its name is not UTF-8
        return False


def _fetch(mirror: Path, url: str, listing: RefListing) -> None:
    route = find_route(url)
    head = listing.refs.get("HEAD")
    refspecs = [f"+{prefix}*:{prefix}*" for prefix in MIRRORED]
    try:
        _write(mirror, "fetch", "--prune", *FETCH, "--", route.url, *refspecs, run=route.run)
        if head and head not in listing.branches.values():
            _write(mirror, "fetch", *FETCH, "--", route.url, "+HEAD:refs/convoy/head", run=route.run)
        if head:
            # Detached, so that HEAD~2 means the remote's, and so that no branch is "checked out".
            _write(mirror, "update-ref", "--no-deref", "HEAD", head)
    except GitFailed as failed:
        raise explained(failed) from failed


def _write(mirror: Path, *arguments: str, run: Callable[[Path, Sequence[str]], str] = git) -> None:
    """Run a git command that writes refs of a mirror, while this process holds the mirror."""
    try:
        run(mirror, arguments)
    except GitFailed:
        locks = [*mirror.glob("*.lock"), *(mirror / "refs").rglob("*.lock")]
        left = [path for path in locks if time.time() - path.stat().st_mtime > _LEFT_SECONDS]
        if not left:
            raise
        for path in left:
            path.unlink()
        run(mirror, arguments)


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Hold a mirror against other processes: two fetches at once would trip over each other's refs."""
    try:
        held = filelock.FileLock(path, mode=0o600).acquire(DEADLINE_SECONDS)
    except filelock.Timeout as error:
        raise GitUnavailable("git mirror", f"{path} stays locked", "See which process holds it") from error
    with held:
        yield


def _resolve(repo: pygit2.Repository, ref: str) -> str | None:
    try:
        return str(repo.revparse_single(ref).peel(pygit2.Commit).id)
    except KeyError, ValueError, pygit2.GitError:
        return None


def _similar(repo: pygit2.Repository, ref: str) -> str:
    names = [
        name.split("/", 2)[2] for name in repo.references if name.startswith(("refs/heads/", "refs/tags/"))
    ]
    if not names and repo.head_is_unborn:  # `is_empty` is false if its first branch has an unusual name
        return "The repository has no commits yet: make a first one"
    if not names:
        return "It has neither branches nor tags: give a commit id"
    shown = ", ".join(sorted(names, key=lambda name: (name != ref, name))[:5])
    return f"Its branches and tags are {shown}{' …' if len(names) > 5 else ''}"
