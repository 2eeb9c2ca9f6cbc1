"""The entries in Redis' index of jobs by which the jobs and tickets of a group are found.

NAME is the group's name, and "it" is the job. A `~` in place of JOB marks an entry of the group itself.

~d:NAME OWNER ~         the group's own `GroupRecord`
~g:NAME OWNER JOB       the job is in the working set of this group; holds its `GroupMember`
~k:OWNER KEY NAME JOB   it is for a ticket with this key, finished or not; holds its `GroupMember`
~q:NAME OWNER JOB       it waits to start, or the fleet has yet to look at its change; `~`: the record's
~e:NAME OWNER RANK JOB  on an old log, it holds a history of this group, as a `GroupRecord`; `~`: a mark does
"""

from collections.abc import Iterable

import msgspec

from codeconvoy.schemas.group.fold import is_settled
from codeconvoy.schemas.group.record import GroupMember, member_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.old_logs.group_copies import convert_history, groups_in
from codeconvoy.schemas.parts.group_records import GroupHistory, GroupRecord
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import group_key, partition_of, split_group_key
from codeconvoy.workers.runtime.projection.job_index import END, LAST_MS
from codeconvoy.workers.runtime.store.partition_state import INDEX

WAITING = f"{INDEX}q:"
RECORD = f"{INDEX}d:"
HISTORY = f"{INDEX}e:"
NO_JOB = "~"
"""It sorts after any id, so a job's own history applies as long as the job exists."""


def by_group(owner: str, name: str) -> str:
    return f"{INDEX}g:{name}{END}{owner}{END}"


def by_ticket_owner(owner: str) -> str:
    return f"{INDEX}k:{owner}{END}"


def by_ticket(owner: str, key: str, group: str = "") -> str:
    """Return the index prefix that finds an owner's jobs for ticket `key`, in `group` or in all groups."""
    in_all_groups = by_ticket_owner(owner) + key + END
    return f"{in_all_groups}{group}{END}" if group else in_all_groups


def history_of(owner: str, name: str) -> str:
    return f"{HISTORY}{name}{END}{owner}{END}"


def member_in(raw: bytes) -> GroupMember:
    return decoding.from_msgpack(raw, type=GroupMember)


def record_entry(key: str) -> str:
    return _name_entry(RECORD, key, NO_JOB)


def record_in(raw: bytes | None) -> GroupRecord:
    return GroupRecord() if raw is None else decoding.from_msgpack(raw, type=GroupRecord)


def dump_record(key: str, record: GroupRecord) -> dict[str, bytes | None]:
    return {
        record_entry(key): None if record == GroupRecord() else msgspec.msgpack.encode(record),
        _name_entry(WAITING, key, NO_JOB): None if is_settled(record) else b"",
    }


def _name_entry(prefix: str, key: str, job_id: str) -> str:
    owner, name = split_group_key(key)
    return prefix + END.join((name, owner, job_id))


def group_of(entry: str) -> tuple[str, str]:
    """Parse an index entry such as `~q:NAME OWNER JOB`, and return the group's owner and name."""
    name, owner, _ = entry.partition(":")[2].split(END, 2)
    return owner, name


def dump_erased(keys: Iterable[str], partition: int, partitions: int) -> dict[str, bytes]:
    """Return a partition's index entries for groups whose history only old markers of `convoy prune` hold.

    `keys` are those markers' keys. A group's entry belongs to the partition of its last job.
    """
    entries: dict[str, bytes] = {}
    for group in groups_in(keys).values():
        if partition_of(group.last_job, partitions) == partition:
            entries |= _of_history(group.owner, group.name, NO_JOB, group.history)
    return entries


def _of_history(owner: str, name: str, job_id: str, history: GroupHistory) -> dict[str, bytes]:
    rank = f"{LAST_MS - history.number:011x}{END}"
    return {history_of(owner, name) + rank + job_id: msgspec.msgpack.encode(convert_history(history))}


def list_entries(job: JobState) -> dict[str, bytes]:
    if (member := member_of(job)) is None:
        return {}
    name = member.group.name
    encoded = msgspec.msgpack.encode(member)
    entries = {}
    if member.ticket:
        entries[by_ticket(job.owner, member.ticket, name) + job.job_id] = encoded
    history = job.membership.old_copies.history
    if history.number:
        entries |= _of_history(job.owner, name, job.job_id, history)
    if member.has_left:
        return entries
    entries[by_group(job.owner, name) + job.job_id] = encoded
    if member.is_waiting or member.unsettled:
        entries[_name_entry(WAITING, group_key(job.owner, name), job.job_id)] = b""
    return entries
