"""The entries of groups in the index of jobs.

~g:NAME OWNER JOB       it is in the working set of this group; holds its `GroupMember`
~k:OWNER KEY NAME JOB   it is for a ticket with this key, finished or not; holds its `GroupMember`
~e:NAME OWNER RANK JOB  it holds a `GroupHistory` of this group; `ERASED_JOB` if a mark does
~q:NAME OWNER JOB       it waits for its turn in this group, or the fleet has yet to look at its change
"""

from collections.abc import Iterable

import msgspec

from codeconvoy.schemas import decoding
from codeconvoy.schemas.group.erased import groups_in
from codeconvoy.schemas.group.record import GroupMember, member_of
from codeconvoy.schemas.group_records import GroupHistory
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.runtime.projection.job_index import END, LAST_MS
from codeconvoy.workers.runtime.store.partition_state import INDEX

WAITING = f"{INDEX}q:"
HISTORY = f"{INDEX}e:"
ERASED_JOB = "~"
"""It sorts after any id, so a job's own history applies as long as the job exists."""


def by_group(owner: str, name: str) -> str:
    return f"{INDEX}g:{name}{END}{owner}{END}"


def by_ticket(owner: str, key: str, group: str = "") -> str:
    """Return the index prefix of an owner's tickets with a key: in one group, or else in all."""
    in_all_groups = f"{INDEX}k:{owner}{END}{key}{END}"
    return f"{in_all_groups}{group}{END}" if group else in_all_groups


def history_of(owner: str, name: str) -> str:
    return f"{HISTORY}{name}{END}{owner}{END}"


def member_in(raw: bytes) -> GroupMember:
    return decoding.from_msgpack(raw, type=GroupMember)


def history_in(raw: bytes) -> GroupHistory:
    return decoding.from_msgpack(raw, type=GroupHistory)


def group_of(waiting_entry: str) -> tuple[str, str]:
    """Return the owner and the name of the group in which a job waits."""
    name, owner, _ = waiting_entry.removeprefix(WAITING).split(END, 2)
    return owner, name


def dump_erased(keys: Iterable[str], partition: int, partitions: int) -> dict[str, bytes]:
    """Return the entries of erased groups. Each replaces that of its last job, in the same partition."""
    entries: dict[str, bytes] = {}
    for group in groups_in(keys).values():
        if partition_of(group.last_job, partitions) == partition:
            entries |= _of_history(group.owner, group.name, ERASED_JOB, group.history)
    return entries


def _of_history(owner: str, name: str, job_id: str, history: GroupHistory) -> dict[str, bytes]:
    rank = f"{LAST_MS - history.number:011x}{END}"
    return {history_of(owner, name) + rank + job_id: msgspec.msgpack.encode(history)}


def list_entries(job: JobState) -> dict[str, bytes]:
    if (member := member_of(job)) is None:
        return {}
    name = member.group.name
    encoded = msgspec.msgpack.encode(member)
    entries = {}
    if member.ticket:
        entries[by_ticket(job.owner, member.ticket, name) + job.job_id] = encoded
    history = job.membership.history
    if history.number:
        entries |= _of_history(job.owner, name, job.job_id, history)
    if member.has_left:
        return entries
    entries[by_group(job.owner, name) + job.job_id] = encoded
    marked_by = member.finished.number if member.finished else 0
    awaits_mark = job.job_id in history.marks and history.number > marked_by
    if member.is_waiting or member.unsettled or awaits_mark:
        entries[WAITING + END.join((name, job.owner, job.job_id))] = b""
    return entries
