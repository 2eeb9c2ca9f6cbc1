"""The metrics of `convoy tickets`."""

import httpx2
import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.client.tickets.backlog import TicketBacklog
from codeconvoy.orchestrator.client.tickets.intake import PollReport
from codeconvoy.orchestrator.ui.cli import intake_monitor
from codeconvoy.orchestrator.ui.cli.intake_monitor import IntakeMonitor
from codeconvoy.schemas.group.record import GroupMember, JobGroup, MemberPull
from codeconvoy.schemas.group_records import GroupHistory
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.schemas.results import PullRequestLink
from codeconvoy.schemas.ticket_records import TicketIssue
from tests.support.servers.gitea import LOOPBACK

URL = "https://forge.invalid/acme/shop/pull/2"


def report(**finished):
    """Return a poll with one ticket, which has got its pull request after 90 s, and a fix later."""
    member = GroupMember(
        job_id="a",
        target="shop#1",
        ticket="1",
        group=GroupSpec(name="backlog"),
        issue=TicketIssue(name="acme/shop#1", event=1),
        submitted_at=10_000,
        status=JobStatus.SUCCEEDED,
        has_changes=True,
        wants_pull=True,
        pull=MemberPull(URL),
    )
    link = PullRequestLink(number=2, url=URL)
    first = PullJob(job_id="a", workspace="", status=JobStatus.SUCCEEDED, ended_at=100_000, link=link)
    pull = PullRecord([first, replace(first, job_id="b", ended_at=500_000)])
    return PollReport(TicketBacklog(JobGroup([member], GroupHistory(counts=finished)), {URL: pull}))


def value(monitor, name, **labels):
    return monitor.registry.get_sample_value(name, {"group": "backlog", **labels})


def test_finished_tickets_count_and_a_failed_poll_changes_no_gauge():
    monitor = IntakeMonitor("backlog", 60, now=0)
    monitor.record(report())
    assert value(monitor, "convoy_tickets_merged_ratio") is None
    monitor.record(report(merged=3, closed=1, clean=2))
    monitor.record(PollReport(problems={"poll": "Redis is unavailable"}))
    expected = {"proposed": 1, "merged": 3, "rejected": 1, "answered": 2, "failed": 0}
    assert {state: value(monitor, "convoy_tickets", state=state) for state in expected} == expected
    assert value(monitor, "convoy_tickets_merged_ratio") == 0.75
    assert value(monitor, "convoy_ticket_polls_total", outcome="incomplete") == 1


@pytest.mark.parametrize(("started_at", "seconds"), [(50_000, 90), (200_000, 0)])
def test_a_pull_request_is_timed_once_also_across_a_restart(started_at, seconds):
    monitor = IntakeMonitor("backlog", 60, now=started_at)
    for _ in range(2):
        monitor.record(report())
    assert value(monitor, "convoy_ticket_pull_request_seconds_sum") == seconds


def test_an_intake_is_alive_while_its_polls_end(monkeypatch):
    notes = []
    monkeypatch.setattr(intake_monitor, "print_note", notes.append)
    monitor = IntakeMonitor("backlog", 60, now=0)
    with monitor.serving("127.0.0.1", 0):
        probe = f"{notes[0].split()[-1]}/livez"
        monitor.healths["tickets"].turned_at -= 3_600
        assert httpx2.get(probe, **LOOPBACK).status_code == 503
        monitor.record(PollReport(problems={"acme/shop": "the forge is down"}))
        assert httpx2.get(probe, **LOOPBACK).status_code == 200
