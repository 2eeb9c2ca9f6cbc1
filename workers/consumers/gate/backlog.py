"""Decides which queued proposals the gate checks next, so that a slow or postponed one blocks no other.

The module is pure. It chooses from the queue's entries before the proposals are read, so a rule about their
files belongs in `stacking`. A `Backlog` exists only in a worker's memory. If it is lost, the waits begin
again.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from cachetools import LRUCache

from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.workspace.state import QueueEntry
from codeconvoy.workers.checks.time_limits import pause_after
from codeconvoy.workers.consumers.gate.collisions import list_grown_folders
from codeconvoy.workers.consumers.gate.evidence import CheckRun, Doubt, Standing
from codeconvoy.workers.consumers.gate.stack import Stacked

MAX_REMEMBERED = 1_000
MAX_EARLY_IN_A_ROW = 3
"""The most agents that see a failure early while no run passes. An outage would cost each of them a turn."""


@dataclass(slots=True)
class _Ticket:
    """The gate's notes on one queued proposal, from the first time that the proposal was part of a stack."""

    edits: int
    """A fingerprint of its edits, which is the same if it comes again unchanged."""
    since: int
    """See `Standing.since`."""
    due: float | None = None
    """The time of its next try; None if it was never postponed."""
    was_put_first: bool = False


@dataclass(frozen=True, slots=True)
class _Place:
    """The queue position of a proposal that was sent back without a control run, and a hash of its edits."""

    proposal: int
    edits: int


def _fingerprint(proposed: Proposed) -> int:
    return hash(frozenset((edit.path, edit.result) for edit in proposed.edits))


def _remember() -> LRUCache[object, float]:
    return LRUCache(MAX_REMEMBERED)


@dataclass(slots=True)
class Backlog:
    """Remembers which proposals of a workspace's queue were postponed, found slow, or sent back for free.

    Times are seconds on one clock.
    """

    _tickets: dict[int, _Ticket] = field(default_factory=dict)
    _slow: LRUCache[object, float] = field(default_factory=_remember)
    """When edits were found slow, by their fingerprint."""
    _failed_warm: LRUCache[object, float] = field(default_factory=_remember)
    """When edits were sent back for a warm run, by their fingerprint."""
    _asked: LRUCache[object, float] = field(default_factory=_remember)
    """When a task was asked about a doubt."""
    _blocked: dict[str, float] = field(default_factory=dict)
    """When the red head first held up each job."""
    _early_in_a_row: int = 0
    """The number of failures that were shown early since a run has passed."""
    _collisions: set[str] = field(default_factory=set)
    """The contested folders of those failures."""
    _crowded: set[str] = field(default_factory=set)
    """The folders that were contested twice. One failure may be a plain bug in a change that adds a test."""
    _urgent: set[int] = field(default_factory=set)
    """The proposals that overtake the proof of another one's blame."""
    _vacated: LRUCache[str, _Place] = field(default_factory=lambda: LRUCache(MAX_REMEMBERED))
    """The place that each task gets back if it proposes the same edits again."""
    _regained: LRUCache[object, float] = field(default_factory=_remember)
    """The offset of the earlier proposal whose place each proposal has."""

    def choose(self, queue: Sequence[QueueEntry], now: float) -> tuple[QueueEntry, ...]:
        """Return the queued proposals that the gate should stack and check next.

        Proposals that were never postponed come first. If there is none, all postponed ones are returned as
        soon as one is due. A proposal that makes the check slow comes last, and alone.
        """
        self._tickets = {
            entry.proposal: ticket for entry in queue if (ticket := self._tickets.get(entry.proposal))
        }
        self._urgent &= {entry.proposal for entry in queue}
        queue = sorted(queue, key=lambda entry: self._regained.get(entry.proposal, entry.proposal))
        quick = [entry for entry in queue if not self.is_slow(entry)]
        if new := tuple(entry for entry in quick if self._due(entry) == -math.inf):
            return tuple(entry for entry in new if entry.proposal in self._urgent) or new
        if any(self._due(entry) <= now for entry in quick):
            return tuple(sorted(quick, key=self._due))
        return tuple(entry for entry in queue if self._due(entry) <= now)[:1]

    def admit(self, items: Iterable[Stacked], order: int) -> None:
        """Start to track those proposals of a stack that are not tracked yet.

        `order` is the sequence number that the next run of the check will get.
        """
        for item in items:
            queued = item.record.payload
            assert isinstance(queued, Proposed), "only proposals are queued"
            self._tickets.setdefault(item.entry.proposal, _Ticket(_fingerprint(queued), order))

    def has_vacated_place(self, entry: QueueEntry) -> bool:
        place = self._vacated.get(entry.task_id)
        return place is not None and place.proposal < entry.proposal

    def restore_place(self, entry: QueueEntry, proposed: Proposed) -> bool:
        """Give a task its earlier queue position back if it has proposed the same edits again.

        Return whether it has. Of two changes that fail only together, the later one is blamed, so a flaky
        test that sends the earlier one back must not swap them.
        """
        place = self._vacated.pop(entry.task_id, None)
        if place is None or place.edits != _fingerprint(proposed):
            return False
        self._regained[entry.proposal] = place.proposal
        return True

    def is_slow(self, entry: QueueEntry) -> bool:
        """Return whether a check run with exactly this proposal's edits was stopped as too slow.

        The next run with these edits then gets the gate's whole time limit.
        """
        ticket = self._tickets.get(entry.proposal)
        return ticket is not None and ticket.edits in self._slow

    def has_failed_warm(self, entry: QueueEntry) -> bool:
        return self._tickets[entry.proposal].edits in self._failed_warm

    def may_tell_early(self, entry: QueueEntry) -> bool:
        is_first_time = (entry.task_id, Doubt.EARLY) not in self._asked
        return bool(entry.job_id) and is_first_time and self._early_in_a_row < MAX_EARLY_IN_A_ROW

    def standing_of(self, item: Stacked, now: float, patience: float) -> Standing:
        entry = item.entry
        ticket = self._tickets[entry.proposal]
        was_postponed = ticket.due is not None  # so every proposal that came later has had its try
        has_waited = was_postponed and now - self._blocked.get(entry.job_id, now) >= patience
        has_agent = not item.proposed.terms.may_be_slow or (entry.task_id, Doubt.SLOW) in self._asked
        free = {doubt for doubt in Doubt if has_agent and (entry.task_id, doubt) not in self._asked}
        if not self.may_tell_early(entry):
            free.discard(Doubt.EARLY)
        return Standing(
            since=ticket.since,
            expired={Doubt.HEAD} if has_waited else set(),
            free=free,
            has_agent=has_agent,
            is_slow=self.is_slow(entry),
            may_collide=Doubt.EARLY in free and bool(self._crowded & list_grown_folders(item.changed)),
        )

    def may_go_first(self, item: Stacked) -> bool:
        """Return whether a suspect may be checked ahead of the others, to show its agent a failure early.

        The agent must still have its free round for that, and each proposal is put first only once.
        """
        is_free = Doubt.EARLY in self.standing_of(item, 0.0, 0.0).free
        return is_free and not self._tickets[item.entry.proposal].was_put_first

    def note_put_first(self, entry: QueueEntry) -> None:
        self._tickets[entry.proposal].was_put_first = True

    def postpone(self, entry: QueueEntry, doubt: Doubt, now: float, order: int) -> None:
        ticket = self._tickets[entry.proposal]
        ticket.since = order
        if doubt is Doubt.SLOW:
            self._slow[ticket.edits] = now
        else:
            ticket.due = now + pause_after(now - self._blocked.setdefault(entry.job_id, now))

    def note_question(
        self, entry: QueueEntry, doubt: Doubt, run: CheckRun, now: float, contested: Sequence[str]
    ) -> None:
        """Note that a proposal was sent back although the failure may not be its fault.

        A task gets only one free round for each kind of `Doubt`. `contested` are the folders to which both
        the proposal and newly landed changes add files.
        """
        if run.is_warm:
            self._failed_warm[self._tickets[entry.proposal].edits] = now
        # The stopped commands may fail too, so the first notice of a partial run leaves another one free.
        is_first_part = run.is_partial and doubt is Doubt.EARLY and (entry.task_id, None) not in self._asked
        self._asked[entry.task_id, None if is_first_part else doubt] = now
        if doubt is Doubt.SLOW:
            self._slow[self._tickets[entry.proposal].edits] = now
        elif doubt is Doubt.EARLY:
            # Ten migrations of one number are no sign of an outage.
            if self._collisions.isdisjoint(contested):
                self._early_in_a_row += 1
            self._crowded.update(self._collisions.intersection(contested))
            self._collisions.update(contested)
            self._vacated[entry.task_id] = _Place(entry.proposal, self._tickets[entry.proposal].edits)

    def note_pass(self) -> None:
        self._early_in_a_row = 0
        self._collisions.clear()
        self._crowded.clear()

    def note_landed(self, task_id: str) -> None:
        self._asked.pop((task_id, Doubt.EARLY), None)  # a follow-up is new work
        self._asked.pop((task_id, None), None)

    def give_way(self, suspect: QueueEntry, corrections: set[int]) -> bool:
        """Mark the proposals that follow a user's message as urgent, and return whether any is newly so.

        `corrections` are their offsets. They are checked before the runs that would prove the `suspect` at
        fault.
        """
        others = corrections - self._urgent - {suspect.proposal}
        self._urgent |= others
        return bool(others)

    def unblock(self) -> None:
        """Reset how long each job has waited for a red head: the head has passed, or a change has landed."""
        self._blocked.clear()

    def _due(self, entry: QueueEntry) -> float:
        ticket = self._tickets.get(entry.proposal)
        if ticket is None or ticket.due is None:
            return -math.inf
        return ticket.due
