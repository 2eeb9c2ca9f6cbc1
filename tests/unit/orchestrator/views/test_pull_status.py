"""What screens and groups make of the reports on a pull request. There is no forge that they could ask."""

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.service.pull_metrics import PullMetrics
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.board.visit import PageView
from codeconvoy.orchestrator.ui.cli import connecting, watching
from codeconvoy.orchestrator.ui.cli.commands import status
from codeconvoy.orchestrator.ui.cli.common import Output
from codeconvoy.orchestrator.ui.cli.groups import commands as group_commands
from codeconvoy.orchestrator.ui.cli.pulls import fixes as fix_watching
from codeconvoy.orchestrator.ui.cli.terminal.group_table import group_lines
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.upkeep.pull_requests import poller
from codeconvoy.orchestrator.views.groups.group import awaits_ci, view_group
from codeconvoy.orchestrator.views.jobs.job_report import report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.group.record import GroupMember, JobGroup, MemberPull
from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.job_facts import JobStatus, PullLinked, PullReported
from codeconvoy.schemas.job_spec import CiSpec, GroupSpec, PullRequestSpec
from codeconvoy.schemas.parts.group_records import TargetRequest
from codeconvoy.schemas.parts.pull_records import (
    PullMemory,
    PullObservation,
    PullReport,
    PullRequestState,
    PullStage,
    Upkeep,
)
from codeconvoy.schemas.parts.queue_records import PullEntry
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.schemas.results import PullRequestLink
from tests.support.samples.git_repos import commit, repository
from tests.support.samples.summaries import named_rows, status_screen
from tests.support.worlds.daily_jobs import daily_jobs

URL = "https://forge.example/shop/pulls/7"
LINK = PullRequestLink(number=7, url=URL, commit="c", settings=PullRequestSpec(ci=CiSpec()))
DONE = GroupMember(
    job_id="first",
    target="/first",
    group=GroupSpec(name="types", max_pull_requests=1),
    status=JobStatus.SUCCEEDED,
    branch="types",
    wants_pull=True,
    pull=MemberPull(URL, "shop"),
)


def reported(stage, **fields):
    job = PullJob(job_id="first", workspace="shop", status=DONE.status, link=LINK, own_upkeep=Upkeep(id="u"))
    report = PullReport(stage=PullStage(stage), revision=PullRecord([job]).revision, at=now_ms(), **fields)
    return PullRecord([replace(job, notes=PullNotes(report=report))])


@pytest.mark.parametrize(
    ("stage", "state", "is_awaited", "is_finished"),
    [
        ("unknown", "published", True, False),
        ("ci", "open", True, False),
        ("fix", "open", True, False),
        ("person", "open", False, False),
        ("review", "open", False, True),
        ("merged", "merged", False, True),
        ("closed", "closed", False, False),
    ],
)
def test_a_group_follows_the_report(stage, state, is_awaited, is_finished):
    pulls = {URL: reported(stage, is_green=stage == "review")}
    assert view_group(JobGroup([DONE]), pulls).is_finished is is_finished
    assert awaits_ci(pulls[URL], now_ms()) is is_awaited
    waiting = GroupMember(
        job_id="second", target="/second", group=DONE.group, is_waiting=True, wants_pull=True
    )
    first, second = view_group(JobGroup([DONE, waiting]), pulls).targets
    assert first.state == state
    assert (second.reason == "for a git worker") is (stage in ("merged", "closed"))


def test_the_wait_for_a_silent_forge_ends():
    assert not awaits_ci(reported("unknown"), now_ms() + 1000 * CiSpec().deadline_seconds)


def test_both_tables_of_a_group_have_the_detail_and_the_age():
    view = view_group(JobGroup([DONE]), {URL: reported("ci", detail="<b> is running")})
    assert (
        "waits for CI: <b> is running (reported 2 h ago)" in list(group_lines(view, now_ms() + 7_200_000))[1]
    )
    values = {"view": view, "group": JobGroup([DONE]), "goal": "", "held": 0, "diffs": []}
    page = Renderer(str, is_read_only=True).content(PageView("group.html", "", values))
    assert "waits for CI: &lt;b&gt; is running (reported " in page


def test_a_group_is_watched_until_ci_is_green(monkeypatch):
    monkeypatch.setattr(group_commands, "POLL_SECONDS", 0)
    records = iter(map(reported, ["unknown"] * 5 + ["ci"] * 5 + ["fix"] * 5))
    green = reported("review", is_green=True)
    read = AsyncMock(side_effect=lambda: (JobGroup([DONE]), {URL: next(records, green)}))
    commands = group_commands.GroupCommands("", "types", Output.TEXT)
    commands.steer = lambda work: asyncio.run(work(Mock(read_with_pulls=read)))
    commands.watch(group_commands.FleetKind.STANDING)
    assert next(records, None) is None


@pytest.mark.parametrize("asked", [TargetRequest.RETRY, TargetRequest.UPDATE])
@pytest.mark.parametrize("stage", ["review", "closed", "merged", "unknown"])
def test_only_a_pull_request_that_is_known_to_be_open_gets_more_work(asked, stage):
    group = JobGroup([replace(DONE, status=JobStatus.PARTIAL, has_changes=True, request=asked)])
    view = view_group(group, {URL: reported(stage)})
    assert view.is_working is (stage == "review")
    assert ("may be closed" in view.targets[0].reason) is (stage == "unknown")


@pytest.mark.parametrize(("has_lease", "expected"), [(True, [0, 2, 0]), (False, [0, 0, 0])])
def test_pull_requests_are_counted_only_while_a_process_polls_them(monkeypatch, has_lease, expected):
    monkeypatch.setattr(poller, "ITERATION_SECONDS", 0)
    monkeypatch.setattr(poller, "IDLE_SECONDS", 0)
    monkeypatch.setattr(poller, "HostPolls", lambda *_: AsyncMock())
    registry = CollectorRegistry()
    counts = []

    def scrape():
        counts.append(registry.get_sample_value("convoy_pull_requests", {"stage": "ci"}))

    async def open_records():
        scrape()
        if len(counts) == 3:
            raise asyncio.CancelledError
        return [reported("ci"), reported("ci"), reported("review")]

    fleet = Mock(**{"redis.lock.return_value": AsyncMock(**{"acquire.return_value": has_lease})})
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(
            poller.PullPoller(
                fleet, Mock(open_records=open_records), PullMetrics(registry, now_ms).count
            ).run()
        )
    scrape()
    assert counts[1:] == expected


@pytest.mark.parametrize(
    ("stage", "joined_at", "seconds"), [("merge", 2_000, 7), ("merge", 0, 0), ("person", 2_000, 0)]
)
def test_only_a_stage_that_needs_no_person_counts_as_a_wait_of_the_queue(stage, joined_at, seconds):
    registry = CollectorRegistry()
    memory = PullMemory(entry=PullEntry(number=1, base="main", joined_at=joined_at))
    accepted = reported(stage, is_queued=stage == "merge", memory=memory)
    PullMetrics(registry, lambda: 9_000).count([accepted, reported("unknown", is_refused=True)])
    assert registry.get_sample_value("convoy_merge_queue_wait_seconds") == seconds
    assert registry.get_sample_value("convoy_refused_pull_requests") == 1


@pytest.fixture
def jobs(tmp_path):
    with daily_jobs(repository(tmp_path / "repo", {"a.txt": b"a"})) as running:
        yield running


def inbox_after(jobs, job, stage, **fields):
    jobs.wait(jobs.fleet.settle())
    (record,) = jobs.wait(jobs.fleet.jobs().pull_requests([job.spec.workspace])).values()
    report = PullReport(
        number=record.last_report.number + 1, revision=record.revision, at=1, stage=PullStage(stage), **fields
    )
    jobs.wait(jobs.fleet.tell(job.job_id, PullReported(report=report)))
    jobs.wait(jobs.fleet.settle())
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


def test_a_job_is_a_success_only_once_ci_is_green(jobs):
    job = jobs.end_of(jobs.submit("a.txt"))
    jobs.wait(jobs.fleet.tell(job.job_id, PullLinked(link=LINK)))
    inbox = inbox_after(jobs, job, "ci", detail="lint is running")
    (view,) = inbox.views
    for screen in (status_screen(inbox, 300_001, 200, 50), named_rows(view, 300_001)):
        text = " ".join(map(str, screen))
        assert "waits for CI: lint is running (reported 5 min ago)" in text
        assert "succeeded" not in text
    result = ToolResults(str).job(report_of(view, 0), inbox=inbox)
    assert (result["status"], result["ci"]) == ("succeeded", "waiting_for_ci")
    assert "CI has not passed" in result["next"]
    assert "lint is running" in result["data"]["pull_request"]["state"]
    assert inbox_after(jobs, job, "review", is_green=True).views[0].status == "succeeded"

    for check, note in (("", "CI is the only check"), ("make", "a local check ran first")):
        spec = replace(job.spec, check=check, pull_request=LINK.settings)
        unread = JobView(replace(job, spec=spec, published=replace(job.published, pull_request=LINK)))
        rows = dict(named_rows(unread, 0))
        assert unread.status == "pushed"
        assert note in rows["check"]
        assert rows["next"] == f"convoy watch {job.job_id[:8]}"


def test_the_goals_that_a_merged_pull_request_had_are_not_offered(jobs):
    _, pushed, late = (jobs.end_of(jobs.submit(path)) for path in ("a.txt", "b.txt", "late.txt"))
    jobs.wait(jobs.fleet.tell(pushed.job_id, PullLinked(link=LINK)))
    jobs.wait(jobs.fleet.tell(late.job_id, PullLinked(link=replace(LINK, problem="it was merged"))))
    assert len(inbox_after(jobs, pushed, "closed").to_apply) == 3
    inbox = inbox_after(jobs, pushed, "merged")
    assert [goal.title for goal in inbox.to_apply] == ["late.txt"]
    assert inbox.goals[0].phrase == "merged in pull request #7"
    assert {dict(named_rows(view, 0, inbox=inbox))["next"] for view in inbox.views} == {"convoy apply"}
    assert inbox.result_job.job_id == late.job_id


def test_the_forge_decides_the_state_of_goals_and_not_the_clone(jobs):
    job = jobs.end_of(jobs.submit("a.txt"))
    commit(jobs.repo, {"a.txt": b"only in the clone"})
    link = replace(LINK, commit=job.published.commit, settings=PullRequestSpec(base="main"))
    jobs.wait(jobs.fleet.tell(job.job_id, PullLinked(link=link)))
    conflict = PullObservation(state=PullRequestState.OPEN, needs_base=True)
    for stage, seen, expected in (
        ("review", None, ("ready", "reviewer", 0)),
        ("conflict", conflict, ("in conflict", "user", 1)),
        ("closed", None, ("dropped", None, 0)),
    ):
        inbox = inbox_after(jobs, job, stage, seen=seen)
        assert (inbox.goals[0].status, inbox.pulls[0].turn, len(inbox.to_update)) == expected


def linked_job(jobs, path, number, **fields):
    job = jobs.end_of(jobs.submit(path, workspace=f"shop{number}", branch=f"out{number}"))
    link = replace(LINK, number=number, url=f"pulls/{number}", commit=job.published.commit, **fields)
    jobs.wait(jobs.fleet.tell(job.job_id, PullLinked(link=link)))
    jobs.wait(jobs.fleet.settle())
    return job


def test_each_pull_request_has_its_own_remarks_goals_and_job(jobs):
    first = linked_job(jobs, "a.txt", 1, note="a person has edited the title")
    second = linked_job(jobs, "b.txt", 2)
    inbox_after(jobs, first, "review", remarks=("lint failed (not required)",))
    lines = status_screen(inbox_after(jobs, second, "closed"), 1, 200, 50)
    rows = [line.plain.partition(" · ")[0] for line in lines]
    assert rows[rows.index("pr        pulls/1") :][:10] == [
        "pr        pulls/1",
        "          waits for a review (reported just now)",
        "          lint failed (not required)",
        "          a person has edited the title",
        "goals     “a.txt”",
        "awaits    the reviewer",
        "pr        pulls/2",
        "          closed (reported just now)",
        f"dropped   “b.txt”. To keep that work: convoy apply {second.job_id[:8]}",
        f"job       {second.job_id[:8]} closed",
    ]


def test_status_shows_a_job_whose_pull_request_has_no_report_yet(jobs, monkeypatch, capsys):
    job = linked_job(jobs, "a.txt", 1)
    activities = Mock(read=AsyncMock(return_value={}))
    monkeypatch.setattr(type(jobs.fleet), "activities", lambda _: activities, raising=False)
    for module in (connecting, watching):
        monkeypatch.setattr(module, "read_fleet", lambda work: jobs.wait(work(jobs.fleet)))
    status.status(name=job.job_id[:8])
    shown = capsys.readouterr().out
    assert "\nwaiting for CI · " in shown
    assert "pr        pulls/1\ndiff " in shown
    status.status(Output.JSON, name=job.job_id)
    assert json.loads(capsys.readouterr().out)["job_id"] == job.job_id
    jobs.write = lambda _: asyncio.Event().wait()  # or the job could end before `status` reads it
    status.status(name=jobs.submit("b.txt"))
    assert "next      convoy watch" in capsys.readouterr().out


def test_a_fix_counts_what_it_has_answered_since_answers_can_share_a_comment(capsys):
    request = Mock(record=reported("review"), upkeep=Upkeep(id="u"), state="open", replies=3, ending="")
    fix_watching._print_outcome(request, Output.TEXT)
    assert "3 requests answered" in capsys.readouterr().out
