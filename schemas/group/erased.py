"""What stays of a group whose last job is erased, so that its next job does not find the budget unspent.

That is kept in a key of a mark of `convoy forget` or `prune`. It has no rule or goal: those may be secret.
"""

from collections.abc import Iterable
from contextlib import suppress

import msgspec

from codeconvoy.schemas import decoding
from codeconvoy.schemas.group.record import GroupMember, JobGroup
from codeconvoy.schemas.group_records import GroupHistory
from codeconvoy.schemas.job_spec import GroupSpec

_BEFORE_ANY_JOB = -1


class ErasedGroup(msgspec.Struct, frozen=True, array_like=True):
    """The totals and the budget of a group."""

    owner: str
    name: str
    last_job: str
    history: GroupHistory

    @property
    def key(self) -> str:
        return msgspec.json.encode(self).decode()


def outlives_jobs(group: JobGroup) -> bool:
    """Return whether a group is a backlog, or has spent a part of a budget. Others leave nothing."""
    has_tickets = any(member.ticket for member in group.members)
    return bool(has_tickets or group.history.number or (group.spec.usd and group.ledger.total.usd))


def erase_group(last: GroupMember, history: GroupHistory) -> ErasedGroup:
    """Return what stays of a history that includes all jobs of its group."""
    spec = history.group or last.group
    kept = GroupHistory(
        number=history.number,
        counts=history.counts,
        spent=history.spent,
        group=GroupSpec(name=spec.name, usd=spec.usd, asked_usd=spec.asked_usd),
        stated_at=_BEFORE_ANY_JOB,
    )
    return ErasedGroup(last.owner, spec.name, last.job_id, kept)


def groups_in(keys: Iterable[str]) -> dict[tuple[str, str], ErasedGroup]:
    """Return the latest record of each group, by its owner and name."""
    groups = []
    for key in sorted(keys):
        with suppress(msgspec.DecodeError):  # a foreign record must not stop the projector
            groups.append(decoding.from_json(key.encode(), type=ErasedGroup))
    groups.sort(key=lambda group: group.history.number)
    return {(group.owner, group.name): group for group in groups}
