"""Records what a user wants of a group. The fleet carries that out, so a caller may leave at any time."""

import dataclasses
from collections.abc import Collection, Container, Iterable, Mapping
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.groups.next_job import read_wanted
from codeconvoy.orchestrator.actions.pull_requests.wishes import request_report
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.actions.submit import Preview, submit
from codeconvoy.orchestrator.actions.uploads import store_uploads, without_uploads
from codeconvoy.orchestrator.fleet.client_records import user_name, write_fact, write_facts
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.job_file.group_checks import check_group
from codeconvoy.orchestrator.job_file.pull_request_checks import check_ci_allowed, check_merge_allowed
from codeconvoy.orchestrator.views.groups.applied_targets import read_applied_targets
from codeconvoy.orchestrator.views.pull_requests.pull_status import ended_urls, read_group_pulls
from codeconvoy.schemas.commands import RuleCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.budget import decide_budget
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.group.life import plan_group
from codeconvoy.schemas.group.record import GroupMember, GroupTarget, JobGroup, target_of
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.group.wishes import request_all, restate, switch_merging
from codeconvoy.schemas.job_facts import GroupRecorded, JobStatus, TargetChanged
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec
from codeconvoy.schemas.parts.group_records import GroupRecord, StatedCommand, TargetRequest, UnusableTargets
from codeconvoy.schemas.pull_request.record import REASON_CHARS, PullRecord
from codeconvoy.schemas.topics import group_key
from codeconvoy.workers.llm.safeguards.usage_limit import forget_usage_limits


class GroupSteering:
    """The user's actions on one group of a connected fleet, such as adding a rule or cancelling its jobs.

    If one target refuses an action, the other targets still get it.
    """

    def __init__(self, fleet: Fleet, owner: str, name: str, tickets: Collection[str] = ()) -> None:
        """The `tickets` with these keys are read even if they have left the group's working set."""
        self.fleet = fleet
        self.problems: dict[str, str] = {}
        """The reasons of the refusals, by target."""
        self._owner = owner
        self._name = name
        self._tickets = tickets
        self._jobs = fleet.jobs()
        self._reader = fleet.bus.reader()
        self._ends = fleet.job_log_ends(self._reader)

    async def find(self) -> JobGroup | None:
        """Return the group, once the projection has caught up with `jobs`; None if it does not exist."""
        return await self._jobs.group(self._owner, self._name, await self._ends.of_all(), self._tickets)

    async def read(self) -> JobGroup:
        if (group := await self.find()) is None:
            remedy = "`convoy jobs` shows owners and labels. Name another owner's group as OWNER/NAME"
            raise BadInput("GROUP", f"{self._owner!r} has no group {self._name!r}", remedy)
        return group

    async def read_with_pulls(self) -> tuple[JobGroup, Mapping[str, PullRecord]]:
        """Return the group, and the records of its pull requests by URL."""
        group = await self.read()
        return group, await read_group_pulls(self._jobs, group)

    async def request_reports(self) -> bool:
        """Have the git worker look at the unmerged pull requests now. Return whether there are any."""
        _, pulls = await self.read_with_pulls()
        requested = [await request_report(self.fleet, pull) for pull in pulls.values()]
        return any(requested)

    async def wanted_specs(self, group: JobGroup) -> dict[str, JobSpec]:
        return {name: await read_wanted(self._jobs, target) for name, target in group.targets.items()}

    async def state(
        self, jobs: Mapping[str, Preview], limits: Mapping[str, Any], options: Mapping[str, str]
    ) -> None:
        """Record a `convoy run --each` in Kafka: its options, its limits, and each target's job spec.

        Submit the jobs of the targets that are new to the group. If a call is interrupted, repeating it
        completes it.
        """
        await store_uploads(self.fleet, (file for job in jobs.values() for file in job.spec.all_attachments))
        jobs = {name: dataclasses.replace(job, spec=without_uploads(job.spec)) for name, job in jobs.items()}
        new = [job.submitted for job in jobs.values()]
        if await self.find() is not None:
            await self._record_merges()
            group, pulls = await self.read_with_pulls()
            wishes = await self._wishes_for(group, pulls, jobs)
            await self.switch_merging(group, {name: job.spec for name, job in jobs.items()})
            await write_facts(self.fleet, wishes)
            changed = await self.change(**limits)  # last, since a higher limit admits jobs
            new = [replace(spec, group=changed) for spec in new if target_of(spec) not in group.targets]
        while new and await self.find() is None:  # a command without a job could never be erased
            await self.submit([new.pop(0)])
        if (found := await self.find()) is None:
            return
        before = found.command or StatedCommand()
        if before.options != options:
            command = StatedCommand(number=before.number + 1, options=dict(options))
            await self._record(GroupRecord(command=command))
        await self.submit(new)

    async def switch_merging(self, group: JobGroup, wanted: Mapping[str, JobSpec]) -> None:
        """Turn `--merge` on or off for existing targets, so that each matches its job spec in `wanted`."""
        facts: dict[str, TargetChanged] = {}
        for name in wanted.keys() & group.targets.keys():
            facts |= switch_merging(group.targets[name], wanted[name])
        await write_facts(self.fleet, facts)

    async def _record_merges(self) -> None:
        """Record the targets that the user has merged with git, or the fleet would give them more work."""
        group, pulls = await self.read_with_pulls()
        names = await read_applied_targets(self.fleet, group, pulls)
        applied = TargetChanged(is_applied=True)
        await write_facts(self.fleet, {group.targets[name].latest.job_id: applied for name in names})

    async def _wishes_for(
        self, group: JobGroup, pulls: Mapping[str, PullRecord], jobs: Mapping[str, Preview]
    ) -> dict[str, TargetChanged]:
        steps = plan_group(group, pulls)
        wishes = {}
        for name, target in group.targets.items():
            wish = TargetChanged()
            if job := jobs.get(name):
                check_ci_allowed(ci_of(job.spec), allows_ci=self.fleet.settings.allow_ci)
                check_merge_allowed(job.spec, allows_merge=self.fleet.settings.allow_merge)
                wish = restate(
                    target, steps[name], await read_wanted(self._jobs, target), job.spec, job.commit
                )
            # Even an empty wish has the fleet follow a job of an earlier version.
            if wish != TargetChanged() or group.command is None:
                wishes[target.latest.job_id] = wish
        return wishes

    async def request(self, request: TargetRequest) -> None:
        """Record a request, such as to retry or to stop, for each target of the group that is not dropped."""
        if request is TargetRequest.RETRY:  # the user may have raised one
            await forget_usage_limits(self.fleet.redis, self.fleet.redis_prefix)
        await write_facts(self.fleet, request_all(await self.read(), request))

    async def _record(self, part: GroupRecord) -> None:
        key = group_key(self._owner, self._name)
        await write_fact(self.fleet, key, GroupRecorded(record=part))

    async def submit(self, specs: Iterable[JobSpec]) -> None:
        for spec in specs:
            try:
                await submit(self.fleet, spec, is_starting=True, key=_key_of(spec), reader=self._reader)
            except BadInput as error:
                self.problems[target_of(spec)] = str(error)

    async def change(self, **fields: Any) -> GroupSpec:
        group = await self.read()
        return await self._set_limits(group, replace(group.spec, **fields))

    async def restate_intake(self, limits: Mapping[str, Any]) -> GroupSpec:
        """Record the limits with which `convoy tickets` has started, and return the group's new limits.

        The budget may differ from the given one, if a user has changed it since an earlier start.
        """
        group = await self.read()
        asked_usd = limits.get("usd", 0.0)
        fields = {**limits, "usd": decide_budget(group, asked_usd), "asked_usd": asked_usd}
        return await self._set_limits(group, replace(group.spec, **fields))

    async def _set_limits(self, group: JobGroup, changed: GroupSpec) -> GroupSpec:
        check_group(changed)
        if changed != group.spec:
            await self._record(GroupRecord(limits=changed, stated_at=group.record.stated_at + 1))
        return changed

    async def record_unusable(self, problems: Mapping[str, str]) -> None:
        """Store why targets have no job. This replaces the earlier list, so a mistyped target goes away."""
        group = await self.read()
        unusable = {name: why[:REASON_CHARS] for name, why in problems.items() if name not in group.targets}
        before = group.record.unusable
        if unusable != before.reasons:
            listed = UnusableTargets(number=before.number + 1, reasons=unusable)
            await self._record(GroupRecord(unusable=listed))

    async def add_rule(self, text: str) -> None:
        """Give a rule, an instruction for all agents, to the group's unfinished targets.

        Running jobs get it at once, which saves a follow-up.
        """
        await self._record_merges()
        group = await self.read()
        check_group(replace(group.spec, rules=tuple(dict.fromkeys((*group.spec.rules, text)))))
        await self._record(GroupRecord(told=(text,)))
        for member in (await self.read()).members:
            if member.is_working and member.status is JobStatus.RUNNING:
                with suppress(BadInput):  # it is ending, so the fleet starts a follow-up
                    await send_command(
                        self.fleet, RuleCommand(job_id=member.job_id, text=text, by=user_name())
                    )

    async def approve(self) -> None:
        group = await self.read()
        if not (group.spec.pilot and any(member.is_waiting for member in group.members)):
            raise BadInput("GROUP", "no target waits for a pilot", f"See: convoy status {self._name}")
        if group.pilot:
            await self._record(GroupRecord(is_approved=True))
            await self.read()  # the next screen reads the projection without waiting for it

    async def unfinished_jobs(self) -> list[str]:
        """Return the current job of each target that works, or waits to start."""
        group, pulls = await self.read_with_pulls()
        steps = plan_group(group, pulls).items()
        return [group.targets[name].current.job_id for name, step in steps if step.is_busy or step.limit]

    async def cancel(self, reason: str) -> None:
        """Cancel the open jobs: the waiting ones first, or they would take the places of the others."""
        await self.request(TargetRequest.STOP)
        for member in sorted((await self.read()).members, key=lambda member: member.is_working):
            if not member.status.ended:
                await cancel(self.fleet, member.job_id, user_name(), reason)

    async def cancel_target(self, target: str, reason: str) -> None:
        for job in (await self.read()).targets[target].jobs:
            if not job.status.ended:
                await cancel(self.fleet, job.job_id, user_name(), reason)

    async def open_specs(self, restated: Container[str] = ()) -> list[JobSpec]:
        """Return the specs of the group's jobs that may still need workers, so that the caller starts these.

        That includes the jobs with which the fleet may continue a target, or begin it again. For a target in
        `restated`, the spec that was wanted so far is left out, since the caller has the new one.
        """
        group, pulls = await self.read_with_pulls()
        specs = []
        for name, step in plan_group(group, pulls).items():
            target = group.targets[name]
            may_begin_again = target.has_finder or step.state is TargetState.CLEAN
            if not (target.is_dropped or name in restated) and (may_begin_again or not step.is_done):
                specs.append(await read_wanted(self._jobs, target))
            if not (target.is_dropped or step.is_done):
                specs += await self._specs_of(job for job in target.jobs if _may_need_workers(target, job))
        return [replace(spec, group=group.spec) for spec in specs]

    async def specs_with_pull(self) -> list[JobSpec]:
        """Return the latest job of each pull request that is not merged or closed."""
        group, pulls = await self.read_with_pulls()
        kept = (member for member in group.members if not group.targets[member.target].is_dropped)
        latest = {member.pull.url: member for member in kept if member.pull}
        open_urls = pulls.keys() - ended_urls(pulls)
        return await self._specs_of(member for url, member in latest.items() if url in open_urls)

    async def _specs_of(self, members: Iterable[GroupMember]) -> list[JobSpec]:
        specs = [await self._jobs.spec(member.job_id) for member in members]
        return [spec for spec in specs if spec]


def _key_of(spec: JobSpec) -> str:
    return f"group-{spec.workspace}"


def _may_need_workers(target: GroupTarget, job: GroupMember) -> bool:
    is_replaced = job.is_waiting and not job.is_continuation and job.version < target.wanted.number
    return job.has_work or not (job.status.ended or is_replaced)
