"""A group as its readers see it: its own record, and what its jobs have done for each target."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property, reduce
from itertools import pairwise, takewhile
from statistics import mean

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import Ledger, combined
from codeconvoy.schemas.group.command import ci_of, goal_of
from codeconvoy.schemas.group.failures import failure_of
from codeconvoy.schemas.group.fold import merge
from codeconvoy.schemas.job.branch.carrying import has_all_goals, own_units
from codeconvoy.schemas.job.life_cycle.outcome import outcome_of
from codeconvoy.schemas.job.state import JobState, Stage
from codeconvoy.schemas.job.stopped_work import Obstacles, find_obstacles
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import CiSpec, GroupSpec, JobSpec
from codeconvoy.schemas.parts.group_records import (
    FinishMark,
    GroupRecord,
    StartCause,
    StatedCommand,
    TargetRequest,
    WantedVersion,
)
from codeconvoy.schemas.parts.ticket_records import IssueProgress, IssueReading, TicketIssue
from codeconvoy.schemas.pull_request.record import REASON_CHARS
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.schemas.topics import group_key

LABEL = "group"
NAME = re.compile(r"(?![0-9a-f]+\Z)[A-Za-z0-9][A-Za-z0-9_-]{0,39}")
"""Matches a group's name. It is never hexadecimal, since commands accept it in place of a job's id."""
TICKET = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,59}")
_TITLE_CHARS = 100


class MemberPull(msgspec.Struct, frozen=True):
    """The pull request of a target."""

    url: str
    workspace: str = ""
    """The key of its record."""


class GroupMember(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A summary of one job, with the fields that the decisions about its group need.

    The index of jobs stores this summary, also after the job is archived.
    """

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
    old_copy: GroupRecord = GroupRecord()
    """The facts about the group that an old log has on this job."""

    workspace: str = ""
    commit: str = ""
    """The commit of the base that it has read; empty if it has not."""
    retry_of: str = ""
    is_upkeep: bool = False
    is_resumption: bool = False
    is_cancel_requested: bool = False
    has_finder: bool = False
    first_count: int | None = None
    """The problems before its own work."""
    failure: str = ""
    is_unpushed: bool = False
    is_published_later: bool = False
    """Only its push had failed, and `convoy publish` has made up for that."""
    note: str = ""
    """The reason why it has changed nothing, or has no pull request. For a setup, what its check omits."""
    question: str = ""
    """The question with which its agent has stopped."""
    followed_rules: tuple[str, ...] | None = None
    """Digests of the rules that all authors of its changes have read; None if it has no such authors."""
    given_rules: tuple[str, ...] = ()
    """Digests of the rules with which it has begun."""
    unsettled: str = ""
    """Its revision, until the fleet has found nothing to do for that."""

    ticket: str = ""
    title: str = ""
    """The start of a ticket's goal."""
    issue: TicketIssue | None = None
    budget_usd: float | None = None
    """The budget of a ticket's job; None while convoy.toml may still set it."""
    revision: str = ""
    """For a ticket's job, a text that changes with each fact that its group has to see."""
    finished: FinishMark | None = None

    is_setup: bool = False
    has_settings: bool = False
    """It has found the settings with which the target's work can begin."""

    # These are copies from `Membership`.
    cause: StartCause | None = None
    version: int = 0
    planned_version: int = 0
    request: TargetRequest = TargetRequest.NONE
    wanted: WantedVersion = WantedVersion()
    is_applied: bool = False
    problem: str = ""
    progress: IssueProgress = IssueProgress()
    shown_state: str = ""

    unfinished_goals: tuple[str, ...] = ()
    """The ids of the goals that it has left, if follow-ups of these can complete its work."""
    finished_goals: tuple[str, ...] = ()
    """The ids of the goals that it has finished as a follow-up."""
    ci: CiSpec | None = None
    merge_switch: CiSpec | None = None
    obstacles: Obstacles = Obstacles()
    admitted_at_usd: float = 0.0
    """For an ended job, the group's budget when it was admitted."""
    refused_at_usd: float = 0.0
    """The group's budget when that stopped it. Old logs have 0."""

    @property
    def statement(self) -> GroupRecord:
        """The part of the group's record that this job contributes, such as the limits in its submission."""
        return msgspec.structs.replace(
            self.old_copy, limits=self.group, stated_at=self.stated_at, is_approved=self.is_approved
        )

    @property
    def has_left(self) -> bool:
        """Whether the job is counted in its group's totals, and has not changed since.

        Such a job is no longer among those that are read for the group.
        """
        return self.finished is not None and self.finished.revision == self.revision

    @property
    def has_succeeded(self) -> bool:
        return self.status is JobStatus.SUCCEEDED or self.is_published_later

    @property
    def shown_usd(self) -> float:
        return self.ledger.shown(has_ended=self.status.ended).usd

    @property
    def has_work(self) -> bool:
        """Whether the job has spent money or landed changes."""
        return self.has_changes or self.ledger.total.usd > 0

    @property
    def is_continuation(self) -> bool:
        return self.is_follow_up or bool(self.retry_of)

    @property
    def is_by_fleet(self) -> bool:
        return self.is_upkeep or self.cause is not None

    @property
    def only_counts(self) -> bool:
        return self.cause is StartCause.COUNT

    @property
    def is_working(self) -> bool:
        return not (self.is_waiting or self.status.ended)


def target_of(spec: JobSpec) -> str:
    place = f"{spec.repository.rstrip('/').removesuffix('.git')}/{spec.directory}".rstrip("/")
    return f"{place}#{spec.ticket}" if spec.ticket else place


def ticket_digest(spec: JobSpec) -> str:
    """Return a hash of a job's owner, group and target, which identifies the target in the whole fleet."""
    group = spec.group.name if spec.group else ""
    return ids.sha256(ascii((spec.owner, group, target_of(spec))).encode())[:32]


def with_ticket_workspace(spec: JobSpec) -> JobSpec:
    """Return a ticket's job with a workspace name that no other ticket has, unless the job names one."""
    if spec.workspace or not spec.ticket or spec.group is None:
        return spec
    digest = ticket_digest(spec)[:8]
    return msgspec.structs.replace(spec, workspace=f"{spec.group.name[:30]}-{spec.ticket[:30]}-{digest}")


def member_of(job: JobState) -> GroupMember | None:
    if job.spec is None or job.membership.group is None:
        return None
    link = job.published.pull_request if job.published else None
    link = job.pull.link or job.membership.pull_request or link
    problems_left = job.campaign.left if job.campaign.curve else None
    branch = job.published.branch if job.published and job.published.commits else ""
    pull = MemberPull(link.url, job.spec.workspace) if link and link.number else None
    membership = job.membership
    member = GroupMember(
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
        is_follow_up=job.purpose.is_follow_up,
        has_changes=job.tally.changes > 0,
        problems=problems_left,
        ledger=job.ledger,
        branch=branch,
        wants_pull=job.spec.pull_request is not None,
        pull=pull,
        old_copy=membership.old_copies.as_record(),
        workspace=job.spec.workspace,
        commit=job.imported.commit if job.imported else "",
        retry_of=job.spec.retry.job,
        is_upkeep=job.purpose.is_upkeep,
        is_resumption=job.purpose.is_resumption,
        is_cancel_requested=job.is_cancel_requested,
        has_finder=bool(job.spec.until),
        first_count=job.campaign.start if job.campaign.curve else None,
        unsettled=_unsettled_revision(job),
        is_setup=job.spec.setup is not None and not membership.only_counts,
        has_settings=job.setup is not None,
        cause=membership.cause,
        version=membership.version,
        planned_version=membership.planned_version,
        request=membership.request,
        wanted=membership.wanted,
        is_applied=membership.is_applied,
        problem=membership.problem,
        issue=job.spec.issue,
        progress=membership.progress,
        shown_state=membership.shown_state,
        ci=ci_of(job.spec),
        merge_switch=job.pull.merge_switch,
        finished=membership.finished,
    )
    if job.spec.ticket:
        member = msgspec.structs.replace(
            member,
            ticket=job.spec.ticket,
            title=title_of(goal_of(job.spec))[:_TITLE_CHARS],
            budget_usd=None if job.spec.awaits_settings and not job.spec.budget.usd else job.spec.budget.usd,
            revision=f"{_revision(job)} {membership.stated_at}",
        )
    if not job.ended:  # the rest reads all tasks, and this runs for each fact
        return member
    own_link = job.published.pull_request if job.published else None
    is_unpushed = bool(link and link.problem)
    is_pushed_since = bool(own_link and own_link.problem) and not is_unpushed
    note = link.note if link and (member.has_changes or link.commit) else _last_answer(job)
    lacks_only_goals = not member.has_finder and has_all_goals(job)
    return msgspec.structs.replace(
        member,
        failure=failure_of(job),
        obstacles=find_obstacles(job),
        admitted_at_usd=membership.usd,
        refused_at_usd=job.closing.group_usd,
        is_unpushed=is_unpushed,
        is_published_later=is_pushed_since and link is not None and not link.is_draft,
        note="" if pull else note[:REASON_CHARS],
        question=_open_question(job)[:REASON_CHARS],
        followed_rules=_followed_rules(job),
        given_rules=_given_rules(job),
        unfinished_goals=tuple(_goal_ids(job, is_done=False)) if lacks_only_goals else (),
        finished_goals=tuple(_goal_ids(job, is_done=True)) if member.is_follow_up else (),
    )


def rule_digest(text: str) -> str:
    return ids.derived("rule", text)[:12]


def _goal_ids(job: JobState, *, is_done: bool) -> Iterator[str]:
    for unit in own_units(job):
        # A job whose goals were all stopped is cancelled, and only their retries can finish its target.
        is_stopped = job.status is JobStatus.CANCELLED and unit.stage is not Stage.DONE
        if (is_stopped or outcome_of(job, unit).is_owed) != is_done:
            for task_id in unit.authors or (unit.tester,):
                yield job.tasks[task_id].task.goal_id if task_id in job.tasks else task_id


def _revision(job: JobState) -> str:
    stage = job.pull.report.stage if job.pull.report else None
    return f"{job.membership.changes} {job.ended} {stage} {job.pull.linked_at}"


def _unsettled_revision(job: JobState) -> str:
    revision = _revision(job)
    return revision if job.membership.changes and revision != job.membership.settled else ""


def _last_answer(job: JobState) -> str:
    if job.setup is not None:
        if job.setup.counts is None:
            return "no report shows that its check runs tests"
        missing = (f"tests that need {program}" for program in job.setup.missing_programs)
        left_out = "; ".join((*job.setup.not_covered, *missing))
        return f"its setup has left out: {left_out}" if left_out else ""
    results = (state.result for state in job.tasks.values())
    answers = [result.summary for result in results if isinstance(result, Worked) and result.summary]
    return "".join(answers[-1:])


def _open_question(job: JobState) -> str:
    asked = (state.open_question for state in job.tasks.values())
    return next((question.text for question in asked if question and not question.is_blocker), "")


def _given_rules(job: JobState) -> tuple[str, ...]:
    # A rule that comes while the job runs has a sender, and misses the authors that have finished.
    late = {rule.text for rule in job.rules if rule.by}
    return tuple(rule_digest(text) for text in job.rule_texts if text not in late)


def _followed_rules(job: JobState) -> tuple[str, ...] | None:
    read = [
        {message.text for message in state.task.messages if message not in state.unread}
        for state in job.tasks.values()
        if state.changed and kind_of(state.task.work).takes_messages and not state.task.carried
    ]
    if not read:
        return None
    return tuple(rule_digest(text) for text in job.rule_texts if all(text in texts for texts in read))


@dataclass(frozen=True)
class GroupTarget:
    """The jobs of a group on one repository, folder or ticket, the oldest first."""

    jobs: list[GroupMember]

    @property
    def latest(self) -> GroupMember:
        """The target's newest job. Users' requests for the target are written to this job's log."""
        return self.jobs[-1]

    @property
    def ticket(self) -> str:
        """The ticket's key, such as `SHOP-12`; empty if the target is not a ticket."""
        return self.latest.ticket

    @property
    def issue(self) -> TicketIssue | None:
        return self.attempt[0].issue

    @cached_property
    def progress(self) -> IssueProgress:
        """The labels and comments of the target's issue that `convoy tickets` has handled so far."""
        of_jobs = (job.progress.joined(job.issue.progress) for job in self.jobs if job.issue)
        return reduce(IssueProgress.joined, of_jobs, IssueProgress())

    @property
    def reading(self) -> IssueReading:
        """The parts of the target's issue that were passed to its agent.

        An older log does not record them. The result then describes the goal, and has the number 0.
        """
        if (issue := self.issue) is None or self.progress.reading.event == issue.event:
            return self.progress.reading
        return IssueReading(event=issue.event, digest=issue.digest, missing_files=issue.left_out)

    @property
    def needs_approval(self) -> bool:
        """Whether an untrusted user wrote the ticket's text, and nobody with write access has approved it."""
        return self.issue is not None and bool(self.issue.doubt) and self.progress.approved < self.issue.event

    @property
    def blockers(self) -> tuple[str, ...]:
        """The issues and pull requests that the ticket depends on; empty once all of them are merged."""
        if self.issue is None or self.progress.unblocked >= self.issue.event:
            return ()
        return self.issue.depends_on

    @cached_property
    def attempt(self) -> Sequence[GroupMember]:
        """The target's jobs since it last started afresh from its base branch, in a new workspace."""
        start = 0
        for index, (before, job) in enumerate(pairwise(self.jobs), 1):
            if not job.is_continuation and job.workspace != before.workspace:
                start = index
        return self.jobs[start:]

    @cached_property
    def current(self) -> GroupMember:
        """The job that gives the target its state: the open job, or else usually the latest one.

        If the latest job is a follow-up that has succeeded, an earlier job with unfinished work counts
        instead.
        """
        latest = self.latest
        if latest.is_follow_up and latest.has_succeeded:
            retried = {job.retry_of for job in self.jobs}
            for job in reversed(self.attempt):
                last = self._finisher_of(job) or job
                is_owed = (job.cause is StartCause.INSTRUCT or bool(job.retry_of)) and not last.has_succeeded
                if not job.is_follow_up or (is_owed and job.job_id not in retried):
                    latest = last
                    break
        return next((job for job in self.jobs if not job.status.ended), latest)

    def _finisher_of(self, job: GroupMember) -> GroupMember | None:
        """Return the follow-up that has succeeded with the last of a job's unfinished goals."""
        if left := set(job.unfinished_goals):
            for later in self.jobs[self.jobs.index(job) + 1 :]:
                left.difference_update(later.finished_goals)
                if later.has_succeeded and not left:
                    return later
        return None

    @cached_property
    def workspace(self) -> str:
        """The name of the workspace that holds the target's work now.

        If a pull request ends without some of the work, that work moves to another workspace.
        """
        return next((job for job in reversed(self.attempt) if job.commit), self.latest).workspace

    @cached_property
    def _present(self) -> Sequence[GroupMember]:
        return [job for job in self.attempt if job.workspace == self.workspace]

    @property
    def has_changes(self) -> bool:
        return any(job.has_changes for job in self._present)

    @property
    def present_pull(self) -> MemberPull | None:
        """The pull request of the target's present workspace; None if that workspace has none."""
        return next((job.pull for job in reversed(self._present) if job.pull), None)

    @property
    def has_unpushed_work(self) -> bool:
        return self.latest.is_unpushed and self.latest.has_changes

    @property
    def is_applied(self) -> bool:
        decisive = (job for job in reversed(self._present) if job.is_applied or job.has_changes)
        return next(decisive, self.latest).is_applied

    @property
    def has_finder(self) -> bool:
        return any(job.has_finder for job in self.attempt)

    @property
    def last_setup(self) -> GroupMember | None:
        return next((job for job in reversed(self.jobs) if job.is_setup), None)

    @property
    def is_just_set_up(self) -> bool:
        """Whether a setup job has found the target's settings, and no job has begun the work with them."""
        return next((job for job in reversed(self.jobs) if not job.is_waiting), self.latest).has_settings

    @property
    def may_have_stale_settings(self) -> bool:
        """Whether the target has failed after its setup job, and before any agent has worked.

        The base branch may have moved since the setup, so the settings that it found may be outdated.
        """
        has_failed = self.current.status is JobStatus.FAILED and not self.current.only_counts
        return has_failed and self.last_setup is not None and not any(job.has_work for job in self.attempt)

    @property
    def has_uncounted_retry(self) -> bool:
        """Whether a user has restarted the target at its base, and that job failed before its finder ran."""
        has_begun = self.base_problems is not None or any(job.has_work for job in self.attempt)
        is_retry = self.attempt[0].is_resumption and self.has_finder
        return is_retry and not (has_begun or self.current.has_succeeded)

    @property
    def has_several_submissions(self) -> bool:
        return len([job for job in self.jobs if not (job.is_continuation or job.cause)]) > 1

    @property
    def base_problems(self) -> int | None:
        """The number of problems that the finder listed on the base at the target's last fresh start."""
        return next((job.first_count for job in self.attempt if job.first_count is not None), None)

    @property
    def branch_problems(self) -> int | None:
        return next((job.problems for job in reversed(self.attempt) if job.problems is not None), None)

    @property
    def further_pulls(self) -> int:
        """How many times in a row the fleet has restarted the target, because a merge had left problems."""
        starts = (job for job in reversed(self.jobs) if not (job.is_continuation or job.only_counts))
        return len([*takewhile(lambda job: job.cause is StartCause.AFTER_MERGE, starts)])

    @cached_property
    def request_holder(self) -> GroupMember:
        """The job whose log holds the user's pending request for the target, if there is one.

        A job that only looks after a pull request fulfils no request, so it hides no earlier one.
        """
        asked = (
            job for job in reversed(self.jobs) if job.request is not TargetRequest.NONE or not job.is_upkeep
        )
        return next(asked, self.latest)

    @property
    def request(self) -> TargetRequest:
        """The user's request for the target that no job has fulfilled yet, such as `RETRY`.

        A request to retry does not apply to a job that has failed only after the request.
        """
        holder = self.request_holder
        if holder.request is TargetRequest.RETRY and holder is not self.latest:
            then = GroupTarget(self.jobs[: self.jobs.index(holder) + 1])
            if then.current.has_succeeded or self.current.has_succeeded:
                return TargetRequest.NONE
        return holder.request

    @cached_property
    def _requests(self) -> Sequence[TargetRequest]:
        """The requests since a person or a producer last submitted a job, the oldest first."""
        start = max((index for index, job in enumerate(self.jobs) if not job.is_by_fleet), default=0)
        return [job.request for job in self.jobs[start:] if job.request is not TargetRequest.NONE]

    @property
    def is_dropped(self) -> bool:
        """Whether a user has taken the target out of the group.

        If a program cancels one job that it has submitted, the target stays while others of them are open.
        """
        return TargetRequest.DROP in self._requests and all(
            job.status.ended or job.is_by_fleet or job.request is TargetRequest.DROP for job in self.jobs
        )

    @property
    def is_stopped(self) -> bool:
        return TargetRequest.STOP in self._requests[-1:]

    @cached_property
    def holder(self) -> GroupMember:
        """The job that stores the target's latest options, in `Membership.wanted_spec`."""
        return max(self.jobs, key=lambda job: job.wanted.number)

    @property
    def wanted(self) -> WantedVersion:
        return self.holder.wanted

    @property
    def merge_switch(self) -> CiSpec | None:
        """The CI settings of the latest command that has turned `--merge` on or off; None if none has."""
        return next((job.merge_switch for job in reversed(self.jobs) if job.merge_switch), None)

    @property
    def is_outdated(self) -> bool:
        """Whether a repeated command has changed the target's options, and no job has applied them yet.

        A follow-up that only fixes or updates the work does not count, since it does not ask for CI.
        """
        own = (
            job for job in self.attempt if not job.is_follow_up or job.cause not in (None, StartCause.UPDATE)
        )
        return max((job.version for job in own), default=0) < self.wanted.number

    @property
    def lacks_goal(self) -> bool:
        """Whether the user has changed the target's goal, and its agents have only got the earlier goal."""
        first = next((job for job in self.attempt if job.has_work), self.latest)
        told = (job.planned_version for job in self.attempt if job.cause is StartCause.INSTRUCT)
        return max((first.version, *told)) < self.wanted.goal_since

    def lacking_rules(self, rules: Sequence[str]) -> list[str]:
        """Return those of the user's `rules` that some agent which has changed the target has not got."""
        lacking: set[str] = set()
        for job in self.attempt:
            if job.cause is StartCause.INSTRUCT:
                lacking = {rule for rule in lacking if rule_digest(rule) not in job.given_rules}
            elif job.followed_rules is not None:
                lacking |= {rule for rule in rules if rule_digest(rule) not in job.followed_rules}
        return [rule for rule in rules if rule in lacking]

    @property
    def usd(self) -> float:
        return sum(job.ledger.total.usd for job in self.jobs)

    @property
    def shown_usd(self) -> float:
        return sum(job.shown_usd for job in self.jobs)

    @property
    def budget_usd(self) -> float:
        """The dollars that all jobs of a ticket may cost together; 0: no limit.

        That is the highest budget among the jobs, so only a job with a higher budget raises it.
        """
        budgets = [job.budget_usd for job in self.jobs if job.budget_usd is not None]
        return max(budgets) if budgets and budgets[0] else 0.0

    @property
    def has_work(self) -> bool:
        return any(job.has_work for job in self.jobs)

    @property
    def pull(self) -> MemberPull | None:
        return next((job.pull for job in reversed(self.jobs) if job.pull), None)


@dataclass(frozen=True)
class JobGroup:
    """The jobs of one owner with one group name, the oldest first. There is at least one.

    Finished tickets may be only in the totals of its record.
    """

    members: Sequence[GroupMember]
    stored: GroupRecord = field(default_factory=GroupRecord)
    """The record as its own key has it."""
    old_histories: Sequence[GroupRecord] = ()

    @cached_property
    def record(self) -> GroupRecord:
        """The group's stored record, merged with what its jobs contribute, such as their limits.

        A git worker adds those parts to the stored record only later.
        """
        parts = (*self.old_histories, self.stored, *(member.statement for member in self.members))
        return reduce(merge, sorted(parts, key=lambda part: part.stated_at))

    @property
    def owner(self) -> str:
        return self.members[0].owner

    @property
    def key(self) -> str:
        return group_key(self.owner, self.spec.name)

    @property
    def is_approved(self) -> bool:
        return self.record.is_approved

    @cached_property
    def spec(self) -> GroupSpec:
        """The group's limits, with all rules for agents, including those that users have added since."""
        limits = self.record.limits
        assert limits is not None, "each job of a group names limits"
        return msgspec.structs.replace(limits, rules=tuple(dict.fromkeys((*limits.rules, *self.told))))

    @property
    def told(self) -> Sequence[str]:
        return self.record.told

    @property
    def command(self) -> StatedCommand | None:
        return self.record.command

    @cached_property
    def targets(self) -> dict[str, GroupTarget]:
        targets: dict[str, GroupTarget] = {}
        for member in self.members:
            targets.setdefault(member.target, GroupTarget([])).jobs.append(member)
        return targets

    @property
    def unusable(self) -> dict[str, str]:
        """The targets for which no job could be submitted, each with the reason."""
        listed = self.record.unusable.reasons.items()
        return {target: reason for target, reason in listed if target not in self.targets}

    @cached_property
    def ledger(self) -> Ledger:
        uncounted = (member.ledger for member in self.members if self.mark_of(member) is None)
        return combined([Ledger(spent=self.record.totals.spent), *uncounted])

    @property
    def shown_usd(self) -> float:
        uncounted = (member.shown_usd for member in self.members if self.mark_of(member) is None)
        return round(self.record.totals.spent.usd + sum(uncounted), 9)  # a ledger counts whole billionths

    def mark_of(self, member: GroupMember) -> FinishMark | None:
        """Return the `FinishMark` of a job whose cost is in the group's totals; None for any other job.

        The totals list the mark before it is written to the job's own log, so both places are read.
        """
        mark = self.record.totals.marks.get(member.job_id)
        if mark is None or mark.submitted_at not in (None, member.submitted_at):
            return member.finished
        return mark

    def counted_state(self, target: GroupTarget) -> str:
        """Return the state, such as `merged`, under which the group's totals count a target; else empty."""
        mark = self.mark_of(target.jobs[0])
        return mark.state if mark else ""

    @property
    def earlier_tickets(self) -> dict[str, int]:
        """The number of finished tickets that are only in the totals, and not in `targets`, by state."""
        present = Counter(map(self.counted_state, self.targets.values()))
        return dict(Counter(self.record.totals.counts) - present)

    @property
    def pulls(self) -> list[MemberPull]:
        return [target.pull for target in self.targets.values() if target.pull]

    @cached_property
    def pilot(self) -> int:
        """The number of targets that may be worked on until a person approves the pilot; 0: no limit."""
        if self.is_approved:
            return 0
        return self.spec.pilot

    @cached_property
    def usd_per_target(self) -> float | None:
        ended = (one for one in self.targets.values() if one.current.status.ended or one.current.only_counts)
        costs = [target.usd for target in ended if target.has_work and not target.current.is_setup]
        if costs:
            return mean(costs)
        return None
