"""Moves a workspace's result branch without using a work tree, and without losing anybody's commits.

In a local repository the branch is a ref that libgit2 writes, which runs neither hooks nor filters; to a URL
it is pushed from the mirror. Both are compare-and-swap.
"""

from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import pygit2

from codeconvoy.schemas.errors import BadInput, CheckedOut
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.remote.push import push
from codeconvoy.workers.git.source import Remote, Source, refresh, remote_refs_of
from codeconvoy.workers.git.trailers import parse, text_of
from codeconvoy.workers.git.transport.listings import shared_listing
from codeconvoy.workers.machine.disk_space import raise_if_full

_MAX_LINKS = 5
"""The longest chain of symbolic refs that is followed, as in git."""
_RECENT_COMMITS = 1_000
"""The most commits of a branch that are searched for published ones."""
_IN_USE = ("rebase-merge/head-name", "rebase-apply/head-name", "BISECT_START")
"""The files in which git stores the branch that a work tree returns to after a rebase or a bisection."""


def check_branch(name: str) -> str:
    """Return the branch name, if git takes it as one.

    Raises:
        BadInput: it does not.
    """
    if name.startswith("refs/heads/"):
        raise BadInput("branch", f"{name[:200]!r} is the name of a ref", f"Write {name[11:200]}")
    full = f"refs/heads/{name}"
    valid = name != "HEAD" and not name.startswith("-") and pygit2.reference_is_valid_name(full)
    if not valid or len(full.encode()) > 200:
        raise BadInput(
            "branch", f"{name[:200]!r} is not a branch name", "See `git check-ref-format --branch`"
        )
    return name


def branch_tip(source: Source, branch: str) -> str | None:
    """Return the commit that a branch points to, present in the source's repository; None: no such branch.

    Raises:
        Unavailable: the remote can't be reached.
    """
    name = f"refs/heads/{branch}"
    if isinstance(source.location, Remote):
        tip = remote_refs_of(source.location.url).get(name)
        if tip is not None and tip not in source.repo:
            refresh(source)
        return tip
    name = _resolved(source.repo, name)
    reference = source.repo.references.get(name)
    if reference is None:
        return None
    return str(reference.peel(pygit2.Commit).id)


def confirm_tip(source: Source, branch: str, expected: str | None) -> str | None:
    """Return a branch's tip. Don't ask the remote if the cached list of its refs shows the `expected` tip.

    Any other cached tip is read again, since the list may be older than the expectation.
    """
    if isinstance(source.location, Remote):
        listing = shared_listing(source.location.url)
        if listing is not None and listing.branches.get(branch) == expected:
            return expected
    return branch_tip(source, branch)


def move_branch(source: Source, branch: str, current: str | None, tip: str) -> bool:
    """Let a branch point to another commit, or create it. False if it has moved meanwhile.

    Args:
        source: the repository; of a URL its mirror, which is pushed from.
        branch: without `refs/heads/`.
        current: what it points to now; None: there is no such branch.
        tip: a commit that contains `current`.

    Raises:
        BadInput: the remote refuses the push, or the branch's name is taken by a directory of refs.
        Unavailable: the branch is checked out, the remote can't be reached, or the disk is full.
    """
    check_branch(branch)
    if isinstance(source.location, Remote):
        return push(source, source.location.url, branch, current, tip)
    check_not_checked_out(source, branch)
    repo = source.repo
    name = _resolved(repo, f"refs/heads/{branch}")
    try:
        reference = repo.references.get(name)
        if reference is None or current is None:
            if reference is not None or current is not None:
                return False
            repo.create_reference_direct(name, pygit2.Oid(hex=tip), False, "convoy: publish")
            return True
        if str(reference.target) != current:
            return False
        # Compare-and-swap: libgit2 refuses if the ref is not what was looked up.
        reference.set_target(pygit2.Oid(hex=tip), "convoy: publish")
        return True
    except (pygit2.GitError, ValueError, OSError) as error:
        if branch_tip(source, branch) != current:
            return False
        raise_if_full(error, Path(repo.path))
        raise BadInput("branch", f"{branch!r} can't be written: {error}", "Choose another branch") from error


# Branches that are checked out -----------------------------------------------------------------------


def check_free(source: Source, branch: str) -> None:
    """Raise `BadInput` before a job starts if its result branch could not be written later.

    A result branch may be checked out: its user is looking at the work, and publishing waits for that.

    Raises:
        BadInput: it is checked out and holds no published work, or can't be beside another one.
    """
    check_name_free(source, branch)
    try:
        check_not_checked_out(source, branch)
    except CheckedOut as used:
        tip = branch_tip(source, branch)
        recent = islice(source.repo.walk(pygit2.Oid(hex=tip)), _RECENT_COMMITS) if tip else ()
        if not any(parse(text_of(commit)) for commit in recent):
            remedy = "Choose another branch, or check out another one there"
            raise BadInput("branch", used.reason, remedy) from used


def check_name_free(source: Source, branch: str) -> None:
    """Refuse a branch that git can't create.

    Raises:
        BadInput: its name is invalid, or can't be beside that of another branch.
    """
    check_branch(branch)
    full = f"refs/heads/{branch}"
    for other in source.repo.references:
        if other.startswith(f"{full}/") or full.startswith(f"{other}/"):
            beside = other.removeprefix("refs/heads/")
            reason = (
                f"{branch!a} can't be written: {beside!a} exists, and one would be a directory of the other"
            )
            raise BadInput("branch", reason, "Choose another branch")


def check_not_checked_out(source: Source, branch: str) -> None:
    """Refuse a branch that a work tree is on: moving it would take back its user's files.

    Raises:
        CheckedOut: names the work tree.
    """
    if isinstance(source.location, Remote):
        return  # the server refuses by itself
    repo = source.repo
    name = _resolved(repo, f"refs/heads/{branch}")
    for place, used in _checked_out(repo):
        if _resolved(repo, used) == name:
            raise CheckedOut(branch, place)


def _checked_out(repo: pygit2.Repository) -> Iterator[tuple[str, str]]:
    """Yield each work tree of the repository, also of a bare one, with the branches that it is on."""
    main = common_directory(repo.path)
    # A bare repository with an index is used with a work tree elsewhere (`git --work-tree`).
    if not pygit2.Repository(str(main)).is_bare or (main / "index").exists():
        yield from ((str(main).removesuffix("/.git"), used) for used in _branches_of(main))
    for linked in sorted(main.glob("worktrees/*")):
        place = _read(linked / "gitdir").removesuffix("/.git") or str(linked)
        yield from ((place, used) for used in _branches_of(linked))


def _branches_of(git_directory: Path) -> Iterator[str]:
    head = _read(git_directory / "HEAD")
    if head.startswith("ref:"):
        yield head.removeprefix("ref:").strip()
    for name in _IN_USE:
        used = _read(git_directory / name)
        if used:
            yield used if used.startswith("refs/") else f"refs/heads/{used}"


def _read(path: Path) -> str:
    try:
        return path.read_text("utf-8", "surrogateescape").strip()
    except FileNotFoundError, NotADirectoryError:
        return ""


def _resolved(repo: pygit2.Repository, name: str) -> str:
    for _ in range(_MAX_LINKS):
        reference = repo.references.get(name) if pygit2.reference_is_valid_name(name) else None
        if reference is None or not isinstance(reference.target, str):
            return name
        name = reference.target
    return name
