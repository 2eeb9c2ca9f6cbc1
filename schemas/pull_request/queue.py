"""The merge queue: orders the pull requests of one base, and decides which are tested, updated or merged.

If each pull request reacted to every new commit of the base, N merges would cost about N² runs of the check.
So each one gets a *permit* for what it may do now. The queue is not stored: `plan_permits` derives it from
one entry in each pull request's record. Two pull requests are *related* if they change the same file. An
*update* merges the base into a pull request.

1. Accepted pull requests come first, by the time of their first acceptance. The others follow, by age.
2. Up to four pull requests that are accepted and green form the *chain*. Each is tested on the base together
   with all that are ahead of it, and these tests run side by side. Only the first is merged, and the verdicts
   of the others then still hold. A newcomer joins at the end, whatever its place, so it voids no running
   test.
3. A pull request that conflicts or fails with those ahead of it waits outside the chain. It is not adapted to
   them, since they may still be rejected.
4. An update is pushed only if no related pull request is in the chain, or waits with an update of its own:
   the merge of that one would outdate the update again. For the same reason, a pull request does not join the
   chain if it conflicts with one that waits with an update.
5. An updated pull request loses that precedence after a day. While it waits for people, it also yields to a
   later `/convoy merge`. If nobody has accepted it, it yields to any accepted pull request.
6. Of the pull requests that people merge themselves, the first three are each tested on the base alone.
7. With `--merge`, a conflict is also resolved before the review, but only while the chain is empty.

For example, #1, #2 and #3 are approved, and #1 and #2 each add a line to the changelog. #1 and #3 form the
chain. After the merge of #1, #2 conflicts with the base, and gets its update. Meanwhile #3 is merged.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.parts.queue_records import PullEntry, QueuedHead, QueueNeed

CHAIN_LENGTH = 4
"""The most pull requests in the chain. A failure of the first, or a manual merge, voids all their runs."""
TESTED_ALONE = 3
UNACCEPTED_UPDATES = 3
HOLD_MS = 86_400_000
"""An updated pull request goes first for this long.

With less, related ones would be updated in turn all night, and each update would dismiss an approval.
"""
CONFLICT_MS = 60_000
"""An update before the review waits this long, so that the polls find the conflicts of older ones first."""
PLACES_SHOWN = 10
"""Later places are not told apart, or each merge would write to every open pull request."""


@dataclass(frozen=True, slots=True)
class QueuePermit:
    """What the queue allows one pull request to do now. By default, it waits."""

    may_test: bool = False
    may_update: bool = False
    is_in_chain: bool = False
    ahead: tuple[QueuedHead, ...] = ()
    """The earlier members of the chain."""
    blocker: QueuedHead | None = None
    """The related pull request that it waits for."""
    place: int = 0
    """Its place among the accepted ones, from 1; 0 if it is not one of them."""

    @property
    def is_active(self) -> bool:
        return self.may_test or self.may_update or self.is_in_chain


def plan_permits(entries: Iterable[PullEntry], now: int) -> dict[int, QueuePermit]:
    """Return what each pull request in the merge queue of one base may do now, by its number."""
    ordered = sorted(entries, key=_rank)
    plan = _QueuePlan(ordered, now)
    members = sorted(filter(_is_member, ordered), key=lambda entry: entry.joined_at)
    permits = {entry.number: plan.keep_in_chain(entry) for entry in members}
    for entry in sorted(ordered, key=_urgency):
        if entry.number not in permits:
            permits[entry.number] = plan.choose_permit(entry)
    accepted = dict.fromkeys(entry.number for entry in (*plan.chain, *ordered) if entry.accepted_at)
    for place, number in enumerate(accepted, start=1):
        permits[number] = replace(permits[number], place=min(place, PLACES_SHOWN + 1))
    return permits


def are_related(entry: PullEntry, other: PullEntry) -> bool:
    """Return whether merging one of two pull requests may outdate the other, as if both change one file."""
    return entry.is_related_to_all or other.is_related_to_all or not set(entry.files).isdisjoint(other.files)


class _QueuePlan:
    """Gives the pull requests of one base their permits in order, and tracks which are tested or updated."""

    def __init__(self, ordered: Sequence[PullEntry], now: int) -> None:
        self.chain: list[PullEntry] = []
        self._open: Mapping[int, PullEntry] = {entry.number: entry for entry in ordered}
        self._now = now
        self._holders = [entry for entry in ordered if self._is_holder(entry)]
        self._next_up: list[PullEntry] = []
        self._tested_alone = 0

    def keep_in_chain(self, entry: PullEntry) -> QueuePermit:
        if blocker := self._find_failure_ahead(entry):
            return _wait_for(blocker)
        return self._append(entry)

    def choose_permit(self, entry: PullEntry) -> QueuePermit:
        match entry.need:
            case QueueNeed.MERGE | QueueNeed.ENQUEUE:
                return self._join_chain(entry)
            case QueueNeed.UPDATE:
                return self._update(entry)
            case QueueNeed.TEST:
                self._tested_alone += 1
                return QueuePermit(may_test=self._tested_alone <= TESTED_ALONE)
        return QueuePermit()

    def _join_chain(self, entry: PullEntry) -> QueuePermit:
        clashing = (other for other in self._list_rivals(entry) if other.head not in entry.fits)
        if blocker := self._find_failure_ahead(entry) or next(clashing, None):
            return _wait_for(blocker)
        is_full = entry.need is QueueNeed.MERGE and len(self.chain) >= CHAIN_LENGTH
        # The entry of a newcomer may be outdated, so nobody builds on it before it has been visited.
        if is_full or not all(member.joined_at for member in self.chain):
            self._next_up.append(entry)
            return QueuePermit()
        return self._append(entry)

    def _append(self, entry: PullEntry) -> QueuePermit:
        ahead = tuple(map(_name_head, self.chain))
        self.chain.append(entry)
        if entry.need is QueueNeed.ENQUEUE:
            return QueuePermit(is_in_chain=True)
        return QueuePermit(may_test=True, is_in_chain=True, ahead=ahead)

    def _update(self, entry: PullEntry) -> QueuePermit:
        if rivals := self._list_rivals(entry):
            if rivals[0] in self.chain:  # it is nearly at the front, so later ones must not keep passing it
                self._next_up.append(entry)
            return _wait_for(rivals[0])
        if entry.conflict_at and (self.chain or self._now < entry.conflict_at + CONFLICT_MS):
            self._next_up.append(entry)
            return QueuePermit()
        unaccepted = [holder for holder in self._holders if not holder.accepted_at]
        if not entry.accepted_at and len(unaccepted) >= UNACCEPTED_UPDATES:
            return QueuePermit()
        self._holders.append(entry)
        return QueuePermit(may_update=True)

    def _list_rivals(self, entry: PullEntry) -> list[PullEntry]:
        """Return the related pull requests that go first."""
        first = list(self.chain)
        if not self._is_holder(entry):
            first += [holder for holder in self._holders if not _gives_way(holder, entry)]
            first += self._next_up
        return [other for other in first if are_related(entry, other)]

    def _find_failure_ahead(self, entry: PullEntry) -> PullEntry | None:
        """Return the last of those with which it has failed, unless one has left the chain unmerged."""
        unmerged = [self._open[number] for number in entry.failed_behind if number in self._open]
        if unmerged and all(other in self.chain for other in unmerged):
            return unmerged[-1]
        return None

    def _is_holder(self, entry: PullEntry) -> bool:
        is_recent = entry.updated_at > 0 and self._now < entry.updated_at + HOLD_MS
        return is_recent and entry.need is not QueueNeed.UPDATE


def _gives_way(holder: PullEntry, entry: PullEntry) -> bool:
    if entry.accepted_at and not holder.accepted_at:
        return True
    waits_for_people = holder.is_ready and holder.need in (QueueNeed.NOTHING, QueueNeed.TEST)
    return waits_for_people and entry.asked_at > holder.updated_at


def _is_member(entry: PullEntry) -> bool:
    return entry.joined_at > 0 and entry.need in (QueueNeed.MERGE, QueueNeed.ENQUEUE)


def _rank(entry: PullEntry) -> tuple[bool, int, int]:
    return not entry.accepted_at, entry.accepted_at, entry.number


def _urgency(entry: PullEntry) -> tuple[int, bool]:
    """Among those that people merge, the one that was last asked for goes first, and drafts go last."""
    if entry.need is QueueNeed.TEST:
        return -entry.asked_at, not entry.is_ready
    return 0, False


def _wait_for(blocker: PullEntry) -> QueuePermit:
    return QueuePermit(blocker=_name_head(blocker))


def _name_head(entry: PullEntry) -> QueuedHead:
    return QueuedHead(number=entry.number, head=entry.head)
