"""What screens and a fleet on demand make of a pull request with `--merge`."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.client.tickets.backlog import TicketBacklog
from codeconvoy.orchestrator.hosting.local.job_fleet import UNSEEN_APPROVALS, report_merging
from codeconvoy.orchestrator.hosting.local.upkeep_needs import UpkeepNeeds
from codeconvoy.orchestrator.views.pull_requests.pull_status import status_of
from codeconvoy.schemas.group.record import GroupMember, JobGroup, MemberPull
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec, PullRequestSpec
from codeconvoy.schemas.parts.gate_records import MAX_CHECK_SECONDS
from codeconvoy.schemas.parts.pull_records import RetestOutcome, ReviewState
from codeconvoy.schemas.parts.queue_records import PullAcceptance
from codeconvoy.schemas.parts.ticket_records import TicketIssue
from codeconvoy.schemas.pull_request.merge_waits import STALL_MS
from tests.support.worlds.job_world import spec
from tests.support.worlds.pull_world import TESTS, PullWorld

MERGING = replace(TESTS, merge=True)
TICKET = GroupMember(
    job_id="0",
    target="/shop#1",
    group=GroupSpec(name="backlog"),
    status=JobStatus.SUCCEEDED,
    pull=MemberPull("url"),
    issue=TicketIssue(name="shop#1", event=1),
)


def opened(*, is_approved, ci=MERGING, tests="succeeded"):
    pull = PullWorld().open(ci)
    pull.local_check = RetestOutcome.PENDING
    pull.ci(tests=tests)
    if is_approved:
        pull.review = ReviewState.APPROVED
        pull.approvals = (PullAcceptance(key="review", by="ann", head=pull.head),)
    pull.world.wait(180)
    return pull


@pytest.mark.parametrize(
    ("is_approved", "expected"),
    [(False, (0, "reviewer", "reviewers", "on_approval")), (True, (1, "fleet", "fleet", "queued"))],
)
def test_an_approval_makes_the_fleet_act_next(is_approved, expected):
    pull = opened(is_approved=is_approved)
    status = status_of(pull.record)
    backlog = TicketBacklog(JobGroup([TICKET]), {"url": pull.record})
    [ticket] = backlog.records.values()
    assert (status.place, status.turn, ticket.step.next_actor, ticket.merging) == expected
    assert status.is_queued is backlog.is_busy(pull.world.now) is is_approved
    assert ("place 1" in ticket.pull_phrase) is is_approved
    assert ticket.is_pull_approved is is_approved


@pytest.mark.parametrize("tests", ["running", "succeeded"])
@pytest.mark.parametrize(
    ("ci", "is_approved", "stays"), [(MERGING, True, True), (MERGING, False, False), (TESTS, True, False)]
)
def test_a_fleet_on_demand_stays_for_an_accepted_one(ci, is_approved, stays, tests):
    pull = opened(is_approved=is_approved, ci=ci, tests=tests)
    fleet = Mock()
    fleet.jobs().open_pull_requests = AsyncMock(return_value={pull.name: pull.record})
    fleet.redis.get = AsyncMock(return_value=pull.world.now)
    needs = UpkeepNeeds(0)
    asyncio.run(needs.refresh(fleet))
    assert needs.keeps_fleet(pull.world.now) is stays
    has_local_check_begun = tests == "succeeded"
    assert needs.keeps_fleet(pull.world.now + STALL_MS) is (stays and has_local_check_begun)
    assert not needs.keeps_fleet(pull.world.now + STALL_MS + MAX_CHECK_SECONDS * 1000)


@pytest.mark.parametrize("is_own_fleet", [False, True])
@pytest.mark.parametrize("ci", [None, TESTS, MERGING])
def test_the_submitter_learns_that_a_fleet_has_to_run(ci, is_own_fleet):
    notes = []
    report_merging(spec(pull_request=PullRequestSpec(ci=ci)), notes.append, is_own_fleet=is_own_fleet)
    assert bool(notes) is (ci is MERGING)
    assert (UNSEEN_APPROVALS in notes) is (ci is MERGING and is_own_fleet)


def test_a_label_makes_people_act_next_again():
    pull = opened(is_approved=True)
    pull.labels = ("hold",)
    pull.world.wait(60)
    backlog = TicketBacklog(JobGroup([TICKET]), {"url": pull.record})
    [ticket] = backlog.records.values()
    assert (status_of(pull.record).turn, ticket.merging) == ("user", "held")
    assert "the label 'hold' holds it" in ticket.pull_phrase
    assert not backlog.is_busy(pull.world.now)


def test_an_accepted_one_that_waits_for_something_else_asks_for_no_approval():
    pull = opened(is_approved=True)
    pull.is_draft = True
    pull.world.wait(60)
    [ticket] = TicketBacklog(JobGroup([TICKET]), {"url": pull.record}).records.values()
    assert ticket.merging == "accepted"
