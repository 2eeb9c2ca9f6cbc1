"""The budget with which `convoy tickets` continues a group whose jobs are all deleted."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.orchestrator.client.tickets import fleet_log
from codeconvoy.schemas.group.erased import ErasedGroup
from codeconvoy.schemas.group_records import GroupHistory
from codeconvoy.schemas.job_spec import GroupSpec
from codeconvoy.schemas.ticket_records import TicketIssue
from codeconvoy.workers.runtime.bus.forgotten import GROUPS, ForgetMark
from tests.support.worlds.idle_fleet import TOPICS, append, idle_fleet
from tests.support.worlds.job_world import spec
from tests.support.worlds.offline_fleet import OfflineFleet


@pytest.mark.parametrize(
    ("owner", "asked", "usd"), [("ann", 30, 5), ("ann", 0, 5), ("ann", 40, 40), ("bob", 30, 30)]
)
def test_only_a_new_option_undoes_a_change_of_the_budget(tmp_path, monkeypatch, owner, asked, usd):
    monkeypatch.setattr(fleet_log, "submit", AsyncMock())
    monkeypatch.setattr(OfflineFleet, "jobs", lambda _: AsyncMock(**{"group.return_value": None}))
    fleet = idle_fleet(tmp_path, 0)
    fleet.redis.lock = Mock()
    history = GroupHistory(number=1, group=GroupSpec(name="backlog", usd=5, asked_usd=30))
    keys = [ErasedGroup("ann", "backlog", "job", history).key, "a foreign key"]
    append(fleet, ForgetMark(GROUPS, keys, {}, is_final=True).outgoing(TOPICS.dead_letters))
    group = GroupSpec(name="backlog", usd=asked, asked_usd=asked)
    plan = Mock(owner=owner, group=group, previews={"acme/shop": Mock(tasks=())})
    plan.job_of.return_value = spec(group=group)
    log = fleet_log.FleetTickets(fleet, plan, fleet.settings, print)
    asyncio.run(log.start(TicketIssue(name="acme/shop#1", event=1), Mock()))
    assert fleet_log.submit.await_args.args[1].group.usd == usd
