"""Derives each pull request's entry in the merge queue, and from all entries what it may do now."""

import dataclasses
import zlib
from collections.abc import Collection, Iterable

from msgspec.structs import replace

from codeconvoy.schemas.parts.pull_records import PullRequestState, PullStage, RetestOutcome
from codeconvoy.schemas.parts.queue_records import PullEntry, QueueNeed
from codeconvoy.schemas.pull_request.life import plan_base_merge
from codeconvoy.schemas.pull_request.merge_verdict import why_not_ready
from codeconvoy.schemas.pull_request.queue import QueuePermit, plan_permits
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import PullStep, StartUpdate

MAX_FILES = 1_000
EARLY_UPDATES = 3
"""After this many updates, a conflict waits for an acceptance. A busy base would cause them without end."""
UNKNOWN_MS = 300_000
"""A pull request that can't be read keeps its place for this long, since its merge may be under way."""


def assign_permit(situation: PullSituation, paths: Collection[str], fits: Collection[str]) -> PullSituation:
    """Return the situation with the pull request's entry in the merge queue, and its `QueuePermit`.

    Args:
        situation: what was seen, with the entries of the other pull requests.
        paths: the files that it changes.
        fits: the heads of other pull requests with which git merges it cleanly.
    """
    situation = dataclasses.replace(situation, permit=QueuePermit())
    entry = _make_entry(situation, paths, fits)
    if entry is None:
        return dataclasses.replace(situation, memory=replace(situation.memory, entry=None))
    permit = plan_permits([*situation.others, entry], situation.now)[entry.number]
    if not permit.is_in_chain:
        entry = replace(entry, joined_at=0)
    elif not entry.joined_at:
        last = max((other.joined_at for other in situation.others), default=0)
        entry = replace(entry, joined_at=max(situation.now, last + 1))
    if entry.need is QueueNeed.TEST and not situation.seen.is_behind:
        permit = dataclasses.replace(permit, may_test=True)  # its own job has usually given that verdict
    return dataclasses.replace(situation, memory=replace(situation.memory, entry=entry), permit=permit)


def find_trial(situation: PullSituation) -> str | None:
    """Return the head of the pull request that this one waits for, if git should try to merge the two.

    If they merge cleanly, this one can be tested behind the other, instead of waiting for its merge.
    """
    entry = situation.memory.entry
    blocker = situation.permit.blocker
    if entry is None or blocker is None or entry.need is QueueNeed.UPDATE:
        return None
    other = next(other for other in situation.others if other.number == blocker.number)
    return None if entry.is_related_to_all or other.is_related_to_all else other.head


def settle_entry(situation: PullSituation, step: PullStep) -> PullEntry | None:
    """Return the queue entry to store once the fleet has nothing more to do for a pull request in this poll.

    A pull request that is stuck, for example because it needs a person, loses its precedence for updates.
    """
    entry = situation.memory.entry
    if entry is None:
        return None
    if isinstance(step.action, StartUpdate) and situation.permit.may_update:
        return replace(_pause(entry), updated_at=situation.now)
    if situation.permit.may_update:
        return replace(_pause(entry), updated_at=0)
    if entry.need is QueueNeed.UPDATE or step.stage in (PullStage.PERSON, PullStage.CHANGES_REQUESTED):
        return replace(entry, updated_at=0)
    return entry


def read_entry(record: PullRecord, now: int) -> PullEntry | None:
    """Return a pull request's stored entry in the merge queue, as the other pull requests see it.

    Its need is cleared if it has had another job since, or if the forge has been unreadable for a while.
    """
    report = record.last_report
    entry = report.memory.entry
    if entry is None:
        return None
    if report.stage is PullStage.UNKNOWN and (report.is_refused or now >= report.at + UNKNOWN_MS):
        return replace(_pause(entry), updated_at=0)
    if entry.ended_jobs != len(record.jobs):
        return _pause(entry)
    return entry


def list_others(record: PullRecord, records: Iterable[PullRecord], now: int) -> tuple[PullEntry, ...]:
    """Return the merge queue's entries of the other pull requests with the same repository and base."""
    neighbours = (other for other in records if other.forge_repository == record.forge_repository)
    entries = filter(None, (read_entry(other, now) for other in neighbours))
    link = record.link
    return tuple(one for one in entries if one.base == link.settings.base and one.number != link.number)


def plan_queues(records: Iterable[PullRecord], now: int) -> dict[str, QueuePermit]:
    """Return what each pull request in any merge queue may do now, by its workspace.

    The permits are computed from the last stored reports.
    """
    queues: dict[tuple[str, str], dict[str, PullEntry]] = {}
    for record in records:
        if entry := read_entry(record, now):
            queues.setdefault((record.forge_repository, entry.base), {})[record.workspace] = entry
    permits: dict[str, QueuePermit] = {}
    for entries in queues.values():
        planned = plan_permits(entries.values(), now)
        permits |= {workspace: planned[entry.number] for workspace, entry in entries.items()}
    return permits


def _pause(entry: PullEntry) -> PullEntry:
    return replace(entry, need=QueueNeed.NOTHING, is_ready=False, joined_at=0)


def _make_entry(situation: PullSituation, paths: Collection[str], fits: Collection[str]) -> PullEntry | None:
    record = situation.record
    seen = situation.seen
    memory = situation.memory
    if seen.state is not PullRequestState.OPEN or not situation.follows_base:
        return None
    last = memory.entry or PullEntry(number=record.link.number, base=record.link.settings.base)
    if record.running:
        return _pause(last)
    is_ready = not why_not_ready(dataclasses.replace(situation, base_tip=""))
    is_large = len(paths) > MAX_FILES
    needs_any_commit = seen.is_only_behind or situation.is_judged_by_ci
    is_accepted = situation.is_accepted and not situation.lacks_acceptance
    keeps_place = is_accepted or (last.updated_at > 0 and last.accepted_at > 0)
    unpassed = situation.unpassed_retest
    need = _choose_need(situation, is_ready=is_ready)
    is_early = need is QueueNeed.UPDATE and situation.lacks_acceptance
    return PullEntry(
        number=record.link.number,
        base=record.link.settings.base,
        head=seen.head,
        ended_jobs=len(record.jobs),
        need=need,
        is_ready=is_ready,
        files=() if is_large else tuple(sorted(zlib.crc32(ascii(path).encode()) for path in paths)),
        # The forge shows its rule only while the pull request is behind.
        is_related_to_all=is_large or needs_any_commit or (last.is_related_to_all and not seen.is_behind),
        fits=tuple(sorted(fits)),
        failed_behind=tuple(one.number for one in unpassed.ahead) if unpassed else (),
        accepted_at=memory.first_accepted_at if keeps_place and not situation.hold else 0,
        asked_at=memory.asked_at if situation.is_accepted else 0,
        updated_at=0 if situation.hold else last.updated_at,
        joined_at=last.joined_at if last.head == seen.head else 0,
        conflict_at=(last.conflict_at or situation.now) if is_early else 0,
    )


def _choose_need(situation: PullSituation, *, is_ready: bool) -> QueueNeed:
    seen = situation.seen
    if situation.hold:
        return QueueNeed.NOTHING
    if situation.lacks_acceptance:
        return QueueNeed.UPDATE if is_ready and _needs_early_update(situation) else QueueNeed.NOTHING
    is_broken = seen.has_conflict or (situation.own_failure is not None and seen.is_behind)
    if (is_broken or (is_ready and situation.is_outdated)) and plan_base_merge(situation).action:
        return QueueNeed.UPDATE
    if seen.has_conflict:
        return QueueNeed.NOTHING
    if not situation.is_merged_by_queue:
        return QueueNeed.NOTHING if seen.forge_queue else QueueNeed.TEST
    if not is_ready or situation.is_outdated or situation.lasting_refusal:
        return QueueNeed.NOTHING
    if seen.forge_queue:
        return QueueNeed.ENQUEUE
    return QueueNeed.NOTHING if _would_fail_again(situation) else QueueNeed.MERGE


def _needs_early_update(situation: PullSituation) -> bool:
    """Return whether to resolve a conflict before the review. One round is kept for the accepted work."""
    upkeep = situation.lasting_upkeep
    if upkeep is None or not situation.seen.has_conflict or not plan_base_merge(situation).action:
        return False
    updates = [job for job in situation.record.jobs_of(upkeep) if job.is_update]
    return len(updates) < EARLY_UPDATES and situation.record.rounds_of(upkeep) + 1 < upkeep.rounds


def _would_fail_again(situation: PullSituation) -> bool:
    """Return whether to stay out of the chain, where another failure would void the tests behind it."""
    unpassed = situation.unpassed_retest
    if unpassed is None or situation.may_repeat(unpassed):
        return False
    if unpassed.outcome in (RetestOutcome.RED_BASE, RetestOutcome.NO_WORSE):
        return unpassed.base == situation.base_tip
    return not unpassed.ahead
