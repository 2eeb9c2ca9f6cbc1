"""Formats the events of a file."""

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.common import when
from codeconvoy.orchestrator.views.titles import first_line
from codeconvoy.schemas.events import (
    ConflictDetected,
    ConflictResolved,
    ContextStale,
    Event,
    FileChanged,
    ResolutionFailed,
    ReviewSubmitted,
    TestExecuted,
)


def describe(event: Event) -> str:
    """Describe an event in one line, which begins with the change's number if the file has changed."""
    has_changed = isinstance(event.payload, FileChanged | ConflictResolved)
    by = f"{event.role or event.agent_id}/{event.task_id[:SHORT_ID]}"
    parts = [
        f"{event.change if has_changed else '':>6}",
        when(event.timestamp),
        f"{event.event_type:<17}",
        by + (f" round {event.round}" if event.round > 1 else ""),
        about(event),
    ]
    return "  ".join(part for part in parts if part).rstrip()


def about(event: Event) -> str:
    match event.payload:
        case ConflictDetected(strategy=strategy):
            return f"trying {strategy}"
        case ResolutionFailed(reason=reason):
            return first_line(reason)
        case ConflictResolved(strategy=strategy, rules=rules):
            named = f" ({', '.join(rules)})" if rules else ""
            return f"merged by {strategy}{named}: {event.summary}"
        case ReviewSubmitted(approved=approved, lens=lens, comments=comments):
            vote = "approved" if approved else "rejected"
            return f"{vote} change {event.snapshot} ({lens}) {'; '.join(comments)}".rstrip()
        case TestExecuted(outcome=outcome, detail=detail):
            return f"{outcome} on change {event.snapshot} {first_line(detail)}".rstrip()
        case ContextStale(reader=reader):
            return f"changed after the author of change {reader} had read it"
        case _:
            return first_line(event.summary)
