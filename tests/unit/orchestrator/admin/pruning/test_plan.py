"""Which subjects go, where a partition is cut, and how that is reported."""

from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.admin.pruning.plan import (
    Cut,
    Holder,
    PartitionUse,
    PruneHold,
    PruneSubject,
    RecordUse,
    SubjectKind,
    SubjectUse,
    plan_pruning,
)
from codeconvoy.orchestrator.admin.pruning.report import report_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from tests.support.worlds.idle_fleet import TOPICS
from tests.support.worlds.job_world import spec

BEFORE = 100
AT = TopicPartition(TOPICS.jobs, 0)
JOB = PruneSubject(SubjectKind.JOB, "0123456789abcdef")
OLD, NEW, NEEDED, UNKNOWN = (
    PruneSubject(SubjectKind.WORKSPACE, name) for name in ("old", "new", "needed", "unknown")
)
BY_JOB = Holder(PruneHold.OPEN_JOB, JOB)


def plan(partition, hold=PruneHold.OPEN_JOB, allowed=None):
    subjects = {
        OLD: SubjectUse(BEFORE - 1, needs={JOB}),
        NEW: SubjectUse(BEFORE),
        NEEDED: SubjectUse(needs={JOB}),
        JOB: SubjectUse(hold=hold, needs={NEEDED, UNKNOWN}),
    }
    return plan_pruning(subjects, {AT: partition}, BEFORE, allowed)


def test_a_subject_stays_if_it_is_held_needed_recent_or_not_agreed_to():
    whole = plan(PartitionUse())
    assert whole.kept == {JOB: BY_JOB, NEEDED: BY_JOB, NEW: Holder(PruneHold.RECENT, NEW)}
    assert (whole.removed, whole.cuts) == ({OLD}, {AT: Cut(0, 0, 0, None)})
    assert plan(PartitionUse(), hold=None, allowed={OLD, JOB}).removed == {OLD}


@pytest.mark.parametrize(
    ("use", "holder"),
    [
        (RecordUse((OLD, NEEDED)), BY_JOB),
        (RecordUse((OLD,), PruneHold.TODAYS_SPENDING), Holder(PruneHold.TODAYS_SPENDING)),
        (RecordUse((UNKNOWN,), is_recent=True), Holder(PruneHold.RECENT)),
        (RecordUse((UNKNOWN,)), None),
        (RecordUse((OLD,), is_recent=True), None),
    ],
)
def test_the_first_record_that_stays_holds_back_all_later_ones(use, holder):
    cut = plan(PartitionUse(15, {RecordUse(): [10, 11, 13], use: [12, 14]})).cuts[AT]
    assert cut == (Cut(12, 2, 1, holder) if holder else Cut(15, 5, 0, None))


@pytest.mark.parametrize(
    ("borrowed", "cut"), [(1, Cut(1, 1, 2, BY_JOB)), (3, Cut(2, 2, 1, Holder(PruneHold.RECENT, NEW)))]
)
def test_a_listing_stays_for_a_kept_workspace_that_extends_it(borrowed, cut):
    partition = PartitionUse(
        5, {RecordUse(): [0, 1, 3], RecordUse((NEW,)): [2, 4]}, {OLD: 0, NEEDED: borrowed}
    )
    assert plan(partition).cuts[AT] == cut


@pytest.mark.parametrize(
    ("hold", "goal", "named"),
    [
        (PruneHold.OPEN_JOB, None, "`convoy cancel 01234567`"),
        (PruneHold.OPEN_PULL_REQUEST, None, "pulls/7"),
        (PruneHold.PENDING_RESULT, SimpleNamespace(workspace="later", drop_id=""), "convoy/later"),
        (PruneHold.STOPPED_GOAL, SimpleNamespace(workspace="later", drop_id=""), "`convoy forget later`"),
        (PruneHold.STOPPED_GOAL, SimpleNamespace(workspace="later", drop_id="goal"), "`convoy undo goal`"),
    ],
)
def test_the_report_counts_the_records_and_names_what_releases_them(hold, goal, named):
    job = JobState(job_id=JOB.name, spec=spec(), pull=PullNotes(link=PullRequestLink(url="pulls/7")))
    survey = SimpleNamespace(
        fleet=SimpleNamespace(topics=TOPICS),
        jobs={JOB.name: job},
        pending={JOB.name: goal},
        branches={"later": "convoy/later"},
        kept_by_git={},
        gives_up=False,
        unread_submissions=4,
    )
    report = report_of(
        survey, plan(PartitionUse(4, {RecordUse(): [0, 1, 3], RecordUse((JOB,)): [2]}), hold), dry_run=True
    )
    assert (report.workspaces, report.jobs, report.records) == (["old"], 0, {TOPICS.jobs: 2})
    assert [kept.workspace for kept in report.kept] == ["needed"]
    assert [(held.topic, held.records) for held in report.held_back] == [
        (TOPICS.jobs, 1),
        (TOPICS.submissions, 4),
    ]
    assert named in report.held_back[0].remedy


def test_each_ticket_of_a_group_is_kept_for_its_own_reason():
    group = PruneSubject(SubjectKind.GROUP, "backlog")
    other = PruneSubject(SubjectKind.JOB, "other")
    subjects = {
        JOB: SubjectUse(hold=PruneHold.OPEN_JOB, needs={group}),
        group: SubjectUse(needs={JOB, other}),
        other: SubjectUse(hold=PruneHold.OPEN_PULL_REQUEST, needs={group, NEEDED}),
        NEEDED: SubjectUse(),
    }
    assert plan_pruning(subjects, {}, BEFORE).kept[NEEDED] == Holder(PruneHold.OPEN_PULL_REQUEST, other)
