"""Merges and converts files in a temporary working tree of the user's repository, with its settings."""

import os
import re
import shutil
import stat
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory

from codeconvoy.orchestrator.actions.project.git_programs import NO_FETCH, started_in
from codeconvoy.workers.git.trailers import COMMITTER
from codeconvoy.workers.git.transport.command import GitFailed, git, nul_terminated

ATTRIBUTES = ".gitattributes"
_INHERITED = re.compile(r"(merge|pull|diff|rerere|filter|gpg)\..+|core\.(autocrlf|eol|attributesfile)")
"""The settings that are passed on, since they may be set only for the user's branch or worktree."""
_FILE = re.compile(r"core\.attributesfile|gpg\.ssh\.(allowedsigners|revocation)file")
_VERIFIER = re.compile(r"gpg\.(.*\.)?program")
_SPARSE = {"core.sparseCheckout": "true", "index.sparse": "false", "core.sparseCheckoutCone": "false"}
_SUBJECT = "Merge"


@dataclass(frozen=True, slots=True)
class MergeState:
    """What `git merge --no-commit` leaves behind."""

    tree: str
    """The merged files, with one side of each conflict."""
    unmerged: Sequence[str]
    """The lines of `git ls-files --unmerged`."""
    marked: Mapping[str, bytes]
    """The contents of the files that conflict, as the user gets them."""
    body: bytes
    """What git adds to the message, as for `merge.log`."""
    rerere: bytes
    """The conflicts whose resolutions rerere waits for."""
    failure: str
    """git's reason, if it has stopped although no file was left unmerged."""


def paths_of(entries: Iterable[str]) -> list[str]:
    """Return the paths in lines of `git ls-files --stage`."""
    return sorted({entry.partition("\t")[2] for entry in entries})


def replacing(paths: Iterable[str], entries: Iterable[str]) -> bytes:
    """Return the input of `git update-index -z --index-info` that replaces all stages of these paths."""
    return nul_terminated([*(f"0 {'0' * 40}\t{path}" for path in paths), *entries])


class ScratchTree:
    """A temporary sparse working tree in which git tries a merge. The methods raise `GitFailed`."""

    def __init__(self, directory: Path, root: Path, settings: Mapping[str, str]) -> None:
        self.directory = directory
        """Its git directory."""
        self.files = directory / "files"
        self._root = root
        self._settings = (
            _inherited(settings, root) | started_in(root, settings) | {"core.splitIndex": "false"}
        )

    @classmethod
    @contextmanager
    def create(
        cls, root: Path, common: Path, head: str, settings: Mapping[str, str]
    ) -> Iterator[ScratchTree]:
        """Create a temporary working tree at the commit `head`, and delete it after the `with` block.

        It is inside the git directory `common`, so that no file that a filter decrypts leaves the repository.
        """
        with TemporaryDirectory(prefix="convoy-merge-", dir=common.absolute()) as name:
            scratch = cls(Path(name), root, settings)
            scratch.files.mkdir()
            (scratch.directory / "info").mkdir()
            (scratch.directory / "info/sparse-checkout").write_text(f"{ATTRIBUTES}\n")
            (scratch.directory / "commondir").write_text("..\n")
            (scratch.directory / "HEAD").write_text(f"{head}\n")
            yield scratch

    def copy_attributes(self, paths: Collection[str], tracked: Collection[str]) -> None:
        """Copy the user's untracked `.gitattributes` files that apply to `paths` into the temporary tree."""
        names = {str(folder / ATTRIBUTES) for path in paths for folder in PurePosixPath(path).parents}
        for name in names.difference(paths, tracked):
            if (self._root / name).is_file():
                (self.files / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(self._root / name, self.files / name)

    def merge(
        self, commit: str, branch_options: str, *options: str, edited_attributes: Iterable[str]
    ) -> MergeState:
        """Merge a commit into `HEAD`. git verifies a signature before it writes any file of that commit."""
        self._settings |= _SPARSE | {"branch.HEAD.mergeOptions": branch_options}
        self._git("read-tree", "-m", "-u", "HEAD")
        for name in edited_attributes:
            if (copy := self.files / name).is_file() and not copy.is_symlink():
                self._git("update-index", "--assume-unchanged", "--", name)  # or git would stash it
                copy.write_bytes(_content(self._root / name))
        failure = ""
        fixed = ("--no-ff", "--no-commit", "--no-squash", "--no-autostash", "--no-stat")
        try:
            self._git("merge", *fixed, *options, "-m", _SUBJECT, commit)
        except GitFailed as failed:
            if not self._read("MERGE_HEAD"):
                raise
            # The second option lists what rerere has resolved.
            if not self._git("ls-files", "--unmerged", "--resolve-undo"):
                failure = failed.reason
        unmerged = self._git("ls-files", "-z", "--unmerged").split("\0")[:-1]
        marked = self._take_sides(unmerged) if unmerged else {}
        tree = self._git("write-tree", "--missing-ok").strip()
        body = self._read("MERGE_MSG").partition(b"\n")[2]
        return MergeState(tree, unmerged, marked, body, self._read("MERGE_RR"), failure)

    def check_out(self, git_directory: Path, head: str, tree: str) -> None:
        """Write the files that change from `head` to `tree` into the temporary tree, through git's filters.

        A copy of the user's index is used, so these are the files that git would write in the user's working
        tree.
        """
        shutil.copyfile(git_directory / "index", self.directory / "index")
        self._git("read-tree", "-m", "-u", head, tree, git_directory=git_directory)

    def _take_sides(self, unmerged: Sequence[str]) -> dict[str, bytes]:
        """Stage one side of each conflict, ours if it exists. Return the files with conflict markers."""
        sides: dict[str, str] = {}
        marked = {}
        for line in unmerged:
            entry, _, path = line.partition("\t")
            mode, blob, stage = entry.split()
            file = self.files / path
            if stage == "1" or path in sides:
                continue
            if stat.S_ISREG(int(mode, 8)):
                if file.is_symlink() or not file.is_file():
                    continue
                marked[path] = file.read_bytes()
                mode = f"{file.stat().st_mode:o}"
            sides[path] = f"{mode} {blob}\t{path}"
        self._git("update-index", "-z", "--index-info", given=replacing(paths_of(unmerged), sides.values()))
        return marked

    def _read(self, name: str) -> bytes:
        return _content(self.directory / name)

    def _git(self, *arguments: str, given: bytes = b"", git_directory: Path | None = None) -> str:
        name, email = COMMITTER  # git wants one even for a merge that it does not commit
        variables = {
            "GIT_WORK_TREE": str(self.files),
            "GIT_INDEX_FILE": str(self.directory / "index"),
            "GIT_COMMITTER_NAME": name,
            "GIT_COMMITTER_EMAIL": email,
        }
        return git(
            git_directory or self.directory,
            arguments,
            given=given,
            further=variables | NO_FETCH,
            config=self._settings,
            directory=self.files,
        )


def _content(file: Path) -> bytes:
    return file.read_bytes() if file.exists() else b""


def _inherited(settings: Mapping[str, str], root: Path) -> dict[str, str]:
    """Return the settings for merges, with relative paths that still lead to the user's tree."""
    inherited = {key: value for key, value in settings.items() if _INHERITED.fullmatch(key)}
    for key, value in inherited.items():
        if (_FILE.fullmatch(key) and value) or (_VERIFIER.fullmatch(key) and "/" in value):
            inherited[key] = str(root.absolute() / os.path.expanduser(value))
    return inherited
