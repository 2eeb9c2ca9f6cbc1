"""Keeps the votes on earlier versions of a change: for reviewers, and so that a person's rejection holds."""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.state_parts.features import Discussion
from codeconvoy.schemas.job_facts import RoundAnswered
from codeconvoy.schemas.job_spec import RetriedTask
from codeconvoy.schemas.parts.votes import MAX_REVIEWERS, PERSON, Ballot
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import ReviewWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS

MAX_EARLIER_VOTES = 2 * (MAX_REVIEWERS + 1)


def with_votes(job: JobState, author: TaskState, ballots: Iterable[Ballot]) -> TaskState:
    """Return an author's task with the votes on the latest version of its change added.

    Old votes are dropped and long ones are shortened, but never a person's rejection.
    """
    if not job.switches.remembers_votes:
        return author
    cast = (
        ballot if ballot.is_arbiter else ballot.shortened(MAX_REASON_CHARS)
        for ballot in ballots
        if ballot.approved is not None
    )
    votes = (*author.discussion.votes, *cast)
    latest = votes[-MAX_EARLIER_VOTES:]
    veto = veto_in(job, votes)
    kept = latest if veto is None or veto in latest else (veto, *latest[1:])
    return replace(author, discussion=author.discussion.updated(votes=kept))


def without_votes(author: TaskState) -> TaskState:
    """Return an author's task without the votes on earlier versions, once its landed file is approved."""
    return replace(author, discussion=author.discussion.updated(votes=(), reply=""))


def after_round(author: TaskState, fact: RoundAnswered) -> TaskState:
    """Return an author's task after a round, with its agent's reply to the reviewers stored.

    If the round has landed the approved change, the earlier votes are cleared instead.
    """
    if fact.answer.kind is AnswerKind.LANDED and author.acceptance is not None:
        return replace(author, discussion=Discussion())
    if isinstance(fact.result, Worked) and author.discussion.votes:
        return replace(author, discussion=author.discussion.updated(reply=fact.result.reply))
    return author


def veto_in(job: JobState, votes: Sequence[Ballot]) -> Ballot | None:
    """Return the latest vote by which a person, as the arbiter, has rejected a change; None if there is none.

    After such a vote, no version of the change is accepted without a person's vote.
    """
    if job.spec is None or job.spec.accept.arbiter != PERSON:
        return None
    return next(
        (ballot for ballot in reversed(votes) if ballot.is_arbiter and ballot.approved is False), None
    )


def with_discussion(work: ReviewWork, authors: Sequence[TaskState]) -> ReviewWork:
    """Return a review with the earlier votes on these authors' work, and their replies."""
    criticised = [author for author in authors if author.discussion.votes]
    return replace(
        work,
        earlier_votes=tuple(vote for author in criticised for vote in author.discussion.votes),
        reply="\n\n".join(author.discussion.reply for author in criticised if author.discussion.reply),
    )


def with_veto(job: JobState, author: TaskState, retried: RetriedTask) -> RetriedTask:
    """Return `retried` with a person's rejection of the author's change, so that it holds in the next job."""
    if (veto := veto_in(job, author.discussion.votes)) is None:
        return retried
    return replace(retried, rejected_by=veto.voter, rejection=veto.shortened(MAX_REASON_CHARS).comments)
