"""Which of an agent's messages is shown as its reason for weakened tests."""

from types import SimpleNamespace

import pytest

from codeconvoy.schemas.findings import CheckFinding, FindingKind
from codeconvoy.schemas.proposals import Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.agents.coding.printed_events import Progress
from codeconvoy.workers.tasks.agents.coding.weakening_notes import WeakeningNotes

FINDINGS = (CheckFinding(kind=FindingKind.DELETED, name="test_fax"),)


@pytest.mark.parametrize(
    ("weakened", "is_asked", "messages", "reason"),
    [
        ((), False, ["REASON: no more faxes", "Fixed the typo"], "no more faxes"),
        ((), False, ["Done", "Fixed the typo"], "Fixed the typo"),
        (FINDINGS, False, ["Resolved the conflict"], "earlier"),
        (FINDINGS, False, ["REASON: a better one"], "a better one"),
        (FINDINGS, True, ["The task needs it"], "The task needs it"),
    ],
)
def test_a_reason_outlasts_messages_on_other_subjects(weakened, is_asked, messages, reason):
    task, program = SimpleNamespace(terms=Terms(was_questioned=is_asked)), SimpleNamespace(events=())
    notes = WeakeningNotes(SimpleNamespace(task=task, program=SimpleNamespace(preset=program)))
    notes.continue_draft(Proposed(snapshot=0, result=Worked(), weakened=weakened, reason="earlier"))
    for message in messages:
        notes.end_turn(Progress(summary=message))
    assert notes.reason == reason
