"""Starts and steers the jobs of a group. The fleet enforces its limits, so a caller may leave at any time."""

import uuid
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.continuation import Continuation
from codeconvoy.orchestrator.actions.retry import retry
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.actions.submit import Preview, submit
from codeconvoy.orchestrator.actions.update import update
from codeconvoy.orchestrator.actions.vote import approve_pilot
from codeconvoy.orchestrator.fleet.client_records import user_name, write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.job_file.group_checks import check_group
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.orchestrator.views.pull_status import ended_urls, read_group_pulls
from codeconvoy.schemas import ids
from codeconvoy.schemas.commands import RuleCommand
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.scheduling.group import (
    REASON_CHARS,
    GroupMember,
    GroupTarget,
    JobGroup,
    target_of,
)
from codeconvoy.schemas.job_facts import GroupChanged, JobStatus, PullLinked
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec
from codeconvoy.schemas.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord


class GroupSteering:
    """One group on a connected fleet. A target that refuses an action stops no other."""

    def __init__(self, fleet: Fleet, owner: str, name: str) -> None:
        self.fleet = fleet
        self.problems: dict[str, str] = {}
        """The reasons of the refusals, by target."""
        self._owner = owner
        self._name = name
        self._jobs = fleet.jobs()
        self._reader = fleet.bus.reader()
        self._ends = fleet.job_log_ends(self._reader)

    async def find(self) -> JobGroup | None:
        """Return the group with all facts that are on the log by now."""
        return await self._jobs.group(self._owner, self._name, await self._ends.of_all())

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
        """Have the git worker look at the open pull requests now. Return whether there are any.

        The last report may be days old if the fleet was stopped. Stating a link again outdates it.
        """
        _, pulls = await self.read_with_pulls()
        resting = [pull for pull in pulls.values() if not (pull.running or pull.report.stage.has_ended)]
        for pull in resting:
            holder = next(job for job in pull.jobs if job.link is pull.link)
            await write_fact(self.fleet, holder.job_id, PullLinked(link=pull.link), uuid.uuid4().hex)
        return bool(resting)

    async def join(self, jobs: Mapping[str, Preview], limits: Mapping[str, Any]) -> list[JobSpec]:
        """Apply the limits that a command names, and return those of its jobs that the group lacks."""
        specs = [job.submitted for job in jobs.values()]
        if (group := await self.find()) is None:
            return specs
        await self._check_same_change(group, specs[0])
        changed = await self.change(**limits)
        for spec in specs:
            if spec.pull_request is not None and not _is_lacking(group, spec):
                self._report_missing_pull(group.targets[target_of(spec)])
        return [replace(spec, group=changed) for spec in specs if _is_lacking(group, spec)]

    def _report_missing_pull(self, target: GroupTarget) -> None:
        job = target.current
        has_changes = any(member.has_changes for member in target.jobs)
        is_clean = job.status is JobStatus.SUCCEEDED and not has_changes
        if not (job.wants_pull or target.pull or is_clean):
            remedy = f"To open a pull request for finished work: convoy publish {job.job_id[:SHORT_ID]} --pr"
            self.problems[job.target] = f"it was started without --pr. {remedy}"

    async def _check_same_change(self, group: JobGroup, wanted: JobSpec) -> None:
        kept = next((target for target in group.targets.values() if not _is_false_start(target)), None)
        spec = await self._jobs.spec(kept.current.job_id) if kept else None
        if spec and (spec.goal, spec.until or spec.retry.finder) != (wanted.goal, wanted.until):
            remedy = f'Choose another name, or add a rule: convoy tell {self._name} "RULE"'
            raise BadInput("--name", f"group {self._name!r} has another goal or another --until", remedy)

    async def submit(self, specs: Iterable[JobSpec]) -> None:
        for spec in specs:
            try:
                await submit(self.fleet, spec, is_starting=True, key=_key_of(spec), reader=self._reader)
            except BadInput as error:
                self.problems[target_of(spec)] = str(error)

    async def change(self, **fields: Any) -> GroupSpec:
        group = await self.read()
        changed = replace(group.spec, **fields)
        check_group(changed)
        if changed != group.spec:
            latest = max(group.members, key=lambda member: member.stated_at)
            fact = GroupChanged(group=changed, at=latest.stated_at + 1)
            await write_fact(self.fleet, latest.job_id, fact, uuid.uuid4().hex)
        return changed

    async def record_unusable(self, problems: Mapping[str, str]) -> None:
        """Store why targets have no job. This replaces the earlier list, so a mistyped target goes away."""
        group = await self.read()
        unusable = {name: why[:REASON_CHARS] for name, why in problems.items() if name not in group.targets}
        for member in reversed(group.members):  # the latest job holds the list
            if member.unusable != unusable:
                fact = GroupChanged(group=member.group, at=0, unusable=unusable)
                await write_fact(self.fleet, member.job_id, fact, uuid.uuid4().hex)
            unusable = {}

    async def add_rule(self, text: str) -> None:
        """Give a rule to the jobs at work, and to all that are admitted later."""
        rules = (await self.read()).spec.rules
        await self.change(rules=tuple(dict.fromkeys((*rules, text))))
        # A waiting job is included, since its admission may be on its way with the earlier rules.
        for member in (await self.read()).members:
            if member.status is JobStatus.RUNNING:
                try:
                    await send_command(
                        self.fleet, RuleCommand(job_id=member.job_id, text=text, by=user_name())
                    )
                except BadInput as error:
                    self.problems[member.target] = f"it has not got the rule: {error}"

    async def approve(self) -> None:
        group = await self.read()
        waiting = [member for member in group.members if member.is_waiting]
        if not (group.spec.pilot and waiting):
            raise BadInput("GROUP", "no target waits for a pilot", f"See: convoy status {self._name}")
        if group.pilot:
            await approve_pilot(self.fleet, waiting[-1].job_id)

    async def cancel(self, reason: str) -> None:
        """Cancel the open jobs: the waiting ones first, or they would take the places of the others."""
        for member in sorted((await self.read()).members, key=lambda member: member.is_working):
            if not member.status.ended:
                await cancel(self.fleet, member.job_id, user_name(), reason)

    async def plan_retries(self) -> list[JobSpec]:
        unfinished = await self._resting(lambda job: job.status is not JobStatus.SUCCEEDED)
        return await self._successors(unfinished, lambda job_id: retry(self.fleet, job_id))

    async def plan_updates(self) -> list[JobSpec]:
        async def plan(job_id: str) -> Continuation:
            return await update(self.fleet, await find_job(self._jobs, job_id))

        return await self._successors(await self._resting(lambda job: bool(job.branch)), plan)

    async def open_specs(self) -> list[JobSpec]:
        """Return the jobs whose workers may be needed: the open ones, and those that the fleet may fix."""
        group, pulls = await self.read_with_pulls()
        kept = (pull for pull in pulls.values() if pull.upkeep and not pull.report.stage.has_ended)
        fixable = {job.job_id for pull in kept for job in pull.jobs}
        return await self._specs_of(
            job for job in group.members if job.job_id in fixable or not job.status.ended
        )

    async def specs_with_pull(self) -> list[JobSpec]:
        """Return the latest job of each pull request that is not merged or closed."""
        group, pulls = await self.read_with_pulls()
        latest = {member.pull.url: member for member in group.members if member.pull}
        open_urls = pulls.keys() - ended_urls(pulls)
        return await self._specs_of(member for url, member in latest.items() if url in open_urls)

    async def _specs_of(self, members: Iterable[GroupMember]) -> list[JobSpec]:
        specs = [await self._jobs.spec(member.job_id) for member in members]
        return [spec for spec in specs if spec]

    async def _resting(self, is_wanted: Callable[[GroupMember], bool]) -> list[GroupMember]:
        """Return the wanted jobs of the idle targets. A pull request must be known to be open."""
        group, pulls = await self.read_with_pulls()
        jobs = []
        for name, target in group.targets.items():
            if not (target.current.status.ended and is_wanted(target.current)):
                continue
            if target.pull is None:
                jobs.append(target.current)
            elif (pull := pulls.get(target.pull.url)) is None or pull.report.stage is PullStage.UNKNOWN:
                self.problems[name] = "it was left out, since its pull request may be closed. Try again later"
            elif not pull.report.stage.has_ended:
                jobs.append(target.current)
        return jobs

    async def _successors(
        self, jobs: Sequence[GroupMember], plan: Callable[[str], Awaitable[Continuation]]
    ) -> list[JobSpec]:
        successors = []
        for job in jobs:
            try:
                if successor := (await plan(job.job_id)).successor:
                    successors.append(successor)
            except (BadInput, Unavailable) as error:
                self.problems[job.target] = str(error)
        return successors


def _key_of(spec: JobSpec) -> str:
    return f"group-{spec.workspace}"


def _is_false_start(target: GroupTarget) -> bool:
    return target.current.status is JobStatus.FAILED and not target.has_work


def _is_lacking(group: JobGroup, spec: JobSpec) -> bool:
    """Return whether a target is new, or has other settings than those with which it could not start."""
    if (target := group.targets.get(target_of(spec))) is None:
        return True
    job_id = ids.job_id(_key_of(spec).encode(), 0, 0)
    return _is_false_start(target) and all(job.job_id != job_id for job in target.jobs)
