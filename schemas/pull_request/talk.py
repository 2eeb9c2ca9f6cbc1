"""Decides which comments the fleet posts on a pull request, once it has nothing else to do for it.

1. A `/convoy` command that has had no other effect gets an answer. A bot gets none, and an untrusted user
   only one.
2. When a ticket's pull request is ready, the user who has labelled its issue is asked for the review.
3. When an accepted pull request needs a person, those who have accepted it are mentioned.
4. If the user who has labelled the issue writes a comment without `/convoy`, they are warned once, before an
   approval, that the agent has not read it.
5. A ticket's pull request gets a notice if its work was stopped elsewhere, for example on its issue.
"""

import zlib
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.acceptance import is_approved
from codeconvoy.schemas.pull_request.life import advise_fix
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import InviteReviewer, PostNotice, PullStep
from codeconvoy.schemas.text.advice import FORGE
from codeconvoy.schemas.text.comment_commands import (
    COMMAND_HELP,
    LATE_STOP,
    OUTSIDER_ADVICE,
    PASS_ON_ADVICE,
    Verb,
    select_outsiders,
)


class PullCommand(NamedTuple):
    """A command on a pull request that has no reply yet."""

    key: str
    verb: Verb
    doubt: str = ""
    """The reason why its author is not trusted."""
    is_bot: bool = False

    @property
    def stops(self) -> bool:
        return self.verb is Verb.STOP and not self.doubt

    @property
    def answer_key(self) -> str:
        """The key of the fleet's answer to the command.

        It differs from `key`, so that a later fix still passes this comment and its thread to an agent.
        """
        return f"answer-{self.key}"


def next_message(
    situation: PullSituation, step: PullStep, commands: Sequence[PullCommand], unread_authors: Collection[str]
) -> PostNotice | InviteReviewer | None:
    due: Sequence[PostNotice | InviteReviewer] = ()
    if step.stage is PullStage.MERGED:
        text = f"Nothing was stopped: {LATE_STOP}."
        due = [PostNotice(command.answer_key, text) for command in commands if command.stops]
    elif not step.stage.has_ended:
        due = (
            *_list_answers(situation, step, commands),
            *list_calls(situation, step, commands),
            *_report_unread(situation, unread_authors),
        )
    return next((message for message in due if not situation.is_posted(message.key)), None)


def list_calls(
    situation: PullSituation, step: PullStep, commands: Sequence[PullCommand]
) -> Iterator[PostNotice | InviteReviewer]:
    """Yield the comments and the requests for a review that notify people who must act on a pull request."""
    record = situation.record
    seen = situation.seen
    yield from _report_stop(situation, commands)
    is_ready = step.stage in (PullStage.REVIEW, PullStage.MERGE) and not seen.is_draft
    has_reviewer = record.link.settings.reviewers or is_approved(situation.memory, seen)
    if is_ready and record.labelled_by and not has_reviewer:
        action = "approve it to have it merged" if situation.merges else "merge it if it is right"
        text = f"This pull request is ready. Please review it, and {action}."
        yield InviteReviewer("invitation", record.labelled_by, text)
    if step.stage is not PullStage.PERSON:
        return
    accepters = tuple(dict.fromkeys(one.by for one in situation.memory.last_accepted))
    attempt = situation.memory.merge_attempt
    if attempt and situation.lasting_refusal:
        text = f"This pull request is accepted, but {step.explain(FORGE)}."
        # Each cause is reported once, and again to a person who has asked for another try.
        name = zlib.crc32(attempt.refusal.encode()) if attempt.is_reply else attempt.kind
        cause = f"{name}-{seen.head[:12]}-{situation.memory.asked_at}"
        yield PostNotice(f"refused-{cause if attempt.refusal else attempt.first_at}", text, accepters)
    elif situation.merges and accepters:
        text = f"This pull request needs your help before the fleet can merge it: {step.explain(FORGE)}."
        yield PostNotice(f"person-{seen.head[:12]}", text, accepters)


def _report_stop(situation: PullSituation, commands: Sequence[PullCommand]) -> Iterator[PostNotice]:
    record = situation.record
    if record.running or situation.wish or any(command.stops for command in commands):
        return
    if record.labelled_by and record.is_stopped:
        yield PostNotice(f"stopped-{record.jobs[-1].job_id}", _describe_stop(record))


def _describe_stop(record: PullRecord) -> str:
    advice = _advise_resumption(record)
    return f"The work has stopped: the fleet neither changes nor merges this pull request. {advice}"


def _report_unread(situation: PullSituation, authors: Collection[str]) -> Iterator[PostNotice]:
    record = situation.record
    if record.running or is_approved(situation.memory, situation.seen):  # no review is read during a job
        return
    if record.labelled_by and record.labelled_by in authors:
        advice = PASS_ON_ADVICE if record.upkeep else _advise_resumption(record)
        yield PostNotice("unread", f"The agent has not read your comment. {advice}", (record.labelled_by,))


def _list_answers(
    situation: PullSituation, step: PullStep, commands: Sequence[PullCommand]
) -> Iterator[PostNotice]:
    of_people = [command for command in commands if not command.is_bot]
    for command in of_people:
        if not command.doubt and (text := _answer(situation, step, command)):
            yield PostNotice(command.answer_key, text)
    for key, doubt in select_outsiders(command.doubt for command in of_people if command.doubt).items():
        yield PostNotice(f"outsider-{key}", f"A command was not followed: {doubt}. {OUTSIDER_ADVICE}")


def _answer(situation: PullSituation, step: PullStep, command: PullCommand) -> str:
    """Return the answer to a trusted command; empty if an agent or the merge queue gives one."""
    record = situation.record
    if command.verb is Verb.HELP:
        return COMMAND_HELP
    if command.verb is Verb.STOP:
        return _describe_stop(record)
    if record.running or command.key in record.attempts:  # it waits for a job, or has had one
        return ""
    if command.verb is Verb.MERGE:
        if command.key in situation.seen.acceptance_keys:
            return ""
        return f"Only a person with write access can accept a pull request. {OUTSIDER_ADVICE}"
    if record.upkeep is None:
        advice = _advise_resumption(record)
        return f"No agent has started, since the fleet does not look after this pull request. {advice}"
    if command.verb is Verb.TELL:
        return f"No agent has started: {step.explain(FORGE)}." if step.stopped else ""
    if step.stage is PullStage.PERSON:
        return f"That command does not help here: {step.explain(FORGE)}."
    return f"No work has failed or waits for your consent. {COMMAND_HELP}"


def _advise_resumption(record: PullRecord) -> str:
    if record.labelled_by:
        return "To continue, comment `/convoy retry` on its issue, while that is open and has its label."
    return f"To continue, {FORGE.write(advise_fix(record, '--watch'))}."
