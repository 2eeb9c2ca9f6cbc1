"""Runs a coding agent in its sandbox, turn by turn, until the caller accepts its work."""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.parts.paid_turns import TurnCause, TurnReason
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.programs.instructions import install_instructions
from codeconvoy.workers.coding.programs.printed_events import Progress, last_stored_edit
from codeconvoy.workers.coding.programs.program import AgentProgram
from codeconvoy.workers.coding.programs.restrictions.in_sandbox import restrict
from codeconvoy.workers.coding.programs.self_test import does_program_start
from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from codeconvoy.workers.coding.turns.agent_conversation import AgentConversation
from codeconvoy.workers.coding.turns.agent_memory import AgentMemory
from codeconvoy.workers.coding.turns.failures import ObjectedTurns, Objection, failure_of
from codeconvoy.workers.coding.turns.inbox import Inbox
from codeconvoy.workers.coding.turns.launch import start_agent
from codeconvoy.workers.coding.turns.loops import LoopGuard, session_entries, tool_uses_in
from codeconvoy.workers.coding.turns.note_command import NoteCommand
from codeconvoy.workers.coding.turns.refused_requests import Refusals
from codeconvoy.workers.coding.turns.reported_cost import ReportedCost
from codeconvoy.workers.coding.turns.run_reporter import RunReporter
from codeconvoy.workers.coding.turns.subscription_meter import SubscriptionMeter
from codeconvoy.workers.coding.turns.sync_command import SyncCommand
from codeconvoy.workers.coding.turns.turn import MAX_INTERRUPTS, AgentTurn, Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.first_message import Briefing, paragraphs
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.llm.prompt_store import EntryKind
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from codeconvoy.workers.machine.disk_space import find_full_disk, retry_with_room
from codeconvoy.workers.machine.relocation import current_relocation, note_success, suspect_worker
from codeconvoy.workers.presets.presets import PresetValues, start_of
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.sandbox.web_contacts import WebContacts

MAX_TURNS = 3
"""A round ends after this many failed turns."""
START_SECONDS = 20.0
"""A program that fails within this time, and before any model call, may be broken on this worker."""
START_STEP = "the start of the agent"
PLACEHOLDER_KEY = "convoy"
_SERVER_REMEDY = (
    "List their folders in CONVOY_SANDBOX_PATHS and their tokens in CONVOY_SANDBOX_VARIABLES; "
    "a remote one needs a job with --internet"
)
_SLASH_COMMAND = re.compile(r"/[\w:.-]+(?:\s|$)")

type Update = Callable[[Collected], Awaitable[str]]
"""Called with the edits of a running agent. Returns a message for the agent, or an empty string."""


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
    web_variables: Mapping[str, str] = field(default_factory=dict)
    """Those of the variables that lead programs to the registries or the internet."""
    restrictions: Mapping[str, Any] = field(default_factory=dict)
    """The settings by which the user and the project restrict the program, in the program's format."""
    conflicts: Mapping[str, str] = field(default_factory=dict)
    """Files of the checkout that have conflicts at the start, with the reason."""
    instructions: str = ""
    """The role's prompt."""
    rules: str = ""
    """The rules of the work. With the prompt, they are the standing instructions."""
    briefing: Briefing = field(default_factory=Briefing)
    findings_source: Jobs | None = None
    """Set until the briefing has the findings of the preflight beside which the task was dispatched."""
    has_earlier_pass: bool = False
    """Until then, the briefing has the findings of an earlier preflight, which has passed."""
    is_repeated: bool = False
    """Another worker started this round and did not finish it."""
    has_started: bool = False
    is_uncorrected: bool = False
    """The last turn that the round allows has ended with an objection."""
    conversation: AgentConversation = field(init=False)
    memory: AgentMemory | None = None
    """None if nothing that the agent writes to its memory would be kept."""
    summary: str = ""
    """The agent's last message."""
    output: str = ""
    """What a program that prints plain text has printed in its last turn."""
    answer: str = ""
    """The last message that the agent has marked as an answer."""
    unanswered: tuple[str, ...] = ()
    """The questions and alerts that the agent has sent in the middle of its turns."""
    inbox: Inbox = field(default_factory=Inbox)
    notes: NoteCommand | None = None
    """Set for the author of a plan's step."""
    record: Callable[[EntryKind, str], None] = lambda kind, text: None
    """Adds a text to the transcript."""
    warn: Callable[[str], None] = lambda warning: None
    """Passes a warning on to the job."""
    refusals: Refusals = field(default_factory=Refusals)
    web_contacts: Callable[[], WebContacts | None] = lambda: None
    folders: Sequence[Path] = ()
    """The folders that the fleet writes to on this machine. A full disk there must not end the agent."""
    report_turn: Callable[[TurnCause | None], Awaitable[None]] | None = None
    """Has the job count a start of the program."""
    reporter: RunReporter = field(init=False)
    sync: SyncCommand = field(init=False)
    next_cause: TurnCause | None = None
    """The reason for the next turn; None if the job knows it."""
    _meter: SubscriptionMeter | None = None
    _loops: LoopGuard = field(default_factory=LoopGuard)
    _interrupts: int = 0
    _was_nudged: bool = False
    _session_with_edit: str = ""

    def __post_init__(self) -> None:
        if self.program.subscription:
            cost = ReportedCost(self.program.model)
            self._meter = SubscriptionMeter(self.program.preset, self.sandbox, self.calls, cost)
        self.conversation = AgentConversation(self.program, self.sandbox, self.checkout, self._meter)
        self.reporter = RunReporter(self.task.task_id, self.activities, self.folders, inbox=self.inbox)
        self.sync = SyncCommand(self.sandbox)

    async def complete[T](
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
        message = message or description
        preset = self.program.preset
        turns = ObjectedTurns()
        while turns.failed < MAX_TURNS and not turns.is_unheeded:
            usage = self.usage
            began = time.monotonic()
            is_first_turn = not self.has_started
            ended = await self._run_turn(description, message, news)
            if failure := failure_of(preset, ended):
                if self.calls.cut_by:
                    raise AgentError(f"{self.calls.cut_by}. {failure.reason}", retryable=True)
                if self.usage == usage and time.monotonic() - began < START_SECONDS:
                    self._suspect_program(failure.reason, is_first_turn=is_first_turn)
                raise failure
            note_success(START_STEP)
            verdict = await retry_with_room(partial(judge, ended), self.folders)
            if not isinstance(verdict, Objection):
                return verdict
            objection = verdict
            message = verdict.message
            self.next_cause = objection.turn_cause
            turns.add(objection, ended)
            fault = objection.phrase if objection.is_fault or objection.check_cause else ""
            await self.reporter.show_fault(fault)
        self.is_uncorrected = True
        raise turns.error_for(objection, ended, preset.title, self.task.task_id)

    def _suspect_program(self, reason: str, *, is_first_turn: bool) -> None:
        if is_first_turn and current_relocation().is_possible:
            self.has_started = False  # with a draft, the next agent would be told to continue earlier work
        suspect_worker(START_STEP, reason, partial(does_program_start, self.program, self.sandbox.policy))

    @property
    def usage(self) -> Usage | None:
        """The cost that the proxy has counted. With a subscription, the cost that the program reports."""
        return self._meter.cost.usage if self._meter else self.calls.spent

    def write_to_home(self, name: str, text: str) -> None:
        with Directory(self.sandbox.home) as home:
            home.write(name, text.encode())

    async def _watch(self, description: str, message: str, news: Update | None) -> tuple[AgentTurn, Ended]:
        """Run the program once."""
        if self._meter:
            await self._meter.begin_turn()
        if self.report_turn is not None:
            await self.report_turn(self.next_cause)
        self.next_cause = TurnCause(TurnReason.MESSAGE)  # unless the turn ends with an objection
        turn, stdin = await self._start(description, message, news)
        self.has_started = True
        try:
            ended = await turn.run(stdin)
            if self.notes:
                await self.notes.send_written()
            return turn, ended
        finally:
            self.conversation.note_session(turn.progress)
            self.unanswered += turn.progress.unanswered
            if servers := turn.progress.failed_servers:
                self.warn(f"these MCP servers failed in the sandbox: {servers}. {_SERVER_REMEDY}")
            if self._meter:
                await self._meter.book(turn.progress.session or self.conversation.session_id, turn.progress)

    async def _run_turn(self, description: str, message: str, news: Update | None) -> Ended:
        """Run the program until it ends by itself. If a message interrupts it, resume it with that."""
        program = self.program
        endings: tuple[str, ...] = ()
        while True:
            turn, ended = await self._watch(description, message, news)
            self.conversation.session_id = ended.progress.session or self.conversation.session_id
            self.summary = ended.progress.summary or self.summary
            self.output = ended.progress.output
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
                    endings += ended.progress.last_texts
                    message = ""
                    continue
            if not turn.pending:
                endings += ended.progress.endings
                progress = msgspec.structs.replace(ended.progress, answer=self.answer, endings=endings)
                return replace(ended, progress=progress)
            if ended.progress.has_ended:
                endings += ended.progress.last_texts
            self._interrupts += 1
            self._was_nudged = turn.was_nudged
            message = turn.pending

    def _prompt(self, description: str, message: str, *, can_resume: bool) -> tuple[str, str]:
        """Return the standing instructions and the message of a turn, and add them to the transcript."""
        if not can_resume:
            self.inbox.taken = 0
            if not self.program.preset.calls_model:
                self.inbox.skip_settled()
            if not message.startswith(description):
                report = messages.last_report_message(self.task.report)
                message = paragraphs(description, messages.CONTINUED, report, message)
        if not (can_resume and self.has_started):
            # A resumed conversation has the pictures, but its job may have got further files.
            attached = self.inbox.attach(self.task.attachments, shows_pictures=not can_resume)
            message = paragraphs(message, attached)
        # A script would take the words of another agent for its task. The command prints them.
        if self.notes and self.program.preset.calls_model:
            message = paragraphs(message, self.notes.take(is_new_conversation=not can_resume))
        message = paragraphs(message, self.refusals.take(), self.inbox.take(is_resumed=can_resume))
        instructions = paragraphs(self.instructions, self.rules)
        if can_resume and not self.has_started:
            new_rules = self.conversation.find_new_rules(instructions)
            message = paragraphs(message, messages.new_rules_message(new_rules))
        goal = self.task.goal
        is_command = _SLASH_COMMAND.match(goal) and description.startswith(goal)
        if can_resume:
            whole = message
        elif is_command:
            whole = paragraphs(description, instructions) + message.removeprefix(description)
        else:
            whole = paragraphs(self.instructions, description, self.rules) + message.removeprefix(description)
        self.record(EntryKind.PROMPT, whole)
        if self.program.preset.instructions is None:
            return instructions, whole
        if not is_command:
            return instructions, message
        # All text after a command would become its arguments, so it goes into the instructions.
        if can_resume:
            return paragraphs(instructions, description.removeprefix(goal).strip()), message
        return paragraphs(instructions, message.removeprefix(goal).strip()), goal

    async def _start(self, description: str, message: str, news: Update | None) -> tuple[AgentTurn, bytes]:
        """Start the program. Return its turn and its first input."""
        program = self.program
        resumed_session = self.conversation.session_id if program.preset.resume else ""
        instructions, message = self._prompt(description, message, can_resume=bool(resumed_session))
        self.calls.recent_requests.clear()
        self.sync.reset()
        start = start_of(
            program.preset,
            PresetValues(
                url=self.url,
                key=PLACEHOLDER_KEY,
                model=program.model.model,
                effort=self.task.choice.effort,
                session=resumed_session,
                message=message.replace("\0", ""),  # a check may print it, and no argument can hold it
            ),
            install_instructions(program.preset, instructions, self.sandbox, self.task.directory),
            self.inbox.take_pictures(),
        )
        start = restrict(program.preset, start, self.restrictions, self.sandbox)
        session = await start_agent(
            program, self.sandbox, start, self.variables, self.checkout.tree.shared, self.task.directory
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
            record=self._note_printed,
            check_loop=self._check_loop,
            is_awaited=self._is_awaited,
            take_asides=self._take_asides,
            enforce_budget=self._meter.enforce if self._meter else None,
            refresh_inbox=self._refresh_inbox,
        )
        return turn, start.stdin

    @property
    def _is_replaying(self) -> bool:
        """Recorded replies match only while the agent sees the same files and messages as before."""
        return self.is_repeated and not self.calls.has_new_reply

    async def _refresh_inbox(self) -> None:
        if not (self._is_replaying and self.url):
            await self.inbox.refresh()
            if self.notes:
                await self.notes.refresh()

    async def _is_awaited(self) -> bool:
        return self.sync.is_requested or await self.reporter.is_draft_requested()

    def _note_printed(self, kind: EntryKind, text: str) -> None:
        # The program writes its session in the background, so an edit is read only at the next event.
        paths = self.program.preset.events
        if paths and self._session_with_edit:
            self.record(
                EntryKind.EDIT, last_stored_edit(self.conversation.tail(self._session_with_edit), paths)
            )
        self._session_with_edit = text if kind is EntryKind.EDIT and paths and paths.stored_edit else ""
        if not self._session_with_edit:
            self.record(kind, text)
        if kind is EntryKind.TOOL:
            self.checkout.note_step(text, self.task.directory)

    async def _check_loop(self) -> str:
        """Return a notice if the agent is in a loop.

        Raises:
            AgentError: it has had that notice, and has gone on.
        """
        requests = list(self.calls.recent_requests)
        self.calls.recent_requests.clear()

        def check() -> str:
            if self.program.subscription:  # its requests don't pass the proxy
                requests.append(session_entries(self.conversation.tail()))
            uses = next(filter(None, map(tool_uses_in, reversed(requests))), None)
            if uses:
                return self._loops.check(uses, self.program.preset.title)
            return ""

        if requests or self.program.subscription:
            return await asyncio.to_thread(check)
        return ""

    async def _pending_messages(self, news: Update | None, progress: Progress) -> str:
        """Report the agent's activity, and return a message for it if there is one.

        Raises:
            AgentError: no further call to its model will be made.
        """
        if self.calls.failure is not None:
            raise self.calls.failure
        if self.calls.spent:
            note_success(START_STEP)
        self.conversation.note_session(progress)
        if self.notes:
            await self.notes.send_written()
        collected = await self.checkout.collect()
        self._loops.edits = {edit.path: edit.after for edit in collected.edits}
        await self.reporter.show(self._activity_of(progress, collected))
        # Before its first step, a program may not have stored the turn's message in its conversation.
        if progress.step or not self.program.preset.session:
            # No look sees the edits in a worktree or a clone, so there each model call counts as one.
            usage = self.usage if self.checkout.commits.has_copies else None
            await self.reporter.store_checkpoint((self._loops.edits, usage) if usage else self._loops.edits)
        elif not collected.edits and await self.reporter.is_draft_requested():
            await self.activities.confirm_draft(self.task.task_id)
        if self._is_replaying and not self.sync.is_requested:
            return ""
        # After its end a program may still work on a last message, but gets no further one. An update of its
        # files would go unnoticed.
        may_update = not (progress.has_ended or find_full_disk(self.folders))
        return await news(collected) if news and may_update else ""

    def _take_asides(self) -> str:
        """Return the messages that are no reason to interrupt a program, or to start another turn."""
        if not self.program.preset.listens:
            return ""
        notes = self.notes.take() if self.notes else ""
        return paragraphs(self.sync.take_offer(), self.refusals.take(), notes)

    def _activity_of(self, progress: Progress, collected: Collected) -> Activity:
        cost_usd = progress.cost_usd
        tokens = 0
        if spent := self.usage:
            cost_usd = spent.cost_usd
            tokens = spent.tokens_in + spent.tokens_out
        repeats = self._loops.loop.repeats if self._loops.loop else 0
        return Activity(
            step=progress.step,
            files=tuple(edit.path for edit in collected.edits[: messages.MAX_LISTED]),
            cost_usd=cost_usd,
            tokens=tokens,
            waiting=self.calls.waiting,
            repeats=repeats,
        )
