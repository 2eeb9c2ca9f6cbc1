"""Decides which work `convoy prune` removes, and up to which offset it deletes each partition.

A *subject* is something that records belong to, such as a job or a workspace. A *hold* is a reason to keep
one, such as an open pull request.

1. A subject stays if it has a hold, was active too recently, or is needed by one that stays.
2. A record stays if one of its subjects does, or if it has a hold. Without a known subject, its age decides.
3. Kafka deletes only the beginning of a partition, so the first record that stays holds back all later ones.
"""

from collections.abc import Mapping, Set
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from codeconvoy.workers.runtime.bus.protocol import TopicPartition


class SubjectKind(StrEnum):
    """A kind of thing that `convoy prune` keeps or removes as a whole, such as a job or a workspace."""

    WORKSPACE = "workspace"
    JOB = "job"
    GROUP = "group"
    TARGET = "target"
    RESULT = "file"
    """A key on `results`: a task's, or an attachment's."""
    LISTING = "listing"
    """The recent lists of a repository's files, which an open job may still extend."""


class PruneSubject(NamedTuple):
    """A job, workspace or other thing that Kafka records belong to, and that is pruned as a whole."""

    kind: SubjectKind
    name: str


class PruneHold(StrEnum):
    """A reason why `convoy prune` must keep a job, a group or a record."""

    OPEN_JOB = "open_job"
    OPEN_PULL_REQUEST = "open_pull_request"
    PENDING_RESULT = "pending_result"
    STOPPED_GOAL = "stopped_goal"
    UNREACHABLE_REMOTE = "unreachable_remote"
    UNFINISHED_GROUP = "unfinished_group"
    NEW_ATTACHMENT = "new_attachment"
    TODAYS_SPENDING = "todays_spending"
    RECENT = "recent"


class Holder(NamedTuple):
    """Why `convoy prune` keeps something: the reason, and the job or other subject that has this reason."""

    hold: PruneHold
    subject: PruneSubject | None = None


@dataclass(slots=True)
class SubjectUse:
    """What decides whether a job or other subject is pruned: its last activity, any hold, and its needs.

    `needs` are the other subjects that must be kept if this one is.
    """

    active_at: int = 0
    hold: PruneHold | None = None
    needs: set[PruneSubject] = field(default_factory=set)


class RecordUse(NamedTuple):
    """What decides whether a Kafka record is pruned: the subjects it belongs to, any hold, and its age."""

    subjects: tuple[PruneSubject, ...] = ()
    hold: PruneHold | None = None
    is_recent: bool = False


@dataclass(slots=True)
class PartitionUse:
    """The offsets of a partition's records that were read so far, grouped by who may still need them."""

    end: int = 0
    offsets: dict[RecordUse, list[int]] = field(default_factory=dict)
    borrowed: dict[PruneSubject, int] = field(default_factory=dict)
    """The first offset of another workspace's list of files that a subject reads."""

    @property
    def start(self) -> int:
        return min(map(min, self.offsets.values()), default=self.end)


@dataclass(frozen=True, slots=True)
class Cut:
    """The plan for one partition: delete its records below `offset`. `holder` is why no more are deleted."""

    offset: int
    records: int
    held_back: int
    """The number of later records that nothing needs."""
    holder: Holder | None


@dataclass(frozen=True, slots=True)
class PrunePlan:
    removed: Set[PruneSubject]
    kept: Mapping[PruneSubject, Holder]
    cuts: Mapping[TopicPartition, Cut]

    def names(self, kind: SubjectKind) -> frozenset[str]:
        return frozenset(subject.name for subject in self.removed if subject.kind is kind)


def plan_pruning(
    subjects: Mapping[PruneSubject, SubjectUse],
    partitions: Mapping[TopicPartition, PartitionUse],
    before: int,
    allowed: Set[PruneSubject] | None = None,
) -> PrunePlan:
    """Return which jobs and workspaces to remove and to keep, and where to cut each partition.

    A subject is removed if it was last active before the time `before`, has no hold, and no kept subject
    needs it. If `allowed` is given, all other subjects are kept.
    """
    held = {subject: use.hold for subject, use in subjects.items() if use.hold}
    recent = {
        subject: PruneHold.RECENT
        for subject, use in subjects.items()
        if use.active_at >= before or (allowed is not None and subject not in allowed)
    }
    kept: dict[PruneSubject, Holder] = {}
    for holds in (held, recent):
        # The search is breadth-first, so that each ticket of a group is kept for its own nearest reason.
        reached = [(subject, Holder(hold, subject)) for subject, hold in holds.items()]
        for subject, holder in reached:
            if subject in subjects and subject not in kept:
                kept[subject] = holder
                reached += ((needed, holder) for needed in subjects[subject].needs)
    removed = subjects.keys() - kept.keys()
    return PrunePlan(removed, kept, {at: _cut(use, kept, removed) for at, use in partitions.items()})


def _cut(partition: PartitionUse, kept: Mapping[PruneSubject, Holder], removed: Set[PruneSubject]) -> Cut:
    limit = partition.end
    first_holder = None
    for subject, offset in partition.borrowed.items():
        if subject in kept and offset < limit:
            limit = offset
            first_holder = kept[subject]
    unneeded = []
    for use, offsets in partition.offsets.items():
        if (holder := _holder_of(use, kept, removed)) is None:
            unneeded += offsets
        elif min(offsets) < limit:
            limit = min(offsets)
            first_holder = holder
    deleted = [offset for offset in unneeded if offset < limit]
    return Cut(max(deleted, default=-1) + 1, len(deleted), len(unneeded) - len(deleted), first_holder)


def _holder_of(
    use: RecordUse, kept: Mapping[PruneSubject, Holder], removed: Set[PruneSubject]
) -> Holder | None:
    for subject in use.subjects:
        if subject in kept:
            return kept[subject]
    if use.hold:
        return Holder(use.hold)
    if use.is_recent and removed.isdisjoint(use.subjects):
        return Holder(PruneHold.RECENT)
    return None
