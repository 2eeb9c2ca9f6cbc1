"""Which conflict markers, and which turns without edits, cost a coding agent another turn."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.judgement import leaves_conflict, objection_to
from codeconvoy.workers.coding.turns.turn import Ended
from tests.support.agents import contexts

GIT = b"<<<<<<< HEAD\na\n=======\nb\n>>>>>>> topic\n"
YOURS = GIT.replace(b"HEAD", b"yours")


@pytest.mark.parametrize(
    ("path", "before", "after", "is_intended", "is_conflict"),
    [
        ("a.txt", b"a\n", GIT, False, True),
        ("a.txt", b"a\n", b"b\n>>>>>>> others\n", False, True),
        ("a.txt", b"a\n", GIT, True, False),
        ("a.txt", GIT, GIT * 2, False, False),
        ("fixture.txt", None, GIT, False, False),
        ("a.md", b"a\n", b"```text\n%b```\n" % GIT, False, False),
        ("a.md", b"a\n", b"```\na\n```\n%b```\nb\n```\n" % GIT, False, True),
        ("a.md", b"a\n", b"```\n%b```\n" % YOURS, True, True),
        ("moved.txt", None, YOURS, False, True),
    ],
)
def test_a_conflict_is_told_from_an_example(path, before, after, is_intended, is_conflict):
    assert leaves_conflict(path, before, after, is_intended=is_intended) is is_conflict


@pytest.mark.parametrize(("stacked_on", "is_enough"), [((7,), True), ((), False)])
def test_a_justification_needs_no_edit_on_top_of_a_joint_change(stacked_on, is_enough):
    task = contexts.edit().task
    task = replace(task, terms=replace(task.terms, together="async"), work=EditWork(stacked_on=stacked_on))
    ended = Ended(Progress(has_ended=True, summary="## Justification\nThe goal removes that method."))
    collected = Mock(edits=(), left_out=(), unread=())
    assert (objection_to(task, task.work, ended, collected, ()) is None) == is_enough
