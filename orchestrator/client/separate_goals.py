"""Gives each goal of one `convoy run` its own job and pull request, as the tickets of one group."""

import dataclasses
import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.client.group_targets import TargetPlanner
from codeconvoy.orchestrator.client.options import closing_issues, issue_task_id
from codeconvoy.orchestrator.client.target_identity import identities_of
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import SEPARATE, check_difference, describe_difference
from codeconvoy.schemas.group.record import JobGroup, with_ticket_workspace
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.workers.job_projection.group_index import by_ticket
from codeconvoy.workers.job_projection.protocol import Jobs

_NAME_WORDS = 3
_NAME_CHARS = 24


class SeparateGoal(NamedTuple):
    """A goal that gets its own pull request."""

    text: str
    attachments: tuple[Attachment, ...] = ()
    issue: int = 0

    @property
    def key(self) -> str:
        return str(self.issue) if self.issue else _readable_id(self.text, self.text)


def _readable_id(text: str, *identity: str) -> str:
    words = "-".join(re.findall("[a-z0-9]+", text.lower())[:_NAME_WORDS])
    digest = ids.sha256(ascii(identity).encode())[:6]
    return f"{words[:_NAME_CHARS].rstrip('-') or 'goal'}-{digest}"


def plan_tickets(planner: TargetPlanner, folder: Path, goals: Iterable[SeparateGoal]) -> dict[str, Preview]:
    """Plan a job of its own for each goal, and return the jobs by ticket key.

    If several agents are named, the goals are assigned to them in turn, as within one job.
    """
    jobs = {}
    for number, goal in enumerate(goals):
        own = dataclasses.replace(planner, goal=goal.text, attachments=goal.attachments, position=number)
        planned, problems = own.plan([str(folder)])
        for reason in problems.values():
            raise BadInput(SEPARATE, reason, "Nothing was submitted")
        (job,) = planned.values()
        spec = replace(job.spec, ticket=goal.key)
        if goal.issue:
            tasks = tuple(replace(task, id=issue_task_id(goal.issue)) for task in spec.tasks)
            spec = closing_issues(replace(spec, tasks=tasks), [goal.issue])
        jobs[goal.key] = dataclasses.replace(job, spec=spec)
    return jobs


def in_group(job: Preview, group: GroupSpec) -> Preview:
    return dataclasses.replace(job, spec=with_ticket_workspace(replace(job.spec, group=group, workspace="")))


class EarlierTicket(NamedTuple):
    """The group and the repository of an existing ticket for the same goal or issue."""

    group: str
    repository: str


async def find_earlier(
    jobs: Jobs, wanted: Mapping[str, Preview], group: str, cache: Path
) -> dict[str, EarlierTicket]:
    """Find the tickets that already exist for the `wanted` jobs, and return them by ticket key.

    A ticket counts even if it was started from another clone. Without a `group`, search all the owner's
    groups.
    """
    earlier = {}
    for key, job in wanted.items():
        for job_id in await jobs.find([by_ticket(job.spec.owner, key, group)]):
            spec = await jobs.spec(job_id)
            if spec and spec.group and job.spec.target in identities_of(spec, job.spec.pull_request, cache):
                earlier[key] = EarlierTicket(spec.group.name, spec.repository)
                break
    return earlier


def default_name(specs: Sequence[JobSpec], earlier: Iterable[EarlierTicket]) -> str:
    """Return a name for the group of these tickets, such as `shop-3f9a1c`.

    If a goal already has a ticket in a group with such a name, return that name, so that the group continues.
    """
    target = specs[0].target
    name = _readable_id(os.path.basename(target), target, *sorted(spec.ticket for spec in specs))
    derived = re.compile(name.rpartition("-")[0] + "-[0-9a-f]{6}")
    return next((ticket.group for ticket in earlier if derived.fullmatch(ticket.group)), name)


def check_repeat(group: JobGroup, keys: Collection[str], options: Mapping[str, str]) -> list[str]:
    """Return a line for each option in which a repeated command differs from its group's last one.

    Raise `BadInput` if the group was made by another kind of command, or can't take the new options.
    """
    if group.command is None and all(member.ticket in keys for member in group.members):
        return []  # the first command was interrupted
    if group.command is None or SEPARATE not in group.command.options:
        raise BadInput("--name", f"group {group.spec.name} was not made by {SEPARATE}", "Choose another name")
    if any(job.has_work or job.is_working for job in group.members):
        check_difference(group.command.options, options)
    return describe_difference(group.command.options, options)
