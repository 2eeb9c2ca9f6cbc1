"""Makes a checkout a git repository of its own, in which programs may do what they like.

It has the project's history, tags and base branches, no remote, and none of the source's hooks or settings.
It borrows its objects from `SharedObjects`.
"""

import contextlib
import os
from collections.abc import Mapping

from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.git.base_branches import HEADS
from codeconvoy.workers.git.history_cache import shallow_commits
from codeconvoy.workers.git.trailers import CHECKOUT_USER
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.file_table import FileTable
from codeconvoy.workers.snapshots.git_index import GitIndex
from codeconvoy.workers.snapshots.ignored import generated_rules
from codeconvoy.workers.snapshots.repositories import Submodule
from codeconvoy.workers.snapshots.shared_objects import History

_MAX_REFS_BYTES = 64 * 1024**2
_CONFIG = f"""[core]
\trepositoryformatversion = 0
\tfilemode = true
\tbare = false
\tlogallrefupdates = true
\ttrustctime = false
\tcheckStat = minimal
[user]
\tname = {CHECKOUT_USER[0]}
\temail = {CHECKOUT_USER[1]}
[gc]
\tauto = 0
[maintenance]
\tauto = false
[submodule]
\tactive = .
"""
"""A checkout's git configuration.

Its stat check is `minimal` because the index is written outside the sandbox, where user ids and device
numbers differ.
"""
_LFS_CONFIG = """[filter "lfs"]
\tclean = git-lfs clean -- %f
\tsmudge = git-lfs smudge -- %f
"""
"""The configuration of the LFS filter. It is not `required`, so git also works without git-lfs."""


def make_repository(
    directory: Directory, place: str, history: History, commit: str, tracked: FileTable, index: bytes
) -> None:
    """Write a git directory.

    Args:
        directory: the checkout.
        place: the path of the git directory in it.
        history: its objects and refs.
        commit: the one that is checked out.
        tracked: the files of that commit.
        index: the content of the index file.
    """
    store = history.store.directory
    directory.make_folder(f"{place}/refs/tags")
    refs = sorted({**history.tags, **history.bases.tips}.items())
    lfs_config = _LFS_CONFIG if (store / "lfs").exists() else ""
    for name, text in {
        **{name: f"ref: {target}\n" for name, target in history.bases.remote_heads.items()},
        "HEAD": f"ref: {history.branch}\n",
        history.branch or "HEAD": f"{commit}\n",
        "config": _CONFIG + lfs_config + _upstream_config(history),
        "info/exclude": generated_rules(tracked),
        "objects/info/alternates": f"{store}/objects\n",
        "packed-refs": "".join(f"{target} {name}\n" for name, target in refs),
        "shallow": "".join(f"{end}\n" for end in shallow_commits(store)),
    }.items():
        if text:
            directory.write(f"{place}/{name}", os.fsencode(text))
    directory.write(f"{place}/index", index)


def _upstream_config(history: History) -> str:
    """Return the settings for `@{upstream}`. The remote "." is the repository itself."""
    if not history.bases.upstream:
        return ""
    names = (history.branch.removeprefix(HEADS), history.bases.upstream)
    branch, upstream = (name.replace('"', '\\"') for name in names)  # no ref holds a backslash
    return f'[branch "{branch}"]\n\tremote = .\n\tmerge = "{upstream}"\n'


def make_submodule(
    directory: Directory, path: str, submodule: Submodule, known: Mapping[str, os.stat_result]
) -> None:
    """Write the git directory of the submodule at `path` in a checkout, and its `.git` file.

    `known` has the status of the checkout's files that match their entries, by path, for the index.
    """
    history = submodule.history
    files = submodule.history.store.files
    index = GitIndex(files, {name: known[whole] for name in files if (whole := f"{path}/{name}") in known})
    make_repository(directory, submodule.git_directory, history, history.heads[0], files, index.content)
    root = "../" * (path.count("/") + 1)
    directory.write(f"{path}/.git", os.fsencode(f"gitdir: {root}{submodule.git_directory}\n"))


def detached_head(directory: Directory) -> str:
    """Return the content of HEAD, which is the id of a commit if HEAD is detached."""
    return _commit_at(directory, ".git/HEAD")


def current_branch(directory: Directory) -> tuple[str, str]:
    """Return the file of the branch that a program has checked out, and its commit; empty if they can't be
    read."""
    head = (directory.read(".git/HEAD", 1024) or b"").decode("utf-8", "replace").strip()
    name = head.removeprefix("ref: ")
    if not name.startswith("refs/heads/") or not is_normal(name):
        return "", ""
    return f".git/{name}", _commit_at(directory, f".git/{name}")


def _commit_at(directory: Directory, branch: str) -> str:
    loose = directory.read(branch, 1024)
    if loose is not None:
        return loose.decode("ascii", "replace").strip()
    packed = os.fsdecode(directory.read(".git/packed-refs", _MAX_REFS_BYTES) or b"")
    before, separator, _ = packed.partition(f" {branch.removeprefix('.git/')}\n")
    if separator:
        return before[-40:]
    return ""


def move_repository(
    directory: Directory, main: str, snapshots: tuple[str, str], branch: str, commit: str, index: bytes
) -> bool:
    """Give the `.git` of a checkout another commit and index. False if that is not possible now.

    Args:
        directory: the checkout.
        main: the file of the branch that it began on.
        snapshots: the commits of the old snapshot and of the new one.
        branch: the file of the branch that is checked out.
        commit: the branch's new tip: the new snapshot, or the program's own work on top.
        index: the content of the index file.
    """
    with contextlib.suppress(OSError):  # git runs just now, or the program has removed something
        with directory.folder(".git") as folder:
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
            os.close(os.open("index.lock", flags, 0o644, dir_fd=folder))
        directory.write(".git/index.lock", index)
        if _commit_at(directory, main) == snapshots[0]:  # the program may go back to it
            directory.write(main, f"{snapshots[1]}\n".encode())
        directory.write(branch, f"{commit}\n".encode())
        with directory.folder(".git") as folder:
            os.rename("index.lock", "index", src_dir_fd=folder, dst_dir_fd=folder)
        return True
    return False
