"""The table of a group, for the terminal, JSON and the board."""

import os
from collections import Counter
from collections.abc import Collection, Mapping

import msgspec
from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, short_line
from codeconvoy.orchestrator.views.pull_status import PullStatus, ended_urls, status_of
from codeconvoy.orchestrator.views.waiting import Observations, Phase, WaitCause, awaited_roles, wait_of
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.scheduling.group import GroupTarget, JobGroup, Limit, plan_turns
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord

UNUSABLE = "unusable"
_FINISHED = ("clean", "ready", "open", "merged", "closed", "published")
_PULL_STATES = {PullStage.UNKNOWN: "published", PullStage.MERGED: "merged", PullStage.CLOSED: "closed"}
_AWAITED = {
    None: "a git worker",
    Limit.TARGETS: "its turn",
    Limit.PILOT: "the pilot's approval",
    Limit.PULL_REQUESTS: "fewer open pull requests",
    Limit.BUDGET: "room in the budget",
}


class TargetRow(msgspec.Struct, frozen=True, kw_only=True):
    """One target. The fields are the keys of its JSON."""

    target: str
    name: str
    state: str
    reason: str = ""
    job_id: str = ""
    problems: int | None = None
    spent_usd: float = 0.0
    branch: str = ""
    pull_request: str = ""
    pull_status: PullStatus | None = None


class GroupView(msgspec.Struct, frozen=True, kw_only=True):
    """A group. The fields are the keys of its JSON."""

    group: str
    owner: str
    spent_usd: float
    budget_usd: float
    is_working: bool
    """A target works or is about to. Otherwise nothing happens until a person or CI acts."""
    next: str
    warning: str
    targets: list[TargetRow]

    @property
    def is_finished(self) -> bool:
        """Whether all is done that was asked for. With a pilot, the other targets are meant to wait."""
        if any(row.pull_status and row.pull_status.lacks_ci for row in self.targets):
            return False
        held = f"for {_AWAITED[Limit.PILOT]}"
        return all(row.state in _FINISHED or row.reason == held for row in self.targets)

    @property
    def summary(self) -> str:
        counts = ", ".join(f"{n} {state}" for state, n in Counter(row.state for row in self.targets).items())
        budget = f" of {dollars(self.budget_usd)}" if self.budget_usd else ""
        return f"{counts}; {dollars(self.spent_usd)}{budget} spent"


def view_group(
    group: JobGroup, pulls: Mapping[str, PullRecord], unusable: Mapping[str, str] | None = None
) -> GroupView:
    """Return a group's table. `unusable` has the reasons why a command could start no job for a target."""
    turns = plan_turns(group, ended_urls(pulls))
    statuses = {url: status_of(record) for url, record in pulls.items()}
    unusable = {**group.unusable, **(unusable or {})}
    names = short_names({*group.targets, *unusable})
    rows = {
        target: TargetRow(target=target, name=names[target], state=UNUSABLE, reason=reason)
        for target, reason in unusable.items()
    }
    for name, target in group.targets.items():
        pull_url = target.pull.url if target.pull else ""
        state, reason = _state_of(target, turns, statuses.get(pull_url))
        rows[name] = TargetRow(
            target=name,
            name=names[name],
            state=state,
            reason=unusable.get(name, reason),
            job_id=target.current.job_id,
            problems=next((job.problems for job in reversed(target.jobs) if job.problems is not None), None),
            spent_usd=target.usd,
            branch=next((job.branch for job in reversed(target.jobs) if job.branch), ""),
            pull_request=pull_url,
            pull_status=statuses.get(pull_url),
        )
    is_working = None in turns.values() or any(member.is_working for member in group.members)
    next_command = "" if is_working else _next_command(group.spec.name, turns.values(), rows.values())
    unread = (pull for pull in statuses.values() if pull.stage is PullStage.UNKNOWN and pull.reported_at)
    return GroupView(
        group=group.spec.name,
        owner=group.owner,
        spent_usd=group.ledger.total.usd,
        budget_usd=group.spec.usd,
        is_working=is_working,
        next=next_command,
        warning=next((f"the state of {pull.url} can't be read: {pull.detail}" for pull in unread), ""),
        targets=[rows[name] for name in sorted(rows)],
    )


def awaits_ci(record: PullRecord, now: int) -> bool:
    """Return whether the fleet is still getting CI's verdict. A silent forge has as long as CI has."""
    if record.ci is None or record.upkeep is None:
        return False
    if (outcome := PullOutcome.of(record.report)) is not None:
        return outcome is PullOutcome.WAITING_FOR_CI
    since = max(record.last_report.at, *(job.ended_at for job in record.jobs))
    return now < since + 1000 * record.ci.deadline_seconds


async def with_delays(fleet: Fleet, view: GroupView) -> GroupView:
    """Add what the targets at work wait for. That reads their whole jobs."""
    jobs = await fleet.jobs().load([row.job_id for row in view.targets if row.state == "working"])
    running = await running_workers(fleet, {role for job in jobs for role in awaited_roles(job)})
    delays = {job.job_id: _delay_of(job, running, fleet.now()) for job in jobs}
    rows = [replace(row, reason=delays.get(row.job_id) or row.reason) for row in view.targets]
    return replace(view, targets=rows)


def _delay_of(job: JobState, running_roles: Collection[str], now: int) -> str:
    if pause := job.pause_reason(now):
        return pause
    observed = Observations(absent_roles=awaited_roles(job).difference(running_roles))
    for wait in filter(None, (wait_of(job, state, observed) for state in job.tasks.values())):
        if wait.phase is Phase.PERSON or wait.cause in (WaitCause.WORKER, WaitCause.OUTAGE):
            return f"{short_line(wait.reason)}. See: convoy watch {job.job_id[:SHORT_ID]}"
    return ""


def short_names(targets: Collection[str]) -> dict[str, str]:
    """Return each target without the folders that it shares with the others of its kind: paths or URLs."""
    names: dict[str, str] = {}
    for is_path in (True, False):
        alike = [target for target in targets if target.startswith("/") is is_path]
        start = os.path.commonprefix(alike).rfind("/") + 1  # noqa: RUF071 - commonpath would alter URLs
        names |= {target: target[start:] for target in alike}
    return names


def _state_of(
    target: GroupTarget, turns: Mapping[str, Limit | None], pull: PullStatus | None
) -> tuple[str, str]:
    job = target.current
    if job.is_waiting:
        return "waiting", f"for {_AWAITED[turns[job.job_id]]}"
    if job.is_working:
        return "working", ""
    stage = pull.stage if pull else PullStage.UNKNOWN
    if target.pull and (job.status is JobStatus.SUCCEEDED or stage.has_ended):
        return _PULL_STATES.get(stage, "open"), ""
    if job.status is not JobStatus.SUCCEEDED:
        return str(job.status), job.reason
    return ("ready" if any(member.has_changes for member in target.jobs) else "clean"), ""


def _next_command(name: str, limits: Collection[Limit | None], rows: Collection[TargetRow]) -> str:
    if Limit.PILOT in limits:
        return f"convoy approve {name}"
    if Limit.BUDGET in limits:
        return f"convoy retry {name} --budget DOLLARS"
    has_failed = any(row.state not in (*_FINISHED, "waiting", UNUSABLE) for row in rows)
    if has_failed:
        return f"convoy retry {name}"
    return ""
