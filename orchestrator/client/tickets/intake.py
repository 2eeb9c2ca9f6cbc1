"""Polls the labelled issues of some repositories, and carries out `next_action` for each.

A poll lists each repository's open issues. Beyond that it reads only changed issues, those that have left
the list, and blockers. The intake keeps nothing but a cache of what it has read.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from typing import NamedTuple

from msgspec import structs

from codeconvoy.orchestrator.actions.pull_requests.issue_reader import digest_of
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.orchestrator.actions.tickets.comments import (
    UNREAD_WARNING,
    erasure_text,
    headline_of,
    notice_text,
    receipt_text,
    status_text,
)
from codeconvoy.orchestrator.actions.tickets.dependencies import (
    find_named_work,
    is_unclear,
    leads_to,
    read_blocker,
    read_blockers,
    split_name,
)
from codeconvoy.orchestrator.actions.tickets.news import NewsSource
from codeconvoy.orchestrator.actions.tickets.reading import observe_issue, read_ticket_goal
from codeconvoy.orchestrator.client.tickets.backlog import TicketBacklog, TicketLog, TicketWriter
from codeconvoy.orchestrator.fleet.wording import short_line
from codeconvoy.schemas.errors import BadInput, ConvoyError, NoAccess, RateLimited, Unavailable
from codeconvoy.schemas.parts.ticket_records import IssueProgress, TicketIssue
from codeconvoy.schemas.ticket.life import (
    AcknowledgeLabel,
    CommentAction,
    DeleteComment,
    DropTicket,
    RecordProgress,
    ResumeTicket,
    ShowErasure,
    StartTicket,
    TargetAction,
    TellAgent,
    TicketAction,
    next_action,
    refusal_of,
    show_erasure,
)
from codeconvoy.schemas.ticket.seen import BlockerState, SeenIssue, TicketRecord
from codeconvoy.schemas.ticket.status import (
    STATUS_KEY,
    IssueNotice,
    NoticeKind,
    TicketPhase,
    TicketStatus,
    list_pending,
    phase_of,
)
from codeconvoy.workers.forge.api import ForgeRefusal
from codeconvoy.workers.forge.hosts import ForgeHost
from codeconvoy.workers.forge.protocol import Forge, ForgeIssue, PullRequest

ACTIONS_PER_VISIT = 10
"""A ticket with more to do continues in the next poll."""
POLLS_PER_CLOSED_LIST = 5
"""A command on a closed issue only gets an answer, so those are listed less often."""
_CLOSED_WINDOW = timedelta(hours=6)
_RIGHT_TO_COMMENT = "the right to write issues (Gitea: `write:issue`; GitLab: `api`)"


class _Reading(NamedTuple):
    issue: ForgeIssue
    seen: SeenIssue
    is_confirmed: bool
    """Two polls have read this version. It counts seconds, so the first may have missed a change."""


class _Visit(NamedTuple):
    name: str
    forge: Forge
    issue: ForgeIssue
    seen: SeenIssue
    record: TicketRecord | None
    merges: bool

    async def write(self, comment: CommentAction, host: ForgeHost) -> None:
        try:
            await self._write(comment)
        except ForgeRefusal as refusal:
            if refusal.status != HTTPStatus.FORBIDDEN:
                raise
            remedy = f"Give the token in {host.token_source} {_RIGHT_TO_COMMENT}"
            raise ForgeRefusal(refusal.status, refusal.reason, remedy) from refusal

    async def _write(self, comment: CommentAction) -> None:
        match comment:
            case DeleteComment():
                await self.forge.delete_issue_comment(self.issue, comment.id)
            case IssueNotice():
                await self.forge.add_issue_comment(self.issue, notice_text(comment, self.record))
            case AcknowledgeLabel():
                await self._show(receipt_text(comment.digest, self.seen, merges=self.merges))
            case ShowErasure():
                await self._show(erasure_text(comment, self.seen))
            case TicketStatus():
                await self._show(status_text(comment))

    async def _show(self, text: str) -> None:
        if shown := self.seen.comment(STATUS_KEY):
            await self.forge.edit_issue_comment(self.issue, shown.id, text)
        else:
            await self.forge.add_issue_comment(self.issue, text)


@dataclass
class PollReport:
    backlog: TicketBacklog = field(default_factory=TicketBacklog)
    issues: int = 0
    """The number of open issues with the label."""
    problems: dict[str, str] = field(default_factory=dict)
    """The repositories and issues that are left for the next poll, with the reasons."""
    has_failed: bool = False
    """A whole repository is left out, not only single issues."""
    is_refused: bool = False
    """The forge has refused the token, or the token lacks a right."""


@dataclass(kw_only=True)
class Intake:
    """Turns the labelled issues of one forge into the tickets of one group."""

    log: TicketLog | None
    """None in a dry run without a fleet."""
    host: ForgeHost
    forge_of: Callable[[str], Awaitable[Forge]]
    repositories: Sequence[str]
    label: str
    on_news: Callable[[str, str], None]
    """Gets the name of an issue, and a line about it."""
    trusted: Sequence[str] = ()
    merging: Sequence[str] = ()
    """The repositories in which the fleet merges approved pull requests."""
    is_dry_run: bool = False
    readings: dict[str, _Reading] = field(default_factory=dict, init=False)
    closed: dict[str, Sequence[ForgeIssue]] = field(default_factory=dict, init=False)
    polls: int = field(default=0, init=False)

    async def poll(self) -> PollReport:
        if self.log is None or self.is_dry_run:
            return await _Poll(self, None).run()
        async with self.log.locked() as writer:
            return await _Poll(self, writer).run()


class _Poll:
    """One pass over all issues. Without a `writer`, it only reports each issue's first action."""

    def __init__(self, intake: Intake, writer: TicketWriter | None) -> None:
        self._intake = intake
        self._writer = writer
        self._report = PollReport()
        self._numbers: set[int] = set()
        self._read_numbers: frozenset[int] = frozenset()
        """Those of the last reading of the log. Issues of several repositories may share a number."""
        self._users: dict[str, TrustedUsers] = {}
        self._blockers: dict[str, BlockerState] = {}
        self._erased: Mapping[str, IssueProgress] = {}

    async def run(self) -> PollReport:
        intake = self._intake
        listed: dict[str, ForgeIssue] = {}
        for repository in intake.repositories:
            with self._noting_problem(repository):
                issues = await self._list_issues(repository)
                listed |= {f"{repository}#{issue.number}": issue for issue in issues}
        intake.polls += 1
        self._report.has_failed = bool(self._report.problems)
        self._report.issues = len([issue for issue in listed.values() if issue.is_open])
        intake.readings = {
            name: one for name, one in intake.readings.items() if one.issue == listed.get(name)
        }
        if intake.log is not None:
            self._erased = await intake.log.read_erased(listed)
        unchanged = {
            name
            for name, reading in intake.readings.items()
            if reading.is_confirmed and not show_erasure(replace(reading.seen, erased=self._erased.get(name)))
        }
        changed = [name for name in listed if name not in unchanged]
        self._numbers = {listed[name].number for name in changed}
        await self._read_log()
        readable = set(intake.repositories) - self._report.problems.keys()
        unfinished = [
            name
            for name, record in self._report.backlog.records.items()
            if record.target.latest.shown_state != record.step.state and name.partition("#")[0] in readable
        ]
        self._numbers.update(split_name(name)[1] for name in unfinished)  # they may leave the working set
        for name in dict.fromkeys((*unfinished, *changed)):
            with self._noting_problem(name):
                await self._visit(name, listed.get(name))
        return self._report

    async def _list_issues(self, repository: str) -> list[ForgeIssue]:
        """List the recently closed issues, and then the open ones, which replace those that were reopened."""
        intake = self._intake
        forge = await intake.forge_of(repository)
        if self._writer is not None and intake.polls % POLLS_PER_CLOSED_LIST == 0:
            since = f"{datetime.now(UTC) - _CLOSED_WINDOW:%Y-%m-%dT%H}:00:00Z"  # a steady URL can be cached
            intake.closed[repository] = await forge.labelled_issues(intake.label, since)
        return [*intake.closed.get(repository, ()), *await forge.labelled_issues(intake.label)]

    @contextmanager
    def _noting_problem(self, name: str) -> Iterator[None]:
        try:
            yield
        except RateLimited:
            raise
        except (BadInput, Unavailable) as error:
            self._report.problems[name] = f"{error.reason}. {error.remedy}"
            if isinstance(error, ForgeRefusal) and self._blames_token(name, error):
                self._report.is_refused = True
        except ConvoyError as error:
            self._report.problems[name] = str(error)

    def _blames_token(self, name: str, refusal: ForgeRefusal) -> bool:
        if refusal.status == HTTPStatus.NOT_FOUND:  # a single issue may have been deleted
            return name in self._intake.repositories
        return refusal.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)

    async def _read_log(self) -> None:
        if self._intake.log is not None:
            self._report.backlog = await self._intake.log.read(self._numbers)
            self._read_numbers = frozenset(self._numbers)

    async def _visit(self, name: str, listed: ForgeIssue | None) -> None:
        intake = self._intake
        repository, number = split_name(name)
        forge = await intake.forge_of(repository)
        issue = listed or await forge.issue(number)
        cached = intake.readings.pop(name, None)
        seen = cached.seen if cached and cached.is_confirmed else None
        is_fresh = False
        taken: list[TicketAction] = []
        while len(taken) < ACTIONS_PER_VISIT:
            record = self._report.backlog.records.get(name)
            if seen is None:
                seen = await observe_issue(forge, issue, intake.label, await self._users_of(forge))
                if record is not None and seen.is_wanted:
                    with suppress(BadInput):  # the ticket goes on without that notice
                        named = await read_blockers(forge, issue, intake.host, repository)
                        seen = replace(seen, depends_on=named)
                is_fresh = True
            if record is not None and intake.log is not None:
                record = await intake.log.with_words(record)
            else:
                seen = replace(seen, erased=self._erased.get(name))
            action = next_action(await self._with_surroundings(forge, seen, record), record)
            if action is None:
                if record is None:
                    self._explain_rest(name, seen)
                elif is_fresh and phase_of(record) is TicketPhase.QUEUED:
                    await self._brief(forge, record)
                intake.readings[name] = _Reading(issue, seen, is_confirmed=cached is not None)
                return
            if not is_fresh:  # the cache only ever decides that there is nothing to do
                seen = None
                continue
            if isinstance(action, StartTicket) and digest_of(await forge.issue(number)) != seen.digest:
                return  # it was edited after the listing, perhaps for this very label
            # A merge that this visit has noticed may have closed the issue since the listing.
            is_early = taken and isinstance(action, IssueNotice) and action.kind is NoticeKind.OPEN
            if is_early or action in taken:  # its effect is still to come, or this is a dry run
                return
            taken.append(action)
            if await self._act(
                _Visit(name, forge, issue, seen, record, repository in intake.merging), action
            ):
                seen = None

    async def _brief(self, forge: Forge, record: TicketRecord) -> None:
        """Keep a ticket's first job up to date, since it may wait for days."""
        if self._writer is not None and len(record.target.attempt) == 1:
            await self._writer.confirm_lock()
            await self._writer.brief(record, NewsSource(forge, await self._users_of(forge), record.target))

    def _explain_rest(self, name: str, seen: SeenIssue) -> None:
        if seen.is_wanted and seen.labelling is None:
            raise Unavailable("label", "the forge does not show who has added it", "Add it again")
        if seen.is_wanted and seen.shown_event:
            reason = "another group has handled this label, or the ticket was pruned"
            self._intake.on_news(name, f"Skipped: {reason}. To start work, add the label again")

    async def _users_of(self, forge: Forge) -> TrustedUsers:
        if forge.url not in self._users:
            self._users[forge.url] = await TrustedUsers.of(forge, self._intake.trusted)
        return self._users[forge.url]

    async def _with_surroundings(
        self, forge: Forge, seen: SeenIssue, record: TicketRecord | None
    ) -> SeenIssue:
        """Add the state of the blockers and of the pull request, which an issue's version does not cover."""
        if record is None:
            return seen
        if seen.is_wanted and phase_of(record) is TicketPhase.BLOCKED:
            states = {name: await self._blocker(name, record) for name in record.target.blockers}
            seen = replace(seen, blockers=states)
        is_asking = seen.is_wanted and phase_of(record) is TicketPhase.ASKING
        if is_asking and record.question and record.question.is_blocker:
            names = find_named_work(record.question.text, record.issue.name)
            seen = replace(seen, named_work={name: await self._blocker(name, record) for name in names})
        has_wish = record.is_new(seen.labelling) or bool(list_pending(seen, record))
        if record.has_open_pull and (has_wish or not seen.is_wanted):
            pull = await self._read_pull(forge, record)
            seen = replace(seen, pull_state=pull.state if pull else None)
        return seen

    async def _read_pull(self, forge: Forge, record: TicketRecord) -> PullRequest | None:
        pull = record.target.present_pull
        if pull is None or (known := self._report.backlog.pulls.get(pull.url)) is None:
            return None
        return await forge.pull_request(known.link.number)

    async def _blocker(self, name: str, dependant: TicketRecord) -> BlockerState:
        if is_unclear(name):
            return BlockerState.UNCLEAR
        repository, number = split_name(name)
        if name not in self._report.backlog.records and number not in self._read_numbers:
            self._numbers.add(number)
            await self._read_log()
        records = self._report.backlog.records
        phase = phase_of(records[name]) if name in records else None
        if phase is TicketPhase.MERGED:  # a merge into another branch than the default one closes no issue
            return BlockerState.MERGED
        if name not in self._blockers:
            self._blockers[name] = await read_blocker(await self._intake.forge_of(repository), name)
        if self._blockers[name] is not BlockerState.OPEN:
            return self._blockers[name]
        if phase in (TicketPhase.REJECTED, TicketPhase.ANSWERED):
            return BlockerState.ABANDONED
        waits = {other: record.target.blockers for other, record in records.items() if record.has_open_job}
        return BlockerState.CYCLE if leads_to(name, dependant.issue.name, waits) else BlockerState.OPEN

    async def _act(self, visit: _Visit, action: TicketAction) -> bool:
        """Carry out an action, and return whether it has changed the issue's comments."""
        comment: CommentAction | None
        if self._writer is not None:
            await self._writer.confirm_lock()
        match action:
            case IssueNotice(kind=NoticeKind.FAILURE) if self._writer and self._intake.log and visit.record:
                comment = action._replace(
                    text=await self._intake.log.explain_failure(visit.record) or action.text
                )
            case AcknowledgeLabel(start) if self._writer is None:
                comment = await self._start(visit, start)
            case AcknowledgeLabel() | ShowErasure() | IssueNotice() | TicketStatus() | DeleteComment():
                comment = action
            case StartTicket():
                comment = await self._start(visit, action)
            case _:
                comment = await self._change_target(visit, action)
        if comment is not None and self._writer is not None:
            await visit.write(comment, self._intake.host)
            if isinstance(comment, IssueNotice) and comment.kind is NoticeKind.UNREAD and visit.record:
                with suppress(ForgeRefusal):  # the intake's token needs only the right to write issues
                    if pull := await self._read_pull(visit.forge, visit.record):
                        await visit.forge.reply(pull, None, UNREAD_WARNING)
        elif self._writer is not None:
            await self._read_log()
        if news := _describe(comment or action):
            self._intake.on_news(visit.name, news)
        return comment is not None

    async def _start(self, visit: _Visit, action: StartTicket) -> IssueNotice | None:
        try:
            blockers = await read_blockers(
                visit.forge, visit.issue, self._intake.host, split_name(visit.name)[0]
            )
            goal = await read_ticket_goal(visit.forge, visit.issue, await self._users_of(visit.forge))
        except NoAccess:
            raise
        except BadInput as error:
            return refusal_of(action, str(error))
        reading = structs.replace(goal.reading, event=action.labelling.event)
        issue = TicketIssue(
            name=visit.name,
            event=action.labelling.event,
            labelled_by=action.labelling.actor,
            label=self._intake.label,
            digest=digest_of(visit.issue),
            doubt=goal.doubt,
            depends_on=blockers,
            left_out=goal.left_out,
            progress=IssueProgress(
                event=action.labelling.event, comment=action.last_comment, reading=reading
            ),
        )
        if self._writer is not None:
            await self._writer.start(issue, goal)
        waits = [*(["approval"] if goal.doubt else []), *blockers]
        condition = f" (after {', '.join(waits)})" if waits else ""
        self._intake.on_news(
            visit.name, f"New ticket from {issue.labelled_by}: {visit.issue.title}{condition}"
        )
        return None

    async def _change_target(self, visit: _Visit, action: TargetAction) -> IssueNotice | None:
        assert visit.record is not None, "only a target is changed"
        if isinstance(action, RecordProgress) and (action.progress.approved or action.progress.unblocked):
            await self._brief(visit.forge, visit.record)
        source = NewsSource(visit.forge, await self._users_of(visit.forge), visit.record.target)
        try:
            if self._writer is not None:
                await self._writer.apply(visit.record, action, source)
        except BadInput as error:
            if isinstance(action, ResumeTicket | TellAgent):
                return refusal_of(action, error.reason)
            raise
        return None


def _describe(action: TicketAction) -> str:
    match action:
        case IssueNotice(kind=NoticeKind.QUOTE):
            return ""
        case IssueNotice():
            return f"{headline_of(action)}: {short_line(action.text)}"
        case TicketStatus():
            details = "; ".join(filter(None, (action.pull_url, action.detail, *action.blockers)))
            return f"{headline_of(action)} ({details})" if details else headline_of(action)
        case TellAgent(command):
            return f"Message from {command.author}: {short_line(command.text)}"
        case ResumeTicket():
            return "Retrying"
        case DropTicket():
            return "Dropping it"
        case RecordProgress(progress) if progress.approved or progress.unblocked:
            return "Approved" if progress.approved else "Unblocked"
    return ""
