"""Does one task with a coding agent: from a checkout, through its turns, to edits that can be proposed.

An agent's edits are judged after each turn. If something keeps them from landing that it can mend, its
session goes on with that. Whatever it has made is stored before its checkout goes, however it has ended.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import msgspec

from codeconvoy.schemas.errors import AgentError, Refused, TooLarge, Unavailable
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS
from codeconvoy.schemas.job.step import strategies_for
from codeconvoy.schemas.job_spec import OnMove
from codeconvoy.schemas.proposals import AgentSession, Carried, Edit, Judged, LeftOut, Proposed, StoredResult
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.agents.coding import messages
from codeconvoy.workers.agents.coding.commit_message import commit_message, title_of
from codeconvoy.workers.agents.coding.judgement import (
    Ended,
    Objection,
    failed_check,
    failure_of,
    objection_to,
    outdated_branch,
    unapplied_work,
)
from codeconvoy.workers.agents.coding.presets import PresetValues, start_of
from codeconvoy.workers.agents.coding.printed_events import Progress
from codeconvoy.workers.agents.coding.program import AgentProgram
from codeconvoy.workers.agents.coding.progress import Activity, Begun, RedisActivities
from codeconvoy.workers.agents.coding.turn import MAX_INTERRUPTS, AgentTurn
from codeconvoy.workers.agents.coding.user_setup import UserSetup
from codeconvoy.workers.agents.size_limits import patch_hint
from codeconvoy.workers.checkouts.checkout import Checkout, Collected
from codeconvoy.workers.checkouts.own_commits import own_commit_messages
from codeconvoy.workers.checkouts.prepared import Prepared
from codeconvoy.workers.checkouts.side_work import find_side_work, find_undone
from codeconvoy.workers.checkouts.update import FileChange, has_conflict
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from codeconvoy.workers.projection.protocol import Change, Workspaces
from codeconvoy.workers.projection.task_records import task_ids
from codeconvoy.workers.redact import BY_SHAPE, Redact
from codeconvoy.workers.resolution.validate import unreadable
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.tasks.coding_agent_check import AgentCheck
from codeconvoy.workers.tasks.coding_agent_drafts import MAX_DRAFT_BYTES, left_out_patches
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.redact_results import clean_text, redact_payload
from codeconvoy.workers.tasks.run_while import retry_while_unavailable

MAX_TURNS = 3
"""After so many that come to nothing good the task's round ends."""
MAX_SESSION_BYTES = 32_000_000
"""A longer conversation is not kept: its agent begins a new one."""
MAX_PURPOSES = 3
"""Changes of one file that are explained to an agent, the latest ones."""
READ_SECONDS = (0.5, 10.0)
"""First and longest pause before the workspace is read again."""
KEY = "convoy"
"""What the agent shows in place of a key."""


@dataclass(frozen=True, slots=True)
class Tools:
    """What the work on any task of a role needs."""

    program: AgentProgram
    instructions: str
    """The role's prompt."""
    workspaces: Workspaces
    writer: ProposalWriter
    activities: RedisActivities
    agent_id: str
    redact: Redact = BY_SHAPE
    user: UserSetup = field(default_factory=UserSetup)


@dataclass(slots=True)
class AgentWork:
    """The work of one agent on one task."""

    tools: Tools
    task: Task
    begun: Begun
    sandbox: Sandbox
    checkout: Checkout
    check: AgentCheck
    calls: AgentCalls
    url: str
    """Where the agent reaches its model; empty: it uses a login, past the worker."""
    variables: Mapping[str, str]
    """Of its environment, besides those of its preset."""
    prepared: Prepared | None
    """What the job's command has installed."""
    conflicts: Mapping[str, str] = field(default_factory=dict)
    """Files that conflict with others' changes when it begins, with the reason."""
    session_id: str = ""
    summary: str = ""
    interrupts: int = 0
    """Of its program, to tell it something."""
    was_asked: bool = False
    """Whether it goes on, because nothing came from it."""
    reported_usd: float = 0.0
    """What its session has cost by its program's own account."""
    has_begun: bool = False
    """Whether its program has been started."""
    proposed: Proposed | None = None
    """What came of it, if it has succeeded."""
    known: Mapping[str, bytes] = field(default_factory=dict)
    """What the agent knows of files that others have changed."""
    answer: str = ""
    """The last message that the agent has marked as an answer."""
    objection: str = ""
    """The message about the last fault that was found in its edits."""
    earlier_message: str = ""
    """The commit message of the draft that it continues."""
    keeps_failure: bool = True
    """Whether its edits replace the stored draft even if it fails."""

    async def run(self, former: StoredResult | None) -> Proposed:
        """Do the task, or what is left to be done after an earlier round.

        Raises:
            AgentError: the agent could not do it.
        """
        message = await self._resume(former) if former is not None else self._start()
        began_on = self.checkout.snapshot
        for _ in range(MAX_TURNS):
            ended = await self._turns(message)
            if failure := failure_of(self.tools.program.preset, ended):
                raise failure
            conflicts = await self.checkout.mark_conflicts()
            made = await self.checkout.collect()
            flaws = await asyncio.to_thread(self._flaws, made, conflicts)
            objection = (
                await asyncio.to_thread(self._missing_work, made)
                or objection_to(self.task, ended, made, flaws)
                or await self._failed_check(made)
            )
            self.objection = objection.message if objection else ""
            if objection is None:
                # The agent's work is done: if this failed, it would be done again, and paid again.
                self.proposed = await retry_while_unavailable(
                    partial(self._proposed, made),
                    READ_SECONDS,
                    f"proposing the work of task {self.task.task_id}",
                )
                return self.proposed
            message = "\n\n".join((objection.message, *await self._purposes(conflicts, began_on)))
        assert objection is not None, "a turn without one ends the loop"
        hint = f". {patch_hint(self.task.task_id)}" if objection.is_final else ""
        reason = f"{self.tools.program.preset.title}: {objection.reason}{hint}"
        raise AgentError(reason, retryable=not objection.is_final)

    async def should_start_over(self) -> bool:
        """Whether a program without conversations has left the conflict markers that it was given."""
        if self.tools.program.preset.resume or self.calls.failure is not None or not self.conflicts:
            return False
        return any(has_conflict(edit.content or b"") for edit in (await self.checkout.collect()).edits)

    async def _purposes(self, paths: Collection[str], since: int) -> Sequence[str]:
        """Explain why others have changed these files. Not every agent can be notified while it runs."""
        if not paths:
            return ()
        read = partial(self.tools.workspaces.changes, self.task.workspace, since, self.checkout.snapshot)
        changes = await retry_while_unavailable(read, READ_SECONDS, "reading the workspace's changes")
        purposes = changed_since(dict.fromkeys(paths, since), changes)
        return [messages.moved_message(purposes)] if purposes else ()

    def _start(self) -> str:
        return "\n\n".join(filter(None, (self._first(), messages.start_over_message(self.task))))

    def _first(self) -> str:
        return messages.first_message(self.task, self.tools.instructions)

    def _flaws(self, made: Collected, conflicts: Mapping[str, str]) -> Mapping[str, Sequence[str]]:
        """What is wrong with the edited files, and was not before."""
        found: dict[str, Sequence[str]]
        found = {path: (messages.old_version(reason),) for path, reason in conflicts.items()}
        for edit in made.edits:
            if edit.content is None:
                continue
            before = self.checkout.content_of(edit.path)
            if flaws := unreadable(edit.path, edit.content, () if before is None else (before,)):
                found[edit.path] = (*found.get(edit.path, ()), *flaws)
        return found

    def _missing_work(self, made: Collected) -> Objection | None:
        """Object if the files lack work because of the agent's stashes or branches."""
        if undone := find_undone(self.checkout, made.edits):
            return outdated_branch(undone, self.checkout.commits[-1])
        aside = find_side_work(self.checkout, made.edits)
        return unapplied_work(aside) if aside else None

    async def _failed_check(self, made: Collected) -> Objection | None:
        """The check's failure, if it is the agent's."""
        output = await self.check.failure(self.checkout.tree, made.edits)
        return failed_check(self.check.command, output) if output else None

    # Turns ------------------------------------------------------------------------------------------

    async def _turns(self, message: str) -> Ended:
        """Let the program run until it has ended by itself, with all that it had to be told meanwhile."""
        program = self.tools.program
        while True:
            turn, stdin = await self._begin(message)
            self.has_begun = True
            try:
                ended = await turn.run(stdin)
            finally:
                # The draft of a stopped turn needs its conversation. Before any step, that may lack the goal.
                if turn.progress.step:
                    self.session_id = turn.progress.session or self.session_id
            self.session_id = ended.progress.session or self.session_id
            self.summary = ended.progress.summary or self.summary
            self.answer = ended.progress.answer.strip() or self.answer
            self.reported_usd = ended.progress.cost_usd or self.reported_usd
            if self.calls.failure is not None:
                raise self.calls.failure
            if turn.is_stuck:
                reason = f"nothing came from it for {program.stuck_seconds:.0f} s"
                raise AgentError(f"{program.preset.title} is stuck: {reason}", retryable=True)
            if not turn.pending:
                return replace(ended, progress=msgspec.structs.replace(ended.progress, answer=self.answer))
            self.interrupts += 1
            self.was_asked = turn.was_asked
            message = turn.pending

    async def _begin(self, message: str) -> tuple[AgentTurn, bytes]:
        """Start the program. Gives what it is told first, too."""
        program = self.tools.program
        can_resume = bool(self.session_id and program.preset.resume)
        if not can_resume and message != self._start():
            message = f"{self._first()}\n\n{messages.CONTINUED}\n\n{message}"
        start = start_of(
            program.preset,
            PresetValues(
                url=self.url,
                key=KEY,
                model=program.model.model,
                session=self.session_id if can_resume else "",
                message=message.replace("\0", ""),  # a check may print it, and no argument can hold it
            ),
        )
        with Directory(self.sandbox.home) as home:
            for path, content in start.files.items():
                home.write(path, content.encode())
        session = await self.sandbox.start(
            (program.path, *start.argv[1:]),
            {**self.variables, **start.environment},
            read_only=(*program.read_only, *self.checkout.tree.shared),
            directory=self.task.directory,
        )
        turn = AgentTurn(
            preset=program.preset,
            session=session,
            news=self._news,
            is_waiting=lambda: self.calls.in_flight > 0,
            stuck_seconds=program.stuck_seconds,
            may_interrupt=self.interrupts < MAX_INTERRUPTS,
            was_asked=self.was_asked,
        )
        return turn, start.stdin

    # The workspace moves on -------------------------------------------------------------------------

    async def _news(self, progress: Progress) -> str:
        """Do what is due while the agent works. Gives what it has to be told.

        Raises:
            AgentError: no further call to its model will be made.
        """
        if self.calls.failure is not None:
            raise self.calls.failure
        made = await self.checkout.collect()
        spent = self.calls.spent
        activity = Activity(
            step=progress.step,
            files=tuple(edit.path for edit in made.edits[: messages.MAX_LISTED]),
            cost_usd=spent.cost_usd if spent else progress.cost_usd,
            tokens=spent.tokens_in + spent.tokens_out if spent else 0,
            waiting=self.calls.waiting,
        )
        await self.tools.activities.write(self.task.task_id, activity)
        # Recorded replies fit as long as the agent finds the files that it had found before.
        is_repeating = self.begun.is_again and not self.calls.has_new_reply
        if is_repeating or self.task.on_move is OnMove.IGNORE:
            return ""
        try:
            return await self._move(made)
        except Unavailable:  # the next look finds the same changes
            return ""

    async def _move(self, made: Collected) -> str:
        """Bring the checkout up to date. Gives what the agent has to know of that."""
        workspace, snapshot = self.task.workspace, self.checkout.snapshot
        changes = await self.tools.workspaces.changes(workspace, snapshot)
        if not changes:
            return ""
        # A move would turn the old files of an outdated branch into the agent's own edits.
        if await asyncio.to_thread(find_undone, self.checkout, made.edits):
            return ""
        moved = await self.checkout.move_to(changes[-1].number)
        known = dict.fromkeys((*made.reads, *(edit.path for edit in made.edits)), snapshot)
        purposes = changed_since(known, [change for change in changes if change.number <= moved.snapshot])
        return messages.moved_message(purposes) if purposes else ""

    # An earlier round -------------------------------------------------------------------------------

    async def _resume(self, former: StoredResult) -> str:
        """Go on with the conversation of an earlier round. Gives what the agent has to do now."""
        draft, session = former.proposal.payload, former.session
        if session is not None:
            with Directory(self.sandbox.home) as home:
                home.write(session.path, session.content)
            self.session_id = session.session_id
        changed = await self._recall(draft) if isinstance(draft, Proposed) else {}
        is_own = former.proposal.task_id == self.task.task_id
        # A stored conversation of the same round holds the feedback already.
        knows_feedback = is_own and former.proposal.round == self.task.round and session is not None
        if messages.last_feedback(self.task) and not knows_feedback:
            message = messages.again_message(self.task, self.conflicts, changed)
        else:
            message = messages.interrupted_message(self.conflicts, changed)
        self.objection = former.objection
        return "\n\n".join(filter(None, (message, former.objection, messages.lost_message(former.left_out))))

    async def _recall(self, draft: Proposed) -> Mapping[str, str]:
        """Note which files the agent knows from earlier rounds: its conversation and its edits rely on them.
        Gives those that others have changed since, with what that was for."""
        known = dict.fromkeys((*draft.reads, *(edit.path for edit in draft.edits)), draft.snapshot)
        known |= {read.path: read.snapshot for read in draft.earlier}
        since, until = min(known.values(), default=draft.snapshot), self.checkout.snapshot
        changes = await self.tools.workspaces.changes(self.task.workspace, since, until)
        made = {(edit.path, edit.result) for edit in draft.edits}
        own = task_ids(self.task)
        if not any(change.task_id in own for change in changes):
            self.earlier_message = draft.message
        if draft.edits and isinstance(draft.result, Worked):
            self.answer = draft.result.summary
        for change in changes:
            if change.task_id in own:  # it has not seen what its edits were merged with
                same = [path for path, _, after in change.files if (path, after) in made]
                known |= {path: max(change.number, known[path]) for path in same}
        self.checkout.recall_reads(known)
        return changed_since(known, [one for one in changes if one.task_id not in own])

    # What comes of it -------------------------------------------------------------------------------

    async def _proposed(self, made: Collected) -> Proposed:
        """The edits as a proposal."""
        self.known = await asyncio.to_thread(self.checkout.known_files)
        own = await asyncio.to_thread(own_commit_messages, self.checkout.path)
        message = commit_message(self.task.goal, own, self.earlier_message)
        reads = [Judged(path=path, snapshot=read_in) for path, read_in in made.reads.items()]
        return Proposed(
            snapshot=made.snapshot,
            edits=tuple([await self._edit(change) for change in made.edits]),
            reads=tuple(read.path for read in reads if read.snapshot == made.snapshot),
            earlier=tuple(read for read in reads if read.snapshot != made.snapshot),
            terms=self.task.terms,
            result=Worked(summary=self.answer or ("" if made.edits else self.summary)),
            agent_id=self.tools.agent_id,
            role=self.task.role,
            summary=title_of(message),
            message=message,
            usage=self.calls.spent or self._reported(),
        )

    def _reported(self) -> Usage | None:
        """What an agent with a login has cost, by its program's own account."""
        if not self.reported_usd:
            return None
        model = self.tools.program.model
        return Usage(
            provider=model.provider,
            model=model.model,
            tokens_in=0,
            tokens_cached=0,
            tokens_out=0,
            cost_usd=self.reported_usd,
            prompt_sha256="",
        )

    async def _edit(self, change: FileChange) -> Edit:
        before, after = change.before, change.after
        edit = Edit(
            path=change.path,
            base=before,
            result=after,
            content=change.content if before is None or after is None or before.blob != after.blob else None,
            strategies=strategies_for(self.task.overrides, change.path),
        )
        versions = await self.tools.workspaces.versions(self.task.workspace, change.path)
        found = next((one for one in reversed(versions) if one.entry == before), None)
        return edit if found is None else msgspec.structs.replace(edit, found_at=found.offset)

    async def keep(self) -> None:
        """Store what the agent has made, however it has ended, with its conversation if there is room."""
        proposed, left_out = self.proposed, tuple[LeftOut, ...]()
        if proposed is None:
            if not (self.has_begun and self.keeps_failure):
                return  # the earlier draft stays
            made = await self.checkout.collect(MAX_DRAFT_BYTES)
            room = MAX_DRAFT_BYTES - sum(len(edit.content or b"") for edit in made.edits)
            left_out = await asyncio.to_thread(tuple, left_out_patches(self.checkout, made.left_out, room))
            room -= sum(len(file.patch) for file in left_out)
            for file in await asyncio.to_thread(find_side_work, self.checkout, made.edits):
                room -= len(file.patch)
                left_out += (file if room >= 0 else msgspec.structs.replace(file, patch=b""),)
            proposed = await self._proposed(made)
        writer, redact = self.tools.writer, self.tools.redact
        draft = StoredResult(
            proposal=writer.record(self.task, redact_payload(proposed, redact)),
            is_draft=True,
            session=await asyncio.to_thread(self._session),
            objection=clean_text(self.objection, redact),
            left_out=left_out,
        )
        try:
            await writer.store_draft(draft)
        except (TooLarge, Refused):
            if draft.session is None:
                raise
            await writer.store_draft(msgspec.structs.replace(draft, session=None))

    def _session(self) -> AgentSession | None:
        """The agent's conversation, as its program keeps it."""
        pattern = self.tools.program.preset.session
        if not self.session_id or not pattern:
            return None
        found = sorted(self.sandbox.home.glob(pattern.replace("{session}", self.session_id)))
        path = str(found[-1].relative_to(self.sandbox.home)) if found else ""
        with Directory(self.sandbox.home) as home:
            content = home.read(path, MAX_SESSION_BYTES + 1) if path else None
        if content is None or len(content) + sum(map(len, self.known.values())) > MAX_SESSION_BYTES:
            return None
        known = tuple(Carried(path=name, content=text) for name, text in self.known.items())
        return AgentSession(session_id=self.session_id, path=path, content=content, known=known)


def changed_since(known: Mapping[str, int], changes: Sequence[Change]) -> Mapping[str, str]:
    """The files that have changed since the snapshots in which they are known, with what that was for."""
    purposes: dict[str, list[str]] = {}
    for change in changes:
        purpose = " ".join((change.message or change.summary or change.role).split())[:MAX_QUOTE_CHARS]
        for path, _, _ in change.files:
            if change.number > known.get(path, change.number):
                purposes.setdefault(path, []).append(purpose)
    return {path: "; ".join(found[-MAX_PURPOSES:]) for path, found in purposes.items()}
