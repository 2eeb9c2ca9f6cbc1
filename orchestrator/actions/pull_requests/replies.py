"""Writes the texts that the fleet posts on a pull request after agents have worked on its feedback.

Each review thread gets one reply, and all other feedback shares one comment. This module does no IO.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from codeconvoy.orchestrator.actions.continuing.comments import answers_of
from codeconvoy.orchestrator.actions.pull_requests.fixes import PullRequestWork
from codeconvoy.orchestrator.actions.tickets.failures import hide_machine
from codeconvoy.schemas.job.state import Stage
from codeconvoy.schemas.job_spec import SentFeedback
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.agents.comment_answers import BatchAnswers
from codeconvoy.workers.forge.markdown import block, inline, marker, prose
from codeconvoy.workers.forge.protocol import CommentKind
from codeconvoy.workers.runtime.projection.task_records import task_ids

_ANSWER_CHARS = 4_000
_ALL_ANSWERS_CHARS = 30_000
"""The room for answers in one comment. GitHub takes 65,536 characters."""
_LINE_CHARS = 200
_NAMED = 10
_RETRY = "To continue, comment `/convoy retry`, followed by any advice."
_REVIEW = "Please review the pull request, or ask for more with `/convoy TEXT`."
_NO_ANSWERS = BatchAnswers({}, "")


@dataclass(frozen=True, slots=True)
class FixOutcome:
    """What one agent has pushed and answered in response to the feedback on a pull request."""

    facts: str
    """Markdown that tells what was pushed, or why nothing was."""
    answers: BatchAnswers = _NO_ANSWERS
    signature: str = ""
    """Replaces the facts below an answer. Empty after a failure, which the answer may contradict."""


class FixReply(NamedTuple):
    """A reply to post on a pull request, and the keys of the comments and CI failures that it answers."""

    keys: tuple[str, ...]
    text: str
    """Empty if the feedback needs no comment."""


def outcome_of(work: PullRequestWork, job_id: str, task_id: str) -> FixOutcome:
    """Return what the agent of `task_id` has pushed and answered in `job_id`, a job that fixes feedback."""
    # A retry repeats only the tasks that had not finished.
    by_id = {job.job_id: job for job in work.jobs}
    job = by_id[job_id]
    while not (states := [state for state in job.tasks.values() if task_id in task_ids(state.task)]):
        if job.spec is None or job.spec.retry.job not in by_id:
            return FixOutcome(_failure("No agent could work on this", job.reason))
        job = by_id[job.spec.retry.job]
    state = states[0]
    role = inline(state.task.role, _LINE_CHARS)
    unit = job.units[state.unit]
    answers = answers_of(state)
    if question := state.open_question:
        asked = prose(f"{question.preamble}\n\n{question.text}", _ANSWER_CHARS)
        return FixOutcome(f"{role} needs your answer. Please reply here.\n\n{asked}", answers)
    if unit.stage is not Stage.DONE:
        return FixOutcome(_failure(f"{role} could not finish this", state.reason or unit.reason), answers)
    own = [change for change in work.changes if change.task_id == state.task.task_id]
    if not own:
        return FixOutcome(f"{role} has changed nothing in the code.", answers, f"{role}, without a commit")
    if own[-1].number > (work.view.published.change if work.view.published else 0):
        return FixOutcome(_failure(f"{role} has made a change that is not pushed", job.reason), answers)
    titles = first_names([inline(change.summary, _LINE_CHARS) for change in own], _NAMED)
    commit = work.link.commit
    facts = f"{role} has made a change, which is pushed with {commit}: {titles}"
    return FixOutcome(facts, answers, f"{role}, as of {commit}")


def reply_for(
    key: str,
    sent: Sequence[SentFeedback],
    outcomes: Mapping[str, FixOutcome],
    in_threads: Collection[str],
    *,
    is_ticket: bool = False,
) -> FixReply:
    """Return the reply to post on a pull request for the comment or CI failure `key`, after its fix.

    A comment in a review thread gets a reply of its own. All other feedback of the fix shares one reply.

    Args:
        key: the feedback that lacks a reply.
        sent: all feedback of its fix.
        outcomes: the outcome for each of their task ids.
        in_threads: the keys of the comments that take a reply in their thread.
        is_ticket: its readers may know no manual, so the reply to the last comment names their next step.
    """
    left_out = tuple(item.key for item in sent if _is_left_out(item, outcomes[item.task_id]))
    if key in left_out:
        return FixReply(left_out, "")
    sent = [item for item in sent if item.key not in left_out]
    # An answer without a number is posted once: in the conversation, if the fix writes there anyway.
    ordered = sorted(sent, key=lambda item: item.key in in_threads)
    if key in in_threads:
        covered = [item for item in sent if item.key == key]
    else:
        covered = [item for item in sent if item.key not in in_threads]
    subjects: dict[tuple[str, int], list[SentFeedback]] = {}
    for item in covered:
        has_answer = item.number in outcomes[item.task_id].answers.by_number
        subjects.setdefault((item.task_id, item.number if has_answer else 0), []).append(item)
    limit = min(_ANSWER_CHARS, _ALL_ANSWERS_CHARS // len(subjects))
    parts = []
    for items in subjects.values():
        if key not in in_threads:
            parts.append(f"**On the {first_names([_title(item) for item in items], _NAMED)}**")
        parts += _paragraphs(items[0], ordered, outcomes[items[0].task_id], limit)
    comments = [item for item in sent if item.number]
    has_succeeded = all(outcome.signature for outcome in outcomes.values())
    if is_ticket and has_succeeded and comments and comments[-1] in covered:
        parts.append(_REVIEW)
    keys = tuple(item.key for item in covered)
    return FixReply(keys, "\n\n".join((*filter(None, parts), marker("reply", *keys))))


def _is_left_out(item: SentFeedback, outcome: FixOutcome) -> bool:
    """Return whether this is a review's summary, and its agent has succeeded and answered only the others."""
    by_number, general = outcome.answers
    if general or not by_number or not outcome.signature:
        return False
    return item.key.startswith(f"{CommentKind.REVIEW}-") and item.number not in by_number


def _paragraphs(
    item: SentFeedback, ordered: Sequence[SentFeedback], outcome: FixOutcome, limit: int
) -> tuple[str, str]:
    by_number, general = outcome.answers
    if item.number in by_number:
        answer = prose(by_number[item.number], limit)
        if outcome.signature:
            return answer, f"<sub>{outcome.signature}</sub>"
        return outcome.facts, answer
    first = next(one for one in ordered if one.task_id == item.task_id and one.number not in by_number)
    if general and item != first:
        return outcome.facts, f"See also its reply to the {_title(first)}."
    return outcome.facts, prose(general, limit)


def _title(item: SentFeedback) -> str:
    return inline(item.title or "feedback", _LINE_CHARS)


def _failure(sentence: str, reason: str) -> str:
    return f"{sentence}:\n\n{block(hide_machine(reason), _ANSWER_CHARS)}\n\n{_RETRY}"
