"""The tickets of a group on the logs of a fleet."""

import dataclasses
import uuid
from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager

from msgspec.structs import replace
from typing_extensions import override

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.tell import add_rule, add_rules, tell
from codeconvoy.orchestrator.actions.groups.one_target import drop_target, retry_target
from codeconvoy.orchestrator.actions.pull_requests.issue_reader import IssueNews
from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal
from codeconvoy.orchestrator.actions.pull_requests.posts import list_left_out
from codeconvoy.orchestrator.actions.pull_requests.wishes import await_report, current_records, request_report
from codeconvoy.orchestrator.actions.submit import submit
from codeconvoy.orchestrator.actions.tickets.dependencies import split_name
from codeconvoy.orchestrator.actions.tickets.failures import failure_text
from codeconvoy.orchestrator.actions.tickets.news import NewsSource
from codeconvoy.orchestrator.client.tickets.backlog import TicketBacklog, TicketLog
from codeconvoy.orchestrator.client.tickets.plan import TicketPlan
from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.fleet.renewed_lock import LOCK_SECONDS, hold_lock
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.reservations import OnNote
from codeconvoy.orchestrator.job_file.attachment_checks import opens_files
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.orchestrator.views.tasks.agent_phrases import without_mark
from codeconvoy.schemas.attachments import Attachment
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.group.budget import decide_budget
from codeconvoy.schemas.group.command import ci_of, goal_of, with_merge_switch
from codeconvoy.schemas.group.wishes import switch_merging
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import TargetChanged
from codeconvoy.schemas.job_spec import CiSpec, GroupSpec, JobSpec, Retry
from codeconvoy.schemas.messages import MAX_MESSAGE_BYTES, MAX_RULES_BYTES
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.ticket.erased import progress_in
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
from codeconvoy.schemas.ticket_records import IssueProgress, TicketIssue
from codeconvoy.workers.runtime.bus.forgotten import ISSUES
from codeconvoy.workers.runtime.projection.task_records import latest_draft

_SPARE_RULE_BYTES = 2_000
"""Rules add up over retries, so news leave this much for the advice of a later one."""


_Turn = tuple[Continuation, IssueNews]


class FleetTickets(TicketLog):
    """Steers tickets with the same actions as `convoy retry`, `tell` and `cancel`."""

    def __init__(self, fleet: Fleet, plan: TicketPlan, settings: Settings, on_note: OnNote) -> None:
        self._fleet = fleet
        self._plan = plan
        self._settings = settings
        self._on_note = on_note
        self._jobs = fleet.jobs()
        self._reader = fleet.bus.reader()
        self._log = LogReader(self._reader, fleet.codec, fleet.topics)
        self._ends = fleet.job_log_ends(self._reader)
        key = f"{{{fleet.redis_prefix}:intake}}:{plan.owner}/{plan.group.name}"
        self._lock = fleet.redis.lock(key, timeout=LOCK_SECONDS, thread_local=False)

    @override
    def locked(self) -> AbstractAsyncContextManager[object]:
        note = "Waiting for another `convoy tickets` of this group to end its poll…"
        busy = Unavailable("intake", "another one is still polling", "One is enough for a group")
        return hold_lock(self._lock, lambda: self._on_note(note), busy)

    @override
    async def confirm_lock(self) -> None:
        await self._lock.reacquire()

    @override
    async def read(self, numbers: Collection[int]) -> TicketBacklog:
        ends = await self._ends.of_all()
        keys = [str(number) for number in numbers]
        group = await self._jobs.group(self._plan.owner, self._plan.group.name, ends, tickets=keys)
        return TicketBacklog(group, await read_group_pulls(self._jobs, group)) if group else TicketBacklog()

    @override
    async def read_erased(self, issues: Collection[str]) -> Mapping[str, IssueProgress]:
        marks = await self._log.marks()
        return progress_in(marks.hidden.keys_on(ISSUES), self._plan.owner, self._plan.group.name, issues)

    @override
    async def with_words(self, record: TicketRecord) -> TicketRecord:
        target = record.target
        job = await find_job(self._jobs, target.current.job_id)
        authors = _authors_of(job)
        return dataclasses.replace(
            record,
            goal=goal_of(job.spec) if job.spec else "",
            question=next((state.open_question for state in authors if state.open_question), None),
            answer=await self._answer_of(record),
            takes_message=not record.has_open_job or (bool(authors) and takes_messages(job)),
        )

    async def _answer_of(self, record: TicketRecord) -> str:
        latest = record.target.latest
        if latest.has_changes or latest.is_upkeep or not latest.has_succeeded:
            return ""
        results = (state.result for state in _authors_of(await find_job(self._jobs, latest.job_id)))
        answers = (without_mark(result.summary) for result in results if isinstance(result, Worked))
        return "\n\n".join(answers).strip()

    @override
    async def explain_failure(self, record: TicketRecord) -> str:
        for author in _authors_of(await find_job(self._jobs, record.target.current.job_id)):
            if author.status is TaskStatus.FAILED:
                draft = await latest_draft(self._fleet.records(), author.task)
                return failure_text(author, draft, self._fleet.redact)
        return ""

    @override
    async def start(self, issue: TicketIssue, goal: IssueGoal) -> None:
        progress = self._note_unopened(issue, issue.progress, goal.files)
        spec = self._plan.job_of(replace(issue, progress=progress), goal)
        if group := (await self.read(())).group:  # a user may have changed its budget meanwhile
            spec = replace(spec, group=group.spec)
        elif spec.group is not None:
            spec = replace(spec, group=await self._with_kept_budget(spec.group))
        await self._submit(spec, f"ticket-{spec.workspace}")

    async def _with_kept_budget(self, asked: GroupSpec) -> GroupSpec:
        """Return the limits for a group without a job. A user's change of its budget outlives its jobs."""
        kept = await self._jobs.group_without_jobs(self._plan.owner, asked.name)
        if kept.record.limits is not None:
            return replace(asked, usd=decide_budget(kept, asked.usd))
        return asked

    @override
    async def brief(self, record: TicketRecord, source: NewsSource) -> None:
        job = await find_job(self._jobs, record.target.current.job_id)
        assert job.spec is not None, "a group's job was submitted"
        news = await source.read(_measure_rule_room(job.rule_texts), None, job.spec.all_attachments)
        if not news.text:
            return
        if news.text not in job.rule_texts:  # it was sent before a crash
            await add_rule(self._fleet, job, news.text, news.files)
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
                job = await find_job(self._jobs, record.target.latest.job_id)
                await drop_target(self._fleet, job, "its issue was stopped, closed or unlabelled")
            case ResumeTicket(cause, message):
                await self._continue(record, await self._retry(record, message, source), cause)
            case TellAgent(command):
                await self._continue(
                    record, await self._tell(record, command, source), IssueProgress(comment=command.id)
                )

    async def _refresh_pull(self, workspace: str) -> None:
        for pull in (await current_records(self._fleet, [workspace])).values():
            if await request_report(self._fleet, pull):
                await await_report(self._fleet, workspace)

    async def _retry(self, record: TicketRecord, message: IssueCommand | None, source: NewsSource) -> _Turn:
        job = await find_job(self._jobs, record.target.latest.job_id)
        retry = await retry_target(self._fleet, job, None, self._settings, self._on_note)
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
            retry = await add_rules(self._fleet, retry, [text], news.files)
        return retry, news

    async def _tell(self, record: TicketRecord, command: IssueCommand, source: NewsSource) -> _Turn:
        text = _text_of(command)
        for member in reversed(record.target.attempt):
            if authors := _authors_of(await find_job(self._jobs, member.job_id)):
                news = await source.read(MAX_MESSAGE_BYTES - len(text.encode()), command)
                task_id = authors[0].task.task_id
                told = await tell(
                    self._fleet, task_id, _with_news(text, news), seen=0, attachments=news.files
                )
                return told, news
        raise BadInput("ticket", "no agent has worked on it", "Add its label again")

    def _note_unopened(
        self, issue: TicketIssue, progress: IssueProgress, files: Sequence[Attachment]
    ) -> IssueProgress:
        """Name the files as left out if the repository's agent can't open any."""
        tasks = self._plan.previews[split_name(issue.name)[0]].tasks
        if all(opens_files(role) for task in tasks if (role := self._fleet.roles.get(task.role))):
            return progress
        unopened = (f"the file {file.name}: this agent can't open files" for file in files)
        missing = list_left_out((*unopened, *progress.reading.missing_files))
        return replace(progress, reading=replace(progress.reading, missing_files=missing))

    async def _continue(self, record: TicketRecord, turn: _Turn, cause: IssueProgress) -> None:
        continuation, news = turn
        cause = self._note_unopened(record.issue, replace(cause, reading=news.reading), news.files)
        if continuation.successor is not None:
            # A ticket that had finished has missed any change of `--merge` since.
            wanted = self._plan.previews[split_name(record.issue.name)[0]].spec
            for job_id, fact in switch_merging(record.target, wanted).items():
                await write_fact(self._fleet, job_id, fact, uuid.uuid4().hex)
            spec = with_merge_switch(continuation.successor, ci_of(wanted) or CiSpec())
            await self._submit(replace(spec, issue=replace(record.issue, progress=cause)))
        elif not continuation.is_ending:
            await self._note(record, TargetChanged(progress=cause))

    async def _submit(self, spec: JobSpec, key: str = "") -> None:
        try:
            await submit(self._fleet, spec, is_starting=True, key=key, reader=self._reader)
        except BadInput as error:
            if error.field in ("key", "task_id"):  # another job has come first, and the next poll sees it
                raise Unavailable("job", error.reason, "If that lasts, add the label again") from error
            raise

    async def _note(self, record: TicketRecord, fact: TargetChanged) -> None:
        await write_fact(self._fleet, record.target.latest.job_id, fact, uuid.uuid4().hex)


def _authors_of(job: JobState) -> list[TaskState]:
    return [state for state in job.tasks.values() if kind_of(state.task.work).takes_messages]


def _text_of(command: IssueCommand) -> str:
    """With its id, each message is unique. So `tell` recognises one that it has sent before a crash."""
    return f"{command.text}\n\n(From {command.author}, in comment {command.id} on the issue.)"


def _with_news(text: str, news: IssueNews) -> str:
    """The request comes first, since its first line may become the title of a commit."""
    return "\n\n".join(filter(None, (text, news.text)))


def _measure_rule_room(rules: Sequence[str]) -> int:
    return MAX_RULES_BYTES - _SPARE_RULE_BYTES - sum(len(rule.encode()) for rule in rules)
