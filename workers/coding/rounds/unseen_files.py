"""Keeps files from being dropped or added unseen: names them to the agent, and lists them for the user."""

from collections.abc import Sequence, Set

from msgspec.structs import replace

from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import (
    IGNORED,
    MAX_EDITS,
    LeftOut,
    Proposed,
    StoredResult,
    describe_unapplied,
    select_patches,
)
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.excerpts import group_paths
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.rounds.drafts import left_out_patches, stored_name
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.snapshots.update import FileChange

MAX_IGNORED_FILES = 200
MAX_IGNORED_BYTES = 4_000_000
"""The most that a draft holds of ignored files. Those that don't fit are only named."""
MAX_UNGROUPED_PATHS = 20


class UnseenFiles:
    """Tracks the new and the ignored files of a task from turn to turn, and from round to round."""

    def __init__(self, checkout: Checkout) -> None:
        self._checkout = checkout
        self.named: tuple[str, ...] = ()
        """The files that a notice has named to the agent."""
        self.newly_ignored: Set[str] = frozenset()
        """The files that the check creates, if that became known only after the agent's first message. The
        agent has seen such a file as new in git, and may rely on it, as on a lock file."""
        self.ignored: tuple[LeftOut, ...] = ()
        """The ignored files for the draft, including those of earlier rounds, whose checkouts are gone."""
        self.unapplied: list[LeftOut] = []
        """Patches of earlier rounds, such as a worktree's, whose files the agent has not edited since."""
        self._earlier_patches: Sequence[LeftOut] = ()
        self._reminded: dict[LeftOut, FileChange | None] = {}
        """The edits outside the checkout that were named to the agent, each with the checkout's edit then."""
        self._overruled: Sequence[LeftOut] = ()
        """Those of them for which the agent has kept the other edit that its checkout had."""
        self._earlier_new: Sequence[str] = ()
        self._earlier_ignored: Sequence[LeftOut] = ()
        self._earlier_dropped: Sequence[str] = ()
        self._has_notice = False

    def continue_draft(self, stored: StoredResult) -> None:
        draft = stored.proposal.payload
        self.named = stored.named_files
        self._earlier_patches = select_patches(stored.left_out)
        self.unapplied = list(self._earlier_patches)
        if isinstance(draft, Proposed) and isinstance(draft.result, Worked):
            ignored = draft.result.ignored_files
            self._earlier_ignored = [file for file in stored.left_out if file.path in ignored]
            self._earlier_new = draft.result.new_files
            self._earlier_dropped = draft.result.dropped_output

    def select_missing(self, side_work: Sequence[LeftOut], collected: Collected) -> tuple[LeftOut, ...]:
        """Return the edits in stashes, branches, worktrees and clones that the agent has yet to bring over.

        An edit counts as brought over if the agent was reminded of it, and has since changed that file in its
        checkout.
        """
        edits = {edit.path: edit for edit in collected.edits}
        edited = (file for file in self._reminded if file.patch and file.path in edits)
        brought = {file for file in edited if edits[file.path] != self._reminded[file]}
        return tuple(file for file in side_work if file not in brought)

    def take_reminder(self, side_work: Sequence[LeftOut], collected: Collected) -> Sequence[LeftOut]:
        """Return the edits in stashes, branches, worktrees and clones of which the agent must be reminded.

        They keep its turn from being accepted. If the agent was reminded of all of them before, and its
        checkout has an own edit of each file, nothing is returned: that edit may be a refined copy or other
        work. The turn is then accepted, with a caveat.
        """
        edits = {edit.path: edit for edit in collected.edits}
        missing = self.select_missing(side_work, collected)
        is_accepted = all(file in self._reminded and file.patch and file.path in edits for file in missing)
        self._overruled = missing if is_accepted else ()
        self._reminded |= {file: edits.get(file.path) for file in missing}
        return () if is_accepted else missing

    def take_notice(self, collected: Collected) -> str:
        """Return a message that asks the agent about new files that may be mistakes; empty if there are none.

        These are files that git ignores although they look hand-written, and files that the agent has left
        out of its commit. No file is named twice. Only newly ignored files cause a second message in a round.
        Reads files.
        """
        ignored = [path for path in collected.ignored if path in self.newly_ignored]
        if self._has_notice and not self._unnamed(ignored):
            return ""
        ignored += [file.path for file in self._checkout.find_ignored(collected) if file.is_work]
        has_commit = collected.untracked and self._checkout.commits.messages
        ignored = self._unnamed(ignored)
        untracked = self._unnamed(collected.untracked if has_commit else ())
        self.named += (*ignored, *untracked)[:MAX_EDITS]
        self._has_notice = bool(ignored or untracked)
        return messages.unseen_files_message(ignored, untracked)

    def _unnamed(self, paths: Sequence[str]) -> list[str]:
        return sorted({stored_name(self._checkout, path) for path in paths}.difference(self.named))

    def add_to(self, result: Worked, collected: Collected) -> Worked:
        """Return `result` with the lists of the task's new files, and of its files that git ignores.

        Patches of the ignored files are kept in `self.ignored`. Reads files.
        """
        checkout = self._checkout
        edits = {edit.path: edit for edit in collected.edits}

        def is_in_project(path: str) -> bool:
            if path in edits:
                return edits[path].after is not None
            return path in checkout.tree.files

        found = {file.path: file for file in checkout.find_ignored(collected)}
        earlier = {file.path: file for file in self._earlier_ignored if not is_in_project(file.path)}
        by_priority = dict.fromkeys(
            (
                *(path for path, file in found.items() if file.is_work),
                *(path for path, file in found.items() if not file.may_be_output),
                *earlier,
                *found,
            )
        )
        kept = dict[str, LeftOut]()
        room = MAX_IGNORED_BYTES
        listed = list(by_priority)[:MAX_IGNORED_FILES]
        for path in listed:
            if path in found:
                (file,) = left_out_patches(checkout, {path: IGNORED}, room)
            elif len(earlier[path].patch) <= room:
                file = earlier[path]
            else:
                file = replace(earlier[path], patch=b"")
            if file.path not in kept:  # its stored name may differ from its path
                kept[file.path] = file
                room -= len(file.patch)
        self.ignored = tuple(kept.values())
        new = {*self._earlier_new, *(edit.path for edit in collected.edits if edit.before is None)}
        new_files = sorted(filter(is_in_project, new))[:MAX_EDITS]
        dropped = {stored_name(checkout, path) for path in checkout.find_dropped(collected, set(listed))}
        dropped.update(path for path in self._earlier_dropped if not (path in kept or is_in_project(path)))
        self.unapplied = [file for file in self._earlier_patches if file.path not in edits]
        self.unapplied += self._overruled
        return replace(
            result,
            report=self._add_caveat(result.report),
            new_files=tuple(new_files),
            ignored_files=tuple(kept),
            dropped_output=tuple(group_paths(dropped, MAX_UNGROUPED_PATHS)[:MAX_IGNORED_FILES]),
        )

    def _add_caveat(self, report: AgentReport | None) -> AgentReport | None:
        """Name the unapplied patches in the first caveat, in place of that of the previous round."""
        if not (self._earlier_patches or self.unapplied):
            return report
        report = (report or AgentReport()).without(describe_unapplied(self._earlier_patches))
        return replace(report, caveats=(*describe_unapplied(self.unapplied), *report.caveats))
