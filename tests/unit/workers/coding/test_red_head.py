"""An agent is quoted the check's failures only if no change has landed since that run."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.coding.rounds.checkout_updates import CheckoutUpdates


@pytest.mark.parametrize(("snapshot", "is_quoted"), [(1, True), (2, False)])
def test_a_failure_that_a_later_change_may_have_mended_is_not_quoted(snapshot, is_quoted):
    view = Mock(gate=GateState(red=1, red_output="KeyError"), base=Mock(check="make test"))
    state = Mock()
    state.run.checkout.snapshot = snapshot
    updates = CheckoutUpdates(Mock(workspaces=Mock(view=AsyncMock(return_value=view))), state)
    told = asyncio.run(updates.red_head_message())
    assert ("make test" in told, "KeyError" in told) == (True, is_quoted)
