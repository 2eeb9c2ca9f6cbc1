"""Merges whole projects as a checkout does, given as texts by path."""

from collections.abc import Mapping
from pathlib import Path

from codeconvoy.workers.merge.object_store import file_entry
from codeconvoy.workers.snapshots.draft_rebase import edits_between, merge_edits
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, Move, with_edits
from tests.support.worlds.checkout_world import CheckoutWorld

Texts = Mapping[str, str]


class MoveWorld:
    def __init__(self, root: Path) -> None:
        self._empty = CheckoutWorld(root, {"README": b"A shop.\n"}).open().tree

    def merge(
        self, base: Texts, others: Texts, mine: Texts, *, has_check: bool = True
    ) -> tuple[dict[str, str], Move]:
        """Return an agent's files after it has got the changes of others, and the plan of that move."""
        old, new, edited = map(self._snapshot, (base, others, mine))
        move, edits = merge_edits(edits_between(old, edited), old, new, has_check, has_check)
        files = {path: text.encode() for path, text in others.items()} | {
            edit.path: edit.content for edit in edits
        }
        return {path: content.decode() for path, content in files.items() if content is not None}, move

    def _snapshot(self, texts: Texts) -> SnapshotTree:
        contents = {path: text.encode() for path, text in texts.items()}
        return with_edits(
            self._empty, [FileChange(path, None, file_entry(text), text) for path, text in contents.items()]
        )
