"""Decides which marks `convoy prune` drops from `dead-letters`, and which it copies to the topic's end.

A mark lists the keys of forgotten or pruned work, so that readers skip its older records. A mark that is
still needed is copied before the start of the partition is deleted. A mark has expired if both of these hold:

1. Kafka has no record from before it, nor a dead letter of one. Only the deletions of earlier commands count,
   since this command may be killed between the deletions in two partitions.
2. It is older than `MARK_MS`, so that no worker still holds a task from before it.

The keys of erased tickets, issues and groups never expire. They are joined, so that they need few records.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.orchestrator.admin.operations.forget import marks_of
from codeconvoy.orchestrator.admin.pruning.log_scan import is_mark
from codeconvoy.schemas.old_logs.group_copies import groups_in
from codeconvoy.workers.runtime.bus.forgotten import GROUPS, ISSUES, MARK_MS, TICKETS, ForgetMark, mark_in
from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition


class MarkCut(NamedTuple):
    offset: int
    copies: Sequence[ForgetMark]
    has_expired: bool


def plan_marks(
    records: Sequence[Record], offset: int, oldest: Mapping[TopicPartition, int], now: int
) -> MarkCut:
    """Return the offset below which `dead-letters` is deleted, and the marks to copy to its end first.

    The dead letters allow a deletion up to `offset`. That is extended over the expired marks that follow.
    `oldest` has the lowest offset of each other partition that a process may still read. No run of `convoy
    prune` may be unfinished.
    """
    marks = {record.offset: mark for record in records if (mark := mark_in(record))}
    expired = {at for at, mark in marks.items() if _has_expired(mark, oldest, now)}
    for record in records:
        if record.offset >= offset:
            if not is_mark(record):
                break
            if record.offset in expired:
                offset = record.offset + 1
    needed = [mark for at, mark in marks.items() if at < offset and at not in expired]
    later = [mark for at, mark in marks.items() if at >= offset]
    return MarkCut(offset, list(_copies_of(needed, later)), any(at < offset for at in expired))


def _is_lasting(mark: ForgetMark) -> bool:
    return mark.is_final and mark.topic in (TICKETS, ISSUES, GROUPS)


def _has_expired(mark: ForgetMark, oldest: Mapping[TopicPartition, int], now: int) -> bool:
    if not mark.keys or _is_lasting(mark) or now - mark.written_at < MARK_MS:
        return False
    return all(mark.ends.get(at.topic, {}).get(at.partition, 0) <= offset for at, offset in oldest.items())


def _copies_of(marks: Sequence[ForgetMark], later: Sequence[ForgetMark]) -> Iterator[ForgetMark]:
    """Yield the marks that replace these. A mark that named its run without the run's end would reopen it."""
    named_runs = {mark.run for mark in later if not mark.ends_run}
    lasting: dict[str, set[str]] = {}
    for mark in marks:
        if _is_lasting(mark):
            lasting.setdefault(mark.topic, set()).update(mark.keys)
        elif mark.keys:
            yield replace(mark, run="")
        elif mark.ends_run and mark.run in named_runs:
            yield mark
    lasting[GROUPS] = {group.key for group in groups_in(lasting.get(GROUPS, ())).values()}
    yield from marks_of(lasting, {}, is_final=True)
