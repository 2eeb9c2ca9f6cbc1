"""Steers the tickets of a group with the same actions as `convoy retry`, `tell` and `cancel`."""

import asyncio
import dataclasses
from collections.abc import Sequence
from typing import override

from msgspec.structs import replace
from redis.asyncio.lock import Lock

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.tell import add_rule, add_rules, tell
from codeconvoy.orchestrator.actions.groups.one_target import drop_target, retry_target
from codeconvoy.orchestrator.actions.pull_requests.issue_reader import IssueNews
from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal
from codeconvoy.orchestrator.actions.pull_requests.posts import list_left_out, with_left_out
from codeconvoy.orchestrator.actions.pull_requests.wishes import await_report, current_records, request_report
from codeconvoy.orchestrator.actions.submit import submit
from codeconvoy.orchestrator.actions.tickets.dependencies import split_name
from codeconvoy.orchestrator.actions.tickets.news import NewsSource
from codeconvoy.orchestrator.client.tickets.backlog import TicketLog, TicketWriter
from codeconvoy.orchestrator.client.tickets.plan import TicketPlan
from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.reservations import OnNote
from codeconvoy.orchestrator.job_file.attachment_checks import find_unseen_branches, opens_files
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.group.budget import decide_budget
from codeconvoy.schemas.group.command import ci_of, with_merge_switch
from codeconvoy.schemas.group.wishes import switch_merging
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import TargetChanged
from codeconvoy.schemas.job_spec import CiSpec, GroupSpec, JobSpec, Retry
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.messages import MAX_MESSAGE_BYTES, MAX_RULES_BYTES
from codeconvoy.schemas.parts.ticket_records import IssueProgress, TicketIssue
from codeconvoy.schemas.ticket.life import (
    DropTicket,
    RecordEnd,
    RecordProgress,
    RefreshPull,
    ResumeTicket,
    TargetAction,
    TellAgent,
)
from codeconvoy.schemas.ticket.seen import IssueCommand, TicketRecord
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.runtime.bus.protocol import Reader

_SPARE_RULE_BYTES = 2_000
"""Rules add up over retries, so news leave this much for the advice of a later one."""

type _Turn = tuple[Continuation, IssueNews]


@dataclasses.dataclass(frozen=True)
class FleetTicketWriter(TicketWriter):
    fleet: Fleet
    plan: TicketPlan
    settings: Settings
    on_note: OnNote
    log: TicketLog
    reader: Reader
    lock: Lock

    @override
    async def confirm_lock(self) -> None:
        await self.lock.reacquire()

    @override
    async def start(self, issue: TicketIssue, goal: IssueGoal) -> None:
        base = self.plan.previews[split_name(issue.name)[0]].spec
        source = await asyncio.to_thread(open_source, base.repository, base.ref, self.settings.cache)
        names = await asyncio.to_thread(list, find_unseen_branches(goal.text, source))
        branches = [f"the commits of {name}: they are not merged" for name in names]
        goal = dataclasses.replace(goal, text=with_left_out(goal.text, branches))
        progress = self._note_unopened(issue, _with_missing(issue.progress, branches), goal.files)
        spec = self.plan.job_of(replace(issue, progress=progress), goal)
        if group := (await self.log.read(())).group:  # a user may have changed its budget meanwhile
            spec = replace(spec, group=group.spec)
        elif spec.group is not None:
            spec = replace(spec, group=await self._with_kept_budget(spec.group))
        await self._submit(spec, f"ticket-{spec.workspace}")

    async def _with_kept_budget(self, asked: GroupSpec) -> GroupSpec:
        """Return the limits for a group without a job. A user's change of its budget outlives its jobs."""
        kept = await self.fleet.jobs().group_without_jobs(self.plan.owner, asked.name)
        if kept.record.limits is not None:
            return replace(asked, usd=decide_budget(kept, asked.usd))
        return asked

    @override
    async def brief(self, record: TicketRecord, source: NewsSource) -> None:
        job = await find_job(self.fleet.jobs(), record.target.current.job_id)
        assert job.spec is not None, "a group's job was submitted"
        news = await source.read(_measure_rule_room(job.rule_texts), None, job.spec.all_attachments)
        if not news.text:
            return
        if news.text not in job.rule_texts:  # it was sent before a crash
            await add_rule(self.fleet, job, news.text, news.files)
        progress = self._note_unopened(record.issue, IssueProgress(reading=news.reading), news.files)
        await self._note(record, TargetChanged(progress=progress))

    @override
    async def apply(self, record: TicketRecord, action: TargetAction, source: NewsSource) -> None:
        match action:
            case RecordProgress(progress):
                await self._note(record, TargetChanged(progress=progress))
            case RecordEnd(state):
                await self._note(record, TargetChanged(shown_state=state))
            case RefreshPull():
                await self._refresh_pull(record.target.workspace)
            case DropTicket():
                job = await find_job(self.fleet.jobs(), record.target.latest.job_id)
                await drop_target(self.fleet, job, "its issue was stopped, closed or unlabelled")
            case ResumeTicket(cause, message):
                await self._continue(record, await self._retry(record, message, source), cause)
            case TellAgent(command):
                await self._continue(
                    record, await self._tell(record, command, source), IssueProgress(comment=command.id)
                )

    async def _refresh_pull(self, workspace: str) -> None:
        for pull in (await current_records(self.fleet, [workspace])).values():
            if await request_report(self.fleet, pull):
                await await_report(self.fleet, workspace)

    async def _retry(self, record: TicketRecord, message: IssueCommand | None, source: NewsSource) -> _Turn:
        job = await find_job(self.fleet.jobs(), record.target.latest.job_id)
        retry = await retry_target(self.fleet, job, None, self.settings, self.on_note)
        if (spec := retry.successor) is None and retry.job.ended:
            raise BadInput("ticket", "it has no unfinished work", "Add its label again")
        if (
            spec is None
            or spec.goals
            or len(spec.tasks) > len([one for one in spec.retry.tasks if one.is_done])
        ):
            return await self._advise(retry, message, source)
        if message is None:
            return retry, IssueNews()
        # The retry would only publish finished work, and no agent would read a rule.
        told, news = await self._tell(record, message, source)
        if (spec := told.successor) is not None:
            told = dataclasses.replace(
                told, successor=replace(spec, retry=replace(spec.retry, resumes_target=True))
            )
        return told, news

    async def _advise(self, retry: Continuation, message: IssueCommand | None, source: NewsSource) -> _Turn:
        spec, _ = retry.next_job
        advice = _text_of(message) if message else ""
        rules = spec.retry.rules if retry.successor else retry.job.rule_texts
        is_afresh = spec.retry == Retry(resumes_target=True)
        news = await source.read(
            _measure_rule_room((*rules, advice)), message, spec.all_attachments, is_afresh=is_afresh
        )
        if (text := _with_news(advice, news)) and text not in rules:
            retry = await add_rules(self.fleet, retry, [text], news.files)
        return retry, news

    async def _tell(self, record: TicketRecord, command: IssueCommand, source: NewsSource) -> _Turn:
        text = _text_of(command)
        for member in reversed(record.target.attempt):
            if authors := list_authors(await find_job(self.fleet.jobs(), member.job_id)):
                news = await source.read(MAX_MESSAGE_BYTES - len(text.encode()), command)
                task_id = authors[0].task.task_id
                told = await tell(self.fleet, task_id, _with_news(text, news), seen=0, attachments=news.files)
                return told, news
        raise BadInput("ticket", "no agent has worked on it", "Add its label again")

    def _note_unopened(
        self, issue: TicketIssue, progress: IssueProgress, files: Sequence[Attachment]
    ) -> IssueProgress:
        """Name the files as left out if the repository's agent can't open any."""
        tasks = self.plan.previews[split_name(issue.name)[0]].tasks
        if all(opens_files(role) for task in tasks if (role := self.fleet.roles.get(task.role))):
            return progress
        return _with_missing(progress, [f"the file {one.name}: this agent can't open files" for one in files])

    async def _continue(self, record: TicketRecord, turn: _Turn, cause: IssueProgress) -> None:
        continuation, news = turn
        cause = self._note_unopened(record.issue, replace(cause, reading=news.reading), news.files)
        if continuation.successor is not None:
            # A ticket that had finished has missed any change of `--merge` since.
            wanted = self.plan.previews[split_name(record.issue.name)[0]].spec
            for job_id, fact in switch_merging(record.target, wanted).items():
                await write_fact(self.fleet, job_id, fact)
            spec = with_merge_switch(continuation.successor, ci_of(wanted) or CiSpec())
            await self._submit(replace(spec, issue=replace(record.issue, progress=cause)))
        elif not continuation.is_ending:
            await self._note(record, TargetChanged(progress=cause))

    async def _submit(self, spec: JobSpec, key: str = "") -> None:
        try:
            await submit(self.fleet, spec, is_starting=True, key=key, reader=self.reader)
        except BadInput as error:
            if error.field in ("key", "task_id"):  # another job has come first, and the next poll sees it
                raise Unavailable("job", error.reason, "If that lasts, add the label again") from error
            raise

    async def _note(self, record: TicketRecord, fact: TargetChanged) -> None:
        await write_fact(self.fleet, record.target.latest.job_id, fact)


def list_authors(job: JobState) -> list[TaskState]:
    return [state for state in job.tasks.values() if kind_of(state.task.work).takes_messages]


def _with_missing(progress: IssueProgress, parts: Sequence[str]) -> IssueProgress:
    missing = list_left_out((*parts, *progress.reading.missing_files))
    return replace(progress, reading=replace(progress.reading, missing_files=missing))


def _text_of(command: IssueCommand) -> str:
    """With its id, each message is unique. So `tell` recognises one that it has sent before a crash."""
    return f"{command.text}\n\n(From {command.author}, in comment {command.id} on the issue.)"


def _with_news(text: str, news: IssueNews) -> str:
    """The request comes first, since its first line may become the title of a commit."""
    return "\n\n".join(filter(None, (text, news.text)))


def _measure_rule_room(rules: Sequence[str]) -> int:
    return MAX_RULES_BYTES - _SPARE_RULE_BYTES - sum(len(rule.encode()) for rule in rules)
