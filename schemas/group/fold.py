"""Folds the facts about a group into its record, which is where its budget is kept.

A group has its own key on the Kafka topic `jobs`, so its `GroupRecord` outlives any of its jobs. The budget
is `limits.usd`. The spending is `totals.spent`, plus the ledgers of the jobs that the totals don't include.

Each fact is a part of a record, and is merged field by field: a later version replaces an earlier one, and
the rules for agents add up. So a fact may be repeated, or arrive late. That includes a copy of the whole
record, which `convoy prune` appends before it deletes the older facts.

A job's submission can name limits too. Readers merge those in until the fleet has added them to the record.

For example, a group has a budget of $300, and two jobs that have cost $2 and $5:

1. Before `convoy forget` erases the first job, it records the totals: $2, with that job's id. Readers then
   leave out the job's own ledger. So the group has spent $7, even if `forget` is killed at this point.
2. Erasing the second job raises the totals to $7 in the same way. The budget is still $300.
3. No job is left, so this `forget`, or else the next one, writes `GroupEmptied`. That deletes the rules and
   the goal, which may be secret. The budget and the totals stay, so a later job of the group has $293.

In the last step, a group leaves nothing if it has no budget or has spent nothing, unless its jobs were for
tickets: `convoy tickets` goes on adding to its totals.
"""

from msgspec.structs import replace

from codeconvoy.schemas.job_facts import GroupEmptied, GroupFact
from codeconvoy.schemas.job_spec import GroupSpec
from codeconvoy.schemas.parts.group_records import GroupRecord, GroupTotals, StatedCommand, UnusableTargets

BEFORE_ANY_JOB = -1
"""The `stated_at` of an emptied group, so that the limits of its next job apply."""


def fold(record: GroupRecord, fact: GroupFact) -> GroupRecord:
    if isinstance(fact, GroupEmptied):
        return keep_budget(record)
    return merge(record, fact.record)


def merge(record: GroupRecord, part: GroupRecord) -> GroupRecord:
    """Return a group's record with the fields of `part`, a partial record from one fact, merged in.

    The later version of each field applies. If both versions are equal, the value of `part` applies.
    """
    limits, stated_at = _merge_limits(record, part)
    command = record.command or part.command
    if record.command and part.command:
        command = _latest(record.command, part.command)
    return GroupRecord(
        limits=limits,
        stated_at=stated_at,
        told=_union(record.told, part.told),
        command=command,
        is_approved=record.is_approved or part.is_approved,
        unusable=_merge_unusable(record.unusable, part.unusable),
        totals=_latest(record.totals, part.totals),
        settled=part.settled or record.settled,
    )


def keep_budget(record: GroupRecord) -> GroupRecord:
    """Return what stays of a group's record once its last job is erased: the budget and the totals.

    Nothing stays if the group had no tickets, and has no budget or has spent nothing.
    """
    limits = record.limits
    totals = record.totals
    if limits is None or not (totals.has_tickets or (limits.usd and totals.spent.usd)):
        return GroupRecord()
    budget = GroupSpec(name=limits.name, usd=limits.usd, asked_usd=limits.asked_usd)
    return GroupRecord(limits=budget, stated_at=BEFORE_ANY_JOB, totals=replace(totals, marks={}, piloted=()))


def compute_revision(record: GroupRecord) -> str:
    """Return a text that changes whenever a group gets new limits, a new command or a new rule.

    After such a change, the fleet has to check whether a target needs another job.
    """
    if record.stated_at <= 0 and record.command is None and not record.told:
        return ""
    number = record.command.number if record.command else 0
    return f"{record.stated_at} {number} {len(record.told)}"


def is_settled(record: GroupRecord) -> bool:
    return compute_revision(record) in ("", record.settled)


def _merge_limits(record: GroupRecord, part: GroupRecord) -> tuple[GroupSpec | None, int]:
    """Return the later limits, and their version. Leaving out the budget or a rule does not lift it."""
    if part.limits is None:
        return record.limits, record.stated_at
    if record.limits is None:
        return part.limits, part.stated_at
    earlier, later = record.limits, part.limits
    if part.stated_at < record.stated_at:
        earlier, later = later, earlier
    limits = replace(
        later,
        usd=later.usd or earlier.usd,
        asked_usd=earlier.asked_usd if later.asked_usd is None else later.asked_usd,
        rules=_union(earlier.rules, later.rules),
    )
    return limits, max(record.stated_at, part.stated_at)


def _merge_unusable(first: UnusableTargets, second: UnusableTargets) -> UnusableTargets:
    if first.number == second.number:
        return replace(first, reasons=first.reasons | second.reasons)
    return first if first.number > second.number else second


def _latest[Numbered: (GroupTotals, StatedCommand)](first: Numbered, second: Numbered) -> Numbered:
    return first if first.number > second.number else second


def _union(earlier: tuple[str, ...], later: tuple[str, ...]) -> tuple[str, ...]:
    """Return each rule once."""
    if set(earlier) <= set(later):  # after a cut, only the copy of the whole record has the original order
        earlier = ()
    return tuple(dict.fromkeys((*earlier, *later)))
