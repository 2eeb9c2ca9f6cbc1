"""The job that takes the approval of a group's pilot."""

import asyncio
from unittest.mock import AsyncMock, Mock

from msgspec.structs import replace

from codeconvoy.orchestrator.client import groups
from codeconvoy.schemas.group.record import GroupMember, JobGroup
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec


def test_the_approval_does_not_go_to_a_follow_up_that_is_about_to_begin(monkeypatch):
    held = GroupMember(job_id="held", target="b", group=GroupSpec(name="modern", pilot=1), is_waiting=True)
    rule = replace(held, job_id="rule", target="a")
    pilot = replace(rule, job_id="pilot", is_waiting=False, has_changes=True, status=JobStatus.SUCCEEDED)
    steering = groups.GroupSteering(Mock(), "ann", "modern")
    monkeypatch.setattr(steering, "read", AsyncMock(return_value=JobGroup([pilot, held, rule])))
    monkeypatch.setattr(groups, "approve_pilot", AsyncMock())
    asyncio.run(steering.approve())
    groups.approve_pilot.assert_awaited_once_with(steering.fleet, "held")
