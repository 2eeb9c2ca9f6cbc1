"""The advice of `convoy pr` for a pull request that it does not find."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.orchestrator.actions.pull_requests.fixes import find_workspace
from codeconvoy.schemas.errors import BadInput


@pytest.mark.parametrize(("wanted", "advice"), [(None, "`convoy run --pr`"), ("f24be538", "number or URL")])
def test_a_new_job_is_advised_only_if_no_pull_request_was_named(wanted, advice):
    fleet = Mock()
    fleet.workspaces().names = AsyncMock(return_value=[])
    fleet.jobs().find = AsyncMock(return_value=[])
    fleet.jobs().summaries = AsyncMock(return_value={})
    with pytest.raises(BadInput) as raised:
        asyncio.run(find_workspace(fleet, wanted))
    assert advice in raised.value.remedy
