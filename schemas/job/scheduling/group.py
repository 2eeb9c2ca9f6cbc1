"""A group of jobs, and which of them may start.

A group has no log of its own. Its state follows from its jobs, so it is rebuilt with them.
"""

import re
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from statistics import mean

import msgspec

from codeconvoy.schemas.budget import Ledger, combined
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec

LABEL = "group"
NAME = re.compile(r"(?![0-9a-f]+\Z)[A-Za-z0-9][A-Za-z0-9_-]{0,39}")
"""Matches a group's name. It is never hexadecimal, since commands accept it in place of a job's id."""
MARGIN = 2
"""A further target starts only if the remaining budget covers this multiple of the expected cost.

That cost includes the targets that are running.
"""
REASON_CHARS = 500


class Limit(StrEnum):
    """The limit that keeps a job waiting."""

    TARGETS = "targets"
    PILOT = "pilot"
    PULL_REQUESTS = "pull_requests"
    BUDGET = "budget"


class MemberPull(msgspec.Struct, frozen=True):
    """The pull request of a target."""

    url: str
    workspace: str = ""
    """The key of its record."""


class GroupMember(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The part of a job that its group needs. The index of jobs holds it, also after the job is archived."""

    job_id: str
    target: str
    group: GroupSpec
    owner: str = ""
    submitted_at: int = 0
    stated_at: int = 0
    status: JobStatus = JobStatus.RUNNING
    reason: str = ""
    is_waiting: bool = False
    is_approved: bool = False
    is_follow_up: bool = False
    has_changes: bool = False
    problems: int | None = None
    ledger: Ledger = Ledger()
    branch: str = ""
    wants_pull: bool = False
    pull: MemberPull | None = None
    unusable: Mapping[str, str] = {}

    @property
    def is_working(self) -> bool:
        return not (self.is_waiting or self.status.ended)


def target_of(spec: JobSpec) -> str:
    return f"{spec.repository.rstrip('/').removesuffix('.git')}/{spec.directory}".rstrip("/")


def member_of(job: JobState) -> GroupMember | None:
    if job.spec is None or job.membership.group is None:
        return None
    link = job.published.pull_request if job.published else None
    link = job.pull.link or job.membership.pull_request or link
    problems_left = job.campaign.left if job.campaign.curve else None
    branch = job.published.branch if job.published and job.published.commits else ""
    pull = MemberPull(link.url, job.spec.workspace) if link and link.number else None
    return GroupMember(
        job_id=job.job_id,
        target=target_of(job.spec),
        group=job.membership.group,
        owner=job.owner,
        submitted_at=job.submitted_at,
        stated_at=job.membership.stated_at,
        status=job.status,
        reason=job.reason[:REASON_CHARS],
        is_waiting=job.waits_for_group,
        is_approved=job.membership.is_approved,
        is_follow_up=bool(job.spec.retry.follow_up),
        has_changes=job.tally.changes > 0,
        problems=problems_left,
        ledger=job.ledger,
        branch=branch,
        wants_pull=job.spec.pull_request is not None,
        pull=pull,
        unusable=job.membership.unusable,
    )


@dataclass(frozen=True)
class GroupTarget:
    """The jobs of a group on one repository or folder, the oldest first."""

    jobs: list[GroupMember]

    @property
    def current(self) -> GroupMember:
        """The job that gives the target its state. A follow-up that succeeds hides no unfinished work."""
        latest = self.jobs[-1]
        if latest.is_follow_up and latest.status is JobStatus.SUCCEEDED:
            latest = next((job for job in reversed(self.jobs) if not job.is_follow_up), latest)
        return next((job for job in self.jobs if not job.status.ended), latest)

    @property
    def usd(self) -> float:
        return sum(job.ledger.total.usd for job in self.jobs)

    @property
    def has_work(self) -> bool:
        """Whether the target's jobs have spent money or made changes."""
        return self.usd > 0 or any(job.has_changes for job in self.jobs)

    @property
    def pull(self) -> MemberPull | None:
        return next((job.pull for job in reversed(self.jobs) if job.pull), None)


@dataclass(frozen=True)
class JobGroup:
    """The jobs of one owner with one group name, the oldest first. There is at least one."""

    members: Sequence[GroupMember]

    @property
    def owner(self) -> str:
        return self.members[0].owner

    @cached_property
    def spec(self) -> GroupSpec:
        """The limits that were stated last. Leaving out the budget or a rule does not lift it."""
        stated = [member.group for member in sorted(self.members, key=lambda member: member.stated_at)]
        usd = next((group.usd for group in reversed(stated) if group.usd), 0.0)
        rules = dict.fromkeys(rule for group in stated for rule in group.rules)
        return msgspec.structs.replace(stated[-1], usd=usd, rules=tuple(rules))

    @cached_property
    def targets(self) -> dict[str, GroupTarget]:
        targets: dict[str, GroupTarget] = {}
        for member in self.members:
            targets.setdefault(member.target, GroupTarget([])).jobs.append(member)
        return targets

    @property
    def unusable(self) -> dict[str, str]:
        """The targets that have no job, with the reasons."""
        listed = (item for member in self.members for item in member.unusable.items())
        return {target: reason for target, reason in listed if target not in self.targets}

    @cached_property
    def ledger(self) -> Ledger:
        return combined([member.ledger for member in self.members])

    @property
    def pulls(self) -> list[MemberPull]:
        return [target.pull for target in self.targets.values() if target.pull]

    @cached_property
    def pilot(self) -> int:
        """The number of targets that may have work before a person approves; 0: all."""
        if any(member.is_approved for member in self.members):
            return 0
        return self.spec.pilot

    @cached_property
    def usd_per_target(self) -> float | None:
        ended = (target for target in self.targets.values() if target.current.status.ended)
        costs = [target.usd for target in ended if target.has_work]
        if costs:
            return mean(costs)
        return None


def plan_turns(group: JobGroup, ended_pulls: Container[str]) -> dict[str, Limit | None]:
    """Return the limit that holds each waiting job, by its id; None if the job may start now.

    `ended_pulls` has the URLs of the pull requests that are known to be merged or closed. A job at work
    counts as one of the pilot and as an open pull request, since it may become both.
    """
    spec = group.spec
    targets = group.targets
    working = [member for member in group.members if member.is_working]
    begun = {name for name, target in targets.items() if target.has_work}
    begun |= {member.target for member in working}
    with_pull = {
        name for name, target in targets.items() if target.pull and target.pull.url not in ended_pulls
    }
    with_pull |= {member.target for member in working if member.wants_pull}
    waiting = (member for member in group.members if member.is_waiting)
    turns: dict[str, Limit | None] = {}
    for member in sorted(waiting, key=lambda member: member.target not in begun):
        is_new = member.target not in begun
        adds_pull = member.wants_pull and member.target not in with_pull
        if is_new and 0 < group.pilot <= len(begun):
            turns[member.job_id] = Limit.PILOT
        elif len(working) >= spec.max_targets:
            turns[member.job_id] = Limit.TARGETS
        elif adds_pull and 0 < spec.max_pull_requests <= len(with_pull):
            turns[member.job_id] = Limit.PULL_REQUESTS
        elif is_new and not _can_afford_another(group, working):
            turns[member.job_id] = Limit.BUDGET
        else:
            turns[member.job_id] = None
            working.append(member)
            begun.add(member.target)
            if adds_pull:
                with_pull.add(member.target)
    return turns


def needs_command(group: JobGroup) -> bool:
    """Return whether no job works or starts until a person approves the pilot, or raises the budget."""
    if any(member.is_working for member in group.members):
        return False
    return set(plan_turns(group, ()).values()) <= {Limit.PILOT, Limit.BUDGET}


def _can_afford_another(group: JobGroup, working: Sequence[GroupMember]) -> bool:
    """Return whether the budget is likely to cover one more target.

    Until the cost of a target is known, only one runs at a time.
    """
    if not group.spec.usd:
        return True
    rest = group.spec.usd - group.ledger.total.usd
    if not working:
        return rest > (group.usd_per_target or 0)
    if group.usd_per_target is None:
        return False
    expected = max(group.usd_per_target, *(member.ledger.spent.usd for member in working))
    return rest > MARGIN * expected * (len(working) + 1)
