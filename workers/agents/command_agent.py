"""An agent that is a program: a task as JSON on its stdin, the answer on its stdout.

The program gets one JSON object on stdin (`task_json`) and gives one on stdout (`ProgramAnswer`): that is
all that an adapter of a coding CLI has to know. It runs in this process's environment and
directory, since a coding CLI has its own configuration and keys; it needs no access to the
repository, everything that it may see is on stdin.
"""

import asyncio
import base64
import binascii
import contextlib
import os
import signal
from collections.abc import Sequence
from typing import override

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.agents.contract import (
    Agent,
    Answer,
    Context,
    EarlierWork,
    Edits,
    FileEdit,
    Plan,
    Vote,
)
from codeconvoy.workers.agents.model.agent import read_answer
from codeconvoy.workers.agents.model.edit_format import Mismatch
from codeconvoy.workers.agents.model.region_format import Filling, merged, merged_charset
from codeconvoy.workers.agents.validators import Validator, objections, standard, writable
from codeconvoy.workers.machine.relocation import WHOLE_TASK, suspect_worker
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.merge.lines.regions import PartialMerge
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.source_code.charset import UTF_8, Unwritable, charset_of
from codeconvoy.workers.source_code.text import rewritten

MAX_OUTPUT_BYTES = 16 * 1024 * 1024
MERGE_TRIES = 2
"""Runs allowed for one merge. The second one gets the reason why the first was refused."""
MAX_STDERR_BYTES = 2_000
"""The length of the end of stderr that an error message quotes."""
TRY_AGAIN = 75
"""Exit status EX_TEMPFAIL of sysexits.h: the same task may be tried again."""
PIPE_SECONDS = 0.5
"""The time to read a program's output after its exit. A daemon that it started may never close the pipes."""


class ProgramEdit(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One file of an answer: exactly one of content, content_base64 and delete."""

    path: str
    content: str | None = None
    """The whole new content, written in the encoding of the file; of a new one, UTF-8."""
    content_base64: str | None = None
    delete: bool = False


class FilledRegion(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The resolution of one region of a merge: its content, or the reason why there is none."""

    number: int
    content: str | None = None
    conflict: str = ""


class ProgramAnswer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The output of a program. The kind of its task decides which field is set."""

    edits: tuple[ProgramEdit, ...] | None = None
    """The files of an edit, a test or a merge. Empty: nothing needs to be changed."""
    text: str | None = None
    """A reply in a model's format: search/replace blocks (`edit_format`), or regions (`region_format`)."""
    regions: tuple[FilledRegion, ...] | None = None
    """The resolution of each region of a merge."""
    approved: bool | None = None
    """The vote of a review."""
    comments: tuple[str, ...] | str = ()
    """The reasons for the vote. A single string counts as a list of one."""
    tasks: tuple[TaskSpec, ...] | None = None
    """The tasks of a plan."""
    summary: str = ""
    error: str = ""
    """Why the task can't be done."""
    retryable: bool = False


class CommandAgent(Agent):
    """Does a role's work by running a program for each task."""

    def __init__(self, role: Role, argv: Sequence[str], *, validators: Sequence[Validator] = ()) -> None:
        """`argv` is run without a shell. `validators` apply in addition to the standard ones."""
        self._role = role
        self._argv = tuple(argv)
        self._validators = (*standard(role.options), *validators)

    @override
    async def work(self, context: Context) -> Answer:
        """Run the program. It is killed with all its processes when this ends, however it ends."""
        seconds = context.task.deadline_seconds
        try:
            async with asyncio.timeout(seconds):
                return await self._work(context)
        except TimeoutError as error:
            raise AgentError(f"{self._argv[0]}: no answer within the task's {seconds} s") from error

    async def _work(self, context: Context) -> Answer:
        flaws: tuple[str, ...] = ()
        for _ in range(MERGE_TRIES if context.merge is not None else 1):
            answer, flaws = await self._try(context, flaws)
            if answer is not None and not flaws:
                return answer
        raise AgentError(f"{self._argv[0]}: {' '.join(flaws)}")

    async def _try(
        self, context: Context, feedback: tuple[str, ...]
    ) -> tuple[Answer | None, tuple[str, ...]]:
        """Run the program once, and return its answer and the objections to it."""
        status, out, err = await run(self._argv, task_json(context, self._role, feedback))
        tail = err.decode(errors="replace").strip()
        if status != 0:
            reason = f"{self._argv[0]}: {describe_status(status)}" + (f": {tail}" if tail else "")
            if status in NOT_STARTED_STATUSES:
                suspect_worker(WHOLE_TASK, reason)
            raise AgentError(reason, retryable=status == TRY_AGAIN)
        answer, flaws = self._answer(context, out, tail)
        if answer is not None:
            return answer, objections(context, answer, self._validators)
        return None, tuple(flaw.text for flaw in flaws)

    def _answer(self, context: Context, out: bytes, tail: str) -> tuple[Answer | None, tuple[Mismatch, ...]]:
        try:
            output = decoding.from_json(out, type=ProgramAnswer)
        except msgspec.MsgspecError as error:
            note = f" (stderr: {tail})" if tail else ""
            raise AgentError(f"{self._argv[0]}: its output is not a valid answer: {error}{note}") from error
        if output.error:
            raise AgentError(f"{self._argv[0]}: {output.error}", retryable=output.retryable)
        if context.change is not None and output.approved and output.edits:
            raise AgentError(f"{self._argv[0]}: a reviewer that edits files can't approve")
        if output.text is not None:
            return read_answer(context, output.text)
        if output.regions is not None and context.merge is not None:
            return merged(context.task.path, context.merge.partial, _filling(output))
        if output.approved is not None:
            return Vote(output.approved, _comments(output)), ()
        if output.tasks is not None:
            return Plan(output.tasks), ()
        if output.edits is not None:
            base = writable(context)
            files = (FileEdit(edit.path, self._content(edit, base.get(edit.path))) for edit in output.edits)
            changed = (f for f in files if f.path not in base or f.content != base[f.path])
            return Edits(tuple(changed), output.summary), ()
        fields = "edits, text, regions, approved, tasks and error"
        raise AgentError(f"{self._argv[0]}: its output has none of {fields}")

    def _content(self, edit: ProgramEdit, base: bytes | None) -> bytes | None:
        content_fields = [edit.content is not None, edit.content_base64 is not None, edit.delete].count(True)
        if content_fields != 1:
            raise AgentError(
                f"{self._argv[0]}: the edit of {edit.path!r} needs one of content, content_base64, delete"
            )
        if edit.delete:
            return None
        if edit.content is not None:
            try:
                return rewritten(base, edit.content)
            except Unwritable as error:
                raise AgentError(f"{self._argv[0]}: {error}, the encoding of {edit.path}") from error
        try:
            return base64.b64decode(edit.content_base64 or "", validate=True)
        except binascii.Error as error:
            raise AgentError(f"{self._argv[0]}: content_base64 of {edit.path!r}: {error}") from error

    async def close(self) -> None:
        """Do nothing: the agent holds no resources."""


def _comments(output: ProgramAnswer) -> tuple[str, ...]:
    """Return the comments of a vote. An empty string is not a comment."""
    if isinstance(output.comments, str):
        if output.comments.strip():
            return (output.comments,)
        return ()
    return output.comments


def _filling(output: ProgramAnswer) -> Filling:
    """Return the regions that a program has resolved."""
    answers = output.regions or ()
    twice = sorted(
        {region.number for region in answers if [other.number for other in answers].count(region.number) > 1}
    )
    rows = {
        region.number: (region.content or "").replace("\r\n", "\n")
        for region in answers
        if not region.conflict
    }
    region_lines = {
        number: tuple(text.removesuffix("\n").split("\n")) if text else () for number, text in rows.items()
    }
    return Filling(
        lines=region_lines,
        conflicts={region.number: region.conflict for region in answers if region.conflict},
        summary=output.summary,
        flaws=tuple(f"Region {number} is answered twice." for number in twice),
    )


def task_json(context: Context, role: Role, feedback: Sequence[str] = ()) -> bytes:
    """Return the JSON object that a program reads on stdin.

    Its fields: `kind` (edit, review, test, merge, plan), `task` (task_id, job_id,
    workspace, role, path, round, goal, deadline_seconds, and `work` with what its kind needs),
    `prompt`, `may_write` (paths), `feedback` (why an earlier round or try was not accepted), and
    files: `file`, `base` (or null), `others`; for merge also `theirs` (the other side), `regions` and
    `intents`. `former` is what the task proposed in an earlier round (or null): `has_landed`, `summary`,
    `files` as they were proposed, and `moved`, what others have changed since, by path. A file is `path`,
    `executable`, `content` (its text; null: absent), and if it is not plain UTF-8 also `encoding` and
    `content_base64` (its bytes). `diff` is the whole change under `accept` (else null), and `weakened`
    lists the tests and parts of the check that it weakens.
    """
    task = context.task
    document = {
        "kind": context.kind,
        "task": {
            "task_id": task.task_id,
            "job_id": task.job_id,
            "workspace": task.workspace,
            "role": task.role,
            "path": task.path,
            "round": task.round,
            "goal": task.goal,
            "deadline_seconds": task.deadline_seconds,
            "work": task.work,
        },
        "prompt": role.prompt,
        "may_write": list(writable(context)),
        "feedback": feedback or task.feedback,
        "file": _file(context.file),
        "base": _file(context.base) if context.base else None,
        "others": [_file(file) for file in context.others],
        "theirs": _file(context.merge.theirs) if context.merge else None,
        "former": _former(context.former) if context.former else None,
        "regions": _regions(context.merge.partial) if context.merge else [],
        "intents": context.merge.intents if context.merge else [],
        "diff": context.change.diff if context.change else None,
        "weakened": context.change.weakened if context.change else (),
    }
    return msgspec.json.encode(document)


def _regions(partial: PartialMerge) -> list[dict[str, object]]:
    """Return the regions, each with the text before and after it, which stays."""
    charset = merged_charset(partial)
    texts = [charset.decode(text) for text in partial.texts]
    return [
        {
            "number": region.number,
            "base": charset.decode(region.base),
            "sides": [charset.decode(side) for side in region.sides],
            "before": texts[region.number - 1],
            "after": texts[region.number],
        }
        for region in partial.regions
    ]


def _former(former: EarlierWork) -> dict[str, object]:
    return {
        "has_landed": former.has_landed,
        "summary": former.summary,
        "files": [_file(file) for file in former.made.values()],
        "moved": former.moved,
    }


def _file(file: SeenFile) -> dict[str, object]:
    is_executable = file.entry is not None and file.entry.mode is Mode.EXECUTABLE
    description: dict[str, object] = {"path": file.path, "executable": is_executable}
    if file.content is None:
        return description | {"content": None}
    charset = charset_of(file.content)
    description["content"] = charset.decode(file.content)
    if charset != UTF_8:
        description["encoding"] = charset.name
        description["content_base64"] = base64.b64encode(file.content).decode()
    return description


class _Program(asyncio.SubprocessProtocol):
    """Collects the output of a running program.

    Its exit and the end of its output are two events: a process that it has left behind may keep a pipe open.
    """

    def __init__(self) -> None:
        self.out = bytearray()
        self.err = b""
        self.pid = 0
        self.exited: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """The program is gone."""
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """The program is gone and its pipes are closed."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.SubprocessTransport)
        self.pid = transport.get_pid()

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        """Collect output, and kill a program that writes too much."""
        if fd == 2:
            self.err = (self.err + data)[-MAX_STDERR_BYTES:]
        elif not self.flooded:
            self.out += data
            if self.flooded:
                self.kill()

    @property
    def flooded(self) -> bool:
        return len(self.out) > MAX_OUTPUT_BYTES

    def process_exited(self) -> None:
        """Kill the processes that remain in the program's group."""
        self.kill()
        if not self.exited.done():
            self.exited.set_result(None)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.ended.done():
            self.ended.set_result(None)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)


async def run(argv: Sequence[str], stdin: bytes) -> tuple[int, bytes, bytes]:
    """Run a program in a process group of its own, which is killed when this ends.

    Returns:
        Exit status (negative: killed by that signal), stdout, the end of stderr.

    Raises:
        AgentError: it can't be started, or it writes over `MAX_OUTPUT_BYTES`.
    """
    loop = asyncio.get_running_loop()
    try:
        transport, program = await loop.subprocess_exec(_Program, *argv, start_new_session=True)
    except (OSError, ValueError) as error:
        reason = f"{argv[0]}: it can't be started: {error}"
        suspect_worker(WHOLE_TASK, reason)
        raise AgentError(reason) from error
    try:
        feed = transport.get_pipe_transport(0)
        assert isinstance(feed, asyncio.WriteTransport)
        feed.write(stdin)
        feed.write_eof()
        await program.exited
        await asyncio.wait({program.ended}, timeout=PIPE_SECONDS)
    finally:
        program.kill()
        transport.close()
        await program.ended
    if program.flooded:
        raise AgentError(f"{argv[0]}: it wrote over {MAX_OUTPUT_BYTES} bytes")
    return transport.get_returncode() or 0, bytes(program.out), program.err
