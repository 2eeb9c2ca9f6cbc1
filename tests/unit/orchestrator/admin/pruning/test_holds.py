"""The reasons to keep a job, a goal or a group, and the subjects that stay with a job."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.admin.pruning import holds
from codeconvoy.orchestrator.admin.pruning.plan import PruneHold
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.schemas.budget import Amounts, Ledger
from codeconvoy.schemas.group.record import GroupMember, JobGroup, ticket_digest
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus, restored
from codeconvoy.schemas.job.state_parts.features import Membership, PullNotes
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec, Retry, TaskSpec
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.parts.pull_records import PullReport
from codeconvoy.schemas.parts.ticket_records import TicketIssue
from codeconvoy.schemas.results import Imported, PullRequestLink
from codeconvoy.schemas.tasks import EditWork, ImportWork
from tests.support.worlds.job_world import JobWorld, spec

GROUP = GroupSpec(name="types")
OPEN = JobState(job_id="job", spec=spec(), imported=Imported(commit="c0ffee", files=()))
ENDED = replace(OPEN, status=JobStatus.SUCCEEDED)
TASK, IMPORT = JobWorld(spec()).one(ImportWork)
CHOOSING = replace(IMPORT, chooses_workspace=True)
PAID = {"ledger": Ledger(spent=Amounts(nano_usd=1))}
ISSUE = {"ticket": "7", "issue": TicketIssue(name="#7", event=1)}


def with_task(job, work, status=TaskStatus.DISPATCHED):
    task = replace(TASK, task_id="task", workspace="earlier", work=work)
    return restored(job, [TaskState(task=task, unit="unit", status=status)], [])


@pytest.mark.parametrize(
    ("job", "hold"),
    [
        (OPEN, PruneHold.OPEN_JOB),
        (ENDED, None),
        (JobState(job_id="never submitted"), None),
        (replace(ENDED, pull=PullNotes(link=PullRequestLink(number=1))), PruneHold.OPEN_PULL_REQUEST),
    ],
)
def test_open_work_holds_its_job(job, hold):
    assert holds.hold_of_job(job) is hold


@pytest.mark.parametrize(("report", "finished"), [(None, 5), (PullReport(at=3), 5), (PullReport(at=9), 9)])
def test_a_job_ages_from_the_last_news_of_its_pull_request(report, finished):
    assert holds.finished_at(replace(ENDED, updated_at=5, pull=PullNotes(report=report))) == finished


@pytest.mark.parametrize(
    ("state", "age", "workspace", "awaits_apply", "expected"),
    [
        (GoalStatus.STOPPED, holds.DRAFT_MS, "empty", False, [PruneHold.STOPPED_GOAL]),
        (GoalStatus.STOPPED, holds.DRAFT_MS + 1, "empty", False, []),
        (GoalStatus.STOPPED, holds.DRAFT_MS + 1, "gone", False, []),
        (GoalStatus.STOPPED, holds.DRAFT_MS + 1, "changed", False, [PruneHold.STOPPED_GOAL]),
        (GoalStatus.APPLIED, holds.DRAFT_MS + 1, "changed", False, []),
        (GoalStatus.DROPPED, 0, "changed", True, [PruneHold.PENDING_RESULT]),
        (GoalStatus.READY, 0, "remote", True, [PruneHold.UNREACHABLE_REMOTE]),
    ],
)
def test_a_goal_stays_while_it_has_a_draft_or_pending_changes(state, age, workspace, awaits_apply, expected):
    goal = SimpleNamespace(
        status=state,
        jobs=[ENDED, replace(ENDED, updated_at=5)],
        workspace=workspace,
        awaits_apply=awaits_apply,
    )
    ledgers = {"empty": SimpleNamespace(pending=[]), "changed": SimpleNamespace(pending=["a change"])}
    pending = holds.pending_goals(SimpleNamespace(history=[goal], workspaces=ledgers), 5 + age)
    assert [holds.hold_of_goal(goal, {"remote"}) for goal in pending] == expected


@pytest.mark.parametrize(
    ("fields", "hold"),
    [
        (PAID, None),
        ({"group": replace(GROUP, usd=5)}, None),
        (PAID | {"group": replace(GROUP, usd=5)}, None),
        ({"status": JobStatus.RUNNING}, PruneHold.UNFINISHED_GROUP),
        ({"status": JobStatus.FAILED}, PruneHold.UNFINISHED_GROUP),
        (ISSUE, PruneHold.UNFINISHED_GROUP),
        (ISSUE | {"shown_state": "clean"}, None),
    ],
)
def test_a_group_stays_while_it_is_unfinished(fields, hold):
    member = GroupMember(job_id="job", target="/a", group=GROUP, status=JobStatus.SUCCEEDED)
    assert holds.hold_of_group(JobGroup([replace(member, **fields)]), {}) is hold


@pytest.mark.parametrize(
    ("fields", "gives_up", "needed"),
    [
        ({}, False, ["last"]),
        ({"has_changes": True}, False, ["last"]),
        ({"status": JobStatus.FAILED}, False, ["first"]),
        ({"status": JobStatus.FAILED}, True, ["last"]),
        ({"status": JobStatus.RUNNING}, True, ["first"]),
        ({"ticket": ""}, True, ["first"]),
        (ISSUE, True, ["first"]),
    ],
)
def test_a_group_needs_its_unfinished_tickets_or_else_its_last_job(fields, gives_up, needed):
    first, last = (
        GroupMember(job_id=name, target=name, ticket=name, group=GROUP, status=JobStatus.SUCCEEDED)
        for name in ("first", "last")
    )
    group = JobGroup([replace(first, **fields), last])
    assert [job.job_id for job in holds.needed_members(group, {}, gives_up=gives_up)] == needed


@pytest.mark.parametrize(("age", "may_go"), [(holds.DRAFT_MS, False), (holds.DRAFT_MS + 1, True)])
def test_a_stopped_goal_is_not_given_up_while_it_has_a_draft(age, may_go):
    goal = SimpleNamespace(status=GoalStatus.STOPPED, jobs=[ENDED])
    assert holds.has_only_landed_work(goal, age) is may_go


def test_a_job_goes_only_with_all_that_shares_its_goals_or_its_budget():
    own = spec(owner="ann", retry=Retry(job="retried", account="first"))
    carried = CarriedChange(workspace="origin", change=1, paths=(), job_id="", author=TaskSpec(role="agent"))
    job = with_task(replace(ENDED, spec=own, membership=Membership(group=GROUP)), EditWork(carried=carried))
    assert set(holds.partners_of(job)) == {
        ("workspace", "w"),
        ("workspace", "earlier"),
        ("workspace", "origin"),
        ("job", "first"),
        ("job", "retried"),
        ("target", ticket_digest(own)),
        ("group", "types of ann"),
    }
    assert set(holds.needs_of(job)) == {("file", "task"), ("group", "types of ann")}


def test_an_open_job_needs_its_workspaces_and_the_listings_of_its_repository():
    assert set(holds.needs_of(with_task(OPEN, IMPORT))) == {
        ("file", "task"),
        ("workspace", "w"),
        ("workspace", "earlier"),
        holds.listing_subject("/another/worktree"),
    }


def test_a_job_without_a_submission_keeps_nothing():
    job = JobState(job_id="job")
    assert [*holds.partners_of(job), *holds.needs_of(job)] == []


@pytest.mark.parametrize(
    ("job", "may_choose"),
    [
        (OPEN, False),
        (with_task(OPEN, CHOOSING), True),
        (with_task(ENDED, CHOOSING), False),
        (with_task(OPEN, CHOOSING, TaskStatus.DONE), False),
        (with_task(OPEN, IMPORT), False),
        (with_task(OPEN, EditWork()), False),
        (replace(OPEN, membership=Membership(is_waiting=True, chooses_workspace=True)), True),
    ],
)
def test_a_job_may_choose_its_workspace_until_its_import_has_ended(job, may_choose):
    assert holds.may_choose_workspace(job) is may_choose
