"""Finds a repository's worktrees by reading git's files, without libgit2, since every command needs them."""

import os
from contextlib import suppress
from pathlib import Path

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.workers.git.moved_project import all_paths, has_moved
from codeconvoy.workers.git.transport.command import GitFailed, git

OPENED_REFS = "refs/convoy-worktrees"
"""Each worktree of `convoy open` has a ref here, with the name of its folder."""


def common_directory(path: Path | str) -> Path:
    """Return the git directory with the objects and branches, given a worktree or its own git directory."""
    own = _git_directory(Path(path))
    return _path_in(own / "commondir") or own


def memory_folder(worktree: Path) -> Path:
    """Return `.git/convoy-memory`, the folder for the notes about goals that the user has applied.

    All worktrees share it, and it can't be committed.
    """
    return common_directory(worktree) / "convoy-memory"


def main_worktree(worktree: Path) -> Path:
    """Return the real path of a repository's main worktree, or of its git directory if it names none."""
    shared = _path_in(_git_directory(worktree) / "commondir")
    path = shared or Path(os.path.realpath(worktree))
    if path.name == ".git" or _git_directory(path.parent) == path != path.parent:
        return path.parent
    if shared is not None:
        with suppress(GitFailed, BadInput, Unavailable):  # only submodules have this setting
            named = git(None, ["config", f"--file={shared / 'config'}", "core.worktree"])
            return Path(os.path.realpath(shared / named.rstrip("\n")))
    return path


def all_worktrees(worktree: Path) -> list[Path]:
    """Return the worktrees of a repository, the main one first. Some may have been deleted by hand."""
    links = map(_path_in, sorted(common_directory(worktree).glob("worktrees/*/gitdir")))
    return [main_worktree(worktree), *(link.parent for link in links if link is not None)]


def existing_worktree(repository: str, identity: BranchIdentity | None) -> str:
    """Return where the repository of a job is now, or its main worktree if the job's worktree was removed."""
    repository = present_worktree(repository)
    if identity is None or not os.path.isabs(repository):
        return repository
    if os.path.exists(_git_directory(Path(repository)) / "HEAD"):
        return repository
    return present_worktree(identity.main_worktree)


def present_worktree(path: str) -> str:
    """Translate a worktree's recorded path to where it is now, if its project was moved or copied."""
    if not (os.path.isabs(path) and has_moved()):
        return path
    path = all_paths(path)[-1]
    linked = str(main_worktree(Path(path)))
    main = all_paths(linked)[-1]
    # After a copy, linked worktrees still belong to the original, so the copy's main worktree stands in.
    return path if main == linked else main


def relink_worktree(worktree: Path) -> None:
    """Repair the links between a worktree and its repository, after both were moved or copied together.

    `git worktree repair` is not used, since it may edit the original of a copy.
    """
    own = Path(all_paths(_git_directory(worktree))[-1])
    if own != _git_directory(worktree) and own.is_dir():
        (own / "gitdir").write_bytes(bytes(worktree / ".git") + b"\n")
        (worktree / ".git").write_bytes(b"gitdir: " + bytes(own) + b"\n")


def _git_directory(worktree: Path) -> Path:
    if os.path.isdir(worktree / ".git"):
        return worktree / ".git"
    return _path_in(worktree / ".git") or worktree


def _path_in(file: Path) -> Path | None:
    """Return the real path to which one of git's files points; None if it can't be read."""
    try:
        named = os.fsdecode(file.read_bytes()).removeprefix("gitdir: ").rstrip("\r\n")
        return Path(os.path.realpath(file.parent / named))
    except OSError, ValueError:
        return None
