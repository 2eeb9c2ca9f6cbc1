"""Merges a commit into the user's working tree with the `git` command, without touching uncommitted work.

No program of git's settings starts in that tree once it has agents' files. The merge is made in a scratch
tree, its commit is signed, and its files are converted by the user's filters. Only then does git write them.

git itself overwrites ignored files, and would commit staged ones after a conflict. So both are checked first.
"""

import os
import re
import shlex
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from itertools import accumulate, chain, combinations, product
from pathlib import Path, PurePosixPath

import pygit2

from codeconvoy.orchestrator.actions.project import replay_filter
from codeconvoy.orchestrator.actions.project.git_programs import (
    FILTER_COMMAND,
    MERGE_DRIVER,
    NO_FETCH,
    fetching_diff,
    is_partial_clone,
)
from codeconvoy.orchestrator.actions.project.rollback import restoring_on_failure
from codeconvoy.orchestrator.actions.project.scratch_tree import (
    ATTRIBUTES,
    MergeState,
    ScratchTree,
    paths_of,
    replacing,
)
from codeconvoy.orchestrator.actions.project.uncommitted import untracked_in_the_way
from codeconvoy.orchestrator.actions.project.uninterrupted import uninterrupted
from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.schemas.errors import BadInput, Exhausted
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.picks import scratch_commit
from codeconvoy.workers.git.rebase.commits import find_steps
from codeconvoy.workers.git.source import FETCH, open_source
from codeconvoy.workers.git.trailers import join_messages, text_of
from codeconvoy.workers.git.transport.command import GitFailed, git, read_config
from codeconvoy.workers.git.trees import changed_files, files_of
from codeconvoy.workers.result.squashes import reflog_messages

_NAMED = 10
_UNCHANGED = "Nothing was changed. Correct that, and apply it again"
_AGAIN = "Nothing was changed. Apply it again"
_UNSIGNED = f"{_UNCHANGED}. If your signing key has a passphrase, unlock it first, as with `ssh-add KEY`"
_FAST_FORWARD = {"--ff": "true", "--no-ff": "false", "--ff-only": "only"}
"""The values of `merge.ff`, by the options that override it."""
_SIGNING = re.compile(r"-S.*|--gpg-sign(=.*)?|--no-gpg-sign")
"""The options of `git merge` that `git commit-tree` has too."""
_IN_PROGRESS = {
    "rebase-merge": "rebase",
    "rebase-apply": "rebase",
    "MERGE_HEAD": "merge",
    "CHERRY_PICK_HEAD": "cherry-pick",
    "REVERT_HEAD": "revert",
    "BISECT_LOG": "bisect",
}
"""git's unfinished operations, by their entries in the git directory."""
_OUTDATED_TRAILERS = re.compile(rb"^Convoy-(?:Check|Base): .*\n", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class TrialMerge:
    """A merge into `HEAD` that has been worked out, and has changed nothing yet."""

    commit: str
    state: MergeState
    misplaced: Sequence[str] = ()
    """New files in a folder that the other side has moved, for which git has found no place."""

    @property
    def conflicts(self) -> list[str]:
        return [*paths_of(self.state.unmerged), *self.misplaced]

    @property
    def tree(self) -> pygit2.Oid | None:
        """The files after the merge; None if it has conflicts."""
        return None if self.conflicts else pygit2.Oid(hex=self.state.tree)


def _folders_of(paths: Collection[str]) -> set[PurePosixPath]:
    return {folder for path in paths for folder in PurePosixPath(path).parents}


def _overlapping(paths: Collection[str], others: Collection[str]) -> list[str]:
    """Return the paths that are among the others, below one of them, or in place of one of their folders."""
    files = set(map(PurePosixPath, others))
    taken = files | _folders_of(others)
    return [path for path in paths if PurePosixPath(path) in taken or files & _folders_of([path])]


class MergeTarget:
    """The user's working tree that `convoy apply` merges into. If git fails, methods raise `BadInput`."""

    def __init__(self, root: Path, cache: Path) -> None:
        source = open_source(str(root), "HEAD", cache)
        if source.opened.is_bare:
            raise BadInput("repository", f"{root} has no working tree", "Run this in a clone of it")
        self.root = root
        self.repo = source.repo
        self.head = source.commit
        """The commit into which the next merge is made."""
        self.may_prompt = False
        """A user at the terminal can enter the passphrase of their signing key."""
        self._checked_out = source.commit
        self._unwritten: list[TrialMerge] | None = None
        self.branch = "" if source.opened.head_is_detached else source.opened.head.shorthand
        self._git_directory = Path(source.opened.path)
        self._common_directory = common_directory(source.opened.path)

    def check_idle(self) -> None:
        # The user may have gone on working during a question or a check.
        branch = self._git("branch", "--show-current").strip()
        if self.current_commit() != self._checked_out or branch != self.branch:
            raise BadInput("repository", "HEAD has moved meanwhile", _AGAIN)
        for name, operation in _IN_PROGRESS.items():
            if (self._git_directory / name).exists():
                raise BadInput("repository", f"a {operation} is in progress", "Finish it: see `git status`")
        if conflicts := paths_of(self._list("ls-files", "--unmerged")):
            reason = f"it has unresolved conflicts: {first_names(conflicts, _NAMED)}"
            raise BadInput("repository", reason, "Resolve them: see `git status`")

    @contextmanager
    def writing_once(self) -> Iterator[None]:
        """Put off writing the merges of the `with` block to the working tree until the block ends.

        If the block fails, nothing is written. So no merge can run a file that an earlier one has brought
        from an agent.
        """
        merges: list[TrialMerge] = []
        self._unwritten = merges
        try:
            yield
        finally:
            commit = self.head
            self.head = self._checked_out
            self._unwritten = None
        if merges:
            self._advance(merges[-1], commit)

    def fetch(self, repository: str, commit: str) -> None:
        """Get a commit from another repository. No ref changes."""
        self._git("fetch", *FETCH, "--", repository, commit)

    def work_out(self, commit: str, base: str | None) -> TrialMerge:
        """Try the merge of `commit` into `HEAD` in a temporary working tree, and return the outcome.

        Raise `BadInput` if the merge would overwrite uncommitted work. `base` is the merge base, if it is not
        the one that git would find.
        """
        ours = self._child_of(base, self.head) if base else self.head
        theirs = self._child_of(base, commit) if base else commit
        options = ["--no-verify-signatures"] if base else []  # as in a cherry-pick
        fork = base or str(self.repo.merge_base(pygit2.Oid(hex=ours), pygit2.Oid(hex=theirs)))
        self._fetch_missing(ours, theirs)
        changed = changed_files(self.repo, fork, commit)
        if any(map(MERGE_DRIVER.fullmatch, self._settings())):  # it may rewrite the file that it merges
            self._check_untouched(changed.keys() & changed_files(self.repo, fork, self.head).keys())
        edited = set(self._list("ls-files", "--modified", "--", f":(glob)**/{ATTRIBUTES}")) - changed.keys()
        with self._scratch(ours, changed) as scratch:
            state = scratch.merge(theirs, self._branch_options(), *options, edited_attributes=edited)
            merge = TrialMerge(commit, state, self._misplaced(fork, commit) if state.failure else ())
            if state.failure and not merge.conflicts:
                raise GitFailed(state.failure)
            with self._locked():
                self._check_untouched(self._written_paths(merge))
        return merge

    def allows_merge(self, merge: TrialMerge) -> bool:
        """Return False if `merge` needs a merge commit, and git's settings allow only fast-forwards."""
        return self._is_fast_forward(merge) or self._fast_forward_setting() != "only"

    def merge(self, merge: TrialMerge, message: str) -> list[str]:
        """Merge a commit, by a fast-forward if git's settings allow one. Return the files that conflict."""
        text = f"{message}\n".encode() + merge.state.body
        if merge.conflicts:
            heads = f"{merge.commit}\n".encode()
            self._leave_conflicts(merge, {"MERGE_MSG": text, "MERGE_MODE": b"no-ff", "MERGE_HEAD": heads})
        elif self._is_fast_forward(merge) and self._fast_forward_setting() != "false":
            self._advance(merge, merge.commit)
        else:
            self._advance(merge, self._merge_commit(merge, text))
        return merge.conflicts

    def squash(self, merge: TrialMerge, message: str, commits: Sequence[pygit2.Commit] = ()) -> list[str]:
        """Write a trial merge to the branch as one commit with a single parent, like `git merge --squash`.

        `commits` are the commits that it replaces. Return the files that conflict.
        """
        if merge.conflicts:
            self._leave_conflicts(merge, {"SQUASH_MSG": message.encode()})
            for entry in reflog_messages(commits):
                self._git("update-ref", "--create-reflog", "-m", entry, "HEAD", self.head, self.head)
        else:
            self._advance(merge, self._commit(merge.state.tree, [self.head], message.encode()))
        return merge.conflicts

    def rebase(self, merge: TrialMerge, groups: Sequence[Sequence[pygit2.Commit]], message: str) -> bool:
        """Copy each group of commits onto `HEAD` as one commit, and merge these copies into the branch.

        Return False, and change nothing, unless the copies end in the same files as the trial `merge`.
        """
        trees = find_steps(self.repo, list(chain(*groups)), self.head, merge.tree) if merge.tree else None
        if trees is None:
            return False
        tip = self.head
        for group, end in zip(groups, accumulate(map(len, groups)), strict=True):
            tip = self._copy(group, trees[end - 1], tip)
        if tip != self.head:
            state = replace(merge.state, body=b"")  # `merge.log` would list the commits that stay out
            self.merge(replace(merge, commit=tip, state=state), message)
        return True

    def may_replace(self, commits: Sequence[pygit2.Commit]) -> bool:
        """Return whether `commits` may be rewritten, as by a rebase, when they are applied.

        They may if only `convoy/*` branches contain them, and if their copies would lose no signature.
        """
        ids = {str(commit.id) for commit in commits}
        unshared = self._git("rev-list", *ids, "--not", "--exclude=convoy/*", "--branches", "--remotes", "--")
        is_signed = any(commit.gpg_signature[0] for commit in commits)
        return ids.issubset(unshared.split()) and (self._signs_commits() or not is_signed)

    def current_commit(self) -> str:
        return self._git("rev-parse", "HEAD").strip()

    # Settings -------------------------------------------------------------------------------------

    def _settings(self) -> dict[str, str]:
        return {entry.key: entry.value for entry in read_config(None, directory=self.root)}

    def _signs_commits(self) -> bool:
        return self._git("config", "--type=bool", "--default=false", "commit.gpgSign").strip() == "true"

    def _branch_options(self) -> str:
        return self._settings().get(f"branch.{self.branch or 'HEAD'}.mergeoptions", "")

    def _fast_forward_setting(self) -> str:
        for option in reversed(shlex.split(self._branch_options())):
            if option in _FAST_FORWARD:
                return _FAST_FORWARD[option]
        return self._git("config", "--type=bool-or-str", "--default=true", "merge.ff").strip()

    # Commits --------------------------------------------------------------------------------------

    def _is_fast_forward(self, merge: TrialMerge) -> bool:
        """Return whether the branch can move to the commit, and keep its own on the first-parent line."""
        if merge.tree != self.repo[merge.commit].peel(pygit2.Tree).id:
            return False
        line = walk(self.repo, merge.commit, [self.head])
        line.simplify_first_parent()
        return any(commit.parent_ids[:1] == [pygit2.Oid(hex=self.head)] for commit in line)

    def _merge_commit(self, merge: TrialMerge, text: bytes) -> str:
        """Commit a merge, with the sign-off and the signature that the branch's options ask for."""
        options = shlex.split(self._branch_options())
        message = self._git("stripspace", "--strip-comments", given=text)
        sign_offs = [option for option in options if option in ("--signoff", "--no-signoff")]
        if sign_offs[-1:] == ["--signoff"]:
            committer, _, _ = self._git("var", "GIT_COMMITTER_IDENT", remedy=_UNCHANGED).rsplit(" ", 2)
            message += f"\nSigned-off-by: {committer}\n"
        parents = [self.head, merge.commit]
        signing = list(filter(_SIGNING.fullmatch, options))
        return self._commit(merge.state.tree, parents, os.fsencode(message), signing=signing)

    def _copy(self, group: Sequence[pygit2.Commit], tree: pygit2.Oid, parent: str) -> str:
        commit, *later = group
        if not later and commit.tree_id == tree and str(commit.parent_ids[0]) == parent:
            return str(commit.id)
        zone = timezone(timedelta(minutes=commit.author.offset))
        author = {
            "GIT_AUTHOR_NAME": os.fsdecode(commit.author.raw_name),
            "GIT_AUTHOR_EMAIL": os.fsdecode(commit.author.raw_email),
            "GIT_AUTHOR_DATE": datetime.fromtimestamp(commit.author.time, zone).isoformat(),
        }
        message = _OUTDATED_TRAILERS.sub(b"", commit.raw_message)  # it has other files, and another parent
        if later:
            message = join_messages([text_of(one) for one in group]).encode()
        return self._commit(str(tree), [parent], message, author)

    def _commit(
        self,
        tree: str,
        parents: Sequence[str],
        message: bytes,
        author: Mapping[str, str] | None = None,
        signing: Sequence[str] = (),
    ) -> str:
        is_signed = self._signs_commits()  # unlike `git commit`, `git commit-tree` ignores that setting
        options = ["--gpg-sign" if is_signed else "--no-gpg-sign", *signing]  # the last one counts
        options += [part for parent in parents for part in ("-p", parent)]
        remedy = _UNSIGNED if is_signed or signing else _UNCHANGED
        return self._git("commit-tree", *options, tree, given=message, further=author, remedy=remedy).strip()

    def _child_of(self, base: str, commit: str) -> str:
        """Return a commit with the files of another one, so that git takes `base` as the merge base."""
        return scratch_commit(self.repo, self.repo[commit].peel(pygit2.Tree).id, [base])

    # Files ----------------------------------------------------------------------------------------

    def _misplaced(self, fork: str, commit: str) -> list[str]:
        """Return the files that one side has added to a folder which the other side no longer has."""
        old, ours, theirs = (set(files_of(self.repo, side)) for side in (fork, self.head, commit))
        paths: list[str] = []
        for adding, moving in ((ours, theirs), (theirs, ours)):
            gone = _folders_of(old) - _folders_of(moving)
            paths += [path for path in adding - old if gone & _folders_of([path])]
        return sorted(paths)

    def _fetch_changes(self, ours: str, theirs: str) -> None:
        """Fetch the files that differ from the merge bases. If there are several, git merges those first."""
        if self.repo.merge_base(pygit2.Oid(hex=ours), pygit2.Oid(hex=theirs)) is None:
            return
        forks = self._git("merge-base", "--all", ours, theirs).split()
        for fork, side in product(forks, (ours, theirs)):
            self._git(*fetching_diff(fork, side), remedy=_UNCHANGED)
        for pair in combinations(forks, 2):
            self._fetch_changes(*pair)

    def _fetch_missing(self, ours: str, theirs: str) -> None:
        """Fetch what a partial clone lacks for a merge, since later commands may not."""
        if not is_partial_clone(self._settings()):
            return
        self._fetch_changes(ours, theirs)
        files = files_of(self.repo, self.head)
        blobs = (f"{entry.blob}\n" for path, entry in files.items() if os.path.basename(path) == ATTRIBUTES)
        self._git("cat-file", "--batch-check", given="".join(blobs).encode(), remedy=_UNCHANGED)

    @contextmanager
    def _scratch(self, head: str, paths: Collection[str]) -> Iterator[ScratchTree]:
        try:
            with ScratchTree.create(self.root, self._common_directory, head, self._settings()) as scratch:
                scratch.copy_attributes(paths, files_of(self.repo, head))
                yield scratch
        except GitFailed as failed:
            reason = f"git can't merge the result: {failed.reason.rstrip('.')}"
            raise BadInput("repository", reason, _UNCHANGED) from failed
        except (OSError, Exhausted) as error:
            cause = error.reason if isinstance(error, Exhausted) else error
            raise BadInput("repository", f"it can't be written: {cause}", _UNCHANGED) from error

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Keep out another `apply`, whose half-written merge would look like the user's own work."""
        path = self._git_directory / "convoy-apply"
        with path.open("ab") as file:
            if not lock(file) and is_locked(path):
                raise BadInput("repository", "another `convoy apply` is at work in it", _AGAIN)
            self.check_idle()
            yield

    def _advance(self, merge: TrialMerge, commit: str) -> None:
        if self._unwritten is None:
            with self._writing_files(merge):
                self._move_head(commit)
        else:
            self._unwritten.append(merge)
            self.head = commit

    def _move_head(self, commit: str) -> None:
        self._git("update-ref", "-m", "convoy apply", "HEAD", commit, self._checked_out, remedy=_UNCHANGED)
        self._checked_out = commit
        self.head = commit

    def _leave_conflicts(self, merge: TrialMerge, records: Mapping[str, bytes]) -> None:
        """Write a merge with conflicts, and the files in the git directory by which `git commit` ends it.

        Within `writing_once`, the earlier merges are written with it, and no other may follow.
        """
        parent = self.head
        self.head = self._checked_out
        records = {"MERGE_RR": merge.state.rerere, **records}
        with self._writing_files(merge, records):
            for name, content in records.items():
                if content:
                    (self._git_directory / name).write_bytes(content)
            if self._unwritten:  # this comes last, since it is not taken back
                self._move_head(parent)
                self._unwritten.clear()

    @contextmanager
    def _writing_files(self, merge: TrialMerge, records: Collection[str] = ()) -> Iterator[None]:
        """Put a merge into the working tree and the index. Ctrl-C waits until the block has recorded it.

        After a failure, both are as before, and so are the `records` in the git directory.
        """
        state = merge.state
        changed = changed_files(self.repo, self.head, state.tree)
        with self._scratch(self.head, changed) as scratch, self._locked():
            if any(map(FILTER_COMMAND.fullmatch, self._settings())):
                scratch.check_out(self._git_directory, self.head, state.tree)
                for path, (old, _) in changed.items():
                    if old and old.mode is not Mode.SUBMODULE:
                        replay_filter.stored_file(scratch.directory, path).write_bytes(
                            self.repo[old.blob].read_raw()
                        )
            self.check_idle()
            self._check_writable(merge)
            # This fails without a word if the index is locked. `read-tree` then names the cause.
            with suppress(BadInput):
                self._git("update-index", "-q", "--ignore-submodules", "--refresh")
            self._git("update-ref", "ORIG_HEAD", self.head, remedy=_UNCHANGED)
            paths = [self.root.resolve() / path for path in {*changed, *state.marked}]
            paths += [self._git_directory.resolve() / name for name in ("index", *records)]
            with uninterrupted(), restoring_on_failure(paths, scratch.directory):
                self._write_state(scratch, merge)
                yield

    def _write_state(self, scratch: ScratchTree, merge: TrialMerge) -> None:
        state = merge.state
        # From here on, the tree has agents' files.
        self._replay(scratch, "read-tree", "-m", "-u", self.head, state.tree)
        if state.unmerged:
            stages = replacing(merge.conflicts, state.unmerged)
            self._replay(scratch, "update-index", "-z", "--index-info", given=stages)
        for path, content in state.marked.items():
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)  # a sparse checkout may lack it
            (self.root / path).write_bytes(content)

    def _replay(self, scratch: ScratchTree, *arguments: str, given: bytes = b"") -> None:
        """Run git with the files of a scratch tree as the answers of all filters."""
        script = (replay_filter.__file__, str(scratch.directory), str(scratch.files))
        command = shlex.join((sys.executable, "-I", "-S", *script))
        # The settings are read anew, since they may include a file that the merge has changed.
        filters = filter(None, map(FILTER_COMMAND.fullmatch, self._settings()))
        config: dict[str, str] = {}
        for match in filters:
            config |= {f"{match[1]}.process": command, f"{match[1]}.required": "true"}
        self._git(*arguments, given=given, further=NO_FETCH, config=config, remedy=_UNCHANGED)

    # Uncommitted work -----------------------------------------------------------------------------

    def _written_paths(self, merge: TrialMerge) -> set[str]:
        """Return the paths that a merge writes. A submodule moves to another commit only in the index."""
        paths = set(merge.conflicts)
        for path, sides in changed_files(self.repo, self.head, merge.state.tree).items():
            if not all(side and side.mode is Mode.SUBMODULE for side in sides):
                paths.add(path)
        return paths

    def _check_writable(self, merge: TrialMerge) -> None:
        """Refuse other staged files only if a conflict's commit would take them, or git reads them."""
        self._check_untouched(self._written_paths(merge))
        staged = self._list("diff", "--cached", "--name-only", "--no-renames")
        if not merge.conflicts:
            staged = [path for path in staged if os.path.basename(path) == ATTRIBUTES]
        if staged:
            reason = f"changes are staged: {first_names(staged, _NAMED)}"
            raise BadInput("repository", reason, "Commit, stash or unstage them first")

    def _check_untouched(self, touched: Collection[str]) -> None:
        status = self._list("status", "--porcelain", "--no-renames", "--untracked-files=no")
        edited = _overlapping([line[3:] for line in status], touched)
        untracked = untracked_in_the_way(self.root, touched, files_of(self.repo, self.head), self._git)
        if paths := sorted({*edited, *self._hidden_edits(touched), *untracked}):
            reason = f"uncommitted work would be overwritten: {first_names(paths, _NAMED)}"
            raise BadInput("repository", reason, "Commit, stash or move these files first")

    def _hidden_edits(self, paths: Collection[str]) -> Iterator[str]:
        """Yield the paths whose edits `assume-unchanged` or `skip-worktree` hides from the status."""
        for line in self._list("ls-files", "-v"):
            tag = line[0]
            path = line[2:]
            if tag != "H" and path in paths and (self.root / path).is_file():
                content = self._git("hash-object", "--", path)
                if content != self._git("rev-parse", f":0:{path}"):
                    yield path

    def _list(self, command: str, *options: str) -> list[str]:
        return self._git(command, "-z", *options).split("\0")[:-1]

    def _git(
        self,
        *arguments: str,
        remedy: str = "See `git status`",
        given: bytes = b"",
        further: Mapping[str, str] | None = None,
        config: Mapping[str, str] | None = None,
    ) -> str:
        may_prompt = self.may_prompt and arguments[0] == "commit-tree"
        try:
            return git(
                None,
                arguments,
                directory=self.root,
                given=given,
                further=further,
                config=config,
                may_prompt=may_prompt,
            )
        except GitFailed as failed:
            raise BadInput(
                "repository", f"`git {arguments[0]}` has failed: {failed.reason.rstrip('.')}", remedy
            ) from failed
