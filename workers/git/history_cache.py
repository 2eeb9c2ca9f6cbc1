"""Keeps the history of commits in the cache: exactly the objects that each commit reaches.

Checkouts borrow these objects, so they show no stash and no other branch. The copy also outlives a commit
that its author amends and prunes while a job builds on it.

Each copy is a bare repository without refs, and never changes. It hard-links the packs of an ancestor's copy
and adds one pack for the difference, so a new commit costs only what it adds, and any copy can be removed.
"""

import contextlib
import os
import shutil
import time
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

import pygit2

from codeconvoy.schemas.errors import BadInput, NotStarted
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.transport.command import GitFailed, git
from codeconvoy.workers.machine.disk_space import raise_if_full

MAX_BYTES = 10 * 1024**3
"""Size of all copies above which the least recently used ones are removed."""
MIN_SECONDS = 24 * 3600
"""The seconds for which an unused copy stays even if the cache is too large."""
MAX_SECONDS = 14 * 24 * 3600
"""The most seconds for which an unused copy stays."""
_MAX_PACKS = 50
"""The most packs in a copy before it is repacked, as in git's default.

git searches each pack for an object.
"""
_PACKS = "objects/pack"
_PACK_LIST = "convoy-packs"
"""Names the files of a copy's packs. Copies by earlier versions lack it."""
_PACK_OBJECTS = ("pack-objects", "--quiet", "--revs", "--delta-base-offset", "--window=0", "--compression=1")
"""git's arguments for packing. With `--window=0`, it reuses existing deltas and searches for no new ones."""


def keep_history(repo: pygit2.Repository, commit: str, cache: Path) -> Path:
    """Return the copy of a commit's history, and make it if there is none.

    Raises:
        BadInput: neither the repository nor the cache has the commit and its tree.
        Unavailable: the cache can't be written.
    """
    source = common_directory(repo.path)
    kept = cache / "history" / f"{commit}-{_completeness(source)}"
    if not _has_own(repo, commit):
        kept = find_history(commit, cache) or kept
    try:
        if kept.exists() and not _is_whole(kept):
            _remove(kept)
        if not kept.exists():
            kept.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            _remove_unused(kept.parent)
            _copy(source, commit, _nearest_ancestor(repo, kept), kept)
        os.utime(kept)
    except GitFailed as failed:
        reason = f"commit {commit[:12]} can't be read: {failed.reason}"
        raise BadInput("repository", reason, "Check it with `git fsck`, or give a full clone") from failed
    except OSError as error:
        raise_if_full(error)
        raise NotStarted("cache", str(error), "Set CONVOY_CACHE to a writable directory") from error
    return kept


def find_history(commit: str, cache: Path) -> Path | None:
    """Return a copy of a commit's history, if the cache has one."""
    return next(filter(_is_whole, cache.glob(f"history/{commit}-*")), None)


def _is_whole(copy: Path) -> bool:
    """Return whether a copy has all its packs. A cleaner of old files takes the inherited ones first."""
    try:
        names = (copy / _PACK_LIST).read_text().split()
    except FileNotFoundError:
        return (copy / "HEAD").exists() and any((copy / _PACKS).glob("*.pack"))
    return all((copy / _PACKS / name).exists() for name in names)


def _has_own(repo: pygit2.Repository, commit: str) -> bool:
    """Return whether the repository on disk has a commit, apart from the objects that `repo` has borrowed."""
    return commit in pygit2.Odb(str(common_directory(repo.path) / "objects"))


def init_bare(directory: Path) -> None:
    for part in (_PACKS, "objects/info", "refs"):
        (directory / part).mkdir(parents=True)
    (directory / "HEAD").write_text("ref: refs/heads/main\n")


def link_packs(source: Path, target: Path) -> None:
    # git finds a pack by its index, so that comes last.
    for file in sorted((source / _PACKS).iterdir(), key=lambda file: file.suffix == ".idx"):
        link = target / _PACKS / file.name
        if not link.exists():
            try:
                os.link(file, link)
            except OSError:  # not every file system has hard links
                shutil.copy(file, link)


def shallow_commits(git_directory: Path) -> list[str]:
    file = git_directory / "shallow"
    if file.exists():
        return file.read_text().split()
    return []


def is_partial(git_directory: Path) -> bool:
    return any((git_directory / _PACKS).glob("*.promisor"))


def _completeness(source: Path) -> str:
    """Return a digest that changes when a shallow or partial clone fetches objects that it lacked."""
    promised = [file.name for file in (source / _PACKS).glob("*.promisor")]
    return sha256(" ".join(sorted(shallow_commits(source) + promised)).encode()).hexdigest()[:12]


def _nearest_ancestor(repo: pygit2.Repository, wanted: Path) -> Path | None:
    """Return the existing copy that a new one can build on."""
    commit, _, completeness = wanted.name.partition("-")
    copies = {path.name.partition("-")[0]: path for path in wanted.parent.glob(f"*-{completeness}")}
    known = [repo[other].peel(pygit2.Commit) for other in copies if other in repo]
    for other in sorted(known, key=lambda other: other.commit_time, reverse=True):
        if commit in repo and repo.descendant_of(commit, other.id):
            copy = copies[str(other.id)]
            if _is_whole(copy) and len(list((copy / _PACKS).glob("*.pack"))) < _MAX_PACKS:
                return copy
            return None
    return None


def _copy(source: Path, commit: str, ancestor: Path | None, kept: Path) -> None:
    """Pack the objects that a commit reaches and its ancestor does not."""
    with _borrowing(source, kept.parent) as new:
        wanted = commit
        if ancestor is not None:
            link_packs(ancestor, new)
            wanted += f"\n^{ancestor.name.partition('-')[0]}"
            cut_history(new, shallow_commits(ancestor))
        arguments = [*_PACK_OBJECTS, f"--missing={'allow-any' if is_partial(source) else 'error'}"]
        arguments.append(str(new / _PACKS / "pack"))
        try:
            git(new, arguments, given=f"{wanted}\n".encode())
        except GitFailed:
            if not is_partial(source):
                raise
            cut_history(new, [commit])  # a treeless clone has no trees of older commits
            git(new, arguments, given=f"{commit}\n".encode())
        (new / "objects/info/alternates").unlink()
        for file in (new / _PACKS).iterdir():
            file.chmod(0o444)  # a sandbox may run as another user
        (new / _PACK_LIST).write_text("\n".join(os.listdir(new / _PACKS)))
        try:
            new.rename(kept)
        except OSError:
            if not kept.exists():  # else another process was quicker
                raise


@contextlib.contextmanager
def _borrowing(source: Path, parent: Path) -> Iterator[Path]:
    """Yield a temporary repository with the objects of another one, and none of its settings, hooks or
    refs."""
    with TemporaryDirectory(dir=parent) as name:
        new = Path(name).absolute() / "new"
        init_bare(new)
        (new / "objects/info/alternates").write_bytes(os.fsencode(source.absolute() / "objects"))
        cut_history(new, shallow_commits(source))
        yield new


def cut_history(repository: Path, commits: list[str]) -> None:
    """Add these commits to a bare repository's `shallow` file, so that git's history ends at them."""
    if commits:
        ends = sorted({*shallow_commits(repository), *commits})
        (repository / "shallow").write_text("".join(f"{commit}\n" for commit in ends))


def _remove_unused(directory: Path) -> None:
    """Remove old copies. Open checkouts have hard links of their own."""
    ages: dict[Path, float] = {}
    sizes: dict[str, int] = {}
    for path in directory.iterdir():
        with contextlib.suppress(FileNotFoundError):  # another process has just removed it
            ages[path] = time.time() - path.stat().st_mtime
    for path in sorted(ages, key=lambda path: ages[path]):
        with contextlib.suppress(FileNotFoundError):
            sizes |= {file.name: file.stat().st_size for file in (path / _PACKS).glob("*.pack")}
            if ages[path] > (MIN_SECONDS if sum(sizes.values()) > MAX_BYTES else MAX_SECONDS):
                _remove(path)


def _remove(copy: Path) -> None:
    # Moved first, so that a half-removed copy is never taken for a whole one.
    with contextlib.suppress(FileNotFoundError), TemporaryDirectory(dir=copy.parent) as name:
        copy.rename(Path(name, "old"))
