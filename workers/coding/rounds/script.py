"""Runs a job's script in a coding agent's checkout, before the agent's first turn.

A script that can't run would fail in every target of a group, so it fails its task and starts no agent.
"""

import asyncio
import math
import shlex
import signal
from typing import NamedTuple

from codeconvoy.schemas.errors import AgentError, Outage, Unavailable
from codeconvoy.schemas.proposals import ScriptRun
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS, MAX_REASON_CHARS, last_lines, without_colours
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.campaigns import shell
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.turns.activities import Activity
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.wording.messages import listed
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.failure_owner import FailureVerdict, judge_download
from codeconvoy.workers.machine.relocation import note_success, suspect_worker
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.sandbox.command_log import MAX_LOG_BYTES, CommandLog
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.tasks.run_while import run_while

SCRIPT_SHARE = 2
"""The time limit of a script is the task's time limit divided by this number."""
_REPEAT_SHARE = 4
"""A script is repeated only if it has failed within the task's time limit divided by this number."""
_STEP = "the script"
_HARMLESS_IN_PIPE = (0, 1, 128 + signal.SIGPIPE)
"""A search without a match exits with 1, and `head` cuts off the command before it."""
_XARGS = b'#!/bin/sh\nexec "$CONVOY_XARGS" -r "$@"\n'
"""Without input, GNU's xargs still runs its command. That fails, and `&&` would skip the script's rest."""
_MISSING_REMEDY = (
    "Correct the command, or install its program with `prepare`. If its file is not committed in the "
    'repository, pass the text: --script "$(cat FILE)"'
)
_FAILED_REMEDY = (
    "Correct the command, or add `|| true` if that status is harmless. Pass a file from outside the "
    'repository as text: --script "$(cat FILE)"'
)


class _Exit(NamedTuple):
    """How the script's shell has ended."""

    status: int
    output: str


async def run_script(command: str, run: AgentRun, commands: SnapshotCommands, redact: Redact) -> ScriptRun:
    """Run the script, and leave its edits in the checkout.

    Raises:
        AgentError: it can't run, takes too long, or fails without an edit.
        Relocated: another worker tries it first.
        Unavailable: a download may have failed, so the task begins again with a new checkout.
    """

    async def show_activity() -> bool:
        await run.reporter.show(Activity(step="running the script"))
        return True

    log = commands.log
    log.note(f"$ {command}")
    began = asyncio.get_running_loop().time()
    ended = await run_while(show_activity, _execute(command, run, log), math.inf)
    assert ended is not None, "the run is always wanted"
    status, printed = ended
    log.note(f"[{describe_status(status)}]")
    output = last_lines(redact(without_colours(printed)).strip(), MAX_REASON_CHARS)
    collected = await run.checkout.collect()
    paths = sorted(edit.path for edit in collected.edits)
    ending = f"({describe_status(status)}): {last_lines(output, MAX_QUOTE_CHARS) or 'no output'}"
    if status in NOT_STARTED_STATUSES:
        suspect_worker(_STEP, f"it can't run {ending}")
        raise script_error(f"can't run {ending}", _MISSING_REMEDY)
    # A fixer exits with 1 if it leaves problems, which a campaign's finder then hands out.
    leaves_problems = status == 1 and run.task.terms.quota is not None
    has_failed = status != 0 and not (paths and leaves_problems)
    await _check_downloads(command, run, commands, began, has_failed=has_failed)
    if status and not paths and not _has_found_no_match(command, status, output):
        suspect_worker(_STEP, f"it has failed {ending}")  # a missing module gives any status
        raise script_error(f"has failed without an edit {ending}", _FAILED_REMEDY)
    note_success(_STEP)
    return ScriptRun(
        command=command,
        exit_code=status,
        output=output,
        files=redact(listed(paths)),
        needs_agent=bool(status and paths) and not leaves_problems,
    )


async def _check_downloads(
    command: str, run: AgentRun, commands: SnapshotCommands, began: float, *, has_failed: bool
) -> None:
    """Record a script's connections. Raise an error if its failure may be that of a server."""
    contacts = run.web_contacts()
    if contacts is None or (outages := commands.preparations.outages) is None:
        return
    await outages.note_contacts(command, contacts, has_passed=not has_failed)
    if not has_failed:
        return
    has_time = asyncio.get_running_loop().time() - began < run.task.deadline_seconds / _REPEAT_SHARE
    await commands.check_index(run.checkout.tree)
    sign, may_repeat = outages.examine_script(run.task.task_id, command, contacts, began)
    verdict = judge_download(sign, may_repeat=may_repeat and has_time)
    if verdict is FailureVerdict.REPEAT:
        raise Unavailable(_STEP, "it has used the network and failed", "It is repeated once")
    if sign and verdict is FailureVerdict.WAIT:
        raise Outage("package index", f"the script {sign.description}", "It is retried")
    if sign and verdict is FailureVerdict.LASTING_OUTAGE:
        raise script_error(sign.description, "Run `convoy retry` once that server answers")


def script_error(fault: str, remedy: str) -> AgentError:
    return AgentError(f"no agent was started, because the script {fault}\nRemedy: {remedy}")


def _has_found_no_match(command: str, status: int, output: str) -> bool:
    """Return whether a failure is that of `grep -q x && …`, or of a lone `sed -i … $(grep -l x)`."""
    if output == "sed: no input files":
        return "&&" not in shell.without_quotes(command) and "\n" not in command.strip()
    return status == 1 and not output


def _status_of(exit_code: int, statuses: str) -> int:
    """Return a script's exit status, or that of a failure which a pipe or a later command has hidden."""
    if shell.has_missing_program(statuses):
        return exit_code if exit_code in NOT_STARTED_STATUSES else NOT_STARTED_STATUSES[-1]
    piped = (status for pipe in shell.read_statuses(statuses) for status in pipe[:-1])
    return exit_code or next((status for status in piped if status not in _HARMLESS_IN_PIPE), 0)


async def _execute(command: str, run: AgentRun, log: CommandLog) -> _Exit:
    sandbox = run.sandbox
    if command.startswith("#!"):
        command = shlex.quote(sandbox.add_to_library("script/main", f"{command}\n".encode(), 0o755))
    folder = sandbox.add_to_library("script/bin/xargs", _XARGS, 0o755).removesuffix("/xargs")
    setup = f'exec 2>&1; export CONVOY_XARGS="$(command -v xargs)"; PATH={shlex.quote(folder)}:$PATH'
    session = await sandbox.start(
        ("/bin/sh", "-c", f"{setup}\n{shell.recording_statuses(command)}"),
        run.web_variables,
        read_only=run.checkout.tree.shared,
        directory=run.task.directory,
    )
    seconds = run.task.deadline_seconds / SCRIPT_SHARE
    printed = CommandLog(echo=log.write, limit=100 * MAX_REASON_CHARS)
    try:
        async with asyncio.timeout(seconds):
            async for chunk in session.chunks():
                printed.write(chunk)
            exit_code = await session.wait()
    except TimeoutError as error:
        remedy = "Make it faster, or give `convoy run` or `convoy retry` a longer --max-round-time"
        raise script_error(f"has not ended within {seconds:.0f} s", remedy) from error
    finally:
        await session.kill()
    with Directory(sandbox.home) as home:
        statuses = home.read(shell.STATUSES, MAX_LOG_BYTES) or b""
    status = _status_of(exit_code, statuses.decode(errors="replace"))
    return _Exit(status, printed.content().decode(errors="replace"))
