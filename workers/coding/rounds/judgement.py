"""Judges a coding agent's edits. Its exit status is not enough: that is 0 even if every edit was denied.

Nothing here parses a file: only the project's check knows whether code is valid.
"""

from collections.abc import Sequence
from textwrap import shorten

from codeconvoy.schemas.parts.gate_records import CACHE_ADVICE
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS, first_names, group_paths
from codeconvoy.schemas.text.globs import compile_globs, matches
from codeconvoy.schemas.workspace.protection import protected_paths
from codeconvoy.workers.agents.prompt_parts import INTENDED
from codeconvoy.workers.agents.size_limits import too_many_bytes, too_many_files
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.coding.rounds.agent_check import CheckFailure
from codeconvoy.workers.coding.rounds.drafts import stored_name
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.merge.concurrent.undoings import Undoing
from codeconvoy.workers.merge.lines.markers import (
    has_conflict,
    new_marker,
    original_of,
    without_examples,
)

_NAMED_PLACES = 10
_MAX_NAMED_CHARS = 1_200
"""The maximum length of the paths in a reason. A job cuts long reasons, and a command follows the paths."""


def judge_edits(
    task: Task, work: EditWork, ended: Ended, checkout: Checkout, collected: Collected
) -> Objection | None:
    """Return why the edits in a checkout can't be proposed; None if they can. Reads files."""
    undecided = [edit.path for edit in collected.edits if edit.before is None and original_of(edit.path)]
    if undecided:
        return Objection(
            f"it left {messages.listed(undecided)}", messages.set_aside_message(undecided), is_conflict=True
        )
    agent_text = "\n".join((ended.progress.summary, ended.progress.answer, ended.progress.step))
    is_intended = any(line.lstrip("*_` ").startswith(INTENDED) for line in agent_text.splitlines())
    marked = [
        edit.path
        for edit in collected.edits
        if edit.content is not None
        and leaves_conflict(edit.path, checkout.content_of(edit.path), edit.content, is_intended=is_intended)
    ]
    ignored = () if collected.edits else checkout.find_dropped(collected, ())
    places = [stored_name(checkout, path) for path in ignored]
    return objection_to(task, work, ended, collected, marked, places)


def leaves_conflict(path: str, before: bytes | None, after: bytes, *, is_intended: bool) -> bool:
    """Return whether a file has conflict markers after an agent's edit that it did not have before.

    The markers of a merge with others' work always count. Other markers may be a fixture or an example, so
    they don't count in a new file, or if the agent has declared that they are intended.
    """
    if has_conflict(after) and not has_conflict(before or b""):
        return True
    if before is None or is_intended:
        return False
    return bool(new_marker(without_examples(path, after), (before,)))


def objection_to(
    task: Task,
    work: EditWork,
    ended: Ended,
    collected: Collected,
    marked: Sequence[str],
    ignored: Sequence[str] = (),
) -> Objection | None:
    """Return why an agent's edits can't be proposed; None if they can.

    `marked` files hold conflicts. `ignored` are the places of the ignored files that it has written.
    """
    progress = ended.progress
    paths = [edit.path for edit in collected.edits]
    if progress.denied and not (paths or progress.answer):
        named = messages.listed(progress.denied)
        return Objection(
            f"it was not allowed to use {named}", messages.denied_message(progress.denied), lacks_work=True
        )
    if protected := protected_edits(task, collected):
        return protected
    if outside := outside_of(task, work, paths):
        return Objection(
            f"it edits {messages.listed(outside)}", messages.outside_message(outside, task, work)
        )
    if excess := _excess(collected):
        reason = f"its edits are too large: {excess}"
        return Objection(reason, messages.too_large_message(excess), is_final=True)
    if marked:
        named = messages.listed(marked)
        is_conflict = all(
            has_conflict(edit.content or b"") for edit in collected.edits if edit.path in marked
        )
        return Objection(
            f"it left a conflict marker in {named}",
            messages.markers_message(named, is_conflict=is_conflict),
            is_conflict=is_conflict,
        )
    has_work = paths or progress.explains_no_change or _adds_only_words(task, ended)
    if collected.left_out:
        named = messages.listed(messages.with_reasons(collected.left_out))
        brief = _brief(named, len(collected.left_out))
        describe = messages.secret_message if collected.has_secret else messages.left_out_message
        message = describe(named)
        return Objection(f"these edits can't land: {brief}", message, is_final=True)
    if not has_work:
        summary = progress.summary.strip()[:MAX_QUOTE_CHARS]
        explanation = f"said: {summary}" if summary else "did not say why"
        places = first_names(group_paths(ignored, _NAMED_PLACES), _NAMED_PLACES)
        exception = f" except ignored files ({places})" if places else ""
        reason = f"it changed nothing{exception}, and {explanation}"
        return Objection(reason, messages.no_change_message(), lacks_work=True, is_idle=not places)
    return None


def _adds_only_words(task: Task, ended: Ended) -> bool:
    """Return whether a turn justifies the joint change below its checkout, or revises its pull request."""
    said = ended.progress.last_messages[-1]
    if task.is_on_joint_change and said.text(Section.JUSTIFICATION):
        return True
    texts = said.text(Section.PR_TITLE, Section.PR_DESCRIPTION)
    return bool(texts) and any(message.is_follow_up for message in task.messages)


def protected_edits(task: Task, collected: Collected) -> Objection | None:
    edited = ((edit.path, edit.after) for edit in collected.edits)
    paths = protected_paths(task.terms.protect, edited)
    if not paths:
        return None
    named = messages.listed(paths)
    reason = f"it changes protected files: {_brief(named, len(paths))}"
    return Objection(reason, messages.protected_message(named), is_final=True)


def unapplied_work(files: Sequence[LeftOut], command: str) -> Objection:
    named = messages.listed([f"{file.path} ({file.reason})" for file in files])
    reason = f"it left edits outside its checkout: {_brief(named, len(files))}"
    return Objection(reason, messages.side_work_message(named, command), is_final=True, is_given_once=True)


def undoes_others(undoings: Sequence[Undoing]) -> Objection:
    """Return the `Objection` for edits that would undo changes which others have landed.

    Its message for the agent is empty: the caller adds the notice that quotes those changes.
    """
    named = _brief(messages.listed([undoing.path for undoing in undoings]), len(undoings))
    reason = f"it would undo the work of others in {named}"
    paths = tuple(dict.fromkeys(undoing.path for undoing in undoings))
    return Objection(reason, "", undone_paths=paths)


def _brief(named: str, count: int) -> str:
    return shorten(named, _MAX_NAMED_CHARS, placeholder=f" … ({count} paths in all)")


def _excess(collected: Collected) -> str:
    """Return how the edits exceed the limits of a proposal; empty if they don't."""
    if collected.unread:
        sizes = {edit.path: len(edit.content) for edit in collected.edits if edit.content}
        return too_many_bytes(sizes, collected.unread)
    return too_many_files([edit.path for edit in collected.edits])


def failed_check(failure: CheckFailure) -> Objection:
    command, outcome, overdue, is_warm = failure
    if overdue:
        return Objection(overdue, messages.overdue_message(command, outcome.digest, overdue), is_fault=False)
    message = messages.check_message(command, outcome)
    if is_warm:
        message += f"\n\n{CACHE_ADVICE}"
    reason = f"the check fails with its edits: {outcome.cause}"
    tests = outcome.name_failed_tests()
    return Objection(reason, message, is_fault=not is_warm, check_cause=outcome.cause, failed_tests=tests)


def outside_of(task: Task, work: EditWork, paths: Sequence[str]) -> list[str]:
    """Return those of the paths that the task may not edit."""
    if work.tests is not None:
        paths = [path for path in paths if not matches(work.tests.writes, path)]
    if task.path:
        return [path for path in paths if path not in (task.path, *work.also)]
    if not work.writes:
        return []
    allowed = compile_globs(work.writes, "writes")
    return [path for path in paths if not any(spec.match_file(path) for spec in allowed)]
