"""Judges whether a coding agent has done its task.

By its last event and its edits: an exit status of 0 is also that of an agent that was allowed nothing.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from textwrap import shorten

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS
from codeconvoy.schemas.globs import compile_globs
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.workers.agents.coding import messages
from codeconvoy.workers.agents.coding.presets import Preset
from codeconvoy.workers.agents.coding.printed_events import Progress
from codeconvoy.workers.agents.size_limits import too_many_bytes, too_many_files
from codeconvoy.workers.checkouts.checkout import TOO_LARGE, Collected

_MAX_NAMED_CHARS = 1_200
"""A job cuts long reasons, and the command that prints the patch comes after the paths."""


@dataclass(frozen=True, slots=True)
class Ended:
    """How the program has ended."""

    progress: Progress
    exit_code: int = 0
    errors: str = ""
    """The end of its stderr."""
    timed_out: bool = False


@dataclass(frozen=True, slots=True)
class Objection:
    """Why work is not done yet."""

    reason: str
    """For people."""
    message: str
    """For the agent, which gets another chance."""
    is_final: bool = False
    """If the agent does not mend it in this round, no further round is paid for."""


def failure_of(preset: Preset, ended: Ended) -> AgentError | None:
    """Why the program could not work at all; None if it has come to its own end."""
    progress, title = ended.progress, preset.title
    said = (progress.failure or ended.errors.strip()[-MAX_QUOTE_CHARS:] or progress.step).strip()
    if progress.failure:
        return AgentError(f"{title}: {progress.failure[:MAX_QUOTE_CHARS]}", retryable=True)
    if ended.timed_out:
        return AgentError(f"{title} was not done in time", retryable=True)
    has_ended = progress.has_ended if preset.events is not None else ended.exit_code == 0
    if not has_ended:
        return AgentError(
            f"{title} ended with exit status {ended.exit_code}: {said or 'no reason'}", retryable=True
        )
    return None


def objection_to(
    task: Task, ended: Ended, made: Collected, flaws: Mapping[str, Sequence[str]]
) -> Objection | None:
    """What keeps the agent's edits from being proposed; None if nothing does.

    Args:
        task: what was to be done.
        ended: how the agent's program has ended.
        made: its edits.
        flaws: what is wrong with the files that it has edited and was not before, by path.
    """
    progress, paths = ended.progress, [edit.path for edit in made.edits]
    if progress.denied and not (paths or progress.answer):
        named = messages.listed(progress.denied)
        return Objection(f"it was not allowed to use {named}", messages.denied_message(progress.denied))
    if outside := outside_of(task, paths):
        return Objection(f"it edits {messages.listed(outside)}", messages.outside_message(outside, task))
    if excess := _excess(made):
        reason = f"its edits are too large: {excess}"
        return Objection(reason, messages.too_large_message(excess), is_final=True)
    if flaws:
        found = [f"{path}: {'; '.join(those)}" for path, those in flaws.items()]
        return Objection(messages.listed(found), messages.flaws_message(found))
    has_work = paths or progress.answer or messages.NOTHING_TO_DO in progress.summary.upper()
    if made.left_out:
        named = messages.listed(messages.with_reasons(made.left_out))
        brief = _brief(named, len(made.left_out))
        return Objection(
            f"what it made can't be taken: {brief}", messages.left_out_message(named), is_final=True
        )
    if not has_work:
        said = progress.summary.strip()[:MAX_QUOTE_CHARS]
        reason = (
            f"it changed nothing, and said: {said}" if said else "it changed nothing, and did not say why"
        )
        return Objection(reason, messages.no_change_message())
    return None


def unapplied_work(files: Sequence[LeftOut]) -> Objection:
    """Edits that are only in a stash or on another branch."""
    named = messages.listed([f"{file.path} ({file.reason})" for file in files])
    reason = f"it left edits outside its working tree: {_brief(named, len(files))}"
    return Objection(reason, messages.side_work_message(named), is_final=True)


def outdated_branch(paths: Sequence[str], commit: str) -> Objection:
    """Files that lack the changes of others, which `commit` has."""
    named = messages.listed(paths)
    reason = f"it ended on an outdated branch, which would undo changes of {_brief(named, len(paths))}"
    return Objection(reason, messages.undone_message(named, commit), is_final=True)


def _brief(named: str, count: int) -> str:
    return shorten(named, _MAX_NAMED_CHARS, placeholder=f" … ({count} paths in all)")


def _excess(made: Collected) -> str:
    """Describe how the edits are over a limit; empty if they are not."""
    if unread := [path for path, why in made.left_out.items() if why == TOO_LARGE]:
        return too_many_bytes({edit.path: len(edit.content) for edit in made.edits if edit.content}, unread)
    return too_many_files([edit.path for edit in made.edits])


def failed_check(command: str, output: str) -> Objection:
    """A check that fails because of the agent's edits."""
    last = output.strip().rpartition("\n")[2][:MAX_QUOTE_CHARS]
    return Objection(f"the check fails with its edits: {last}", messages.check_message(command, output))


def outside_of(task: Task, paths: Sequence[str]) -> list[str]:
    """Those of the paths that the task may not write."""
    work = task.work
    if not isinstance(work, EditWork):
        return list(paths)
    if task.path:
        return [path for path in paths if path not in (task.path, *work.also)]
    if not work.writes:
        return []
    allowed = compile_globs(work.writes, "writes")
    return [path for path in paths if not any(one.match_file(path) for one in allowed)]
