"""Reads groups from logs before 0.8.0, which kept a group's facts on its jobs. This module is frozen.

The facts on each job become a part of a `GroupRecord`, and readers merge these parts with the facts under the
group's own key. The fleet records the merged result before a job leaves the group, so an old group needs no
migration.
"""

from collections.abc import Iterable
from contextlib import suppress

import msgspec

from codeconvoy.schemas.job_facts import GroupChanged
from codeconvoy.schemas.parts.group_records import (
    GroupHistory,
    GroupRecord,
    GroupTotals,
    StatedCommand,
    UnusableTargets,
)
from codeconvoy.schemas.text import decoding


class GroupCopies(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The facts about a group that one job holds, apart from its limits."""

    unusable: dict[str, str] = {}
    command: StatedCommand | None = None
    told: tuple[str, ...] = ()
    history: GroupHistory = GroupHistory()

    def after(self, fact: GroupChanged) -> GroupCopies:
        history = self.history
        if fact.history and fact.history.number > history.number:
            history = fact.history
        return GroupCopies(
            unusable=self.unusable if fact.unusable is None else fact.unusable,
            command=fact.command or self.command,
            told=tuple(dict.fromkeys((*self.told, *fact.told))),
            history=history,
        )

    def as_record(self) -> GroupRecord:
        """Return these facts as a part of a `GroupRecord`, without `history`.

        Only the latest history among all jobs of the group is read.
        """
        unusable = UnusableTargets(reasons=self.unusable)
        return GroupRecord(told=self.told, command=self.command, unusable=unusable)


def count_changes(fact: GroupChanged) -> int:
    """Return the amount by which a `GroupChanged` fact raises `Membership.changes`.

    Don't change this count: the revision in each stored `FinishMark` contains it.
    """
    return len([*filter(None, (fact.wakes_group, fact.command, fact.told))])


def convert_history(history: GroupHistory) -> GroupRecord:
    totals = GroupTotals(
        number=history.number,
        spent=history.spent,
        counts=history.counts,
        marks=history.marks,
        has_tickets=True,  # a group with a history always outlived its jobs
    )
    return GroupRecord(
        limits=history.group,
        stated_at=history.stated_at,
        told=history.told,
        command=history.command,
        is_approved=history.is_approved,
        totals=totals,
    )


class ErasedGroup(msgspec.Struct, frozen=True, array_like=True):
    """The totals and the budget of a group whose jobs are all erased.

    Earlier versions of `convoy forget` kept this record as JSON, among the keys in their marker on Kafka.
    """

    owner: str
    name: str
    last_job: str
    history: GroupHistory

    @property
    def key(self) -> str:
        return msgspec.json.encode(self).decode()


def groups_in(keys: Iterable[str]) -> dict[tuple[str, str], ErasedGroup]:
    """Decode the erased groups among the keys of `convoy forget`'s markers, by owner and name.

    If a group has several records, the latest one is returned.
    """
    groups = []
    for key in sorted(keys):
        with suppress(msgspec.DecodeError):  # a foreign record must not stop the projector
            groups.append(decoding.from_json(key.encode(), type=ErasedGroup))
    groups.sort(key=lambda group: group.history.number)
    return {(group.owner, group.name): group for group in groups}
