"""Keeps the facts about a job's pull request. They come after the job's end, and change nothing else."""

from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.job_facts import PullFact, PullLinked, PullReported, UpkeepAsked, UpkeepEnded


def with_fact(notes: PullNotes, fact: PullFact, timestamp: int) -> PullNotes:
    match fact:
        case PullLinked():
            return notes.updated(link=fact.link, linked_at=timestamp, is_over=False)
        case UpkeepAsked() if fact.upkeep not in notes.upkeeps:
            return notes.updated(upkeeps=(*notes.upkeeps, fact.upkeep), is_over=False)
        case UpkeepEnded():
            ended = tuple(dict.fromkeys((*notes.ended_upkeeps, *fact.upkeeps)))
            return notes.updated(ended_upkeeps=ended, is_over=False)
        case PullReported() if notes.report is None or fact.report.number > notes.report.number:
            return notes.updated(report=fact.report, is_over=fact.report.stage.has_ended)
    return notes
