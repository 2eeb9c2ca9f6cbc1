"""A result that contradicts the user's choice of goals is refused."""

from unittest.mock import Mock

import pytest

from codeconvoy.orchestrator.actions.applying.settled import check_settled
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import TaskSpec
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


@pytest.mark.parametrize(("listed", "verb"), [("open_drops", "has"), ("unsettled", "lacks")])
def test_the_refusal_names_the_goal_and_not_its_commit(listed, verb):
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="coder", goal="# Add tax"),), pipeline=EDITS_ONLY))
    world.imports()
    (task,) = world.waiting()
    ledger = Mock(open_drops=[], unsettled=[])
    setattr(ledger, listed, [Mock(task_id=task.task_id, summary="feat: tax")])
    with pytest.raises(BadInput, match=f"still {verb} “Add tax”"):
        check_settled(ledger, "job", [world.state])
