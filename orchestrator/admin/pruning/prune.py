"""Carries out the plan of `convoy prune`, in steps after each of which the command may be killed.

1. Write marks to `dead-letters` that list the jobs and workspaces to delete. That opens a *run*. Until the
   run ends, the orchestrator reads no submissions.
2. As for `convoy forget`, the consumers read these marks, and stop rewriting that work's recent records.
3. Read the fleet again. If all of that work is still finished, write one final mark, which commits to the
   deletion. Otherwise end the run, and begin another.
4. `completion` erases the states in Redis, and ends the run.
5. Copy the marks and group records that are still needed to the ends of their topics, and have Kafka delete
   the start of each partition. No consumer needs those records any more, so it is harmless if only some are
   deleted. If marks expire, this step is another run, whose completion erases their fields in Redis.
"""

import asyncio
import uuid
from collections.abc import Callable, Mapping, Sequence

from redis.asyncio.lock import Lock

from codeconvoy.orchestrator.admin.operations import forget
from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.pruning.completion import complete_runs, locked, write_marks
from codeconvoy.orchestrator.admin.pruning.log_scan import COPY_SOURCE, is_mark
from codeconvoy.orchestrator.admin.pruning.old_marks import plan_marks
from codeconvoy.orchestrator.admin.pruning.plan import PrunePlan, SubjectKind
from codeconvoy.orchestrator.admin.pruning.survey import FleetSurvey
from codeconvoy.orchestrator.admin.pruning.watch import request_cleaning
from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.group.record import ticket_digest
from codeconvoy.schemas.job_facts import GroupRecorded
from codeconvoy.schemas.ticket.erased import issue_keys
from codeconvoy.schemas.topics import group_key, partition_of
from codeconvoy.workers.runtime.bus.forgotten import ISSUES, TICKETS, ForgetMark, mark_in, partition_of_marks
from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition

ATTEMPTS = 3


def check_deletable(admin: BrokerAdmin, topics: Sequence[str]) -> None:
    """Raise `BadInput` unless the broker will delete records of these topics. Blocks."""
    for topic, operations in admin.allowed_on_topics(topics).items():
        if operations and operations.isdisjoint({"DELETE", "ALL"}):  # not every broker reports them
            reason = f"this Kafka user lacks the right Delete on {topic}"
            raise BadInput("CONVOY_KAFKA_OPTIONS", reason, "Use the administrator's settings")
    for topic, settings in admin.settings(topics).items():
        if "delete" not in settings.get("cleanup.policy", "delete"):
            reason = f"{topic} is compacted, so Kafka refuses to delete its records"
            raise BadInput("cleanup.policy", reason, "Set the topic's cleanup.policy to `delete`")


async def prune(
    survey: FleetSurvey, agreed: PrunePlan, admin: BrokerAdmin, on_note: Callable[[str], None]
) -> PrunePlan:
    """Delete the work in the plan `agreed`, except what has come into use since. Return the plan as done.

    Raises:
        Unavailable: a service or a process of the fleet does not answer.
    """
    fleet = survey.fleet
    async with locked(fleet, on_note) as lock:
        if (await survey.log.marks()).count != survey.mark_count:
            raise Unavailable(
                "prune", "another command has erased data meanwhile", "Run `convoy prune` again"
            )
        plan = await _remove_subjects(survey, agreed, lock)
        await request_cleaning(fleet, survey.before)
        await _cut(survey, plan, admin)
    return plan


async def _remove_subjects(survey: FleetSurvey, plan: PrunePlan, lock: Lock) -> PrunePlan:
    fleet = survey.fleet
    for _ in range(ATTEMPTS):
        await survey.update()
        plan = survey.plan(plan.removed)
        if not plan.removed:
            return plan
        run = uuid.uuid4().hex
        await _open_run(survey, plan, run)
        await survey.update()
        latest = survey.plan(plan.removed)
        is_unchanged = latest.removed == plan.removed
        if is_unchanged:
            await lock.reacquire()
            await write_marks(fleet, [ForgetMark("", (), survey.ends, is_final=True, run=run)])
        await complete_runs(fleet, survey.log)
        if is_unchanged:
            return latest
    raise Unavailable(
        "prune",
        "new jobs keep using the work that was to be deleted",
        "Try again when the fleet is less busy",
    )


async def _open_run(survey: FleetSurvey, plan: PrunePlan, run: str) -> None:
    fleet = survey.fleet
    erasure = forget.Erasure(*map(plan.names, (SubjectKind.WORKSPACE, SubjectKind.JOB, SubjectKind.RESULT)))
    jobs = [survey.jobs[job_id] for job_id in erasure.jobs if job_id in survey.jobs]
    await forget.record_group_costs(fleet, erasure.jobs)
    # An issue is not refused: its status comment shows that the label has had its effect.
    tickets = {ticket_digest(job.spec) for job in jobs if job.spec and job.spec.ticket and not job.spec.issue}
    keys = {TICKETS: tickets, ISSUES: issue_keys(jobs), **erasure.keys_by_topic(fleet.topics)}
    await write_marks(fleet, forget.marks_of(keys, survey.ends, is_final=False, run=run))
    await forget.stop_repeats(fleet, erasure)


async def _cut(survey: FleetSurvey, plan: PrunePlan, admin: BrokerAdmin) -> None:
    fleet = survey.fleet
    await complete_runs(fleet, survey.log)  # another command may have been killed just before the survey
    offsets = {at: cut.offset for at, cut in plan.cuts.items() if cut.records}
    at = partition_of_marks(fleet.topics.dead_letters)
    end = survey.ends.get(at.topic, {}).get(at.partition, 0)
    records = [record async for record in survey.log.records(at, 0, end)]
    marks = plan_marks(records, offsets.get(at, 0), await survey.read_oldest(), fleet.now())
    if marks.offset:
        offsets[at] = marks.offset
    await _copy_marks(survey, offsets, marks.copies)
    await _copy_groups(survey, offsets)
    if marks.has_expired:
        await write_marks(fleet, [ForgetMark("", (), {}, is_final=True, run=uuid.uuid4().hex)])
    await asyncio.to_thread(admin.cut, offsets)
    await complete_runs(fleet, survey.log)


async def _copy_groups(survey: FleetSurvey, offsets: Mapping[TopicPartition, int]) -> None:
    """Append the whole record of each group that has a fact below these offsets."""
    fleet = survey.fleet
    cuts = {at.partition: offset for at, offset in offsets.items() if at.topic == fleet.topics.jobs}
    firsts = survey.group_offsets
    keys = {key for key in firsts if firsts[key] < cuts.get(partition_of(key, fleet.topics.partitions), 0)}
    if not keys:
        return
    projection = fleet.jobs()
    ends = await survey.log.ends(fleet.topics.jobs)
    await projection.reach([ends[number] for number in sorted(ends)])
    facts = fleet.facts(COPY_SOURCE)
    copies = [
        facts.outgoing(key, uuid.uuid4().hex, GroupRecorded(record=record), fleet.now())
        for group, record in (await projection.group_records()).items()
        if (key := group_key(*group)) in keys
    ]
    await write(fleet, copies)


async def _copy_marks(
    survey: FleetSurvey, offsets: Mapping[TopicPartition, int], needed: Sequence[ForgetMark]
) -> None:
    """Append the needed marks, and all others below these offsets that are of `dlq` or unreadable."""
    topic = survey.fleet.topics.dead_letters
    copies = [
        Outgoing(at.topic, record.key, record.value, record.headers, at.partition)
        for at, offset in offsets.items()
        if at.topic == topic
        async for record in survey.log.records(at, 0, offset)
        if is_mark(record) and mark_in(record) is None
    ]
    copies += (mark.outgoing(topic) for mark in needed)
    if copies:
        await write(survey.fleet, copies)
        await asyncio.sleep(forget.SETTLE_SECONDS)  # for a reader that has seen the end before the copies
