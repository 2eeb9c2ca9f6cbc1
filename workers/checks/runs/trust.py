"""Decides whether a run of `prepare` gets the web, or may only download, as an agent may.

An install runs scripts of the project, so with the web an agent's edit could send out any file. Only the
user's own command on the user's own commit has the web, and all runs of a job with `--internet`.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from codeconvoy.workers.git.incoming import contains
lazy from codeconvoy.workers.snapshots.snapshots import SnapshotTree, read_base


@dataclass(frozen=True, slots=True, kw_only=True)
class Trust:
    """Decides whether a run of `prepare` gets the whole web: only if no agent has had a part in it.

    That covers both the command and the files. A job with `--internet` always gets the web.
    """

    has_internet: bool = False
    users_commit: str = ""
    """Set if the tree may be read from a commit with agents' work, such as a merge: the commit without it."""
    is_command_new: bool = False
    """An agent has written the command."""

    def grants_web(self, tree: SnapshotTree) -> bool:
        is_users_commit = self.users_commit in ("", tree.repositories.source.commit)
        has_edits = bool(tree.edited or tree.committed.changes) or not is_users_commit
        return self.has_internet or not (has_edits or self.is_command_new)

    def read_users_tree(self, tree: SnapshotTree) -> SnapshotTree:
        """Return the files of the user's own commit below `tree`, without any work of agents. This blocks."""
        repositories = tree.repositories
        commit = self.find_users_commit(tree)
        return read_base(repositories if commit == repositories.source.commit else repositories.at(commit))

    def list_users_files(self, tree: SnapshotTree) -> Iterable[str]:
        return self.read_users_tree(tree).files

    def find_users_commit(self, tree: SnapshotTree) -> str:
        """Return the newest commit of the user's that a tree builds on. This blocks."""
        if self.users_commit:
            return self.users_commit
        history = tree.history
        for head in history.heads:  # a person's commit on the result's branch contains agents' work
            if any(contains(history.store.repo, tip, head) for tip in history.bases.tips.values()):
                return head
        return tree.repositories.source.commit


USERS_COMMAND = Trust()
