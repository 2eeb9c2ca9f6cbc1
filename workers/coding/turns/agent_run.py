"""Runs a coding agent in its sandbox, turn by turn, until the caller accepts its work."""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec

from codeconvoy.schemas.errors import AgentError, CheckStillFails
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, last_lines
from codeconvoy.schemas.proposals import AgentSession, Carried
from codeconvoy.schemas.reasons import FailedTests, FailsInCheckout, short_form
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.agents.size_limits import patch_hint
from codeconvoy.workers.coding.programs.instructions import install_instructions
from codeconvoy.workers.coding.programs.presets import Preset, PresetValues, start_of
from codeconvoy.workers.coding.programs.printed_events import Progress, stored_reports
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from codeconvoy.workers.coding.turns.inbox import Inbox
from codeconvoy.workers.coding.turns.loops import LoopGuard, session_entries, tool_uses_in
from codeconvoy.workers.coding.turns.refused_requests import Refusals
from codeconvoy.workers.coding.turns.reported_cost import ReportedCost
from codeconvoy.workers.coding.turns.turn import MAX_INTERRUPTS, AgentTurn, Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.first_message import Briefing, paragraphs
from codeconvoy.workers.disk_space import find_full_disk, retry_with_room
from codeconvoy.workers.isolation.checkouts.checkout import Checkout
from codeconvoy.workers.isolation.checkouts.collecting import Collected
from codeconvoy.workers.isolation.sandbox.directory import Directory
from codeconvoy.workers.isolation.sandbox.sandbox import Sandbox
from codeconvoy.workers.llm.prompt_store import EntryKind
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls

MAX_TURNS = 3
"""Failed turns allowed in one round."""
MAX_SESSION_BYTES = 32_000_000
"""A longer conversation is not stored, and the next round starts a new one."""
SESSION_TAIL_BYTES = 1_000_000
"""The end of a session file that is searched for a loop."""
PLACEHOLDER_KEY = "convoy"
_SLASH_COMMAND = re.compile(r"/[\w:.-]+(?:\s|$)")

T = TypeVar("T")
Update = Callable[[Collected], Awaitable[str]]
"""Called with the edits of a running agent. Returns a message for the agent, or an empty string."""


@dataclass(frozen=True, slots=True)
class Objection:
    """A fault in an agent's work, which the agent may correct in another turn."""

    reason: str
    """The description for the user."""
    message: str
    """The description for the agent."""
    is_final: bool = False
    """If the agent does not correct it in this round, no further round is paid for."""
    is_fault: bool = True
    """False for a notice that the agent may leave as it is. Its turn does not count as failed."""
    check_cause: str = ""
    """Set if the fault is that the check fails."""
    failed_tests: Sequence[str] = ()
    lacks_work: bool = False
    """The agent has neither edited nor answered."""

    @property
    def phrase(self) -> str:
        """The fault in a few words, for the line of its goal."""
        if not self.check_cause:
            return self.reason
        tests = FailedTests.of(self.failed_tests, str)
        return short_form(FailsInCheckout(cause=self.check_cause, tests=tests, text=self.reason))


@dataclass(slots=True, kw_only=True)
class AgentRun:
    """One coding agent with its sandbox, checkout and conversation."""

    program: AgentProgram
    task: Task
    sandbox: Sandbox
    checkout: Checkout
    calls: AgentCalls
    activities: RedisActivities
    url: str = ""
    """The address of the model proxy; empty if the agent uses a subscription instead."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """Extra environment variables for the agent."""
    conflicts: Mapping[str, str] = field(default_factory=dict)
    """Files of the checkout that have conflicts at the start, with the reason."""
    instructions: str = ""
    """The role's prompt."""
    rules: str = ""
    """The rules of the work. With the prompt, they are the standing instructions."""
    briefing: Briefing = field(default_factory=Briefing)
    is_repeated: bool = False
    """Another worker started this round and did not finish it."""
    has_started: bool = False
    session_id: str = ""
    summary: str = ""
    """The agent's last message."""
    answer: str = ""
    """The last message that the agent has marked as an answer."""
    inbox: Inbox = field(default_factory=Inbox)
    record: Callable[[EntryKind, str], None] = lambda kind, text: None
    """Adds a text to the transcript."""
    refusals: Refusals = field(default_factory=Refusals)
    folders: Sequence[Path] = ()
    """The folders that the fleet writes to on this machine. A full disk there must not end the agent."""
    checkpoint: Callable[[bool], Awaitable[bool]] | None = None
    """`Checkpoints.store_if_due`. Called repeatedly while the agent's work could be continued."""
    _loops: LoopGuard = field(default_factory=LoopGuard)
    _fault: str = ""
    _activity: Activity = field(default_factory=Activity)
    _interrupts: int = 0
    _was_nudged: bool = False
    _reported: ReportedCost = field(default_factory=ReportedCost)

    async def complete(
        self,
        description: str,
        judge: Callable[[Ended], Awaitable[T | Objection]],
        message: str = "",
        news: Update | None = None,
    ) -> T:
        """Run the agent until `judge` returns a result. Each objection starts another turn.

        Args:
            description: the whole task. An agent without a conversation gets it in each turn.
            judge: called after each turn.
            message: the first message, if that is not the description.
            news: called repeatedly while the agent runs.

        Raises:
            AgentError: the program failed, or the last turn ended with an objection.
        """
        message, preset = message or description, self.program.preset
        failed_turns = 0
        denied: dict[str, None] = {}
        has_worked = False
        while failed_turns < MAX_TURNS:
            ended = await self._run_turn(description, message, news)
            if failure := failure_of(preset, ended):
                cut = self.calls.cut_by
                raise AgentError(f"{cut}. {failure.reason}", retryable=True) if cut else failure
            verdict = await retry_with_room(partial(judge, ended), self.folders)
            if not isinstance(verdict, Objection):
                return verdict
            objection, message = verdict, verdict.message
            denied |= dict.fromkeys(ended.progress.denied)
            has_worked = has_worked or not objection.lacks_work
            failed_turns += objection.is_fault
            self._fault = objection.phrase if objection.is_fault or objection.check_cause else ""
            self._activity = msgspec.structs.replace(self._activity, fault=self._fault)
            await self.activities.write(self.task.task_id, self._activity)
        hint = f". {patch_hint(self.task.task_id)}" if objection.is_final else ""
        reason = f"{preset.title}: {objection.reason}{hint}"
        if denied and not (ended.progress.denied or objection.check_cause or objection.is_final):
            reason += f". It was not allowed to use {messages.listed(list(denied))[:MAX_QUOTE_CHARS]}"
        if objection.check_cause and not objection.is_final:
            raise CheckStillFails(reason, objection.check_cause, objection.failed_tests)
        is_blocked = denied and not has_worked  # another round would have the same permissions
        raise AgentError(reason, retryable=not (objection.is_final or is_blocked))

    @property
    def usage(self) -> Usage | None:
        """The cost that the proxy has counted. With a subscription, the cost that the program reports."""
        return self.calls.spent or self._reported.usage

    async def show_check(self, commands: tuple[str, ...], since: int) -> None:
        """Report which commands run on the agent's edits after its turn, and since when."""
        checking = msgspec.structs.replace(self._activity, waiting="", checks=commands, check_since=since)
        await self.activities.write(self.task.task_id, checking)
        if await self._is_draft_requested():  # a check may take minutes
            await self._store_checkpoint(is_requested=True)

    async def _is_draft_requested(self) -> bool:
        return self.checkpoint is not None and await self.activities.is_draft_requested(self.task.task_id)

    async def _store_checkpoint(self, *, is_requested: bool) -> None:
        if self.checkpoint is None or find_full_disk(self.folders):
            return
        if await self.checkpoint(is_requested) and is_requested:
            await self.activities.confirm_draft(self.task.task_id)

    def write_to_home(self, name: str, text: str) -> None:
        with Directory(self.sandbox.home) as home:
            home.write(name, text.encode())

    def restore_session(self, session: AgentSession) -> None:
        with Directory(self.sandbox.home) as home:
            home.write(session.path, session.content)
        self.session_id = session.session_id
        if not self.url:
            self._reported.resume(
                session.session_id, stored_reports(session.content, self.program.preset.events)
            )

    def read_session(self, known: Mapping[str, bytes]) -> AgentSession | None:
        """Return the conversation with the agent's `known` files; None if there is none to store."""
        path, content = self._session_file(self.session_id)
        if content is None or len(content) + sum(map(len, known.values())) > MAX_SESSION_BYTES:
            return None
        if any(map(self.checkout.secrets.holds_secret, (content, *known.values()))):
            return None  # not redacted instead: a model's server refuses a conversation that was altered
        if path.endswith(".jsonl"):  # a running or killed program may be in the middle of a line
            whole, newline, rest = content.rpartition(b"\n")
            content = whole + newline if newline and not session_entries(rest) else content
        files = tuple(Carried(path=name, content=text) for name, text in known.items())
        return AgentSession(session_id=self.session_id, path=path, content=content, known=files)

    def _session_file(self, session_id: str, limit: int = MAX_SESSION_BYTES + 1) -> tuple[str, bytes | None]:
        """Return the conversation's path in the agent's home, and its content as `Directory.read` does."""
        pattern = self.program.preset.session
        if not session_id or not pattern:
            return "", None
        session_files = sorted(self.sandbox.home.glob(pattern.replace("{session}", session_id)))
        path = str(session_files[-1].relative_to(self.sandbox.home)) if session_files else ""
        with Directory(self.sandbox.home) as home:
            return path, home.read(path, limit) if path else None

    async def _watch(self, description: str, message: str, news: Update | None) -> tuple[AgentTurn, Ended]:
        """Run the program once. With a subscription, check the budget before, and book the cost after."""
        if self.program.subscription:
            await self.calls.check_budget(self.usage)
        turn, stdin = await self._start(description, message, news)
        self.has_started, began = True, time.monotonic()
        try:
            return turn, await turn.run(stdin)
        finally:
            self._note_session(turn.progress)
            if self.program.subscription:
                await self._book(turn.progress, time.monotonic() - began)

    def _note_session(self, progress: Progress) -> None:
        # The draft of an unfinished turn needs its conversation. Before any step, that may lack the goal.
        if progress.step:
            self.session_id = progress.session or self.session_id

    async def _book(self, report: Progress, seconds: float) -> None:
        session = report.session or self.session_id
        stored: list[Progress] = []
        if not report.cost_usd:  # it reports only tokens, or was stopped before its last event
            content = self._session_file(session)[1] or b""
            stored = await asyncio.to_thread(stored_reports, content, self.program.preset.events)
        await self.calls.book(*self._reported.add(self.program.model, session, report, seconds, stored))

    async def _run_turn(self, description: str, message: str, news: Update | None) -> Ended:
        """Run the program until it ends by itself. If a message interrupts it, resume it with that."""
        program = self.program
        while True:
            turn, ended = await self._watch(description, message, news)
            self.session_id = ended.progress.session or self.session_id
            self.summary = ended.progress.summary or self.summary
            self.answer = ended.progress.answer.strip() or self.answer
            if not self.url and (failure := failure_of(program.preset, ended)):
                await self.calls.note_own_failure(failure.reason, ended.progress.limit_ends)
            if self.calls.failure is not None:
                raise self.calls.failure
            if turn.is_stuck:
                reason = f"it has printed nothing for {program.stuck_seconds:.0f} s"
                raise AgentError(f"{program.preset.title} is stuck: {reason}", retryable=True)
            if not turn.pending and failure_of(program.preset, ended) is None:
                self.inbox.delivered = self.inbox.taken
                await self.inbox.refresh()
                if self.inbox.unread:
                    message = ""
                    continue
            if not turn.pending:
                return replace(ended, progress=msgspec.structs.replace(ended.progress, answer=self.answer))
            self._interrupts += 1
            self._was_nudged = turn.was_nudged
            message = turn.pending

    async def _start(self, description: str, message: str, news: Update | None) -> tuple[AgentTurn, bytes]:
        """Start the program. Return its turn and its first input."""
        program = self.program
        can_resume = bool(self.session_id and program.preset.resume)
        if not can_resume and not message.startswith(description):
            message = f"{description}\n\n{messages.CONTINUED}\n\n{message}"
        if not can_resume:
            self.inbox.taken = 0
        message = "\n\n".join(
            filter(None, (message, self.refusals.take(), self.inbox.take(is_resumed=can_resume)))
        )
        instructions, goal = paragraphs(self.instructions, self.rules), self.task.goal
        is_command = _SLASH_COMMAND.match(goal) and description.startswith(goal)
        parts = (description, instructions) if is_command else (self.instructions, description, self.rules)
        whole = f"{paragraphs(*parts)}{message.removeprefix(description)}"
        self.record(EntryKind.PROMPT, message if can_resume else whole)
        if program.preset.instructions is None:
            message = message if can_resume else whole
        elif is_command:
            # All text after a command would become its arguments.
            rest = (description if can_resume else message).removeprefix(goal).strip()
            instructions, message = paragraphs(instructions, rest), message if can_resume else goal
        self.calls.recent_requests.clear()
        start = start_of(
            program.preset,
            PresetValues(
                url=self.url,
                key=PLACEHOLDER_KEY,
                model=program.model.model,
                session=self.session_id if can_resume else "",
                message=message.replace("\0", ""),  # a check may print it, and no argument can hold it
            ),
            install_instructions(program.preset, instructions, self.sandbox, self.task.directory),
        )
        for path, content in start.files.items():
            self.write_to_home(path, content)
        session = await self.sandbox.start(
            (program.path, *start.argv[1:]),
            {**self.variables, **start.environment},
            read_only=(*program.read_only, *self.checkout.tree.shared),
            directory=self.task.directory,
            has_input=bool(start.stdin) or program.preset.listens,
        )
        turn = AgentTurn(
            preset=program.preset,
            session=session,
            news=partial(self._pending_messages, news),
            is_waiting=lambda: self.calls.in_flight > 0,
            stuck_seconds=program.stuck_seconds,
            may_interrupt=self._interrupts < MAX_INTERRUPTS,
            was_nudged=self._was_nudged,
            inbox=self.inbox,
            record=self.record,
            check_loop=self._check_loop,
            is_awaited=self._is_draft_requested,
        )
        return turn, start.stdin

    async def _check_loop(self) -> str:
        """Return a notice if the agent is in a loop.

        Raises:
            AgentError: it has had that notice, and has gone on.
        """
        requests = list(self.calls.recent_requests)
        self.calls.recent_requests.clear()

        def check() -> str:
            if self.program.subscription:  # its requests don't pass the proxy
                _, tail = self._session_file(self.session_id, -SESSION_TAIL_BYTES)
                requests.append(session_entries(tail or b""))
            uses = next(filter(None, map(tool_uses_in, reversed(requests))), None)
            return self._loops.check(uses, self.program.preset.title) if uses else ""

        return await asyncio.to_thread(check) if requests or self.program.subscription else ""

    async def _pending_messages(self, news: Update | None, progress: Progress) -> str:
        """Report the agent's activity, and return a message for it if there is one.

        Raises:
            AgentError: no further call to its model will be made.
        """
        if self.calls.failure is not None:
            raise self.calls.failure
        self._note_session(progress)
        collected = await self.checkout.collect()
        self._loops.edits = {edit.path: edit.after for edit in collected.edits}
        spent = self.calls.spent
        self._activity = Activity(
            step=progress.step,
            files=tuple(edit.path for edit in collected.edits[: messages.MAX_LISTED]),
            cost_usd=spent.cost_usd if spent else progress.cost_usd,
            tokens=spent.tokens_in + spent.tokens_out if spent else 0,
            waiting=self.calls.waiting,
            repeats=self._loops.loop.repeats if self._loops.loop else 0,
            fault=self._fault,
        )
        await self.activities.write(self.task.task_id, self._activity)
        # Before its first step, a program may not have stored the turn's message in its conversation.
        if progress.step or not self.program.preset.session:
            await self._store_checkpoint(is_requested=await self._is_draft_requested())
        elif not collected.edits and await self._is_draft_requested():
            await self.activities.confirm_draft(self.task.task_id)
        # Recorded replies match only while the agent sees the same files and messages as before.
        is_replaying = self.is_repeated and not self.calls.has_new_reply
        if not (is_replaying and self.url):
            await self.inbox.refresh()
        if is_replaying:
            return ""
        # After its end a program may still work on a last message, but gets no further one. An update of its
        # files would go unnoticed.
        may_update = not (progress.has_ended or find_full_disk(self.folders))
        message = await news(collected) if news and may_update else ""
        # A refusal is no reason to interrupt a program, or to start another turn.
        refused = self.refusals.take() if self.program.preset.listens and not progress.has_ended else ""
        return "\n\n".join(filter(None, (message, refused)))


def failure_of(preset: Preset, ended: Ended) -> AgentError | None:
    progress, title = ended.progress, preset.title
    reason = (progress.failure or _both_ends(ended.errors.strip()) or progress.step).strip()
    if progress.failure:
        return AgentError(f"{title}: {progress.failure[:MAX_QUOTE_CHARS]}", retryable=True)
    if ended.timed_out:
        return AgentError(f"{title} was not done in time", retryable=True)
    has_ended = progress.has_ended if preset.events is not None else ended.exit_code == 0
    if not has_ended:
        return AgentError(
            f"{title} ended with exit status {ended.exit_code}: {reason or 'no reason'}", retryable=True
        )
    return None


def _both_ends(errors: str) -> str:
    """Shorten a program's stderr. Claude Code and Codex put the cause first, and a traceback has it last."""
    if len(errors) <= 2 * MAX_QUOTE_CHARS:
        return errors
    return f"{errors[:MAX_QUOTE_CHARS]} …\n{last_lines(errors, MAX_QUOTE_CHARS)}"
