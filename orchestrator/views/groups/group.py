"""The table of a group, for the terminal, JSON and the board."""

from collections import Counter
from collections.abc import Collection, Mapping

import msgspec
from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, short_line
from codeconvoy.orchestrator.views.pull_requests.pull_status import PullStatus, status_of
from codeconvoy.orchestrator.views.tasks.agent_phrases import describe_answer
from codeconvoy.orchestrator.views.tasks.waiting import Observations, Phase, WaitCause, awaited_roles, wait_of
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.group.life import Limit, NextActor, TargetStep, plan_group
from codeconvoy.schemas.group.record import TICKET, GroupTarget, JobGroup
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.group.step_facts import gather_target_facts
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.next_step import choose_most_urgent, decide_step
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.advice import AdvisedCommand, Remedy
from codeconvoy.schemas.text.excerpts import common_start

_APPLIED = TargetStep(TargetState.APPLIED, NextActor.NOBODY, is_success=True)


class TargetRow(msgspec.Struct, frozen=True, kw_only=True):
    """One row of a group's table: a repository, folder or ticket. The fields are the keys of its JSON."""

    target: str
    name: str
    state: TargetState
    reason: str = ""
    job_id: str = ""
    problems: int | None = None
    spent_usd: float = 0.0
    branch: str = ""
    pull_request: str = ""
    pull_status: PullStatus | None = None
    branch_problems: int | None = None
    turn: NextActor = NextActor.USER
    failure: str = ""
    ticket: str = ""
    title: str = ""
    question: str = ""
    budget_usd: float = 0.0
    next: str = ""
    before_next: str = ""

    @property
    def shown_state(self) -> str:
        """The state that people see: `asking` if the agent has a question, else `state`."""
        return "asking" if self.question else self.state


class GroupView(msgspec.Struct, frozen=True, kw_only=True):
    """The table of a group: a row for each target, and the totals. The fields are the keys of its JSON."""

    group: str
    owner: str
    spent_usd: float
    budget_usd: float
    is_working: bool
    """A target works or is about to. Otherwise nothing happens until a person or CI acts."""
    next: str
    warning: str
    targets: list[TargetRow]
    is_finished: bool = False
    merged: int = 0
    problems: int | None = None
    earlier_tickets: dict[str, int] = {}
    """The number of finished tickets that have no row, by state."""
    before_next: str = ""
    awaits_approval: bool = False

    @property
    def summary(self) -> str:
        states = Counter(row.shown_state for row in self.targets) + Counter(self.earlier_tickets)
        counts = ", ".join(f"{n:,} {state}" for state, n in states.items())
        budget = f" of {dollars(self.budget_usd)}" if self.budget_usd else ""
        left = "" if self.problems is None else f"; {counted(self.problems, 'problem')} left on the bases"
        return f"{counts}{left}; {dollars(self.spent_usd)}{budget} spent"

    @property
    def shared_failures(self) -> dict[str, list[TargetRow]]:
        """The rows by their `failure`, for each failure that at least two targets have."""
        alike: dict[str, list[TargetRow]] = {}
        for row in self.targets:
            alike.setdefault(row.failure, []).append(row)
        return {failure: rows for failure, rows in alike.items() if failure and len(rows) > 1}


def view_group(
    group: JobGroup,
    pulls: Mapping[str, PullRecord],
    unusable: Mapping[str, str] | None = None,
    applied: Collection[str] = (),
) -> GroupView:
    """Build the table of a group from the group's state and its pull requests.

    `unusable` maps each target for which a command could start no job to the reason. `applied` names the
    targets whose results the user has merged with git.
    """
    steps = plan_group(group, pulls) | dict.fromkeys(applied, _APPLIED)
    statuses = {url: status_of(record) for url, record in pulls.items()}
    unusable = {**group.unusable, **(unusable or {})}
    names = short_names({*group.targets, *unusable})
    rows = {
        target: TargetRow(target=target, name=names[target], state=TargetState.UNUSABLE, reason=reason)
        for target, reason in unusable.items()
    }
    is_working = any(step.is_busy for step in steps.values())
    audience = current_audience()
    facts = {
        name: gather_target_facts(one, steps[name], names[name], is_group_working=is_working)
        for name, one in group.targets.items()
    }
    for name, target in group.targets.items():
        advice = decide_step(facts[name], audience)
        pull_url = target.pull.url if target.pull else ""
        step = steps[name]
        reason = _words_of_agent(target, step) or step.reason or _untested(target, step)
        if step.state is TargetState.CLOSED:
            reason = f"for a new pull request: {advice.command}"
        rows[name] = TargetRow(
            target=name,
            name=names[name],
            state=step.state,
            turn=step.next_actor,
            failure="" if name in unusable else step.failure,
            reason=unusable.get(name, reason),
            job_id=target.current.job_id,
            problems=_problems_on_base(target, step),
            branch_problems=target.branch_problems,
            spent_usd=target.shown_usd,
            branch=next((job.branch for job in reversed(target.jobs) if job.branch), ""),
            pull_request=pull_url,
            pull_status=statuses.get(pull_url),
            ticket=target.ticket,
            question=_open_question(target, step),
            title=target.attempt[0].title,
            budget_usd=target.budget_usd,
            next=advice.command,
            before_next=advice.before,
        )
    advice = decide_step(choose_most_urgent(() if is_working else facts.values()), audience)
    counts = [
        row.problems
        for row in rows.values()
        if row.problems is not None and row.state is not TargetState.DROPPED
    ]
    unread = (pull for pull in statuses.values() if pull.stage is PullStage.UNKNOWN and pull.reported_at)
    merged = [step for step in steps.values() if step.state is TargetState.MERGED]
    is_success = rows.keys() == steps.keys() and all(step.is_success for step in steps.values())
    is_held = any(step.limit is Limit.PILOT for step in steps.values())
    return GroupView(
        group=group.spec.name,
        owner=group.owner,
        spent_usd=group.shown_usd,
        budget_usd=group.spec.usd,
        is_working=is_working,
        next=advice.command,
        before_next=advice.before,
        warning=next((f"the state of {pull.url} can't be read: {pull.detail}" for pull in unread), ""),
        targets=sorted(rows.values(), key=_position),
        is_finished=is_success and not is_held,
        awaits_approval=is_success and is_held,
        merged=len(merged) + group.earlier_tickets.get(TargetState.MERGED, 0),
        earlier_tickets=group.earlier_tickets,
        problems=sum(counts) if counts else None,
    )


def count_held_by_pilot(group: JobGroup, pulls: Mapping[str, PullRecord]) -> int:
    """Return how many targets wait for the user to approve the pilot; 0 while any target is busy."""
    steps = plan_group(group, pulls).values()
    if any(step.is_busy for step in steps):
        return 0
    return sum(1 for step in steps if step.limit is Limit.PILOT)


def _position(row: TargetRow) -> tuple[str, int, str]:
    """Sort by name, but ticket 9 before ticket 10."""
    return row.target.removesuffix(row.ticket), len(row.ticket), row.ticket


def _open_question(target: GroupTarget, step: TargetStep) -> str:
    return target.current.question if target.ticket and step.failure else ""


def _words_of_agent(target: GroupTarget, step: TargetStep) -> str:
    """Return the open question or the latest answer of a ticket's agent."""
    if not target.ticket:
        return ""
    if question := _open_question(target, step):
        return f"its agent asks: {question}"
    if step.state is TargetState.CLEAN and step.is_success and target.latest.note:
        return f"its agent has answered: {describe_answer(target.latest.note)}"
    return ""


def _untested(target: GroupTarget, step: TargetStep) -> str:
    """Return what a setup may leave untested, while the user decides about the work that it passed."""
    setup = target.last_setup
    if (
        setup
        and setup.has_settings
        and setup.note
        and step.state in (TargetState.READY, TargetState.PUBLISHED, TargetState.OPEN)
    ):
        return setup.note
    return ""


def _problems_on_base(target: GroupTarget, step: TargetStep) -> int | None:
    if not step.is_done:
        return target.base_problems
    is_count_owed = target.has_changes and not step.is_success
    return None if is_count_owed else target.branch_problems


def awaits_ci(record: PullRecord, now: int) -> bool:
    """Return whether the fleet is looking after a pull request whose CI has no verdict yet.

    If the pull request's report has no outcome, as when the forge does not answer, this is true until CI's
    deadline has passed since the last report or job.
    """
    if record.ci is None or record.upkeep is None:
        return False
    if (outcome := PullOutcome.of(record.report)) is not None:
        return outcome is PullOutcome.WAITING_FOR_CI
    since = max(record.last_report.at, *(job.ended_at for job in record.jobs))
    return now < since + 1000 * record.ci.deadline_seconds


def reached_bound_key(fleet: Fleet, owner: str) -> str:
    """Return the Redis key that exists while CONVOY_MAX_OPEN_JOBS holds an owner's jobs back.

    The key's value is that limit, which a client does not have among its own settings.
    """
    return f"{{{fleet.redis_prefix}:reached-bound}}:{owner}"


async def with_delays(fleet: Fleet, view: GroupView) -> GroupView:
    """Return a group's table in which each delayed target has the cause as its `reason`.

    A cause is, for example, a missing worker or a paused job. This loads the whole job of each running
    target.
    """
    at_work = (
        row for row in view.targets if row.turn is NextActor.FLEET and row.state is not TargetState.WAITING
    )
    jobs = [job for job in await fleet.jobs().load([row.job_id for row in at_work]) if not job.ended]
    running = await running_workers(fleet, {role for job in jobs for role in awaited_roles(job)})
    delays = {job.job_id: _delay_of(job, running, fleet.now()) for job in jobs}
    if most := await fleet.redis.get(reached_bound_key(fleet, view.owner)):
        reason = f"its owner has reached CONVOY_MAX_OPEN_JOBS, which is {int(most)}. See: convoy jobs"
        due = (
            row for row in view.targets if row.turn is NextActor.FLEET and row.state is TargetState.WAITING
        )
        waiting = (*(row.job_id for row in due), *(job.job_id for job in jobs if job.waits_for_group))
        delays |= dict.fromkeys(waiting, reason)
    rows = [replace(row, reason=delays.get(row.job_id) or row.reason) for row in view.targets]
    return replace(view, targets=rows)


def _delay_of(job: JobState, running_roles: Collection[str], now: int) -> str:
    if pause := job.pause_reason(now):
        return pause
    observed = Observations(absent_roles=awaited_roles(job).difference(running_roles))
    for wait in filter(None, (wait_of(job, state, observed) for state in job.tasks.values())):
        if wait.phase is Phase.PERSON or wait.cause in (WaitCause.WORKER, WaitCause.START, WaitCause.OUTAGE):
            watch = Remedy("See", AdvisedCommand("watch", job.job_id[:SHORT_ID]))
            return current_audience().explain(short_line(wait.reason), [watch])
    return ""


def short_names(targets: Collection[str]) -> dict[str, str]:
    """Map each target of a group to the short name that its row shows.

    The folders that all paths share are left out, and likewise for URLs: `/src/shop-a` and `/src/shop-b`
    become `shop-a` and `shop-b`. If all targets are tickets of one repository, a name is the part after `#`.
    """
    places = {target.rpartition("#")[0] for target in targets}
    keys = {target: target.rpartition("#")[2] for target in targets}
    if len(places) == 1 and all(map(TICKET.fullmatch, keys.values())):
        return keys
    names: dict[str, str] = {}
    for is_path in (True, False):
        alike = [target for target in targets if target.startswith("/") is is_path]
        start = common_start(alike).rfind("/") + 1  # `commonpath` would alter URLs
        names |= {target: target[start:] for target in alike}
    return names
