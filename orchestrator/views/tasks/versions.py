"""Numbers the versions of a task's edits, and assigns votes and check runs to them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise, zip_longest

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.decisions import judged_author
from codeconvoy.orchestrator.views.tasks.timeline import PhaseSpan
from codeconvoy.orchestrator.views.tasks.waiting import Phase
from codeconvoy.schemas.job.reviews.voting import ballots_of
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.parts.votes import Ballot
from codeconvoy.schemas.proposals import StoredResult


@dataclass(frozen=True, slots=True)
class VersionVotes:
    version: int
    """The version's number, from 1; 0 if the job's timeline is not read yet."""
    ballots: Sequence[Ballot]

    @property
    def result(self) -> str:
        cast = [ballot for ballot in self.ballots if ballot.approved is not None]
        votes = {ballot.approved for ballot in [ballot for ballot in cast if ballot.is_arbiter] or cast}
        if len(votes) != 1:
            if votes:
                return "split vote"
            return "no vote"
        if True in votes:
            return "approved"
        return "rejected"


@dataclass(frozen=True, slots=True)
class LoggedRun:
    """One run of the check, or other commands of a round, such as `prepare` and hooks."""

    output: str
    by_gate: bool = False
    name: str = ""
    """The name of the command, if the check has several."""
    files: str = ""
    """What was checked, such as `snapshot 2 with edits of a.py`; empty for other commands."""
    result: str = ""
    revision: int = 0
    """Counts from 1 the edits that an agent has handed in during one round; 0 if it has done so only once."""


def version_in(spans: Sequence[PhaseSpan], round_: int) -> int:
    """Return which version of its edits a task had made by round `round_`, counted from 1.

    Only rounds in which the agent worked count. A round that only releases reviewed edits does not.
    """
    return len({span.round for span in _editing(spans) if span.round <= round_})


def version_seen(view: JobView, helper: TaskState) -> int:
    """Return which version of an author's edits the task `helper` reviews or tests.

    Versions count from 1. Return 0 if the job's timeline does not show that yet.
    """
    asked = next((span.start for span in view.task(helper).history.spans), 0)
    editing = _editing(view.task(judged_author(view.job, helper)).spans)
    return len({span.round for span in editing if span.end is not None and span.end <= asked})


def votes_by_version(view: JobView, state: TaskState) -> list[VersionVotes]:
    """Return the votes on a task's edits, grouped by the version of the edits, the latest first.

    If `state` is a review or a test, these are the votes on the edits that it judges.
    """
    job = view.job
    author = judged_author(view.job, state)
    voters: dict[int, list[TaskState]] = {}
    for voter in job.tasks.values():
        # The votes of `pipeline.review` are about a file, and name no author.
        is_about_file = bool(state.unit) and voter.unit == state.unit and not voter.author
        if voter.task.review is not None and (voter.author == author.task.task_id or is_about_file):
            voters.setdefault(version_seen(view, voter), []).append(voter)
    votes = (VersionVotes(version, ballots_of(voters[version])) for version in sorted(voters, reverse=True))
    return [version_votes for version_votes in votes if version_votes.ballots]


def runs_in(own: StoredResult | None, of_gate: StoredResult | None) -> list[LoggedRun]:
    """Split the stored output of a round into its runs of commands, the latest first.

    `own` is the output from the agent's worker, and `of_gate` that from the gate. If the agent has handed in
    several revisions of its edits, the gate's runs are numbered as the last revision.
    """
    turns = sorted({run.turn for run in own.runs if run.turn}) if own else []
    revisions = {turn: number for number, turn in enumerate(turns, 1) if len(turns) > 1}
    runs = []
    for stored, by_gate in ((own, False), (of_gate, True)):
        if stored is None:
            continue
        bounds = pairwise((0, *(run.start for run in stored.runs), len(stored.output)))
        texts = [stored.output[start:end].rstrip() for start, end in bounds]
        for text, (run, following) in zip(texts, pairwise((None, *stored.runs, None)), strict=True):
            is_introduction = by_gate and following is not None and following.files
            if run is not None and run.files:
                revision = len(revisions) if by_gate else revisions.get(run.turn, 0)
                output = text.partition("\n")[2]
                runs.append(LoggedRun(output, by_gate, run.name, run.files, run.result, revision))
            elif text and not is_introduction:
                runs.append(LoggedRun(text, by_gate))
    return runs[::-1]


def _editing(spans: Sequence[PhaseSpan]) -> Iterator[PhaseSpan]:
    for span, following in zip_longest(spans, spans[1:]):
        if span.phase is Phase.WORKING and (following is None or following.phase is not Phase.PERSON):
            yield span
