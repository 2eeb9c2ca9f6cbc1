"""Pending comments, and the place of a comment in a diff."""

import asyncio
from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.ui.board.diffs import DiffRow
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.review.actions import save_comment, send_comments
from codeconvoy.orchestrator.ui.board.review.pending import PendingComments
from codeconvoy.orchestrator.ui.board.review.placing import row_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.messages import ReviewComment

ROWS = (
    DiffRow("removed", "-  total()", 1, None),
    DiffRow("added", "+  log()", None, 1),
    DiffRow("added", "+  total()", None, 2),
)


@pytest.mark.parametrize(
    ("quote", "line", "row"),
    [
        ("+total()", 1, ROWS[2]),
        ("-total()", 1, ROWS[0]),
        ("+gone()", 1, ROWS[1]),
        ("+gone()", 3, None),
        ("-gone()", 1, None),
    ],
)
def test_a_comment_follows_its_line_or_stays_at_its_number(quote, line, row):
    assert row_of(ReviewComment(path="a.py", line=line, quote=quote), ROWS) == row


def test_a_comment_is_stored_once_for_its_reviewer_and_outlives_a_refusal(tmp_path):
    async def refuse(steer):
        raise BadInput("job", "it is ending", "Wait")

    fleet = SimpleNamespace(cache=tmp_path, redis_prefix="convoy")
    control = SimpleNamespace(steer=refuse)
    ann = SimpleNamespace(fleet=fleet, reviewer="ann", given={"job": "job"}, control=control)
    form = Form({"goal": ["goal"], "text": ["Why?"]})
    for _ in range(2):
        asyncio.run(save_comment(ann, form))
    with pytest.raises(BadInput, match="it is ending"):
        asyncio.run(send_comments(ann, form))
    assert [one.comment.text for one in PendingComments(ann).on(["goal"])] == ["Why?"]
    assert PendingComments(SimpleNamespace(fleet=fleet, reviewer="bob")).on(["goal"]) == []
